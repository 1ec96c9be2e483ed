//! A line of mapping rules, then a subject. The rules are refused, or a further rule changes no name that they give.
#![no_main]

use fencepost_security::certificate::MappingRules;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &str| {
    let Some((text, subject)) = input.split_once('\n') else { return };
    let Ok(rules) = MappingRules::parse(text) else { return };
    let longer = MappingRules::parse(&format!("{text},DEFAULT")).expect("a rule can be added");
    if let Some(principal) = rules.principal(subject) {
        assert_eq!(longer.principal(subject), Some(principal));
    }
});
