//! The addresses at which this broker is reached.

use fencepost_metadata::image::Endpoint;

/// The name of the controller's listener.
pub(crate) const CONTROLLER_LISTENER: &str = "CONTROLLER";
/// The security protocol PLAINTEXT in a registration.
const PLAINTEXT: i16 = 0;

/// The advertised address of one listener.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Listener {
    /// Kafka's name of the listener, such as `PLAINTEXT`.
    pub name: String,
    /// The host that clients are given.
    pub host: String,
    /// The port that clients are given.
    pub port: u16,
}

/// All listeners of this broker. There is at least one, and their names differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listeners(Vec<Listener>);

impl From<Listener> for Listeners {
    fn from(listener: Listener) -> Self {
        Self(vec![listener])
    }
}

impl Listeners {
    /// Adds `listener`, in place of an earlier one of the same name.
    pub fn with(mut self, listener: Listener) -> Self {
        self.0.retain(|known| known.name != listener.name);
        self.0.push(listener);
        self
    }

    /// The endpoints of the broker's registration.
    pub(crate) fn endpoints(&self) -> Vec<Endpoint> {
        self.0.iter().map(endpoint).collect()
    }

    /// The endpoint that the embedded controller registers, for an Apache Kafka node that takes the directory over. It is one
    /// port above the first listener, as in Kafka's sample configuration. Nothing listens there.
    pub(crate) fn controller_endpoint(&self) -> Endpoint {
        let first = endpoint(&self.0[0]);
        Endpoint { listener: CONTROLLER_LISTENER.to_owned(), port: first.port.wrapping_add(1), ..first }
    }
}

fn endpoint(listener: &Listener) -> Endpoint {
    let Listener { name, host, port } = listener.clone();
    Endpoint { listener: name, host, port, security_protocol: PLAINTEXT }
}
