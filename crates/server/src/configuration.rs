//! Builds the settings from the file, the environment and the command line.

use std::path::PathBuf;

use fencepost_broker::BrokerSettings;
use fencepost_config::{BrokerConfig, StaticConfig, key_of_variable, parse_properties};

use crate::error::ServerError;

/// The default listen address.
const DEFAULT_LISTEN: &str = "127.0.0.1:9092";
/// Maximum number of connections; further ones are closed immediately.
pub(crate) const CONNECTIONS_MAX: usize = 10_000;

/// Where the data is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Storage {
    /// In a directory.
    Directory(PathBuf),
    /// In memory, lost when the process exits.
    Ephemeral,
}

/// What a server is started with.
#[derive(Clone, Debug)]
pub struct ServerSettings {
    /// Where the data is kept.
    pub storage: Storage,
    /// Where to listen; port 0 picks a free one.
    pub listen: String,
    /// The advertised host, if it differs from the one in `listen`.
    pub advertised_host: Option<String>,
    /// The advertised port, if it differs from the bound one.
    pub advertised_port: Option<u16>,
    /// The engine's settings.
    pub broker: BrokerSettings,
}

/// Merges the settings: the command line overrides the environment, which overrides the file. An invalid
/// value yields a one-line error.
pub fn settings_from(
    file: &str,
    environment: impl IntoIterator<Item = (String, String)>,
    given: Vec<(String, String)>,
    storage: Option<Storage>,
    default_storage: Storage,
    listen: Option<String>,
) -> Result<ServerSettings, ServerError> {
    let invalid = |text: String| ServerError::Configuration(text);
    let mut pairs = parse_properties(file).map_err(|error| invalid(error.to_string()))?;
    pairs.extend(environment.into_iter().filter_map(|(name, value)| Some((key_of_variable(&name)?, value))));
    pairs.extend(given);
    let statics = StaticConfig::new(pairs).map_err(|error| invalid(error.to_string()))?;
    for ignored in statics.ignored() {
        let hint = ignored.suggestion.map(|name| format!("; did you mean {name}?")).unwrap_or_default();
        tracing::warn!("ignored setting {}{hint}", ignored.name);
    }
    let storage = storage.unwrap_or_else(|| {
        let config = BrokerConfig::from_static(&statics);
        let is_set = statics.get("log.dirs").or(statics.get("log.dir")).is_some();
        match config.log_directories().first() {
            Some(directory) if is_set => Storage::Directory(PathBuf::from(directory)),
            Some(_) | None => default_storage,
        }
    });
    let listeners = statics.broker_listeners().map_err(|error| invalid(error.to_string()))?;
    if listeners.len() > 1 || listeners[0].security_protocol != fencepost_config::SecurityProtocol::Plaintext
    {
        let asked = listeners[0].security_protocol.name();
        return Err(invalid(format!(
            "listeners asks for {asked} or for several, but only one PLAINTEXT listener is served"
        )));
    }
    let listen = listen.unwrap_or_else(|| match listeners.first() {
        Some(listener) if statics.get("listeners").is_some() => {
            let host = if listener.host.is_empty() { "0.0.0.0" } else { &listener.host };
            format!("{host}:{}", listener.port)
        }
        Some(_) | None => DEFAULT_LISTEN.to_owned(),
    });
    let advertised = statics.advertised_listeners().map_err(|error| invalid(error.to_string()))?;
    let advertised = advertised.into_iter().find(|listener| !listener.is_controller);
    let statics = in_force(statics, &listen, &storage);
    let path = match &storage {
        Storage::Directory(path) => std::path::absolute(path).unwrap_or(path.clone()).display().to_string(),
        Storage::Ephemeral => "memory".to_owned(),
    };
    Ok(ServerSettings {
        storage,
        listen,
        advertised_host: advertised
            .as_ref()
            .map(|listener| listener.host.clone())
            .filter(|host| !host.is_empty()),
        advertised_port: advertised.map(|listener| listener.port),
        broker: BrokerSettings::new(statics, path),
    })
}

/// Records the effective listener and directory in the settings, so that DescribeConfigs shows them.
fn in_force(statics: StaticConfig, listen: &str, storage: &Storage) -> StaticConfig {
    let statics = match storage {
        Storage::Directory(path) => {
            let path = path.display().to_string();
            let is_shown = BrokerConfig::from_static(&statics).log_directories() == [path.as_str()];
            if is_shown { statics } else { statics.with_value_in_force("log.dirs", path) }
        }
        Storage::Ephemeral => statics,
    };
    listening_on(statics, listen)
}

/// Sets the client listener to `address`. An empty host, which means all interfaces, stays empty.
pub(crate) fn listening_on(statics: StaticConfig, address: &str) -> StaticConfig {
    let (Ok(clients), Ok(controllers)) = (statics.broker_listeners(), statics.controller_listeners()) else {
        return statics;
    };
    let Some(client) = clients.first() else { return statics };
    let host_is_any = client.host.is_empty() && address.starts_with("0.0.0.0:");
    let address = if host_is_any { &address["0.0.0.0".len()..] } else { address };
    let is_v6 = client.host.contains(':');
    let host = if is_v6 { format!("[{}]", client.host) } else { client.host.clone() };
    if format!("{host}:{}", client.port) == address {
        return statics;
    }
    let mut listeners = vec![format!("{}://{address}", client.name)];
    listeners.extend(controllers.iter().map(|one| format!("{}://{}:{}", one.name, one.host, one.port)));
    statics.with_value_in_force("listeners", listeners.join(","))
}

/// Renders the configuration reference.
pub fn configuration_page() -> String {
    fencepost_config::render_configuration_page()
}
