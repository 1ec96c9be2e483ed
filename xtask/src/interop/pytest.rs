//! Runs one part under pytest, and reads the results that the plugin of `testing/harness` has written.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::parts::Part;
use super::{Interop, folder, interpreter};
use crate::bench::machine;
use crate::{dist, process, workspace};

/// These limits end a run that hangs. A quick part may share the machine with a compiler.
const QUICK_MAX: Duration = Duration::from_mins(25);
const ALL_MAX: Duration = Duration::from_hours(4);
const ROUND_MAX: Duration = Duration::from_mins(2);
/// Among the arguments of a part, it stands for the value of `--scenario`.
const SCENARIO: &str = "{scenario}";
/// The exit status of pytest if it has selected no test.
const NO_TESTS: i32 = 5;

/// For each test, the name of its check and whether it has passed.
pub type Tests = Vec<(String, bool)>;

/// Without `fencepost`, the tests run against Apache Kafka.
pub fn run(part: &Part, options: &Interop, fencepost: Option<&Path>) -> Result<Tests> {
    // One directory per part, because the nightly run may start several parts at once.
    let scratch = workspace::scratch(&format!("interop/{}", part.name))?;
    let results = scratch.join("results.txt");
    let mut command = Command::new(interpreter()?);
    command.current_dir(folder()).args(["-B", "-m", "pytest"]).args(arguments(part, options));
    command.env("CARGO_TARGET_DIR", workspace::target_dir());
    command.arg(format!("--folder={}", scratch.display()));
    command.arg(format!("--results={}", results.display()));
    command.arg(fencepost.map_or("--against=kafka".into(), |path| format!("--fencepost={}", path.display())));
    if options.record {
        command.env("FENCEPOST_MACHINE", machine::describe(&scratch));
    }
    if part.name == "dev" && options.scenario.as_deref().is_none_or(|names| names.contains("starts")) {
        command.env("FENCEPOST_TESTKIT_BROKERS", dist::release("examples/brokers")?);
    }
    if part.name.starts_with("history")
        || part.name.starts_with("machines")
        || matches!(&*part.name, "power" | "share-kills")
    {
        command.env("FENCEPOST_HISTORY", dist::release("fencepost-history")?);
    }

    let limit = limit(part, options);
    let status = process::run_in_group(&mut command, limit)?;
    let status = status.with_context(|| format!("no end within {} s", limit.as_secs()))?;
    let tests = read(&fs::read_to_string(results).unwrap_or_default());
    if tests.iter().any(|(_, has_passed)| !has_passed) {
        println!("the logs are in {}", scratch.display());
    } else if status.code() == Some(NO_TESTS) {
        ensure!(options.names.is_empty(), "none of its tests runs with these options");
    } else {
        ensure!(status.success(), "pytest ended with {status}");
    }
    Ok(tests)
}

/// The plugin has an option for each flag of this command, except that `sample.py` has `--percent`.
fn arguments(part: &Part, options: &Interop) -> Vec<String> {
    fn each(flag: &str, values: impl IntoIterator<Item = impl ToString>) -> Vec<String> {
        values.into_iter().map(|value| format!("--{flag}={}", value.to_string())).collect()
    }
    let scenario = options.scenario.as_deref();
    let is_placed = part.arguments.iter().any(|argument| argument == SCENARIO);
    let switches = [("--all", options.all), ("--record", options.record), ("--capture=no", !part.is_quick)];
    [
        vec!["--tier=full".into()],
        part.arguments.iter().map(|word| word.replace(SCENARIO, scenario.unwrap_or_default())).collect(),
        each("scenario", scenario.filter(|_| !is_placed)),
        each("client", &options.clients),
        each("class", &options.classes),
        each("methods", &options.methods),
        each("kafka", &options.kafka),
        each("rounds", options.rounds),
        each("seconds", options.seconds),
        each("swaps", options.swaps),
        each("partitions", options.partitions),
        options
            .percent
            .map(|percent| vec!["-psample".into(), format!("--percent={percent}")])
            .unwrap_or_default(),
        each("seed", options.seed),
        switches.iter().filter(|(_, is_on)| *is_on).map(|(switch, _)| (*switch).into()).collect(),
    ]
    .concat()
}

fn limit(part: &Part, options: &Interop) -> Duration {
    let is_quick = part.is_quick && !options.all && options.scenario.is_none();
    let base = if is_quick { QUICK_MAX } else { ALL_MAX };
    let rounds = options.rounds.max(options.swaps).unwrap_or(0);
    base + ROUND_MAX * rounds + 2 * Duration::from_secs(options.seconds.unwrap_or(0).into())
}

/// Prints the notes. A skipped test counts for nothing.
fn read(results: &str) -> Tests {
    let mut tests = Tests::new();
    for (outcome, rest) in results.lines().filter_map(|line| line.split_once(' ')) {
        match outcome {
            "note" => println!("{rest}"),
            "skipped" => println!("skipped: {rest}"),
            _ => tests.push((rest.into(), outcome == "passed")),
        }
    }
    tests
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::Task;
    use crate::interop::parts;

    fn forwarded(line: &str) -> String {
        let Task::Interop(options) = Task::parse_from(format!("xtask interop {line}").split(' ')) else {
            panic!("another task");
        };
        arguments(parts::find(&options.names[0]).unwrap(), &options).join(" ")
    }

    #[test]
    fn every_flag_is_forwarded() {
        let flags = "--scenario=s --client=a --client=b --class=C --methods=m --kafka=4.1.2 --rounds=2 --seconds=3 \
                     --swaps=4 --partitions=5 --seed=6 --record";
        assert_eq!(forwarded(&format!("matrix {flags}")), format!("--tier=full matrix {flags} --capture=no"));
        assert_eq!(forwarded("cluster --all"), "--tier=full cluster --tier=quick --all");
        assert_eq!(forwarded("exactly-once --scenario=x"), "--tier=full exactly_once --tier=quick -k x");
    }

    #[test]
    fn each_test_counts_unless_it_is_skipped() {
        let tests = read("passed a b\nfailed a b\nnote c: 5 s\npassed c\nskipped d\n");
        assert_eq!(tests, [("a b".into(), true), ("a b".into(), false), ("c".into(), true)]);
    }
}
