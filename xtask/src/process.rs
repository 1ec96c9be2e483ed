//! Child processes with a limit on their time.

use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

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

/// Runs a command with inherited output and returns whether it succeeded.
pub fn succeeds(command: &mut Command, limit: Duration) -> Result<bool> {
    let spawned = command.stdin(Stdio::null()).spawn();
    let mut child = Guarded(spawned.with_context(|| format!("starting {:?}", command.get_program()))?);
    Ok(wait(&mut child, limit)?.success())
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

/// Runs a command and returns its stdout. If the command fails, the error contains that output.
pub fn output(command: &mut Command, limit: Duration) -> Result<String> {
    let mut child = Guarded(command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?);
    let mut stdout = child.0.stdout.take().expect("stdout is piped");
    let reader = thread::spawn(move || std::io::read_to_string(&mut stdout));
    let status = wait(&mut child, limit)?;
    let text = reader.join().expect("reading does not panic")?;
    if !status.success() {
        bail!("{}", text.trim_end());
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    // Success, failure (with its output) and a timeout are distinguished.
    #[test]
    fn the_three_ends_of_a_child() {
        let limit = Duration::from_secs(20);
        assert_eq!(output(&mut shell("echo a"), limit).unwrap(), "a\n");
        assert_eq!(output(&mut shell("echo b; exit 3"), limit).unwrap_err().to_string(), "b");
        let late = output(&mut shell("exec sleep 30"), Duration::from_millis(20)).unwrap_err();
        assert_eq!(late.to_string(), "no end within 0 s");
        assert!(!succeeds(&mut shell("exit 1"), limit).unwrap());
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
