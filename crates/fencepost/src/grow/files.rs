//! Derives the settings of a cluster's nodes from those of a standalone node. It does no I/O on the node.

use std::collections::BTreeSet;
use std::path::Path;

use fencepost_cli::Failure;
use fencepost_config::keys::listener_key;
use fencepost_config::{
    CLUSTER_ID, ConfigValues, ListenerAddress, SecurityProtocol, StaticConfig, key_of_variable,
};
use fencepost_input::is_provider_key;
use fencepost_server::ServerSettings;
use fencepost_storage::MetaProperties;

use crate::address::{Address, joined};
use crate::controller::security::{self, CONTROLLER_MECHANISM, PROTOCOL_MAP};
use crate::controller::settings::{
    BOOTSTRAP_SERVERS, FIRST_ID, LISTENER_NAMES, Settings, VOTERS, listener_name,
};
use crate::properties::Properties;

const AUTHORIZER: &str = "authorizer.class.name";
const REMOTE_STORE: &str = "fencepost.remote.log.store";
const INTER_BROKER: &str = "inter.broker.listener.name";
const BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const SECURITY_HINT: &str = "add the keys with -X; `fencepost help clusters` has an example with TLS";
/// The node's keys that would be wrong in any of the new files.
const DROPPED: [&str; 7] = [
    "advertised.listeners",
    "broker.id",
    VOTERS,
    "fencepost.bootstrap.scram",
    INTER_BROKER,
    "log.dir",
    "security.inter.broker.protocol",
];
/// The keys that hold for the node's own machine only.
const NOT_INHERITED: [&str; 3] = ["broker.rack", "cordoned.log.dirs", "metadata.log.dir"];

/// The cluster that the operator wants.
pub struct Shape<'a> {
    pub controllers: &'a [Address],
    /// The first is the node.
    pub brokers: &'a [Address],
    pub replicas: usize,
    /// Whether the protocol map was given for this cluster. The node's own may be Kafka's sample, with plaintext controllers.
    pub is_map_chosen: bool,
}

/// One of its nodes.
pub struct Member {
    pub is_broker: bool,
    pub id: i32,
    pub address: Address,
    pub properties: Properties,
}

impl Member {
    pub fn role(&self) -> &'static str {
        if self.is_broker { "broker" } else { "controller" }
    }
}

impl Shape<'_> {
    /// The controllers, then the brokers. Errors: one of them could not start, or would be open where the node is not.
    pub fn members(
        &self,
        given: Properties,
        node: &ServerSettings,
        meta: &MetaProperties,
    ) -> Result<Vec<Member>, Failure> {
        self.check().map_err(Failure::usage)?;
        let common = self.common(given, &node.broker.statics, meta)?;
        let unused = |first: i32| (first..).filter(|id| *id != meta.node_id.0);
        let mut members = Vec::new();
        for (id, address) in unused(FIRST_ID).zip(self.controllers) {
            let properties = controller(common.clone(), node, id, address).map_err(insecure)?;
            members.push(Member { is_broker: false, id, address: address.clone(), properties });
        }
        for (id, address) in [meta.node_id.0].into_iter().chain(unused(1)).zip(self.brokers) {
            let properties = self.broker(common.clone(), node, id, address)?;
            members.push(Member { is_broker: true, id, address: address.clone(), properties });
        }
        Ok(members)
    }

    fn check(&self) -> Result<(), String> {
        let all = || self.controllers.iter().chain(self.brokers);
        let mut seen = BTreeSet::new();
        if let Some(address) = all().find(|it| it.is_wildcard() || !seen.insert(*it)) {
            return Err(format!(
                "{address} does not name one node; each needs its own address that the others reach"
            ));
        }
        if all().any(Address::is_loopback) && !all().all(Address::is_loopback) {
            return Err(
                "other machines cannot reach a loopback address; give every node a host name".to_owned()
            );
        }
        if self.brokers.len() < self.replicas {
            return Err(format!(
                "--brokers needs at least {} addresses, one for each replica",
                self.replicas
            ));
        }
        Ok(())
    }

    fn common(
        &self,
        mut all: Properties,
        node: &StaticConfig,
        meta: &MetaProperties,
    ) -> Result<Properties, Failure> {
        let listener = listener_name(&all);
        let is_settled = security::protocol_of(&all, &listener)
            .is_some_and(|protocol| self.is_map_chosen || security::demands_login(&all, &listener, protocol));
        if is_secured(node) && !is_settled {
            return Err(insecure(format!(
                "the node is secured, and its controllers would be open; choose a protocol for {listener} with -X {PROTOCOL_MAP}=…"
            )));
        }
        if all.get(AUTHORIZER).is_some() && all.get("super.users").is_none() {
            return Err(insecure(
                "with an authorizer, super.users must name the controllers and brokers".to_owned(),
            ));
        }
        all.retain(|key| !DROPPED.contains(&key));
        all.set(CLUSTER_ID, &meta.cluster_id);
        if let Some(store) = node.remote_store().filter(|store| is_directory(store)) {
            all.set(REMOTE_STORE, absolute(store.as_ref()));
        }
        all.set(LISTENER_NAMES, listener);
        all.set(BOOTSTRAP_SERVERS, joined(self.controllers));
        for topic in ["default", "offsets.topic", "transaction.state.log", "share.coordinator.state.topic"] {
            all.set(&format!("{topic}.replication.factor"), self.replicas);
        }
        all.set("transaction.state.log.min.isr", 2);
        all.set("share.coordinator.state.topic.min.isr", 2);
        Ok(all)
    }

    fn broker(
        &self,
        mut own: Properties,
        node: &ServerSettings,
        id: i32,
        address: &Address,
    ) -> Result<Properties, Failure> {
        let is_new = *address != self.brokers[0];
        own.retain(|key| !is_new || !NOT_INHERITED.contains(&key));
        // The operator goes from host to host, and there is no quorum before the last controller runs.
        own.set_default("initial.broker.registration.timeout.ms", 600_000);
        own.set("process.roles", "broker");
        own.set("node.id", id);
        let suffix = if is_new { format!("-broker-{id}") } else { String::new() };
        own.set("log.dirs", joined(node.log_dirs.iter().map(|path| absolute(path) + &suffix)));
        if own.get("metadata.log.dir").is_some() {
            own.set("metadata.log.dir", &node.broker.log_dir_path);
        }
        self.set_listeners(&mut own, &node.broker.statics, address)?;
        // The values are resolved already, and a broker drops the providers' keys before it checks the others.
        let resolved = own.pairs().into_iter().filter(|(key, _)| !is_provider_key(key));
        StaticConfig::new(resolved).map_err(Failure::usage)?;
        login(&own, self.brokers).map(|_| own)
    }

    /// The listener between brokers gets `address`. The node keeps its other listeners, and a new broker gets their like.
    fn set_listeners(
        &self,
        own: &mut Properties,
        node: &StaticConfig,
        address: &Address,
    ) -> Result<(), Failure> {
        let listeners = node.broker_listeners().map_err(Failure::usage)?;
        let advertised = node.advertised_listeners().map_err(Failure::usage)?;
        let on_port = listeners.iter().find(|it| it.port == self.brokers[0].port);
        let named = listeners.iter().find(|it| it.name == node.inter_broker_listener());
        let internal = on_port.or(named).unwrap_or(&listeners[0]);
        if let Some(named) =
            named.filter(|it| *it != internal && it.security_protocol != SecurityProtocol::Plaintext)
        {
            let why = format!(
                "the settings ask for {} between brokers, but --brokers has the port of {}",
                named.name, internal.name
            );
            return Err(Failure::usage(why).hint(format!("give --brokers the port {}", named.port)));
        }
        let of = |it: &ListenerAddress| Address { host: it.host.clone(), port: it.port };
        let is_exposed = of(internal).is_loopback() && !address.is_loopback();
        if is_exposed
            && is_secured(node)
            && !security::demands_login(own, &internal.name, internal.security_protocol)
        {
            return Err(Failure::usage(format!(
                "the listener {} has no login, and would leave loopback",
                internal.name
            ))
            .hint("give --brokers the port of a secured listener"));
        }
        let (mut bound, mut told) = (Vec::new(), Vec::new());
        for listener @ ListenerAddress { name, .. } in &listeners {
            if listener == internal {
                let host = if of(listener).is_wildcard() { &listener.host } else { &address.host };
                bound.push(format!("{name}://{}", Address { host: host.clone(), port: address.port }));
                told.push(format!("{name}://{address}"));
            } else {
                bound.push(format!("{name}://{}", self.moved(of(listener), address)));
                let given = advertised.iter().find(|it| it.name == *name).unwrap_or(listener);
                let moved = self.moved(of(given), address);
                let host = if moved.is_wildcard() { address.host.clone() } else { moved.host };
                told.push(format!("{name}://{}", Address { host, ..moved }));
            }
        }
        own.set("listeners", joined(bound));
        own.set("advertised.listeners", joined(told));
        own.set(INTER_BROKER, &internal.name);
        for key in ["fencepost.admin.listener", "fencepost.metrics.listener"] {
            let url = node.get(key).unwrap_or_default();
            let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + "://".len()));
            if let Ok(given) = rest.parse() {
                own.set(key, format!("{scheme}{}", self.moved(given, address)));
            }
        }
        Ok(())
    }

    /// One of the node's further addresses, for the `broker`. Brokers that share a machine get ports 100 apart.
    fn moved(&self, given: Address, broker: &Address) -> Address {
        let earlier =
            self.brokers.iter().take_while(|it| *it != broker).filter(|it| it.is_beside(broker)).count();
        let keeps_host = given.is_wildcard() || given.is_loopback() || broker.is_beside(&self.brokers[0]);
        let port = if given.port == 0 {
            0
        } else {
            u16::try_from(usize::from(given.port) + 100 * earlier).unwrap_or(0)
        };
        Address { host: if keeps_host { given.host } else { broker.host.clone() }, port }
    }
}

/// It gets all of Kafka's keys that the node has, because a controller acts on many, such as the defaults of topics.
fn controller(
    mut own: Properties,
    node: &ServerSettings,
    id: i32,
    address: &Address,
) -> Result<Properties, String> {
    let listener = listener_name(&own);
    let prefix = listener_key(&listener, None, "");
    own.retain(|key| {
        let is_of_brokers = key.starts_with("fencepost.")
            || key.starts_with("listener.name.")
            || NOT_INHERITED.contains(&key);
        !is_of_brokers || key.starts_with(&prefix)
    });
    own.set("process.roles", "controller");
    own.set("node.id", id);
    own.set("listeners", format!("{listener}://{address}"));
    own.set("log.dirs", format!("{}-controller-{id}", node.broker.log_dir_path));
    if let Some(mechanism) = security::login(&own, &listener, CONTROLLER_MECHANISM)?.get("sasl.mechanism") {
        if mechanism != "PLAIN" {
            return Err(format!(
                "{CONTROLLER_MECHANISM} must be PLAIN: a new controller knows no SCRAM users yet"
            ));
        }
        own.set_default(&(prefix + "sasl.enabled.mechanisms"), mechanism);
    }
    Settings::new(own.clone()).map(|_| own)
}

/// The client properties with which a broker reaches the others.
pub fn login(broker: &Properties, all: &[Address]) -> Result<Properties, Failure> {
    let listener = broker.get(INTER_BROKER).unwrap_or("PLAINTEXT");
    let mut login = security::login(broker, listener, BROKER_MECHANISM).map_err(insecure)?;
    login.set("bootstrap.servers", joined(all));
    fencepost_client::Config::from_properties(&login.pairs())
        .map_err(|error| insecure(format!("the brokers could not log in to each other: {error}")))?;
    Ok(login)
}

/// What the operator should know before the nodes start.
pub fn warnings(members: &[Member]) -> BTreeSet<String> {
    let mut warnings = BTreeSet::new();
    for member @ Member { properties, .. } in members {
        let listener = properties.get(INTER_BROKER).map_or_else(|| listener_name(properties), str::to_owned);
        let protocol = security::protocol_of(properties, &listener).unwrap_or(SecurityProtocol::Plaintext);
        if !member.address.is_loopback() && !security::demands_login(properties, &listener, protocol) {
            warnings.insert(format!("other machines will reach the {}s without a login", member.role()));
        }
        if protocol.has_tls() && !member.address.is_beside(&members[0].address) {
            warnings
                .insert("each host needs a key store with its own name, at the path in its files".to_owned());
        }
        if let Some(store) = properties.get(REMOTE_STORE).filter(|store| is_directory(store))
            && !member.address.is_beside(&members[0].address)
        {
            warnings.insert(format!("each broker's host must mount the same remote store at {store}"));
        }
        if properties.get("broker.rack").is_some() {
            warnings.insert("the node has a broker.rack; give each new broker one in its file".to_owned());
        }
        for (name, value) in fencepost_input::environment() {
            if key_of_variable(&name)
                .is_some_and(|key| member.is_broker && properties.get(&key) != Some(value.trim()))
            {
                warnings.insert(format!("{name} would override the new files; start the nodes without it"));
            }
        }
    }
    warnings
}

/// The keys about who may log in that were set on the node at run time, and that a new broker's `file` does not match. Such
/// values stay with the node's id.
pub fn unmatched_logins<'a>(dynamic: &'a ConfigValues, file: &Properties) -> Vec<&'a str> {
    let is_of_logins =
        |key: &str| ["ssl.", "sasl."].iter().any(|it| key.contains(it)) && !key.contains("ssl.key");
    let unmatched = dynamic
        .iter()
        .filter(|(key, value)| is_of_logins(key) && file.get(key).unwrap_or_default() != value.trim());
    unmatched.map(|(key, _)| key.as_str()).collect()
}

fn is_directory(store: &str) -> bool {
    !store.contains("://")
}

fn is_secured(node: &StaticConfig) -> bool {
    let mut listeners = node.broker_listeners().into_iter().flatten();
    listeners.any(|it| it.security_protocol != SecurityProtocol::Plaintext)
        || node.get(AUTHORIZER).is_some_and(|name| !name.trim().is_empty())
}

fn insecure(why: String) -> Failure {
    Failure::usage(why).hint(SECURITY_HINT)
}

fn absolute(path: &Path) -> String {
    std::path::absolute(path).unwrap_or(path.to_owned()).components().as_path().display().to_string()
}

#[cfg(test)]
mod tests {
    use fencepost_server::{Storage, settings_from};

    use super::*;

    fn members(file: &str, brokers: &str) -> Result<Vec<Member>, Failure> {
        let node =
            settings_from(file, [], Vec::new(), None, Storage::Directory("/data".into()), None).unwrap();
        let meta =
            MetaProperties { cluster_id: "shop".into(), node_id: node.broker.node_id, directory_id: None };
        let brokers: Vec<Address> = brokers.split(',').map(|it| it.parse().unwrap()).collect();
        let shape = Shape {
            controllers: &["a:9093".parse().unwrap()],
            brokers: &brokers,
            replicas: 3,
            is_map_chosen: false,
        };
        shape.members(Properties::read(file, &Default::default(), Vec::new()).unwrap(), &node, &meta)
    }

    /// The node keeps its id, directory and durability, and no other node shares an id, a directory or a port.
    #[test]
    fn each_node_gets_its_own_place() {
        let file = "node.id=1001\nlisteners=IN://:1,OUT://a:2\nlistener.security.protocol.map=IN:PLAINTEXT,OUT:PLAINTEXT";
        let all = members(file, "a:1,a:3,b:1").unwrap();
        let values = |key| all.iter().map(|it| it.properties.get(key).unwrap_or("")).collect::<Vec<_>>();
        assert_eq!(values("node.id"), ["1002", "1001", "1", "2"]);
        assert_eq!(
            values("log.dirs"),
            ["/data-controller-1002", "/data", "/data-broker-1", "/data-broker-2"]
        );
        assert_eq!(
            values("listeners")[1..],
            ["IN://:1,OUT://a:2", "IN://:3,OUT://a:102", "IN://:1,OUT://b:2"]
        );
        assert_eq!(values("advertised.listeners")[3], "IN://b:1,OUT://b:2");
        assert_eq!(values("share.coordinator.state.topic.replication.factor")[1..], ["3"; 3]);
        assert_eq!(values("share.coordinator.state.topic.min.isr")[1..], ["2"; 3]);
    }

    /// The new files need the providers, because they get the placeholders and not the secrets.
    #[test]
    fn a_node_with_a_config_provider_can_grow() {
        let file = "config.providers=env\n\
                    config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider";
        let all = members(file, "a:1,b:1,c:1").unwrap();
        assert!(all.iter().all(|member| member.properties.get("config.providers") == Some("env")));
    }

    /// The brokers may be started from other directories than the node was.
    #[test]
    fn all_brokers_get_the_remote_store_and_the_controllers_allow_tiered_topics() {
        let file = format!("remote.log.storage.system.enable=true\n{REMOTE_STORE}=store");
        let all = members(&file, "a:1,b:1,c:1").unwrap();
        let store = absolute("store".as_ref());
        assert!(all.iter().all(|it| it.properties.get(REMOTE_STORE) == it.is_broker.then_some(&*store)));
        assert!(all.iter().all(|it| it.properties.get("remote.log.storage.system.enable") == Some("true")));
        assert!(warnings(&all).iter().any(|it| it.contains("must mount the same remote store")));
    }

    /// Each host has a key store of its own.
    #[test]
    fn a_new_broker_needs_the_logins_that_were_set_at_run_time() {
        let auth = "listener.name.a.ssl.client.auth";
        let dynamic =
            [(auth, "required"), ("listener.name.a.ssl.keystore.location", "a"), ("max.connections", "9")];
        let dynamic: ConfigValues = dynamic.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        assert_eq!(unmatched_logins(&dynamic, &Properties::from_iter([(auth, "none")])), [auth]);
        assert!(unmatched_logins(&dynamic, &Properties::from_iter([(auth, "required")])).is_empty());
    }

    /// All of these are found while the node still runs.
    #[test]
    fn a_cluster_that_could_not_work_is_refused() {
        let secured = "listeners=A://:1,B://localhost:2\nlistener.name.controller.ssl.client.auth=required\n\
                       listener.security.protocol.map=A:SASL_PLAINTEXT,B:PLAINTEXT,CONTROLLER:SSL";
        for (file, brokers, expected) in [
            ("", "a:1,b:1", "at least 3"),
            ("", "a:1,b:1,a:9093", "its own address"),
            ("", "localhost:1,b:1,c:1", "loopback"),
            ("listeners=SSL://:1", "a:1,b:1,c:1", PROTOCOL_MAP),
            (&secured.replace(":SSL", ":PLAINTEXT"), "a:1,b:1,c:1", "would be open"),
            (secured, "a:1,b:1,c:1", BROKER_MECHANISM),
            (secured, "a:2,b:2,c:2", "would leave loopback"),
            (&format!("{secured}\n{INTER_BROKER}=A"), "a:2,b:2,c:2", "ask for A between brokers"),
        ] {
            let message = members(file, brokers).err().expect(expected).to_string();
            assert!(message.contains(expected), "{message}");
        }
    }
}
