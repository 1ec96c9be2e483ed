//! A JAAS file or a value of `sasl.jaas.config`. The value is refused, or its options are quoted and read again unchanged.
#![no_main]

use fencepost_security::sasl::LoginModule;
use libfuzzer_sys::fuzz_target;

fn quoted(text: &str) -> String {
    let escaped = text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n").replace('\r', "\\r");
    format!("\"{escaped}\"")
}

fuzz_target!(|input: &[u8]| {
    let text = String::from_utf8_lossy(input);
    let _ = LoginModule::parse_file(&text);
    let Ok(module) = LoginModule::parse(&text) else { return };
    let options: Vec<_> = module.options().map(|(key, value)| quoted(key) + "=" + &quoted(value)).collect();
    let again = LoginModule::parse(&format!("M required {};", options.join(" "))).unwrap();
    assert!(again.options().eq(module.options()));
});
