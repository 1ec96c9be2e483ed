//! Starts, signals and restarts the application's processes.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read, Seek, SeekFrom};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal};
use tempfile::TempDir;

use super::keeper::signal_descendants;
use super::proxy::Proxy;
use super::traffic::{Peer, Shared};
use crate::plan::Plan;

const BACKOFF: Duration = Duration::from_millis(200);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
const LOG_LINES_MAX: usize = 10;
const LOG_BYTES_MAX: u64 = 4096;
const JAVA_OPTIONS: &str = "JAVA_TOOL_OPTIONS";

/// Applications keep local state under the instance's name, which would not fit the next run's empty broker. So names do not
/// recur. They are numbers that can be added to a port.
pub(super) fn new_name() -> u64 {
    static NEXT: LazyLock<AtomicU64> =
        LazyLock::new(|| AtomicU64::new(1 + RandomState::new().hash_one(0) % 20_000));
    NEXT.fetch_add(1, Ordering::Relaxed)
}

pub(super) struct Supervisor<'a> {
    plan: &'a Plan,
    shared: Arc<Shared>,
    broker: SocketAddr,
    /// Dropped before their folder.
    pub(super) instances: Vec<Instance>,
    folder: TempDir,
    log_path: PathBuf,
    log: File,
    /// Where this run begins in the log, after earlier runs of its fault.
    log_start: u64,
    /// How often a process has exited by itself.
    pub(super) exits: u32,
}

/// A place where the application runs, as on a machine of its own.
pub(super) struct Instance {
    pub(super) name: u64,
    pub(super) is_restarted: bool,
    /// The index of its latest process among the peers.
    pub(super) peer: usize,
    /// Its exits with an error or without reading, since the run last made progress.
    pub(super) failures: u32,
    pub(super) exit_code: i32,
    process: Option<Process>,
    start_at: Instant,
}

impl Instance {
    pub(super) fn is_running(&self) -> bool {
        self.process.is_some()
    }

    pub(super) fn kill(&mut self) {
        self.process = None;
    }

    pub(super) fn signal(&self, signal: Signal) {
        if let Some(process) = &self.process {
            signal_descendants(Pid::from_child(&process.keeper), signal);
        }
    }

    pub(super) fn disconnect(&self) {
        if let Some(process) = &self.process {
            process.proxy.disconnect();
        }
    }
}

struct Process {
    keeper: Child,
    proxy: Proxy,
}

impl Drop for Process {
    fn drop(&mut self) {
        // This closes the keeper's stdin first.
        drop(self.keeper.wait());
    }
}

impl<'a> Supervisor<'a> {
    pub(super) fn new(
        plan: &'a Plan,
        shared: Arc<Shared>,
        broker: SocketAddr,
        run: &str,
    ) -> io::Result<Self> {
        let folder = TempDir::with_prefix("fencepost-verify-")?;
        let log_path =
            plan.logs.as_deref().unwrap_or(folder.path()).join(format!("{}.log", run.replace(':', "-")));
        let log = File::options().create(true).append(true).open(&log_path)?;
        let log_start = log.metadata()?.len();
        Ok(Self { plan, shared, broker, instances: Vec::new(), folder, log_path, log, log_start, exits: 0 })
    }

    /// Starts another instance.
    pub(super) fn add(&mut self, name: u64) -> io::Result<()> {
        self.instances.push(Instance {
            name,
            is_restarted: true,
            peer: 0,
            failures: 0,
            exit_code: 0,
            process: None,
            start_at: Instant::now(),
        });
        self.start(self.instances.len() - 1)
    }

    /// Notices the processes that have exited.
    pub(super) fn reap(&mut self) -> io::Result<()> {
        for instance in &mut self.instances {
            if let Some(process) = &mut instance.process
                && let Some(status) = process.keeper.try_wait()?
            {
                instance.process = None;
                instance.exit_code = status.code().unwrap_or(-1);
                let has_read = self.shared.lock().peers[instance.peer].reading_since.is_some();
                instance.failures += u32::from(!(status.success() && has_read));
                instance.start_at = Instant::now() + (BACKOFF * instance.failures.max(1)).min(BACKOFF_MAX);
                self.exits += 1;
            }
        }
        Ok(())
    }

    pub(super) fn restart(&mut self) -> io::Result<()> {
        for index in 0..self.instances.len() {
            let instance = &self.instances[index];
            if instance.is_restarted && !instance.is_running() && instance.start_at <= Instant::now() {
                self.start(index)?;
            }
        }
        Ok(())
    }

    pub(super) fn last_lines(&self) -> io::Result<Vec<String>> {
        let (mut file, mut tail) = (File::open(&self.log_path)?, Vec::new());
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(LOG_BYTES_MAX).max(self.log_start)))?;
        file.take(LOG_BYTES_MAX).read_to_end(&mut tail)?;
        let mut lines: Vec<_> =
            String::from_utf8_lossy(&tail).lines().map(|line| line.replace('\t', "  ")).collect();
        lines.dedup();
        Ok(lines.split_off(lines.len().saturating_sub(LOG_LINES_MAX)))
    }

    fn start(&mut self, index: usize) -> io::Result<()> {
        let instance = &mut self.instances[index];
        self.shared.change(|traffic| {
            instance.peer = traffic.peers.len();
            traffic.peers.push(Peer::default());
        });
        let proxy = Proxy::start(Arc::clone(&self.shared), instance.peer, self.broker)?;
        let state = self.folder.path().join(index.to_string());
        fs::create_dir_all(&state)?;
        // Java ignores TMPDIR, and Kafka Streams keeps its state among the temporary files.
        let java = format!(
            "-Djava.io.tmpdir=\"{}\" {}",
            state.display(),
            std::env::var(JAVA_OPTIONS).unwrap_or_default()
        );
        let variables = [
            ("FENCEPOST_BROKERS", proxy.address().to_string()),
            ("FENCEPOST_INSTANCE", instance.name.to_string()),
            ("FENCEPOST_STATE_DIR", state.display().to_string()),
        ];
        let keeper = Command::new(&self.plan.keeper)
            .args(&self.plan.arguments)
            .envs(variables)
            .env("TMPDIR", &state)
            .env(JAVA_OPTIONS, java)
            .stdin(Stdio::piped())
            .stdout(self.log.try_clone()?)
            .stderr(self.log.try_clone()?)
            .spawn()?;
        instance.process = Some(Process { keeper, proxy });
        Ok(())
    }
}
