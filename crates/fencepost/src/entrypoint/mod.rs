//! The entry point of the container image. It stands in for the shell scripts of Kafka's images: it derives the same variables,
//! skips a leftover format step, and replaces itself with the real command (operator §2, operator §5).

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt;
use std::path::Path;

use clap::Args;
use fencepost_cli::prelude::*;
use fencepost_config::{key_of_variable, parse_properties, variable_of_key};

use crate::serve::environment;

/// The image's volume.
const DATA: &str = "/var/lib/kafka/data";
/// Where Apache Kafka's image looks for a mounted file.
const MOUNTED_SETTINGS: &str = "/mnt/shared/config/server.properties";
/// The sample files in Kafka's images.
const SAMPLE_SETTINGS: [&str; 3] =
    ["kafka/config/server.properties", "/kraft/server.properties", "/etc/kafka/kafka.properties"];
/// Where Kafka's images look for stores and the files with their passwords.
const SECRETS: &str = "/etc/kafka/secrets";
/// The default commands of Kafka's images.
const RUN_SCRIPTS: [&str; 2] = ["/etc/kafka/docker/run", "/etc/confluent/docker/run"];
/// The options of a format step without which the cluster would behave differently.
const FORMAT_CHOICES: [&str; 6] = ["--add-scram", "-S", "--release-version", "-r", "--feature", "-f"];

/// Command-line arguments.
#[derive(Args)]
pub struct Entrypoint {
    /// The container's command: one of fencepost, or one for a Kafka image.
    #[arg(last = true)]
    command: Vec<String>,
}

impl Program for Entrypoint {
    const SPEC: Spec = Spec::new("entrypoint", "Run a command with the defaults of the container image")
        .examples(&[("Serve on all interfaces", "entrypoint -- serve")])
        .offline()
        .own_output()
        .hidden();

    fn run(self, session: &Session) -> Result<(), Failure> {
        let words: Vec<_> = self.command.iter().map(String::as_str).collect();
        let Some(mut arguments) = translate(&words, session)? else { return Ok(()) };
        let mut process = std::process::Command::new(std::env::args_os().next().unwrap_or_default());
        if let Some(command @ ("serve" | "format" | "dev")) = arguments.first().copied() {
            if command == "dev" {
                arguments.splice(1..1, ["--host", "0.0.0.0"]);
            } else if config_file(&arguments).is_none() && Path::new(MOUNTED_SETTINGS).exists() {
                arguments.extend(["--config", MOUNTED_SETTINGS]);
            }
            let defaults = defaults(&given(config_file(&arguments)), command == "dev");
            process.envs(defaults.into_iter().map(|(key, value)| (variable_of_key(key), value)));
            resolve_secrets(&mut process)?;
        }
        Err(process.args(arguments).exec().into())
    }
}

/// The arguments of `fencepost` for a container's command; `None` if there is nothing to do.
fn translate<'a>(words: &[&'a str], session: &Session) -> Result<Option<Vec<&'a str>>, Failure> {
    let [first, rest @ ..] = words else { return Ok(Some(vec!["serve"])) };
    let ("sh" | "bash", [_, script]) = (program_name(first), rest) else {
        return step(words, session).unwrap_or_else(|| Ok(Some(words.to_vec())));
    };
    // Confluent's examples for KRaft mount a script of this name, which formats the directory.
    if script.contains("/update_run.sh") && script.contains(RUN_SCRIPTS[1]) {
        session.note("skipping update_run.sh: Fencepost formats its directory by itself");
        return Ok(Some(vec!["serve"]));
    }
    let (mut words, mut command) = (Vec::new(), None);
    for line in script.split("&&").flat_map(|part| part.split([';', '\n'])) {
        let unquoted = line.split_whitespace().map(|word| word.trim_matches(['"', '\'']));
        words.extend(unquoted.filter(|word| !["exec", "\\"].contains(word)));
        if !words.is_empty() && !line.ends_with('\\') {
            let known = step(&words, session).filter(|_| command.is_none());
            command = known.ok_or_else(|| no_shell(words[0]))??;
            words.clear();
        }
    }
    if command.iter().flatten().any(|word| word.contains(['$', '`', '"', '\''])) {
        Err(no_shell(first))
    } else {
        Ok(command)
    }
}

/// Translates one command; `None` if its program is unknown.
fn step<'a>(words: &[&'a str], session: &Session) -> Option<Result<Option<Vec<&'a str>>, Failure>> {
    let arguments = match (program_name(words[0]), &words[1..]) {
        ("kafka-storage", options) => return Some(skip_format(options, session).map(|()| None)),
        ("kafka-server-start", [file, overrides @ ..]) => {
            // Only the sample file of a Kafka image may be missing.
            let is_sample =
                SAMPLE_SETTINGS.iter().any(|sample| file.ends_with(sample)) && !Path::new(file).exists();
            if is_sample {
                session
                    .warn(format!("{file} is not in this image; starting with the KAFKA_… variables alone"));
            }
            let mut arguments = if is_sample { vec!["serve"] } else { vec!["serve", "--config", file] };
            arguments.extend(overrides.iter().map(|word| if *word == "--override" { "-X" } else { word }));
            arguments
        }
        ("fencepost", arguments) => arguments.to_vec(),
        _ if RUN_SCRIPTS.contains(&words[0]) => vec!["serve"],
        _ => return None,
    };
    Some(Ok(Some(arguments)))
}

fn skip_format(options: &[&str], session: &Session) -> Result<(), Failure> {
    if let Some(option) =
        FORMAT_CHOICES.iter().find(|choice| options.iter().any(|option| option.starts_with(*choice)))
    {
        let hint =
            "run this image's `format` command with the same options, or set KAFKA_FENCEPOST_BOOTSTRAP_SCRAM";
        return Err(Failure::usage(format!("a format step with {option} cannot be skipped")).hint(hint));
    }
    session.note("skipping kafka-storage: Fencepost formats its directory by itself, with the id in CLUSTER_ID if that is set");
    Ok(())
}

/// The name in `bin/NAME.sh`, or in `ID=$(NAME`.
fn program_name(word: &str) -> &str {
    word.rsplit(['/', '(']).next().unwrap_or(word).trim_end_matches(".sh")
}

fn no_shell(word: &str) -> Failure {
    // An assignment may hold a secret.
    let program = word.split('=').next().unwrap_or(word);
    Failure::usage(format!("this image has no shell, and cannot run `{program}`"))
        .hint("remove the container's command, and give the settings as KAFKA_… variables")
}

fn config_file<'a>(arguments: &[&'a str]) -> Option<&'a str> {
    let separate =
        arguments.windows(2).rfind(|pair| ["--config", "-c"].contains(&pair[0])).map(|pair| pair[1]);
    separate.or_else(|| {
        arguments.iter().find_map(|word| word.strip_prefix("--config=").or(word.strip_prefix("-c")))
    })
}

/// The settings of the file and the environment. The real command reports what is wrong with the file.
fn given(file: Option<&str>) -> BTreeMap<String, String> {
    let content = file.and_then(|file| std::fs::read(file).ok()).unwrap_or_default();
    let variables = environment().filter_map(|(name, value)| Some((key_of_variable(&name)?, value)));
    parse_properties(&String::from_utf8_lossy(&content))
        .unwrap_or_default()
        .into_iter()
        .chain(variables)
        .collect()
}

/// The settings that differ from their defaults in a container, and are not `given`.
fn defaults(given: &BTreeMap<String, String>, is_dev: bool) -> Vec<(&'static str, String)> {
    let unbind = |listener: &str| {
        Some(format!("{}://:{}", listener.split_once("://")?.0, listener.rsplit_once(':')?.1))
    };
    let mut defaults = Vec::new();
    match given.get("advertised.listeners") {
        Some(list) => {
            defaults.push(("listeners", list.split(',').filter_map(unbind).collect::<Vec<_>>().join(",")))
        }
        None if is_dev => {}
        None => defaults.push(("listeners", "PLAINTEXT://:9092".to_owned())),
    }
    if !is_dev && !given.contains_key("log.dir") {
        defaults.push(("log.dirs", DATA.to_owned()));
    }
    defaults.retain(|(key, _)| !given.contains_key(*key));
    defaults
}

/// `KAFKA_SSL_KEYSTORE_FILENAME` names a store, and `KAFKA_SSL_KEYSTORE_CREDENTIALS` a file with its password.
fn resolve_secrets(process: &mut std::process::Command) -> Result<(), Failure> {
    for (name, file) in environment().filter(|(name, _)| name.starts_with("KAFKA_SSL_")) {
        let path = Path::new(SECRETS).join(file);
        if let Some(store) = name.strip_suffix("_FILENAME") {
            process.env_remove(&name).env(format!("{store}_LOCATION"), path);
        } else if let Some(store) = name.strip_suffix("_CREDENTIALS") {
            let unreadable =
                |error| Failure::local(format!("cannot read the file that {name} names: {error}"));
            let password = std::fs::read_to_string(path)
                .map_err(|error| unreadable(error).hint(format!("mount it in {SECRETS}")))?;
            process.env_remove(&name).env(format!("{store}_PASSWORD"), password.trim_end_matches('\n'));
        }
    }
    Ok(())
}
