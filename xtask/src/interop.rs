//! `cargo xtask interop`: unmodified clients and Kafka's own tools against a broker of this tree.

mod authorizer;
mod bounce;
mod cluster;
mod connections;
mod console;
mod crash;
mod dev;
mod dump;
mod hanging;
mod hostile;
mod java;
mod kafka_tests;
mod matrix;
mod monitoring;
pub mod parts;
mod pytest;
mod races;
mod secure;
mod streams;
mod swap;
mod versions;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;

use crate::broker::{Broker, Program, Setup};
use crate::conformance::REQUIREMENTS as SUITE_REQUIREMENTS;
use crate::summary::Summary;
use crate::{process, python, workspace};

pub use java::command as java_command;
use parts::{PARTS, QUICK};

pub const CLIENT_REQUIREMENTS: &str = "testing/interop/python/requirements.txt";
pub const MATRIX_REQUIREMENTS: &str = "testing/interop/matrix/python/requirements.txt";
/// Time limit for one part of the quick run.
const PART_MAX: Duration = Duration::from_secs(240);
/// Time limit for one round of restarts.
const RESTART_MAX: Duration = Duration::from_secs(60);
/// Time limit for one flipped bit in each kind of file.
const FLIP_MAX: Duration = Duration::from_secs(60);
/// Time limit for one differential sequence.
const SEQUENCE_MAX: Duration = Duration::from_secs(5);
/// Time limit for building and running all three suites.
const SUITES_MAX: Duration = Duration::from_secs(4 * 3600);
/// Default number of rounds.
const ROUNDS: u32 = 10;
/// Default number of flipped bits in each kind of file.
const FLIPS: u32 = 200;
/// The quick parts that cannot run against Kafka.
const ONLY_OURS: [&str; 2] = ["docs", "examples"];

/// What to run.
#[derive(Args, Debug, Default)]
pub struct Interop {
    /// The parts to run (see --list); by default those of `cargo xtask ci`.
    names: Vec<String>,
    /// Print one line per part and run nothing.
    #[arg(long)]
    list: bool,
    /// The broker to talk to.
    #[arg(long, value_enum, default_value = "fencepost")]
    against: Program,
    /// Use this executable, which has a `serve` command, instead of building one.
    #[arg(long)]
    executable: Option<PathBuf>,
    /// Rounds of crash, for each client, of restarts, sequences of differential, and of kills in each scenario of streams: 10; restarts
    /// in each scenario of bounce: 20; flipped bits of damage, for each kind of file: 200; starts of dev: 1000;
    /// transactions of hanging: 100; moves, kills or measurements of cluster: 50, 60, 5.
    #[arg(long)]
    rounds: Option<u32>,
    /// Clients of the crash runner, of the matrix, of secure or of the suites; all by default.
    #[arg(long = "client")]
    clients: Vec<String>,
    /// Classes of Apache Kafka's tests; all of kafka-tests or quick-kafka-tests where none is named.
    #[arg(long = "class")]
    classes: Vec<String>,
    /// Only the test methods that match this regular expression.
    #[arg(short = 'm', long)]
    methods: Option<String>,
    /// The one scenario of streams, bounce or dev to run, or the cases of hostile (B6, S1); `fencepost` leaves Kafka out of hanging.
    /// For docs, one page such as docs/runbook.md. For cluster, scenarios or tiers separated by commas.
    /// For exactly-once, an expression for pytest's -k.
    #[arg(long)]
    scenario: Option<String>,
    /// Run every scenario of cluster, not only the quick ones.
    #[arg(long, conflicts_with = "scenario")]
    all: bool,
    /// Releases of Apache Kafka for cluster; by default the newest and the oldest that are supported. For exactly-once, one release.
    #[arg(long)]
    kafka: Vec<String>,
    /// Seconds of kills for the pipelines of exactly-once-full; 600 by default.
    #[arg(long)]
    seconds: Option<u32>,
    /// Number of swaps: by default 20 if swap is named, otherwise 4.
    #[arg(long)]
    swaps: Option<u32>,
    /// Partitions of txn-commands; 10,000 by default.
    #[arg(long)]
    partitions: Option<u32>,
    /// Let docs write the output of commands into the pages, and cluster its measurements.
    #[arg(long)]
    record: bool,
    /// Seed of the random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

impl Interop {
    fn rounds(&self) -> u32 {
        self.rounds.unwrap_or(ROUNDS)
    }

    fn swaps(&self) -> u32 {
        self.swaps.unwrap_or(if self.names.is_empty() { swap::SHORT } else { swap::LONG })
    }
}

/// An interpreter with the clients and the suite's packages.
pub fn interpreter() -> Result<PathBuf> {
    python::environment(&[SUITE_REQUIREMENTS, CLIENT_REQUIREMENTS])
}

/// Runs the named parts, each on its own broker.
pub fn run(options: &Interop) -> Result<Summary> {
    if options.list {
        return Ok(list());
    }
    let began = Instant::now();
    let names: Vec<&str> = match options.names.is_empty() {
        true => {
            let ours = options.against == Program::Fencepost;
            QUICK.into_iter().filter(|name| ours || !ONLY_OURS.contains(name)).collect()
        }
        false => options.names.iter().map(String::as_str).collect(),
    };
    let find = |name: &&str| parts::find(name).with_context(|| format!("no part named {name}; see --list"));
    let parts = names.iter().map(find).collect::<Result<Vec<_>>>()?;
    let executable = match &options.executable {
        Some(path) => workspace::root().join(path),
        None => options.against.prepare()?,
    };
    let (mut passed, mut failed) = (0, Vec::new());
    for part in parts {
        // One directory per part, because the nightly run may start several parts at once.
        let scratch = workspace::scratch(&format!("interop/{}", part.name))?;
        let setup = Setup {
            executable: executable.clone(),
            data: scratch.join(part.name),
            config: None,
            // New groups start at once; Kafka's own quick start has the same.
            settings: vec!["group.initial.rebalance.delay.ms=0".into()],
            log: scratch.join("broker.log"),
        };
        let checks = (part.run)(setup, options).unwrap_or_else(|error| vec![(part.name.into(), Err(error))]);
        for (what, done) in checks {
            match done {
                Ok(()) => passed += 1,
                Err(error) => {
                    println!("FAIL {what}: {error:#}");
                    failed.push(what);
                }
            }
        }
    }
    let outcome = if failed.is_empty() { String::new() } else { format!(", failed: {}", failed.join(", ")) };
    let line = format!(
        "interop: {} against {}: {passed} of {} checks passed{outcome}; {} s",
        names.join(", "),
        options.against.name(),
        passed + failed.len(),
        began.elapsed().as_secs()
    );
    Ok(Summary { line, passed, failed: failed.len() })
}

type Checks = Vec<(String, Result<()>)>;

fn list() -> Summary {
    for part in PARTS {
        let tier = if QUICK.contains(&part.name) { "ci" } else { "nightly" };
        println!("{:18} {tier:8} {}", part.name, part.about);
    }
    Summary { line: format!("interop: {} parts", PARTS.len()), passed: 0, failed: 0 }
}

fn full_disk(setup: &Setup) -> Result<Checks> {
    let mut command = python_program(&interpreter()?, "testing/interop/full_disk.py");
    Ok(vec![check("full disk", command.arg(&setup.executable))])
}

fn admin_commands(setup: &Setup) -> Result<Checks> {
    Program::Kafka.prepare()?;
    let mut command = python_program(&interpreter()?, "testing/interop/admin_commands.py");
    Ok(vec![check("admin commands", command.args([&setup.executable, &setup.data]))])
}

fn groups_tool(setup: Setup) -> Result<Checks> {
    tool_script("groups tool", "testing/interop/groups_tool.py", &Broker::start(setup)?)
}

fn transactions_tool(mut setup: Setup) -> Result<Checks> {
    // A transaction can only be made to hang when verification is off.
    setup.settings.push("transaction.partition.verification.enable=false".into());
    tool_script("transactions tool", "testing/interop/transactions_tool.py", &Broker::start(setup)?)
}

fn docs(setup: &Setup, options: &Interop) -> Result<Checks> {
    let mut command = python_program(&interpreter()?, "testing/interop/docs.py");
    command.args([&setup.executable, &setup.data]).args(options.scenario.as_deref().map(at));
    Ok(vec![check("docs", command.args(options.record.then_some("--record")))])
}

fn txn_commands(setup: &Setup, options: &Interop) -> Result<Checks> {
    ensure!(options.against == Program::Fencepost, "txn-commands starts both brokers itself");
    Program::Kafka.prepare()?;
    let mut command = python_program(&interpreter()?, "testing/interop/txn_commands.py");
    command.args([&setup.executable, &setup.data]);
    command.args(options.partitions.map(|count| format!("--partitions={count}")));
    Ok(vec![check_within("txn commands", &mut command, PART_MAX * 5)])
}

fn restarts(setup: &Setup, options: &Interop) -> Result<Checks> {
    let mut command = python_program(&interpreter()?, "testing/interop/restarts.py");
    command.args([&setup.executable, &setup.data]).args(["--rounds", &options.rounds().to_string()]);
    command.args(["--seed", &options.seed.to_string()]);
    Ok(vec![check_within("restarts", &mut command, RESTART_MAX * options.rounds())])
}

/// Sends random requests to Fencepost and Apache Kafka and compares the responses.
fn differential(setup: &Setup, options: &Interop) -> Result<Checks> {
    let kafka = Program::Kafka.prepare()?;
    let mut command = python_program(&interpreter()?, "testing/interop/differential.py");
    command.args([&setup.executable, &kafka, &setup.data]);
    command.args(["--rounds", &options.rounds().to_string(), "--seed", &options.seed.to_string()]);
    let limit = PART_MAX + SEQUENCE_MAX * options.rounds();
    Ok(vec![check_within("differential", &mut command, limit)])
}

/// Flips one bit per round in the files of a log directory.
fn damage(setup: &Setup, options: &Interop) -> Result<Checks> {
    ensure!(options.against == Program::Fencepost, "damage is about Fencepost's files");
    let rounds = options.rounds.unwrap_or(FLIPS);
    let mut command = python_program(&interpreter()?, "testing/interop/damage.py");
    command.arg(&setup.executable).args(["--rounds", &rounds.to_string()]);
    command.args(["--seed", &options.seed.to_string()]);
    Ok(vec![check_within("damage", &mut command, PART_MAX + FLIP_MAX * rounds)])
}

/// The clients' own test suites. Every test listed as passing must still pass.
fn suites(setup: &Setup, options: &Interop) -> Result<Checks> {
    // Some of librdkafka's tests call Kafka's tools.
    Program::Kafka.prepare()?;
    let name = match options.against {
        Program::Fencepost => "fencepost",
        Program::Kafka => "kafka",
    };
    let mut command = python_program(&interpreter()?, "testing/interop/suites/run.py");
    command.args(["--against", name]).arg("--executable").arg(&setup.executable);
    command.arg("--work").arg(workspace::target_dir().join("xtask").join("suites")).args(&options.clients);
    Ok(vec![check_within("suites", &mut command, SUITES_MAX)])
}

fn check(what: &str, command: &mut Command) -> (String, Result<()>) {
    check_within(what, command, PART_MAX)
}

fn check_within(what: &str, command: &mut Command, limit: Duration) -> (String, Result<()>) {
    let done = process::succeeds(command, limit).and_then(|success| match success {
        true => Ok(()),
        false => bail!("see above"),
    });
    (what.to_string(), done)
}

fn at(path: &str) -> PathBuf {
    workspace::root().join(path)
}

fn python_program(python: &Path, program: &str) -> Command {
    let mut command = Command::new(python);
    command.arg("-B").arg(at(program));
    command
}

fn python_pipelines(broker: &Broker) -> Result<Checks> {
    let python = interpreter()?;
    let run = |client: &str| {
        let mut command = python_program(&python, "testing/conformance/clients/python_eos.py");
        check(client, command.args(["--bootstrap", &broker.address().to_string(), "--client", client]))
    };
    Ok(vec![run("confluent"), run("aiokafka")])
}

fn java_pipelines(broker: &Broker) -> Result<Checks> {
    let mut checks = Checks::new();
    for protocol in ["classic", "consumer"] {
        let mut command = java::command("pipeline")?;
        command.args(["--bootstrap", &broker.address().to_string(), "--group-protocol", protocol]);
        checks.push(check(&format!("java {protocol}"), &mut command));
    }
    Ok(checks)
}

fn kafka_tools(broker: &Broker) -> Result<Checks> {
    tool_script("tools", "testing/interop/tools.py", broker)
}

/// Runs a script that drives Kafka's command-line tools.
fn tool_script(what: &str, script: &str, broker: &Broker) -> Result<Checks> {
    Program::Kafka.prepare()?;
    let mut command = python_program(&interpreter()?, script);
    Ok(vec![check(what, command.args(["--bootstrap", &broker.address().to_string()]))])
}
