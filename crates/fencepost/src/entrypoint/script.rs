//! Turns a container's command for a Kafka image into arguments of `fencepost`. The image has no real shell, so the steps that such
//! commands and the start scripts of Testcontainers have are carried out here, and any other is refused.

use std::path::Path;
use std::time::Duration;

use fencepost_cli::prelude::*;
use fencepost_input::Variables;
use fencepost_input::text::{self, FILE_BYTES_MAX};

use super::shell::is_shell;
use super::words;
use crate::serve::FROM_START_SCRIPT;

/// The sample files in Kafka's images.
const SAMPLE_SETTINGS: [&str; 3] =
    ["kafka/config/server.properties", "/kraft/server.properties", "/etc/kafka/kafka.properties"];
const CONFLUENT_RUN: &str = "/etc/confluent/docker/run";
/// The scripts of Kafka's images that start the broker.
const RUN_SCRIPTS: [&str; 5] = [
    CONFLUENT_RUN,
    "/etc/confluent/docker/launch",
    "/etc/kafka/docker/run",
    "/etc/kafka/docker/launch",
    "/opt/bitnami/scripts/kafka/run.sh",
];
/// Their scripts that check the variables and write them into a file.
const PREPARING_SCRIPTS: [&str; 3] =
    ["/etc/confluent/docker/bash-config", "/etc/confluent/docker/configure", "/etc/confluent/docker/ensure"];
/// The options of a format step without which the cluster would behave differently.
const FORMAT_CHOICES: [&str; 6] = ["--add-scram", "-S", "--release-version", "-r", "--feature", "-f"];
const ZOOKEEPER_SETTINGS: &str = "zookeeper.properties";
/// How often a script that is waited for is looked for.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A container's command while it is carried out.
pub(super) struct Script<'a> {
    session: &'a Session,
    /// The environment, which `export` changes.
    variables: &'a mut Variables,
    /// The file that a loop has waited for, until it is run.
    awaited: Option<String>,
    /// Whether the commands come from that file.
    is_nested: bool,
    /// Whether the script would start a ZooKeeper of its own, which has no data to migrate.
    has_own_zookeeper: bool,
    arguments: Option<Vec<String>>,
}

impl<'a> Script<'a> {
    /// The arguments of `fencepost`; `None` if there is nothing to do.
    pub(super) fn translate(
        command: &[String],
        variables: &'a mut Variables,
        session: &'a Session,
    ) -> Result<Option<Vec<String>>, Failure> {
        let mut script = Self {
            session,
            variables,
            awaited: None,
            is_nested: false,
            has_own_zookeeper: false,
            arguments: None,
        };
        let words: Vec<&str> = command.iter().map(String::as_str).collect();
        match words[..] {
            [] => script.start(&["serve"]),
            [shell, _, text] if is_shell(Path::new(shell)) => script.run(text)?,
            [shell, ..] if is_shell(Path::new(shell)) => return Err(no_shell(shell)),
            _ if script.run_program(&words)? => {}
            _ => script.start(&words),
        }
        if script.has_own_zookeeper {
            script.variables.remove("KAFKA_ZOOKEEPER_CONNECT");
        }
        Ok(script.arguments)
    }

    fn run(&mut self, text: &str) -> Result<(), Failure> {
        // Confluent's examples for KRaft mount a script of this name, which formats the directory.
        if text.contains("/update_run.sh") && text.contains(CONFLUENT_RUN) {
            self.session.note("skipping update_run.sh: Fencepost formats its directory by itself");
            self.start(&["serve"]);
            return Ok(());
        }
        for command in words::commands(text) {
            let words: Vec<&str> =
                command.iter().map(String::as_str).skip_while(|word| *word == "exec").collect();
            let Some(first) = words.first() else { continue };
            if self.arguments.is_some() {
                return Err(no_shell(first));
            }
            if self.run_builtin(&words)? {
                continue;
            }
            if !self.run_program(&words)? {
                return Err(no_shell(first));
            }
            for argument in self.arguments.iter_mut().flatten() {
                *argument = words::expand(argument, self.variables).ok_or_else(|| no_shell(first))?;
            }
        }
        Ok(())
    }

    /// Carries out a step of the shell itself. Returns whether it is a known one.
    fn run_builtin(&mut self, words: &[&str]) -> Result<bool, Failure> {
        let is_preparing = |path: &str| PREPARING_SCRIPTS.contains(&path);
        match *words {
            ["while", "[", "!", "-f", path, "]"] | ["until", "[", "-f", path, "]"] if !self.is_nested => {
                self.session.note(format!("waiting for {path}"));
                wait_for(Path::new(path));
                self.awaited = Some(path.to_owned());
            }
            ["do", "sleep", _] | ["done"] if self.awaited.is_some() => {}
            ["chmod", _, path] if self.awaited.as_deref() == Some(path) => {}
            // The module for Rust delivers its script through a second shell.
            ["echo", text, ">", path] if path.ends_with("/testcontainers_start.sh") => {
                std::fs::write(path, text)
                    .map_err(|error| Failure::local(format!("cannot write {path}: {error}")))?;
            }
            [path] | ["sh" | "bash" | "source" | ".", path] if self.awaited.as_deref() == Some(path) => {
                let text = text::read_file(Path::new(path), FILE_BYTES_MAX)
                    .map_err(|error| Failure::local(format!("cannot read {path}: {error}")))?;
                self.awaited = None;
                self.is_nested = true;
                self.variables.insert(FROM_START_SCRIPT.to_owned(), "1".to_owned());
                self.run(&text)?;
            }
            ["export", ref assignments @ ..] => {
                for (name, value) in assignments.iter().filter_map(|word| word.split_once('=')) {
                    let mut value = words::expand(value, self.variables).ok_or_else(|| no_shell(name))?;
                    // The module for .NET appends a comma and its further listeners, even if there are none.
                    if name == "KAFKA_ADVERTISED_LISTENERS" && value.ends_with(',') {
                        value.pop();
                    }
                    self.variables.insert(name.to_owned(), value);
                }
            }
            ["set", ..] => {}
            [path] | ["source" | ".", path] | ["echo", "", ">", path] if is_preparing(path) => {}
            ["sed", "-i", "/KAFKA_ZOOKEEPER_CONNECT/d", path] if is_preparing(path) => {}
            ["echo", line, ">" | ">>", path] if is_preparing(path) && line.starts_with("kafka-storage ") => {
                self.skip_format(&line.split_whitespace().collect::<Vec<_>>())?;
            }
            ["echo", _, ">" | ">>", path] if Path::new(path).ends_with(ZOOKEEPER_SETTINGS) => {}
            ["zookeeper-server-start", path]
                if self.is_nested && Path::new(path).ends_with(ZOOKEEPER_SETTINGS) =>
            {
                self.session.note("skipping ZooKeeper: Fencepost does not need it");
                self.has_own_zookeeper = true;
            }
            ["echo", ref text @ ..] if !text.iter().any(|word| word.contains(['>', '|', '$', '`'])) => {
                self.session.note(text.join(" "));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Stands in for one of Kafka's programs. Returns whether it is a known one.
    fn run_program(&mut self, words: &[&str]) -> Result<bool, Failure> {
        match (program_name(words[0]), &words[1..]) {
            ("kafka-storage", options) => self.skip_format(options)?,
            ("kafka-server-start", [file, overrides @ ..]) => {
                // Only the sample file of a Kafka image may be missing.
                let is_sample =
                    SAMPLE_SETTINGS.iter().any(|sample| file.ends_with(sample)) && !Path::new(file).exists();
                if is_sample {
                    let warning =
                        format!("{file} is not in this image; starting with the KAFKA_… variables alone");
                    self.session.warn(warning);
                }
                let mut arguments = if is_sample { vec!["serve"] } else { vec!["serve", "--config", file] };
                arguments
                    .extend(overrides.iter().map(|word| if *word == "--override" { "-X" } else { word }));
                self.start(&arguments);
            }
            ("fencepost", arguments) => self.start(arguments),
            _ if RUN_SCRIPTS.contains(&words[0]) => self.start(&["serve"]),
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn start(&mut self, arguments: &[&str]) {
        self.arguments = Some(arguments.iter().copied().map(str::to_owned).collect());
    }

    fn skip_format(&self, options: &[&str]) -> Result<(), Failure> {
        if let Some(option) =
            FORMAT_CHOICES.iter().find(|choice| options.iter().any(|option| option.starts_with(*choice)))
        {
            let hint = "run this image's `format` command with the same options, or set KAFKA_FENCEPOST_BOOTSTRAP_SCRAM";
            return Err(Failure::usage(format!("a format step with {option} cannot be skipped")).hint(hint));
        }
        self.session.note("skipping kafka-storage: Fencepost formats its directory by itself, with the id in CLUSTER_ID if that is set");
        Ok(())
    }
}

/// Returns when the file is there and has stopped growing. Like the loop that it stands for, it waits until the container is removed.
fn wait_for(path: &Path) {
    let mut last_size = 0;
    loop {
        let size = path.metadata().map_or(0, |file| file.len());
        if size > 0 && size == last_size {
            return;
        }
        last_size = size;
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// The name in `bin/NAME.sh`, or in `ID=$(NAME …)`.
fn program_name(word: &str) -> &str {
    let program = word.split(' ').next().unwrap_or(word);
    program.rsplit(['/', '(']).next().unwrap_or(word).trim_end_matches(".sh")
}

fn no_shell(word: &str) -> Failure {
    // An assignment may hold a secret.
    let program = word.split('=').next().unwrap_or(word);
    Failure::usage(format!("this image has no shell, and cannot run `{program}`"))
        .hint("remove the container's command, and give the settings as KAFKA_… variables")
}
