//! Child processes with a limit on their time.

use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// A child that is killed when it is dropped.
pub struct Guarded(pub Child);

impl Drop for Guarded {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Waits for a child; one that takes longer than the limit is killed, and that is an error.
pub fn wait(child: &mut Guarded, limit: Duration) -> Result<ExitStatus> {
    let began = Instant::now();
    loop {
        if let Some(status) = child.0.try_wait()? {
            return Ok(status);
        }
        if began.elapsed() > limit {
            child.0.kill()?;
            bail!("no end within {} s", limit.as_secs());
        }
        thread::sleep(Duration::from_millis(5));
    }
}

/// Runs a command and then kills every process that it left behind. Returns `None` if the time limit ran out.
pub fn run_in_group(command: &mut Command, limit: Duration) -> Result<Option<ExitStatus>> {
    // The leader kills its own new group when its stdin closes, which also happens if this process is interrupted.
    let mut leader = Command::new("sh");
    let mut leader =
        leader.args(["-c", "read _; kill -KILL 0"]).stdin(Stdio::piped()).process_group(0).spawn()?;
    let child = command.stdin(Stdio::null()).process_group(leader.id().cast_signed()).spawn();
    let status = child.map(|child| wait(&mut Guarded(child), limit).ok());
    // Waiting closes the leader's stdin.
    leader.wait()?;
    Ok(status?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    // The pipe closes only when the grandchild is gone. If it survived, it would print.
    #[test]
    fn a_group_leaves_no_process_behind() {
        for (end, limit_ms, code) in [("wait", 100, None), ("exit 3", 20_000, Some(3))] {
            let (reader, writer) = std::io::pipe().unwrap();
            let script = format!("(sleep 30; echo survived) & {end}");
            let status =
                run_in_group(shell(&script).stdout(writer), Duration::from_millis(limit_ms)).unwrap();
            assert_eq!(status.and_then(|status| status.code()), code);
            assert_eq!(std::io::read_to_string(reader).unwrap(), "");
        }
    }
}
