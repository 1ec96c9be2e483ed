//! A properties file of a broker or a client, with each kind of value, placeholders, and the variables and JVM options that a line
//! could also be. It is read or refused, and a placeholder lies inside its value.
#![no_main]

use fencepost_config::keys::Scope;
use fencepost_config::{
    Placeholder, check_client_metrics, check_topic_config, key_of_variable, parse_properties,
};
use fencepost_input::{BrokerInput, JavaOptions, Variables, is_provider_key, read_properties};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let text = String::from_utf8_lossy(input);
    let _ = JavaOptions::of(&Variables::from([("KAFKA_OPTS".to_owned(), text.to_string())]));
    let _ = read_properties(&text, &|key| Scope::Broker.find(key).is_some());
    let Ok(mut pairs) = parse_properties(&text) else { return };
    for (key, value) in &pairs {
        let _ = key_of_variable(key);
        for known in Scope::ALL.iter().filter_map(|scope| scope.find(key)) {
            let _ = known.parse_new(value);
        }
        if let Some(placeholder) = Placeholder::find(value) {
            assert!(
                value[placeholder.range.clone()].starts_with("${") && value[placeholder.range].ends_with('}')
            );
        }
    }
    let values = pairs.iter().cloned().collect();
    let _ = (check_topic_config(&values), check_client_metrics(&values));
    let _ = fencepost_client::Config::from_properties(&pairs);
    // A provider would read the files that the input names.
    pairs.retain(|(key, _)| !is_provider_key(key));
    if let Ok(Ok(statics)) = BrokerInput::read("", &Variables::new(), pairs).map(|input| input.statics()) {
        let _ = statics.listeners();
    }
});
