//! `fencepost dev`: the testkit's broker as a process, for development and for tests in any language (operator §7).

mod routes;

use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use fencepost_cli::prelude::*;
use fencepost_input::text;
use fencepost_input::{BrokerInput, environment};
use fencepost_inspect::shape::Envelope;
use fencepost_server::{LogFormat, ServerError, Traces, start_logging};
use fencepost_testkit::{Builder, Error, TestBroker};
use tokio::task::spawn_blocking;

use crate::lifecycle::{self, SignalAction, Signals};

const DEFAULT_PORT: u16 = 9092;
const DEFAULT_ADMIN_PORT: u16 = 9644;
const ADMIN_LISTENER: &str = "fencepost.admin.listener";
const SEED_BYTES_MAX: u64 = 256 << 20;
const FIRST_PRODUCER_IDS: u128 = 10_000_000;
const HELP: &str = "`fencepost dev --help` has examples";
/// How long a clean shutdown may take. An exit without one is as safe as a crash.
const STOP_MAX: Duration = Duration::from_millis(850);

fencepost_inspect::view! {
    struct Ready {
        /// The value for `bootstrap.servers`.
        bootstrap: String,
        /// Its port.
        port: u16,
        /// The URL of the console, the probes and the fault API.
        admin: Option<String>,
        /// Whether the data is lost when the process ends.
        in_memory: bool,
    }
}

/// Command-line arguments.
#[derive(Args)]
pub struct Dev {
    /// The Kafka port; 0 picks a free one [default: 9092].
    #[arg(long, short = 'p')]
    port: Option<u16>,
    /// The port of the console and the fault API [default: 9644, or a free one with --port].
    #[arg(long, value_name = "PORT")]
    admin_port: Option<u16>,
    /// The address for both ports.
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    host: IpAddr,
    /// Keep the data in this directory, with fsync [default: in memory].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Create a topic.
    #[arg(long, value_name = "NAME[:PARTITIONS]", value_delimiter = ',', value_parser = topic)]
    topic: Vec<(String, i32)>,
    /// Create users, and require a login with PLAIN or SCRAM.
    #[arg(long, alias = "user", value_name = "NAME:PASSWORD", value_delimiter = ',')]
    users: Vec<String>,
    /// Allow only what these rules say, such as alice:read,write:topic:orders.
    #[arg(long, value_name = "USER:OPERATIONS:TYPE:NAME")]
    acl: Vec<String>,
    /// Take topics, records, users, ACLs and settings from a YAML file.
    #[arg(long, value_name = "FILE")]
    seed: Option<PathBuf>,
    /// The level of the feature transaction.version [default: 2].
    #[arg(long, value_name = "0|1|2", value_parser = clap::value_parser!(u8).range(0..=2))]
    transaction_version: Option<u8>,
    /// Offer only the API versions and features of this Kafka release, such as 3.9.
    #[arg(long, value_name = "RELEASE")]
    as_version: Option<String>,
    /// The producer epoch of new transactional ids; the last is 32766.
    #[arg(long, value_name = "EPOCH")]
    start_epoch: Option<i16>,
    /// Exit when stdin is closed, so that the broker cannot outlive the test that started it.
    #[arg(long)]
    exit_with_stdin: bool,
    /// Set a broker property; overrides the environment (KAFKA_…) and the seed.
    #[arg(short = 'X', value_name = "kafka.property=value")]
    settings: Vec<String>,
    /// The format of log lines: text, logfmt or json.
    #[arg(long, env = "FENCEPOST_LOG_FORMAT", default_value = "text", value_name = "FORMAT")]
    log_format: LogFormat,
}

impl Program for Dev {
    const SPEC: Spec =
        Spec::new("dev", "Run a broker for development and tests, in memory and with fault points")
            .examples(&[
                ("Run a throwaway broker with a topic", "dev --topic orders:6"),
                ("Start one from a test", "dev --port 0 --exit-with-stdin -o json"),
                (
                    "Try an application's rights",
                    "dev --users alice:secret --acl alice:read,write:topic:orders",
                ),
            ])
            .prints::<Ready>(&[Table::new("", "bootstrap port admin in_memory")])
            .offline();

    fn run(self, session: &Session) -> Result<(), Failure> {
        let _logging = start_logging(self.log_format);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let result = runtime.block_on(self.serve(session));
        runtime.shutdown_background();
        result
    }
}

impl Dev {
    async fn serve(&self, session: &Session) -> Result<(), Failure> {
        let options = self.options().map_err(|failure| failure.hint(HELP))?;
        let traces = Traces::with_settings(&|key| options.get(key));
        let options = options.tracer(traces.as_ref().map(Traces::tracer));
        let (builder, signals) = (self.listeners(options), Signals::listen()?);
        let mut end = std::pin::pin!(self.end(signals));
        let starting = builder
            .clone()
            .capture(None)
            .admin_routes(|server, control| routes::router(control).merge(fencepost_console::routes(server)));
        let broker = tokio::select! {
            started = spawn_blocking(|| starting.start()) => started.map_err(Failure::local)?.map_err(failure)?,
            () = &mut end => return Ok(()),
        };
        self.announce(session, &builder, &broker)?;
        tokio::select! {
            error = broker.failure() => return Err(failure(error)),
            () = end => {}
        }
        traces.into_iter().for_each(Traces::flush);
        if self.data.is_none() {
            // The exit frees the memory faster, and does not wait for a request in progress.
            std::mem::forget(broker);
            return Ok(());
        }
        match tokio::time::timeout(STOP_MAX, spawn_blocking(move || broker.stop())).await {
            Ok(stopped) => stopped.map_err(Failure::local)?.map_err(failure)?,
            Err(_) => tracing::warn!("exiting without a clean shutdown; the next start will run recovery"),
        }
        Ok(())
    }

    fn options(&self) -> Result<Builder, Failure> {
        let mut builder = TestBroker::builder();
        if self.data.is_none() {
            // A producer that outlives the previous run must not share its id, and so its sequences, with a new one.
            let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
            builder =
                builder.set("fencepost.test.initial.producer.id", (now_ms % FIRST_PRODUCER_IDS).to_string());
        }
        if let Some(path) = &self.seed {
            let unreadable = |error| Failure::usage(format!("cannot read {}: {error}", path.display()));
            let seed =
                File::open(path).and_then(|file| text::read(file, SEED_BYTES_MAX)).map_err(unreadable)?;
            builder = builder.seed(&text::plain_yaml(&seed)).map_err(failure)?;
        }
        let input = BrokerInput::read("", &environment().collect(), parse::pairs(&self.settings)?);
        for (key, value) in input.map_err(Failure::usage)?.pairs() {
            builder = builder.set(key, value);
        }
        for user in &self.users {
            // Not left to clap, whose error would repeat a password.
            let (name, password) =
                user.split_once([':', '=']).ok_or_else(|| Failure::usage("--users takes NAME:PASSWORD"))?;
            builder = builder.user(name, password);
        }
        builder =
            self.topic.iter().fold(builder, |builder, (name, partitions)| builder.topic(name, *partitions));
        builder = self.acl.iter().map(String::as_str).fold(builder, Builder::acl);
        builder = self.data.iter().fold(builder, Builder::data);
        builder = self.as_version.as_deref().into_iter().fold(builder, Builder::as_version);
        builder = self.transaction_version.into_iter().fold(builder, Builder::transaction_version);
        Ok(self.start_epoch.into_iter().fold(builder, Builder::start_epoch))
    }

    /// A port on the command line overrides a listener in the settings, which overrides the default port.
    fn listeners(&self, mut builder: Builder) -> Builder {
        let at = |port| SocketAddr::new(self.host, port).to_string();
        if let Some(port) = self.port.or(builder.get("listeners").is_none().then_some(DEFAULT_PORT)) {
            builder = builder.listen(at(port));
        }
        let default = if self.port.is_some() { 0 } else { DEFAULT_ADMIN_PORT };
        match self.admin_port.or(builder.get(ADMIN_LISTENER).is_none().then_some(default)) {
            Some(port) => builder.set(ADMIN_LISTENER, at(port)),
            None => builder,
        }
    }

    fn announce(&self, session: &Session, builder: &Builder, broker: &TestBroker) -> Result<(), Failure> {
        match (&self.data, builder.get("fencepost.durability").map(str::trim)) {
            (None, _) => tracing::warn!("in memory, nothing survives; --data DIR keeps the data"),
            (Some(data), None | Some("fsync")) => {
                tracing::info!("keeping the data in {}, with fsync", data.display())
            }
            (Some(data), Some(_)) => {
                tracing::warn!("keeping the data in {}, fast and unsafe: no fsync", data.display())
            }
        }
        if let Some(address) = broker.admin_address().filter(|address| !address.ip().is_loopback()) {
            tracing::warn!(%address, "any client that reaches the admin listener can inject faults, without a login");
        }
        let scheme = builder
            .get(ADMIN_LISTENER)
            .and_then(|url| url.split_once("://"))
            .map_or("http", |(scheme, _)| scheme);
        let ready = Ready {
            bootstrap: reachable(broker.address()).to_string(),
            port: broker.address().port(),
            admin: broker.admin_address().map(|address| format!("{scheme}://{}", reachable(address))),
            in_memory: self.data.is_none(),
        };
        lifecycle::say(match session.format() {
            Format::Table | Format::Wide => {
                format!("fencepost ready {} {}", ready.bootstrap, ready.admin.unwrap_or_default())
            }
            Format::Json => serde_json::to_string(&Envelope::new("dev", &ready)).map_err(Failure::local)?,
            Format::Ndjson | Format::Yaml | Format::Csv => {
                return session.print(&ready).and_then(|()| session.flush());
            }
        });
        Ok(())
    }

    /// Resolves when the broker is to stop. SIGHUP means here that the terminal is gone.
    async fn end(&self, mut signals: Signals) {
        let signalled =
            async { while !matches!(signals.next().await, SignalAction::End(_) | SignalAction::Reload) {} };
        let closed =
            async { spawn_blocking(|| std::io::copy(&mut std::io::stdin(), &mut std::io::sink())).await };
        tokio::select! {
            () = signalled => {}
            _ = closed, if self.exit_with_stdin => {}
        }
    }
}

fn topic(text: &str) -> Result<(String, i32), std::num::ParseIntError> {
    let (name, partitions) = text.split_once(':').unwrap_or((text, "-1"));
    Ok((name.to_owned(), partitions.parse()?))
}

/// An address at which this machine reaches a socket.
fn reachable(bound: SocketAddr) -> SocketAddr {
    if bound.ip().is_unspecified() { (Ipv4Addr::LOCALHOST, bound.port()).into() } else { bound }
}

fn failure(error: Error) -> Failure {
    let (kind, hint): (fn(String) -> Failure, _) = match &error {
        Error::Server(ServerError::Listen { .. }) => (Failure::local, "--port 0 picks free ports"),
        Error::Invalid(_) | Error::Refused { .. } => (Failure::usage, HELP),
        Error::Server(_) | Error::NotRunning | Error::Missing(_) => {
            (Failure::local, "check --data, -X and the KAFKA_… variables")
        }
    };
    kind(format!("{:#}", anyhow::Error::from(error))).hint(hint)
}
