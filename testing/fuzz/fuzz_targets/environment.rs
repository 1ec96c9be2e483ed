//! The environment of a container, as `NAME=VALUE` with a zero byte after each. The variables are read as the settings of a broker
//! and by the provider of variables.
#![no_main]

use fencepost_input::{BrokerInput, JavaOptions, Variables};
use libfuzzer_sys::fuzz_target;

/// These override the variables, so that no provider reads a file that the input names.
const PROVIDERS: [(&str, &str); 2] = [
    ("config.providers", "env"),
    ("config.providers.env.class", "org.apache.kafka.common.config.provider.EnvVarConfigProvider"),
];

fuzz_target!(|text: &str| {
    let pairs = text.split('\0').filter_map(|pair| pair.split_once('='));
    let variables: Variables = pairs.map(|(name, value)| (name.into(), value.into())).collect();
    // The target `jaas` has the content of this file.
    if JavaOptions::of(&variables).get("java.security.auth.login.config").is_some() {
        return;
    }
    let given = PROVIDERS.map(|(key, value)| (key.into(), value.into())).into();
    if let Ok(Ok(statics)) = BrokerInput::read("", &variables, given).map(|input| input.statics()) {
        let _ = statics.listeners();
    }
});
