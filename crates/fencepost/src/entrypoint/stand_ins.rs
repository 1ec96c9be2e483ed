//! Stand-ins for the programs of Kafka's images. In the image each is a link to this executable, and most become a command of ours.

use std::path::Path;
use std::process::Command;
use std::{env, fs, io};

use fencepost_cli::prelude::*;
use fencepost_input::Variables;

use super::step::Step;
use super::{shell, tools};
use crate::serve::FROM_START_SCRIPT;

/// The programs without `.sh`, as Confluent names them.
const KAFKA_PROGRAMS: [&str; 6] = [
    "kafka-server-start",
    "kafka-storage",
    "kafka-topics",
    "kafka-broker-api-versions",
    "kafka-cluster",
    "zookeeper-server-start",
];
const OTHER_PROGRAMS: [&str; 3] = ["sh", "bash", "nc"];
/// The ends of the paths of the scripts that start the broker in the images of Apache Kafka, Confluent and Bitnami.
const RUN_SCRIPTS: [&str; 3] = ["/docker/run", "/docker/launch", "/scripts/kafka/run.sh"];
/// The scripts beside those of Confluent that prepare its start. Start scripts append to them.
const PREPARING_SCRIPTS: [&str; 3] = ["bash-config", "configure", "ensure"];
/// The sample files in Kafka's images.
const SAMPLE_SETTINGS: [&str; 3] =
    ["kafka/config/server.properties", "/kraft/server.properties", "/etc/kafka/kafka.properties"];
/// The options of a format step without which the cluster would behave differently.
const FORMAT_CHOICES: [&str; 6] = ["--add-scram", "-S", "--release-version", "-r", "--feature", "-f"];

/// Whether this executable has a stand-in for the program at `path`.
pub(super) fn exists(path: &str) -> bool {
    let name = name_of(path);
    KAFKA_PROGRAMS.contains(&name) || OTHER_PROGRAMS.contains(&name) || is_run_script(path)
}

/// Creates a link in `directory` for each program.
pub(super) fn link(directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    let executable = env::current_exe()?;
    let of_kafka = KAFKA_PROGRAMS.iter().flat_map(|name| [(*name).to_owned(), format!("{name}.sh")]);
    let mut names = of_kafka.chain(OTHER_PROGRAMS.map(str::to_owned));
    names.try_for_each(|name| std::os::unix::fs::symlink(&executable, directory.join(name)))
}

/// Translates a container's command, which may be one of ours.
pub(super) fn translate(
    command: &[&str],
    variables: &mut Variables,
    session: &Session,
) -> Result<Step, Failure> {
    let [program, arguments @ ..] = command else { return Ok(Step::of(&["serve"])) };
    match (name_of(program), arguments) {
        // Confluent's examples for KRaft mount a script of this name, which only makes its image format the directory.
        ("sh" | "bash", [_, script])
            if script.contains("/update_run.sh") && script.contains("/docker/run") =>
        {
            session.note("skipping update_run.sh: Fencepost formats its directory by itself");
            Ok(Step::of(&["serve"]))
        }
        ("sh" | "bash", _) => shell::sh(arguments),
        ("nc", _) => shell::nc(arguments),
        ("kafka-storage", _) => storage(arguments, session),
        ("kafka-server-start", _) => server_start(arguments, session),
        ("kafka-topics", _) => tools::topics(command, session),
        ("kafka-broker-api-versions", _) => tools::api_versions(command),
        ("kafka-cluster", _) => tools::cluster(command),
        ("zookeeper-server-start", _) => {
            session.note("skipping ZooKeeper: Fencepost does not need it");
            Ok(Step::Done)
        }
        ("fencepost", _) => Ok(Step::of(arguments)),
        _ if is_run_script(program) => run_script(Path::new(program), variables),
        _ if shell::is_program(program) => {
            let mut process = Command::new(program);
            process.args(arguments);
            Ok(Step::Program(process))
        }
        _ => Ok(Step::of(command)),
    }
}

/// The name in `bin/NAME.sh`.
fn name_of(path: &str) -> &str {
    let name = path.rsplit('/').next().unwrap_or(path);
    name.strip_suffix(".sh").filter(|name| KAFKA_PROGRAMS.contains(name)).unwrap_or(name)
}

fn is_run_script(path: &str) -> bool {
    RUN_SCRIPTS.iter().any(|end| path.ends_with(end))
}

/// The modules of Testcontainers end their start scripts with one of these.
fn run_script(path: &Path, variables: &mut Variables) -> Result<Step, Failure> {
    PREPARING_SCRIPTS.iter().try_for_each(|name| check_additions(&path.with_file_name(name)))?;
    variables.insert(FROM_START_SCRIPT.to_owned(), "1".to_owned());
    // Some would have started a ZooKeeper in this container, which has no data to migrate.
    if variables.get("KAFKA_ZOOKEEPER_CONNECT").is_some_and(|address| address.starts_with("localhost:")) {
        variables.remove("KAFKA_ZOOKEEPER_CONNECT");
    }
    // The module for .NET appends a comma and its further listeners, even if there are none.
    if let Some(listeners) = variables.get_mut("KAFKA_ADVERTISED_LISTENERS") {
        listeners.truncate(listeners.trim_end_matches(',').len());
    }
    Ok(Step::of(&["serve"]))
}

/// Nothing runs these scripts here. So a start script may add only what can be skipped, and not a setting or a user.
fn check_additions(path: &Path) -> Result<(), Failure> {
    for line in fs::read_to_string(path).unwrap_or_default().lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [] => {}
            [first, ..] if first.starts_with('#') => {}
            [program, "format", ref options @ ..] if name_of(program) == "kafka-storage" => {
                check_format(options)?
            }
            // The line may hold a secret.
            _ => {
                let refused = Failure::usage(format!(
                    "a step was added to {}, which this image does not run",
                    path.display()
                ));
                return Err(refused.hint("give the settings as KAFKA_… variables"));
            }
        }
    }
    Ok(())
}

fn server_start(arguments: &[&str], session: &Session) -> Result<Step, Failure> {
    let usage = |message: String| {
        Failure::usage(message).hint("this image takes a file, and then --override KEY=VALUE")
    };
    let [file, overrides @ ..] = arguments else {
        return Err(usage("kafka-server-start needs a properties file".into()));
    };
    if file.starts_with('-') {
        return Err(usage(format!("kafka-server-start does not take {file}")));
    }
    // Only the sample file of a Kafka image may be missing.
    let is_sample = SAMPLE_SETTINGS.iter().any(|sample| file.ends_with(sample)) && !Path::new(file).exists();
    if is_sample {
        session.warn(format!("{file} is not in this image; starting with the KAFKA_… variables alone"));
    }
    let mut arguments = if is_sample { vec!["serve"] } else { vec!["serve", "--config", file] };
    arguments.extend(overrides.iter().map(|word| if *word == "--override" { "-X" } else { word }));
    Ok(Step::of(&arguments))
}

fn storage(arguments: &[&str], session: &Session) -> Result<Step, Failure> {
    if arguments == ["random-uuid"] {
        return session.write(format!("{}\n", crate::random::uuid()).as_bytes()).map(|()| Step::Done);
    }
    let command = arguments.first().copied().unwrap_or_default();
    if command != "format" {
        let refused = Failure::usage(format!("kafka-storage does not take `{command}`"));
        return Err(refused.hint("this image has only `format` and `random-uuid`"));
    }
    check_format(arguments)?;
    session.note("skipping kafka-storage: Fencepost formats its directory by itself, with the id in CLUSTER_ID if that is set");
    Ok(Step::Done)
}

fn check_format(arguments: &[&str]) -> Result<(), Failure> {
    if let Some(option) =
        FORMAT_CHOICES.iter().find(|choice| arguments.iter().any(|word| word.starts_with(*choice)))
    {
        let hint =
            "run this image's `format` command with the same options, or set KAFKA_FENCEPOST_BOOTSTRAP_SCRAM";
        return Err(Failure::usage(format!("a format step with {option} cannot be skipped")).hint(hint));
    }
    Ok(())
}
