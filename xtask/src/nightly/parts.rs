//! The table of nightly parts.

use std::sync::LazyLock;
use std::time::Duration;

use crate::interop;

/// At effort 1, tests that read `FENCEPOST_EFFORT` try this many times more crash points than in `ci`.
pub const CI_TO_NIGHTLY: f64 = 5.0;

/// The variables from which the Rust tests take their seed.
pub const SEED_VARIABLES: [&str; 2] = ["FENCEPOST_SEED", "PROPTEST_RNG_SEED"];
/// The simulator's seeds are consecutive. Each seed of a run owns this many, so that two runs share none.
const SIM_SEEDS_PER_SEED: u64 = 1_000_000;

/// The time limit of an interop part that has no row here.
const UNLISTED_MINUTES: u64 = 60;

/// Every part: those of the table, then the other interop parts that `ci` leaves out.
pub static PARTS: LazyLock<Vec<Part>> = LazyLock::new(|| {
    let is_listed = |name: &str| LISTED.iter().any(|part| part.name == name);
    let others = interop::parts::PARTS.iter().filter(|part| !part.is_quick && !is_listed(&part.name));
    LISTED.iter().copied().chain(others.map(|part| interop(&part.name, UNLISTED_MINUTES))).collect()
});

/// The short ones come first, so that a run with `--minutes` covers as many as it can.
const LISTED: &[Part] = &[
    task("advisories", "check advisories", 20, "Dependencies against the RustSec database"),
    interop("two-phase", 10),
    interop("authorizer", 20),
    interop("admin-commands", 15),
    task(
        "check",
        "check clippy consumer fuzz docs",
        30,
        "Rustdoc, and clippy, a user's program and the fuzz targets in builds of their own",
    ),
    task("api", "check api", 60, "The public interface of the crates against the last release"),
    task("book", "book", 20, "The documentation site and its links"),
    interop("tools-full", 15),
    interop("examples-full", 15),
    interop("verify-full", 60),
    interop("groups-tool", 10),
    interop("transactions-tool", 10),
    interop("delayed-requests", 15),
    interop("features", 15),
    interop("full-disk", 10),
    interop("dump", 15),
    interop("overtaking-commit", 15),
    interop("remedies", 20),
    interop("advise", 30),
    interop("connect", 30),
    interop("spring", 30),
    interop("flink", 30),
    interop("secure", 30),
    interop("epochs", 20),
    interop("hanging", 25).scaled("--rounds", 100).alone(),
    interop("dev", 20).alone(),
    task("macos", "cross macos", 30, "`cargo check` for macOS"),
    task("dist", "dist --check-profile", 90, "The shipped executable, and whether its profile fits"),
    task("package", "package", 120, "Every package, built and run outside the checkout"),
    task("arm64", "cross arm64", 150, "Linux on arm64: the conversations under qemu-user"),
    interop("restarts", 30).scaled("--rounds", 30),
    interop("bounce", 45).scaled("--rounds", 20),
    interop("crash", 60).scaled("--rounds", 20),
    interop("power", 60).scaled("--rounds", 40),
    interop("damage", 60).scaled("--rounds", 200),
    interop("differential", 45).scaled("--rounds", 300),
    interop("swap", 30).scaled("--swaps", 40),
    interop("late-commit", 30),
    interop("streams", 60).scaled("--rounds", 10),
    interop("share", 45),
    interop("share-kills", 30).scaled("--seconds", 600),
    interop("matrix", 45),
    interop("cluster-full", 90).scaled("--rounds", 50),
    interop("exactly-once-measured", 45).alone(),
    interop("exactly-once-full", 120).scaled("--seconds", 600).alone(),
    interop("machines", 110).scaled("--seconds", 1_800),
    interop("scrape", 10).alone(),
    interop("console", 20).alone(),
    interop("hostile", 15).alone(),
    interop("txn-commands", 30).alone(),
    task("sim-twice", "sim", 30, "Each seed gives the same run again").scaled("--seeds", 500),
    task("sim-cluster-twice", "sim --scenario cluster-swarm", 30, "The same on three brokers")
        .scaled("--seeds", 200),
    task("sim", "sim --once", 180, "The simulator on many seeds").scaled("--seeds", 20_000),
    task("sim-replication", "sim --once --scenario replication", 300, "Three simulated brokers")
        .scaled("--seeds", 2_000),
    task(
        "sim-cluster-bank",
        "sim --once --scenario cluster-bank",
        300,
        "Transactions on three simulated brokers",
    )
    .scaled("--seeds", 2_000),
    task(
        "sim-cluster-remedies",
        "sim --once --scenario cluster-remedies",
        150,
        "The remedies on three brokers",
    )
    .scaled("--seeds", 500),
    task("sim-cluster-sick", "sim --once --scenario cluster-sick", 150, "Progress beside a sick broker")
        .scaled("--seeds", 500),
    task(
        "sim-cluster-restore",
        "sim --once --scenario cluster-restore",
        300,
        "Controllers that go back in time",
    )
    .scaled("--seeds", 500),
    task("sim-cluster-share", "sim --once --scenario cluster-share", 300, "Share groups on three brokers")
        .scaled("--seeds", 500),
    task(
        "sim-cluster-share-resets",
        "sim --once --scenario cluster-share-resets",
        150,
        "Share groups that are reset and deleted",
    )
    .scaled("--seeds", 250),
    task(
        "sim-cluster-share-losses",
        "sim --once --scenario cluster-share-losses",
        150,
        "Share groups under unclean elections",
    )
    .scaled("--seeds", 250),
    task(
        "sim-cluster-swarm",
        "sim --once --scenario cluster-swarm",
        300,
        "Every actor on three simulated brokers",
    )
    .scaled("--seeds", 2_000),
    interop("quick-kafka-tests", 45).within("kafka-tests"),
    task("model", "model --more-faults 1", 45, "The models, with one more fault in each run"),
    task("threads", "threads", 60, "Races between threads, under many schedules").scaled("--times", 50),
    task("fuzz", "fuzz", 150, "Coverage-guided fuzzing of the parsers")
        .scaled("--total-seconds", 3_600)
        .alone(),
    task("properties", "test", 90, "The tests with more cases and crash points")
        .scaled("--cases", 2_000)
        .alone(),
    // The benchmarks publish their figures, so the effort does not shrink them.
    task("bench", "bench", 90, "The table of docs/performance.md, against Kafka").alone(),
    task("bench-start", "bench start", 45, "Start time and memory, against Kafka").alone().within("bench"),
    task("bench-txn", "bench txn", 90, "Transactions per second, against Kafka").alone().within("bench"),
    task(
        "bench-counts",
        "bench counts --shipped",
        60,
        "Instructions and calls of the shipped build, against their budgets",
    ),
    task("bench-scripts", "bench scripts", 60, "A short run of each script in testing/bench"),
    task("bench-failover", "bench failover", 45, "Pauses when a broker fails, against Kafka").alone(),
    task("bench-silence", "bench silence", 45, "Pauses when a broker falls silent, against Kafka").alone(),
    task("bench-security", "bench security", 45, "The cost of TLS and ACLs, against Kafka").alone(),
    task("bench-compaction", "bench compaction", 45, "Disk use after a million commits").alone(),
    task("bench-metadata", "bench metadata", 45, "The cost of a million metadata changes").alone(),
    task("bench-scale", "bench scale", 45, "The cost of a unit of work at 100 times the usual size").alone(),
    task("bench-authorizer", "bench authorizer", 20, "A decision among 100,000 ACLs").alone(),
    task(
        "cluster-measured",
        "interop cluster-measured --record",
        90,
        "A cluster beside Kafka's: failover and throughput",
    )
    .alone(),
    task("mutate", "mutate", 240, "Injected bugs must fail their tests").scaled("--percent", 100),
    task("mutants", "mutate --generated", 300, "cargo-mutants on the rules of transactions")
        .scaled("--percent", 100),
    interop("suites", 250),
    interop("kafka-tests", 250),
    interop("streams-tests", 250),
];

/// One xtask command of the nightly run.
#[derive(Clone, Copy)]
pub struct Part {
    /// The name on the command line and on the page.
    pub name: &'static str,
    /// Whether it measures time or uses every core, and so needs the machine to itself.
    pub alone: bool,
    /// The part that shows all that this one does. This one then runs only if it is named.
    pub within: Option<&'static str>,
    /// The xtask command and its description; `None` for the interop part of the same name.
    task: Option<(&'static str, &'static str)>,
    /// The option that the effort multiplies, and its value at effort 1.
    scaled: Option<(&'static str, u32)>,
    limit_minutes: u64,
}

const fn interop(name: &'static str, limit_minutes: u64) -> Part {
    Part { name, alone: false, within: None, task: None, scaled: None, limit_minutes }
}

const fn task(name: &'static str, command: &'static str, limit_minutes: u64, about: &'static str) -> Part {
    Part { task: Some((command, about)), ..interop(name, limit_minutes) }
}

impl Part {
    const fn scaled(self, option: &'static str, value: u32) -> Part {
        Part { scaled: Some((option, value)), ..self }
    }

    const fn alone(self) -> Part {
        Part { alone: true, ..self }
    }

    const fn within(self, other: &'static str) -> Part {
        Part { within: Some(other), ..self }
    }

    /// Whether it is a part of `cargo xtask interop`.
    pub fn is_interop(&self) -> bool {
        self.task.is_none()
    }

    /// What it tests, in one line.
    pub fn about(&self) -> &'static str {
        match self.task {
            Some((_, about)) => about,
            None => &interop::parts::find(self.name).expect("an interop part of this name").about,
        }
    }

    /// The arguments of xtask at this effort.
    pub fn arguments(&self, effort: f64) -> Vec<String> {
        let command =
            self.task.map_or_else(|| format!("interop {}", self.name), |(command, _)| command.into());
        let size = self.size(effort).unwrap_or_default();
        format!("{command} {size}").split_whitespace().map(String::from).collect()
    }

    /// The arguments that give it the seed of the run. The Rust tests read [`SEED_VARIABLES`], and other tasks choose nothing.
    pub fn seed_arguments(&self, seed: u32) -> Vec<String> {
        match self.arguments(1.0)[0].as_str() {
            "interop" | "fuzz" | "threads" => vec!["--seed".into(), seed.to_string()],
            "sim" => vec!["--base".into(), (u64::from(seed) * SIM_SEEDS_PER_SEED).to_string()],
            _ => Vec::new(),
        }
    }

    /// The scaled option with its value, which is at least 1; `None` if the part has a fixed size.
    pub fn size(&self, effort: f64) -> Option<String> {
        self.scaled
            .map(|(option, value)| format!("{option} {}", (f64::from(value) * effort).round().max(1.0)))
    }

    /// The time limit. A low effort does not shorten it, because builds and downloads take just as long.
    pub fn limit(&self, effort: f64) -> Duration {
        Duration::from_mins(self.limit_minutes).mul_f64(self.scaled.map_or(1.0, |_| effort.max(1.0)))
    }
}

#[cfg(test)]
mod tests {
    use clap::{Parser, ValueEnum};

    use super::*;

    fn is_nightly(task: &str, name: &str) -> bool {
        PARTS.iter().any(|part| part.arguments(1.0).starts_with(&[task.into(), name.into()]))
    }

    // A new interop part or benchmark cannot be left out of both tiers.
    #[test]
    fn every_part_is_in_a_tier() {
        for part in interop::parts::PARTS.iter() {
            assert!(part.is_quick || is_nightly("interop", &part.name), "{}", part.name);
        }
        for bench in crate::bench::Name::value_variants() {
            // It does nothing.
            let is_apart = matches!(bench, crate::bench::Name::Layout);
            assert!(
                is_apart || is_nightly("bench", bench.to_possible_value().unwrap().get_name()),
                "{bench:?}"
            );
        }
    }

    // A renamed task or option is noticed now, not at night.
    #[test]
    fn every_command_parses() {
        for part in PARTS.iter() {
            let line =
                ["xtask".to_owned()].into_iter().chain(part.arguments(0.33)).chain(part.seed_arguments(7));
            assert!(crate::Task::try_parse_from(line).is_ok() && !part.about().is_empty(), "{}", part.name);
        }
    }

    #[test]
    fn a_part_that_is_left_out_is_within_one_that_runs() {
        for other in PARTS.iter().filter_map(|part| part.within) {
            assert!(PARTS.iter().any(|part| part.name == other && part.within.is_none()), "{other}");
        }
    }

    #[test]
    fn the_seed_reaches_every_kind_of_random_part() {
        let given = |name| PARTS.iter().find(|part| part.name == name).unwrap().seed_arguments(7).join(" ");
        assert_eq!(["crash", "cluster-measured", "fuzz", "threads"].map(given), ["--seed 7"; 4]);
        assert_eq!(given("sim"), "--base 7000000");
    }

    // The effort scales a size in both directions, but never to zero.
    #[test]
    fn effort_scales_size_and_limit() {
        let part = interop("crash", 10).scaled("--rounds", 20);
        for (effort, rounds, minutes) in [(0.001, "1", 10), (0.25, "5", 10), (3.0, "60", 30)] {
            assert_eq!(part.arguments(effort), ["interop", "crash", "--rounds", rounds]);
            assert_eq!(part.limit(effort), Duration::from_mins(minutes));
        }
    }
}
