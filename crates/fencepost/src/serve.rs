//! `fencepost serve`: reads the settings from the file, the environment and the command line, then runs the
//! broker until a signal stops it.

use std::io::Write;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, bail};
use clap::Args;
use fencepost_server::{
    Server, ServerSettings, Storage, check_mode_of_properties, settings_from, start_logging,
};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The default data directory.
const DEFAULT_DATA: &str = "fencepost-data";

/// Command-line arguments.
#[derive(Args)]
pub struct ServeArguments {
    #[command(flatten)]
    settings: SettingsArguments,
    /// Keep the data in memory; it is lost when the process exits.
    #[arg(long, conflicts_with = "data")]
    ephemeral: bool,
    /// The address of the first listener [default: listeners of the configuration, or 127.0.0.1:9092]; port 0 picks a free one.
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
}

/// Where the settings come from.
#[derive(Args)]
pub struct SettingsArguments {
    /// A Kafka broker properties file.
    #[arg(long, short = 'c', value_name = "server.properties")]
    config: Option<PathBuf>,
    /// The data directory [default: log.dirs of the configuration, or ./fencepost-data].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Set a Kafka property; overrides the environment (KAFKA_…) and the file.
    #[arg(short = 'X', value_name = "kafka.property=value")]
    properties: Vec<String>,
}

/// Runs the broker until SIGTERM or SIGINT.
pub fn run(arguments: &ServeArguments) -> anyhow::Result<()> {
    // Dropped last, which flushes the queued log lines.
    let _logging = start_logging();
    let settings = settings(arguments)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let result = runtime.block_on(serve(settings, arguments));
    // A pending connection task must not delay the exit.
    runtime.shutdown_background();
    result
}

fn settings(arguments: &ServeArguments) -> anyhow::Result<ServerSettings> {
    read_settings(
        &arguments.settings,
        arguments.ephemeral.then_some(Storage::Ephemeral),
        arguments.listen.clone(),
    )
}

/// Merges the file, the environment and the command line.
pub fn read_settings(
    arguments: &SettingsArguments,
    storage: Option<Storage>,
    listen: Option<String>,
) -> anyhow::Result<ServerSettings> {
    let file = match &arguments.config {
        Some(path) => {
            let bytes = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
            // Java reads these files as Latin-1.
            String::from_utf8(bytes)
                .unwrap_or_else(|error| error.into_bytes().into_iter().map(char::from).collect())
        }
        None => String::new(),
    };
    if let Some(path) = &arguments.config {
        check_mode_of_properties(path, &file);
    }
    let mut given = Vec::new();
    for property in &arguments.properties {
        let Some((key, value)) = property.split_once('=') else {
            // What follows the key may be a secret.
            let key = property.split([' ', ':']).next().unwrap_or_default();
            bail!("-X takes kafka.property=value, but no = follows {key:?}");
        };
        given.push((key.trim().to_owned(), value.trim().to_owned()));
    }
    // A variable that is not UTF-8 cannot be a setting.
    let environment = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let storage = storage.or(arguments.data.clone().map(Storage::Directory));
    let default = Storage::Directory(DEFAULT_DATA.into());
    Ok(settings_from(&file, environment, given, storage, default, listen)?)
}

async fn serve(settings: ServerSettings, arguments: &ServeArguments) -> anyhow::Result<()> {
    let mut signals = Signals::listen()?;
    let begun = Instant::now();
    let starting = Server::start(settings);
    tokio::pin!(starting);
    let server = loop {
        tokio::select! {
            started = &mut starting => break started?,
            action = signals.next() => match action {
                SignalAction::End(signal) => {
                    tracing::info!(signal, "exiting before startup completed");
                    return Ok(());
                }
                SignalAction::Reload | SignalAction::Report(_) | SignalAction::Nothing(_) => {}
            },
        }
    };
    tracing::info!(address = %server.address(), took_ms = begun.elapsed().as_millis() as u64, "ready");
    say_ready(&server);
    loop {
        tokio::select! {
            action = signals.next() => match action {
                SignalAction::End(signal) => {
                    tracing::info!(signal, "stopping");
                    return stop(server, signals).await;
                }
                SignalAction::Reload => reload(&server, arguments),
                SignalAction::Report(signal) => {
                    tracing::info!(signal, "the state of the broker:");
                    server.report().iter().for_each(|line| tracing::info!("{line}"));
                }
                SignalAction::Nothing(signal) => tracing::info!(signal, "ignoring signal"),
            },
            failure = server.failure() => {
                tracing::error!(error = %failure, "exiting after a fatal error");
                return Err(failure.into());
            }
        }
    }
}

/// Prints the ready line from another thread, so that a closed or unread stdout cannot block the broker.
fn say_ready(server: &Server) {
    let line = format!("fencepost ready {}\n", server.address());
    tokio::task::spawn_blocking(move || {
        let mut stdout = std::io::stdout();
        let said = stdout.write_all(line.as_bytes()).and_then(|()| stdout.flush());
        if let Err(error) = said {
            tracing::warn!(%error, "the ready line could not be written to stdout");
        }
    });
}

/// Stops cleanly; a second signal ends the process at once, and the next start recovers.
async fn stop(server: Server, mut signals: Signals) -> anyhow::Result<()> {
    let begun = Instant::now();
    let mut stopping = tokio::spawn(server.stop());
    loop {
        tokio::select! {
            stopped = &mut stopping => {
                stopped.context("shutdown was interrupted")??;
                tracing::info!(took_ms = begun.elapsed().as_millis() as u64, "stopped");
                return Ok(());
            }
            action = signals.next() => if let SignalAction::End(signal) = action {
                bail!("a second {signal} interrupted the shutdown; the next start will run recovery");
            },
        }
    }
}

/// Reloads the settings from the same sources as at startup. If they are invalid, nothing changes.
fn reload(server: &Server, arguments: &ServeArguments) {
    let given = match settings(arguments) {
        Ok(given) => given,
        Err(error) => return tracing::error!("the settings stay as they are: {error:#}"),
    };
    match server.reload(&given) {
        Ok(reloaded) => {
            let list = |keys: &[String]| if keys.is_empty() { "none".to_owned() } else { keys.join(", ") };
            tracing::info!(
                "the settings were read again; in force: {}; after a restart: {}",
                list(&reloaded.applied),
                list(&reloaded.needs_restart)
            );
        }
        Err(error) => tracing::error!("the settings stay as they are: {error}"),
    }
}

/// What a signal asks for.
enum SignalAction {
    /// SIGTERM, SIGINT: a clean shutdown.
    End(&'static str),
    /// SIGHUP: the settings are read again.
    Reload,
    /// SIGQUIT, SIGUSR1: the state is logged.
    Report(&'static str),
    /// SIGUSR2.
    Nothing(&'static str),
}

/// The handled signals. By default each of them would terminate the process silently.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
    quit: Signal,
    user1: Signal,
    user2: Signal,
}

impl Signals {
    fn listen() -> std::io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: signal(SignalKind::hangup())?,
            quit: signal(SignalKind::quit())?,
            user1: signal(SignalKind::user_defined1())?,
            user2: signal(SignalKind::user_defined2())?,
        })
    }

    async fn next(&mut self) -> SignalAction {
        tokio::select! {
            _ = self.terminate.recv() => SignalAction::End("SIGTERM"),
            _ = self.interrupt.recv() => SignalAction::End("SIGINT"),
            _ = self.hangup.recv() => SignalAction::Reload,
            _ = self.quit.recv() => SignalAction::Report("SIGQUIT"),
            _ = self.user1.recv() => SignalAction::Report("SIGUSR1"),
            _ = self.user2.recv() => SignalAction::Nothing("SIGUSR2"),
        }
    }
}
