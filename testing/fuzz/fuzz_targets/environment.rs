//! The environment of a container, as `NAME=VALUE` with a zero byte after each, and then its command. The variables are read as the
//! settings of a broker and by the provider of variables, and the command is split and expanded as a shell would.
#![no_main]

use fencepost_input::{BrokerInput, JavaOptions, Variables};
use libfuzzer_sys::fuzz_target;

// Private to the binary.
#[path = "../../../crates/fencepost/src/entrypoint/words.rs"]
mod words;

/// These override the variables, so that no provider reads a file that the input names.
const PROVIDERS: [(&str, &str); 2] = [
    ("config.providers", "env"),
    ("config.providers.env.class", "org.apache.kafka.common.config.provider.EnvVarConfigProvider"),
];

fuzz_target!(|text: &str| {
    let (variables, command) = text.rsplit_once('\0').unwrap_or((text, ""));
    let pairs = variables.split('\0').filter_map(|pair| pair.split_once('='));
    let variables: Variables = pairs.map(|(name, value)| (name.into(), value.into())).collect();
    for command in words::commands(command) {
        assert!(!command.is_empty());
        // `$(hostname -i)` would ask the name service.
        for word in command.iter().filter(|word| !word.contains("hostname")) {
            let expanded = words::expand(word, &variables);
            assert!(word.contains(['$', '`']) || expanded.as_ref() == Some(word));
        }
    }
    // The target `jaas` has the content of this file.
    if JavaOptions::of(&variables).get("java.security.auth.login.config").is_some() {
        return;
    }
    let given = PROVIDERS.map(|(key, value)| (key.into(), value.into())).into();
    if let Ok(Ok(statics)) = BrokerInput::read("", &variables, given).map(|input| input.statics()) {
        let _ = statics.listeners();
    }
});
