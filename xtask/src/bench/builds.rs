//! `cargo xtask bench builds`: how long a user waits in a fresh clone. `docs/contributing.md` has the budgets.

use std::fmt::Write as _;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::RUN_MAX;
use crate::summary::Summary;
use crate::{dist, process, sources, tools, workspace};

/// The name of each row, and its arguments for cargo. The first is the README's first command, without the start of the broker.
const ROWS: [(&str, &str); 3] =
    [("release", "build --release -p fencepost"), ("ci", "xtask ci"), ("dist", "xtask dist")];

#[derive(Clone, Copy)]
struct Took {
    clock: Duration,
    processor: Duration,
}

/// Measures the rows in `only`, or all, on the last commit and on `against`.
pub fn run(only: &[String], against: Option<&str>) -> Result<Summary> {
    let rows = selected(only)?;
    let commit = |name: &str| {
        sources::git(&["rev-parse", "--verify", "--end-of-options", &format!("{name}^{{commit}}")])
            .with_context(|| format!("{name} is no commit"))
    };
    let (head, earlier) = (commit("HEAD")?, against.map(commit).transpose()?);
    // Otherwise the first row would pay for the downloads of all.
    tools::run(workspace::cargo().args(["fetch", "--locked"]))?;
    let mut table = String::new();
    for (_, arguments) in &rows {
        let took = measure(&head, arguments)?;
        let before = earlier.as_ref().map(|commit| measure(commit, arguments)).transpose()?;
        let line = line(arguments, took, before);
        println!("{line}");
        writeln!(table, "{line}")?;
    }
    Ok(Summary { line: format!("\n{}", table.trim_end()), passed: rows.len(), failed: 0 })
}

fn selected(only: &[String]) -> Result<Vec<(&'static str, &'static str)>> {
    let names = ROWS.map(|(name, _)| name);
    for name in only {
        ensure!(names.contains(&name.as_str()), "no row is named {name}; there are {}", names.join(", "));
    }
    Ok(ROWS.into_iter().filter(|(name, _)| only.is_empty() || only.iter().any(|it| it == name)).collect())
}

/// Runs cargo in a new clone, which has no build directory.
fn measure(commit: &str, arguments: &str) -> Result<Took> {
    let clone = workspace::scratch("bench-builds")?;
    tools::run(tools::command("git").args(["clone", "--quiet", "--no-checkout", "."]).arg(&clone))?;
    tools::run(tools::command("git").current_dir(&clone).args(["checkout", "--quiet", commit]))?;
    let mut cargo = workspace::cargo();
    cargo.args(arguments.split(' ')).current_dir(&clone);
    cargo.env_remove("CARGO_TARGET_DIR").env_remove(dist::GIVEN);
    println!("builds: `cargo {arguments}` in a clone of {commit:.8}");
    let (began, spent) = (Instant::now(), processor_time_of_children()?);
    let status = process::run_in_group(&mut cargo, RUN_MAX)?;
    let took = Took { clock: began.elapsed(), processor: processor_time_of_children()? - spent };
    ensure!(status.is_some_and(|it| it.success()), "`cargo {arguments}` failed in {}", clone.display());
    fs::remove_dir_all(clone)?;
    Ok(took)
}

/// The time of all descendants that have been waited for. Source: proc_pid_stat(5), `cutime` and `cstime`.
fn processor_time_of_children() -> Result<Duration> {
    let stat = fs::read_to_string("/proc/self/stat").context("the processor time is read from /proc")?;
    let (_, after_name) = stat.rsplit_once(')').context("/proc/self/stat has no name")?;
    let fields = after_name.split_whitespace().skip(13).take(2);
    let ticks = fields.map(str::parse::<u64>).sum::<Result<u64, _>>()?;
    Ok(Duration::from_millis(ticks * 1_000 / rustix::param::clock_ticks_per_second()))
}

fn line(arguments: &str, took: Took, before: Option<Took>) -> String {
    let ratio = |pick: fn(Took) -> Duration| match before {
        Some(before) => format!(" ({:.2} of before)", pick(took).div_duration_f64(pick(before))),
        None => String::new(),
    };
    format!(
        "cargo {arguments}: {:.1} minutes{}, {} s of processor time{}",
        took.clock.as_secs_f64() / 60.0,
        ratio(|it| it.clock),
        took.processor.as_secs(),
        ratio(|it| it.processor),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    // A typing mistake must not pass for a measurement of nothing.
    #[test]
    fn an_unknown_row_is_refused() {
        assert_eq!(selected(&["dist".into()]).unwrap(), [("dist", "xtask dist")]);
        assert!(selected(&["dost".into()]).is_err());
    }

    // The compilers are grandchildren, and the time of this process itself must not count.
    #[test]
    #[cfg(target_os = "linux")]
    fn the_work_of_a_grandchild_counts() {
        let before = processor_time_of_children().unwrap();
        // `ulimit -t` counts by samples, and can end a process early on a busy machine.
        let busy = "(until read -r it < /proc/self/stat; set -- $it; [ $((${14} + ${15})) -ge 100 ]; do :; done); true";
        tools::run(tools::command("sh").args(["-c", busy])).unwrap();
        assert!(processor_time_of_children().unwrap() - before >= Duration::from_millis(900));
    }
}
