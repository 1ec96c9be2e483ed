//! A running broker: engine, threads and listener, from startup to shutdown.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use fencepost_broker::{Broker, ConnectionId, Listener, LogLimit, Reloaded};
use fencepost_config::ConfigError;
use fencepost_storage::{Disk, MemoryDisk};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use crate::clock::Clock;
use crate::configuration::{CONNECTIONS_MAX, ServerSettings, Storage, listening_on};
use crate::connection::{Service, serve};
use crate::disk::RealDisk;
use crate::edge::{RealEdge, Threads};
use crate::error::ServerError;
use crate::farewell::{FAREWELL_MAX, Stop};
use crate::handles::HandleLimits;
use crate::load::{HELD_BYTES_MAX, Held};
use crate::logging::{log_lines_dropped, tell_dropped};
use crate::metrics::Metrics;

/// Pause after a failed accept, for example when no file handles are left.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// A running server.
pub struct Server {
    broker: Arc<Broker>,
    edge: Arc<RealEdge>,
    threads: Threads,
    clock: Clock,
    address: SocketAddr,
    connections: Arc<AtomicUsize>,
    held: Arc<Held>,
    stopping: watch::Sender<bool>,
    accepting: JoinHandle<()>,
    metrics: Option<Metrics>,
    telling: JoinHandle<()>,
}

impl Server {
    /// Binds, recovers the data, and serves. When this returns, the first request of every kind succeeds.
    pub async fn start(mut settings: ServerSettings) -> Result<Self, ServerError> {
        let clock = Clock::start();
        let limits = HandleLimits::raise();
        let listen = settings.listen.clone();
        let listen_error = |source| ServerError::Listen { address: listen.clone(), source };
        let socket = bind(&listen).await.map_err(listen_error)?;
        let address = socket.local_addr()?;
        let listener = advertised(&settings, address);
        if listen.ends_with(":0") {
            settings.broker.statics = listening_on(settings.broker.statics, &address.to_string());
        }
        let edge = Arc::new(RealEdge::new()?);
        let broker = load(settings, listener.clone(), Arc::clone(&edge), clock).await?;
        let threads = Threads::start(&broker, &edge, clock)?;
        let (stopping, stop) = watch::channel(false);
        let (connections, held) = (Arc::default(), Held::new(HELD_BYTES_MAX, clock));
        let service = Service {
            broker: Arc::clone(&broker),
            clock,
            listener,
            request_bytes_max: broker.request_bytes_max(),
            idle: Duration::from_millis(broker.connection_idle_ms_max() as u64),
            connections: Arc::clone(&connections),
            held: Arc::clone(&held),
            stop: Stop::new(stop.clone()),
        };
        let metrics = match broker.metrics_listener() {
            None => None,
            Some(listen) => {
                let serving = Metrics::serve(&broker, &edge, &listen, stop.clone()).await;
                Some(serving.map_err(|source| ServerError::Listen { address: listen, source })?)
            }
        };
        // Clients can connect only from here on (E2).
        let options = broker.socket_options();
        // Accepted sockets inherit the listener's buffer sizes.
        if let Some(bytes) = options.send_buffer_bytes {
            socket.set_send_buffer_size(bytes)?;
        }
        if let Some(bytes) = options.receive_buffer_bytes {
            socket.set_recv_buffer_size(bytes)?;
        }
        let socket = socket.listen(options.backlog).map_err(listen_error)?;
        let accepting = tokio::spawn(accept(service, socket, limits.connections_max, stop));
        limits.tell();
        let telling = tell_dropped();
        Ok(Self {
            broker,
            edge,
            threads,
            clock,
            address,
            connections,
            held,
            stopping,
            accepting,
            metrics,
            telling,
        })
    }

    /// The address that is listened on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The address of the metrics endpoint, if it is enabled.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics.as_ref().map(|metrics| metrics.address)
    }

    /// Resolves when the engine reports a fatal error.
    pub async fn failure(&self) -> ServerError {
        ServerError::Failed(self.edge.failure().await)
    }

    /// Applies those reloaded settings that can change at run time.
    ///
    /// Errors: as [`Broker::reload`].
    pub fn reload(&self, settings: &ServerSettings) -> Result<Reloaded, ConfigError> {
        // An OS-assigned port does not count as a change.
        let statics = settings.broker.statics.clone();
        let is_picked = settings.listen.ends_with(":0");
        let statics = if is_picked { listening_on(statics, &self.address.to_string()) } else { statics };
        self.broker.reload(&statics)
    }

    /// The state of the broker as lines, see [`Broker::report`].
    pub fn report(&self) -> Vec<String> {
        let process = format!(
            "process {}: {} connections, {} bytes held for them, {} bytes resident, {} log lines dropped",
            std::process::id(),
            self.connections.load(Ordering::Relaxed),
            self.held.bytes(),
            resident_bytes().map_or_else(|| "unknown".to_owned(), |bytes| bytes.to_string()),
            log_lines_dropped(),
        );
        [vec![process], self.broker.report(self.clock.now())].concat()
    }

    /// Shuts down cleanly: stops accepting requests, answers the accepted ones, syncs everything, and writes
    /// the checkpoints and the clean-shutdown file. Clients can delay this by at most `FAREWELL_MAX`.
    pub async fn stop(self) -> Result<(), ServerError> {
        // The listener may have ended already.
        let _ = self.stopping.send(true);
        self.broker.end_waits(self.clock.now());
        let _ = self.accepting.await;
        if let Some(metrics) = self.metrics {
            metrics.stop().await;
        }
        self.telling.abort();
        self.threads.stop();
        self.broker.stop(&|| self.clock.now()).map_err(|error| ServerError::Failed(error.to_string()))
    }
}

/// The process's resident memory; `None` if the OS does not report it.
fn resident_bytes() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = text.split_whitespace().nth(1)?.parse().ok()?;
    Some(pages * rustix::param::page_size() as u64)
}

/// Binds without listening yet. The port is then known before the first record is written, and no client can
/// connect before recovery has finished.
async fn bind(listen: &str) -> std::io::Result<TcpSocket> {
    let mut refused = std::io::Error::from(std::io::ErrorKind::AddrNotAvailable);
    for address in tokio::net::lookup_host(listen).await? {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        // A restarted broker must not wait for its old connections to leave TIME_WAIT.
        socket.set_reuseaddr(true)?;
        match socket.bind(address) {
            Ok(()) => return Ok(socket),
            Err(error) => refused = error,
        }
    }
    Err(refused)
}

/// Recovers the data on a blocking thread. This may take long, and the caller may drop the future.
async fn load(
    settings: ServerSettings,
    listener: Listener,
    edge: Arc<RealEdge>,
    clock: Clock,
) -> Result<Arc<Broker>, ServerError> {
    let loading = tokio::task::spawn_blocking(move || {
        let disk = open_disk(&settings.storage)?;
        Ok(Broker::start(disk, edge, settings.broker, listener, &|| clock.now())?)
    });
    loading.await.map_err(std::io::Error::from)?
}

fn open_disk(storage: &Storage) -> Result<Arc<dyn Disk>, ServerError> {
    match storage {
        Storage::Ephemeral => Ok(Arc::new(MemoryDisk::new())),
        Storage::Directory(path) => {
            let disk = RealDisk::open(path);
            let failed = |error: fencepost_storage::DiskError| ServerError::Data {
                path: path.display().to_string(),
                text: error.text,
            };
            Ok(Arc::new(disk.map_err(failed)?))
        }
    }
}

/// The advertised listener. It defaults to the bound address, or to `localhost` if that is a wildcard.
fn advertised(settings: &ServerSettings, address: SocketAddr) -> Listener {
    let host = settings.advertised_host.clone().unwrap_or_else(|| {
        if address.ip().is_unspecified() { "localhost".to_owned() } else { address.ip().to_string() }
    });
    Listener::plaintext(&host, settings.advertised_port.unwrap_or(address.port()))
}

async fn accept(service: Service, socket: TcpListener, handles: usize, mut stop: watch::Receiver<bool>) {
    let connections_max = handles.min(CONNECTIONS_MAX);
    let mut connections = JoinSet::new();
    let mut by_address = ByAddress::default();
    let mut next_id = 0;
    let (too_many, not_accepted) = (LogLimit::default(), LogLimit::default());
    loop {
        // The limits can change while the broker runs.
        let limits = service.broker.connection_limits();
        let is_full = connections.len() >= limits.connections_max;
        tokio::select! {
            () = tokio::time::sleep(ACCEPT_RETRY), if is_full => {}
            _ = stop.changed() => break,
            Some(ended) = connections.join_next(), if !connections.is_empty() => {
                by_address.ended(ended.ok());
                service.connections.store(connections.len(), Ordering::Relaxed);
            }
            accepted = socket.accept(), if !is_full => match accepted {
                Ok((_, peer)) if by_address.count(peer.ip()) >= limits.of(peer.ip()) => {
                    if let Some(allowed) = too_many.allow(service.clock.now().mono) {
                        let (limit, suppressed) = (limits.of(peer.ip()), allowed.suppressed);
                        tracing::warn!(%peer, limit, suppressed, "too many connections from one address: closed one");
                    }
                }
                Ok((stream, peer)) if connections.len() < connections_max => {
                    next_id += 1;
                    service.connections.store(connections.len() + 1, Ordering::Relaxed);
                    by_address.began(peer.ip());
                    let serving = serve(service.clone(), stream, peer, ConnectionId(next_id));
                    connections.spawn(async move {
                        serving.await;
                        peer.ip()
                    });
                }
                Ok((_, peer)) => if let Some(allowed) = too_many.allow(service.clock.now().mono) {
                    let suppressed = allowed.suppressed;
                    tracing::warn!(%peer, limit = connections_max, suppressed, "too many connections: closed one");
                },
                Err(error) => {
                    if let Some(allowed) = not_accepted.allow(service.clock.now().mono) {
                        tracing::warn!(%error, suppressed = allowed.suppressed, "a connection could not be accepted");
                    }
                    tokio::time::sleep(ACCEPT_RETRY).await;
                }
            },
        }
    }
    drop(socket);
    let finished = async { while connections.join_next().await.is_some() {} };
    let _ = tokio::time::timeout(FAREWELL_MAX, finished).await;
    connections.shutdown().await;
}

/// The number of connections per IP address. Connection tasks are aborted only at shutdown, so every close is
/// counted.
#[derive(Default)]
struct ByAddress(BTreeMap<IpAddr, usize>);

impl ByAddress {
    fn count(&self, address: IpAddr) -> usize {
        self.0.get(&address).copied().unwrap_or_default()
    }

    fn began(&mut self, address: IpAddr) {
        *self.0.entry(address).or_default() += 1;
    }

    /// `address` is `None` if the task was aborted at shutdown.
    fn ended(&mut self, address: Option<IpAddr>) {
        let Some(address) = address else { return };
        match self.0.get_mut(&address) {
            Some(count) if *count > 1 => *count -= 1,
            Some(_) | None => {
                self.0.remove(&address);
            }
        }
    }
}
