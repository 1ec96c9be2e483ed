//! The ports and settings of each node of a local cluster.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use fencepost_cli::Failure;
use fencepost_client::Cluster;
use fencepost_config::CLUSTER_ID;
use fencepost_config::keys::listener_key;
use tokio::net::TcpSocket;

use super::nodes::{Node, SETTINGS_FILE};
use crate::address::joined;
use crate::controller::security::{self, CONTROLLER_MECHANISM, PROTOCOL_MAP};
use crate::controller::settings::{BOOTSTRAP_SERVERS, FIRST_ID, LISTENER_NAMES, VOTERS};
use crate::properties::{Properties, write_private};
use crate::random;

const BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
/// The super user as which the nodes log in to each other, if clients' rights are limited.
const NODE_USER: &str = "fencepost-dev-node";

pub struct Layout {
    /// What all nodes have.
    common: Properties,
    /// The name and protocol of the clients' listener.
    client_listener: &'static str,
    controller: Port,
    brokers: Vec<BrokerPorts>,
}

struct BrokerPorts {
    clients: Port,
    internal: Port,
    admin: Port,
}

/// A socket that is bound and does not listen. On Linux it lets the node listen on the port, and while the node is
/// down, refuses connections and keeps the system from handing the port out.
struct Port {
    address: SocketAddr,
    _reserved: Option<TcpSocket>,
}

impl Layout {
    /// The keys that differ between nodes or connect them, which the user therefore cannot set.
    pub const OWN_KEYS: [&str; 15] = [
        "advertised.listeners",
        "broker.id",
        CLUSTER_ID,
        LISTENER_NAMES,
        BOOTSTRAP_SERVERS,
        VOTERS,
        "fencepost.admin.listener",
        "fencepost.metrics.listener",
        "inter.broker.listener.name",
        PROTOCOL_MAP,
        "listeners",
        "metadata.log.dir",
        "node.id",
        "process.roles",
        "security.inter.broker.protocol",
    ];

    /// The brokers' ports count up from that of `first`, or are all free ones if that is 0.
    pub fn new(
        mut common: Properties,
        has_users: bool,
        first: SocketAddr,
        count: u16,
    ) -> Result<Self, Failure> {
        let free = || Port::reserve(Ipv4Addr::LOCALHOST.into(), 0);
        let clients = (0..count).map(|at| {
            let port = first.port().checked_add(if first.port() == 0 { 0 } else { at });
            Port::reserve(
                first.ip(),
                port.ok_or_else(|| Failure::usage("--port leaves too few ports above it"))?,
            )
        });
        let mut brokers = Vec::new();
        for clients in clients.collect::<Result<Vec<_>, _>>()? {
            brokers.push(BrokerPorts { clients, internal: free()?, admin: free()? });
        }
        let controller = free()?;
        let replicas = count.min(3);
        for topic in ["default", "offsets.topic", "transaction.state.log", "share.coordinator.state.topic"] {
            common.set_default(&format!("{topic}.replication.factor"), replicas);
        }
        common.set_default("min.insync.replicas", replicas - 1);
        common.set_default("transaction.state.log.min.isr", replicas - 1);
        common.set_default("share.coordinator.state.topic.min.isr", replicas - 1);
        // A static voter's address is not in its log, so it can differ from run to run.
        common.set(VOTERS, format!("{FIRST_ID}@{}", controller.address));
        common.set(LISTENER_NAMES, "CONTROLLER");
        let is_secured = has_users || common.get("authorizer.class.name").is_some();
        let [client_listener, own] =
            [has_users, is_secured].map(|it| if it { "SASL_PLAINTEXT" } else { "PLAINTEXT" });
        common.set(
            PROTOCOL_MAP,
            format!("{client_listener}:{client_listener},INTERNAL:{own},CONTROLLER:{own}"),
        );
        if is_secured {
            add_node_user(&mut common);
        }
        Ok(Self { common, client_listener, controller, brokers })
    }

    pub fn bootstrap(&self) -> Vec<SocketAddr> {
        self.brokers.iter().map(|ports| reachable(ports.clients.address)).collect()
    }

    /// A client of the brokers' own listener.
    pub fn super_user(&self) -> Result<Cluster, Failure> {
        let mut login =
            security::login(&self.common, "INTERNAL", BROKER_MECHANISM).map_err(Failure::local)?;
        login.set("bootstrap.servers", joined(self.brokers.iter().map(|ports| ports.internal.address)));
        Ok(Cluster::from_properties(&login.pairs())?)
    }

    /// Gives each node a folder with its settings.
    pub(super) fn write(&self, root: &Path, cluster_id: &str) -> io::Result<Vec<Node>> {
        let mut all = Vec::new();
        for (id, BrokerPorts { clients, internal, admin }) in (1..).zip(&self.brokers) {
            let mut own = self.common.clone();
            own.set(
                "listeners",
                format!("{}://{},INTERNAL://{}", self.client_listener, clients.address, internal.address),
            );
            own.set("inter.broker.listener.name", "INTERNAL");
            own.set("fencepost.admin.listener", admin.address);
            all.push((Node::new(root, id, reachable(clients.address), Some(admin.address)), own));
        }
        let mut own = self.common.clone();
        own.set("listeners", format!("CONTROLLER://{}", self.controller.address));
        all.push((Node::new(root, FIRST_ID, self.controller.address, None), own));
        let write = |(node, mut own): (Node, Properties)| {
            own.set("process.roles", node.role());
            own.set("node.id", node.id);
            own.set(CLUSTER_ID, cluster_id);
            own.set("log.dirs", node.folder.join("data").display());
            std::fs::create_dir_all(&node.folder)?;
            std::fs::set_permissions(&node.folder, std::fs::Permissions::from_mode(0o700))?;
            write_private(&node.folder.join(SETTINGS_FILE), own.to_text()).map(|()| node)
        };
        all.into_iter().map(write).collect()
    }
}

fn add_node_user(common: &mut Properties) {
    let password = random::uuid();
    let module = format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required \
         username=\"{NODE_USER}\" password=\"{password}\" user_{NODE_USER}=\"{password}\";"
    );
    for (listener, mechanism_key) in [("INTERNAL", BROKER_MECHANISM), ("CONTROLLER", CONTROLLER_MECHANISM)] {
        common.set(mechanism_key, "PLAIN");
        common.set(&listener_key(listener, None, "sasl.enabled.mechanisms"), "PLAIN");
        common.set(&listener_key(listener, Some("PLAIN"), "sasl.jaas.config"), &module);
    }
    common.set("super.users", format!("User:{NODE_USER};{}", common.get("super.users").unwrap_or_default()));
}

impl Port {
    fn reserve(ip: IpAddr, port: u16) -> Result<Self, Failure> {
        let reserve = || {
            let socket = if ip.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
            socket.set_reuseaddr(true)?;
            socket.bind((ip, port).into())?;
            Ok(Self { address: socket.local_addr()?, _reserved: cfg!(target_os = "linux").then_some(socket) })
        };
        reserve().map_err(|error| taken((ip, port).into(), &error))
    }
}

pub(super) fn taken(address: SocketAddr, error: &io::Error) -> Failure {
    Failure::local(format!("cannot listen on {address}: {error}")).hint("--port 0 picks free ports")
}

/// An address at which this machine reaches a socket.
pub fn reachable(bound: SocketAddr) -> SocketAddr {
    if bound.ip().is_unspecified() { (Ipv4Addr::LOCALHOST, bound.port()).into() } else { bound }
}
