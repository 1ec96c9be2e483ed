//! Refuses settings under which Kafka would run a controller less protected than they ask, and logs in as a node would.

use fencepost_config::keys::{broker_key, listener_key};
use fencepost_config::{SecurityProtocol, misspelt_protection, nearest_key, split_listener_key};
use fencepost_input::{BrokerInput, environment};

use crate::properties::Properties;

pub const PROTOCOL_MAP: &str = "listener.security.protocol.map";
pub const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";
pub const CLIENT_AUTH: &str = "ssl.client.auth";
const JAAS: &str = "sasl.jaas.config";

/// Checks all of a controller's `listeners`, and returns the protocol of the `first`.
pub fn check(properties: &Properties, first: &str, listeners: &[&str]) -> Result<SecurityProtocol, String> {
    for key in properties.keys().filter(|key| broker_key(key).is_none()) {
        if key.starts_with("fencepost.") {
            let hint = nearest_key(key).map(|meant| format!("; did you mean {meant}?")).unwrap_or_default();
            return Err(format!("{key} is not a key{hint}"));
        }
        let value = properties.get(key).unwrap_or_default();
        if let Some(meant) = misspelt_protection(key, value, &|key| properties.get(key).is_some()) {
            return Err(format!(
                "{key} is not a key, and the controller would be less protected than it asks; write {meant}, or remove it"
            ));
        }
    }
    for key in properties.keys().filter(|key| is_about_security(key)) {
        let Some((owner, _)) = split_listener_key(key) else { continue };
        let name = owner.split('.').next().unwrap_or(owner);
        // A file that is shared with the brokers may have keys for their listeners.
        let is_known = protocol_of(properties, name).is_some()
            || listeners.iter().any(|it| it.eq_ignore_ascii_case(name));
        if !is_known || owner != owner.to_ascii_lowercase() {
            return Err(format!(
                "{key} would have no effect: write the exact name of a listener in lower case"
            ));
        }
    }
    listeners.iter().try_for_each(|listener| check_listener(properties, listener))?;
    Ok(protocol_of(properties, first).unwrap_or(SecurityProtocol::Plaintext))
}

fn check_listener(properties: &Properties, listener: &str) -> Result<(), String> {
    let is_on = |value: &str| !["plaintext", "none"].contains(&value.to_ascii_lowercase().as_str());
    let mut asking =
        properties.keys().filter(|key| is_about_security(key) && properties.get(key).is_some_and(is_on));
    let Some(protocol) = protocol_of(properties, listener) else {
        return asking.next().map_or(Ok(()), |key| {
            Err(format!(
                "{key} is set, but {listener} would be plaintext; add {listener}:SSL, or the protocol that you mean, \
                 to {PROTOCOL_MAP}"
            ))
        });
    };
    let prefix = listener_key(listener, None, "");
    let is_idle = |key: &&str| {
        let own = split_listener_key(key).filter(|_| key.starts_with(&prefix));
        own.is_some_and(
            |(_, it)| if it.name.starts_with("ssl.") { !protocol.has_tls() } else { !protocol.has_sasl() },
        )
    };
    if let Some(key) = asking.find(is_idle) {
        return Err(format!(
            "{key} would have no effect, because {PROTOCOL_MAP} has {listener}:{}",
            protocol.name()
        ));
    }
    // Source: KIP-684.
    let own_key = prefix + CLIENT_AUTH;
    let is_ignored = protocol == SecurityProtocol::SaslSsl && properties.get(&own_key).is_none();
    if is_ignored && properties.get(CLIENT_AUTH).is_some_and(is_on) {
        return Err(format!("Kafka ignores {CLIENT_AUTH} with SASL_SSL; set {own_key}"));
    }
    Ok(())
}

fn is_about_security(key: &str) -> bool {
    let name = split_listener_key(key).map_or(key, |(_, key)| key.name);
    ["ssl.", "sasl.", "security.", "authorizer."].iter().any(|prefix| name.starts_with(prefix))
}

/// The protocol that the map gives a listener, or else its own name.
pub fn protocol_of(properties: &Properties, listener: &str) -> Option<SecurityProtocol> {
    let mut entries = properties.list(PROTOCOL_MAP).into_iter().filter_map(|entry| entry.split_once(':'));
    let mapped = entries.rfind(|(name, _)| name.trim().eq_ignore_ascii_case(listener));
    SecurityProtocol::from_name(mapped.map_or(listener, |(_, protocol)| protocol))
}

/// Whether a client of the listener must show a password or a certificate.
pub fn demands_login(properties: &Properties, listener: &str, protocol: SecurityProtocol) -> bool {
    let client_auth = properties.of_listener(listener, CLIENT_AUTH).unwrap_or_default();
    protocol.has_sasl() || (protocol.has_tls() && client_auth.eq_ignore_ascii_case("required"))
}

/// The client properties with which the node itself connects to a listener of that name on another node.
pub fn login(properties: &Properties, listener: &str, mechanism_key: &str) -> Result<Properties, String> {
    let protocol = protocol_of(properties, listener).unwrap_or(SecurityProtocol::Plaintext);
    let shared =
        fencepost_client::config::keys().filter(|key| key.starts_with("ssl.") && broker_key(key).is_some());
    let mut login: Properties =
        shared.filter_map(|key| Some((key, properties.of_listener(listener, key)?))).collect();
    login.set("security.protocol", protocol.name());
    if protocol.has_sasl() {
        let mechanism =
            properties.get(mechanism_key).ok_or_else(|| format!("{listener} needs {mechanism_key}"))?;
        let key = listener_key(listener, Some(mechanism), JAAS);
        let module =
            properties.get(&key).map(str::to_owned).or_else(|| in_jaas_file(listener, mechanism, &key));
        login.set(JAAS, module.ok_or_else(|| format!("{key} needs a username and a password"))?);
        login.set("sasl.mechanism", mechanism);
    }
    Ok(login)
}

/// Reads the file that `KAFKA_OPTS` names, as a broker with such a listener would.
fn in_jaas_file(listener: &str, mechanism: &str, key: &str) -> Option<String> {
    let file = format!(
        "listeners={listener}://:1\n{PROTOCOL_MAP}={listener}:SASL_PLAINTEXT\ncontroller.listener.names=NONE\n\
         sasl.enabled.mechanisms={mechanism}"
    );
    let variables =
        environment().filter(|(name, _)| fencepost_config::key_of_variable(name).is_none()).collect();
    BrokerInput::read(&file, &variables, Vec::new()).ok()?.get(key).map(str::to_owned)
}
