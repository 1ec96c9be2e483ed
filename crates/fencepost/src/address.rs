//! The address of a node, as a user writes it.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// `HOST:PORT`, with a port that is not 0.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// Without the brackets of IPv6.
    pub host: String,
    pub port: u16,
}

impl Address {
    /// Whether the host means all interfaces. A server can bind such an address, but must not advertise it.
    pub fn is_wildcard(&self) -> bool {
        self.host.is_empty() || self.host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
    }

    pub fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }

    /// Whether the names alone show that both are on one machine.
    pub fn is_beside(&self, other: &Self) -> bool {
        self.host == other.host || (self.is_loopback() && other.is_loopback())
    }
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = text.trim().rsplit_once(':').and_then(|(host, port)| {
            let host = host.trim_matches(['[', ']']).to_ascii_lowercase();
            let is_name = host.chars().all(|it| it.is_ascii_alphanumeric() || "-._:%".contains(it));
            Some(Self { host, port: port.parse().ok().filter(|port| is_name && *port != 0)? })
        });
        parsed.ok_or_else(|| format!("{text:?} is not HOST:PORT with a port from 1 to 65535"))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') {
            write!(formatter, "[{host}]:{port}")
        } else {
            write!(formatter, "{host}:{port}")
        }
    }
}

/// The value of a key that takes a list.
pub fn joined(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}
