//! The uses of Kafka's tools that Compose files have: to check health, and to create and list topics. Any other flag is refused.

use std::process::Stdio;

use clap::{ArgGroup, Args, Parser};
use fencepost_cli::prelude::*;
use serde_json::Value;

use super::step::Step;

#[derive(Args)]
struct Connection {
    /// The brokers to connect to.
    #[arg(short, long, value_name = "HOST:PORT,…")]
    bootstrap_server: String,
    /// A file of Kafka client properties.
    #[arg(long, value_name = "FILE")]
    command_config: Option<String>,
}

impl Connection {
    fn arguments(self, command: [&str; 2]) -> Vec<String> {
        let mut arguments = command.map(str::to_owned).to_vec();
        arguments.extend(option("brokers", Some(self.bootstrap_server)));
        arguments.extend(option("command-config", self.command_config));
        arguments
    }
}

/// Stands in for Kafka's tool. `fencepost topic` does the rest.
#[derive(Parser)]
#[command(group = ArgGroup::new("action").required(true))]
struct Topics {
    #[command(flatten)]
    connection: Connection,
    /// Print the name of each topic.
    #[arg(long, group = "action", conflicts_with = "topic")]
    list: bool,
    /// Create a topic.
    #[arg(long, group = "action", requires = "topic")]
    create: bool,
    /// Show a topic, as `fencepost topic describe` does.
    #[arg(long, group = "action", requires = "topic")]
    describe: bool,
    /// The topic's name.
    #[arg(long)]
    topic: Option<String>,
    #[command(flatten)]
    creation: Creation,
    /// Leave out the internal topics.
    #[arg(long, conflicts_with_all = ["create", "describe"])]
    exclude_internal: bool,
}

#[derive(Args)]
#[group(conflicts_with_all = ["list", "describe"], multiple = true)]
struct Creation {
    /// The number of partitions.
    #[arg(long)]
    partitions: Option<String>,
    /// The number of replicas.
    #[arg(long)]
    replication_factor: Option<String>,
    /// The brokers of each partition.
    #[arg(long)]
    replica_assignment: Option<String>,
    /// Set a topic configuration key.
    #[arg(long, value_name = "KEY=VALUE")]
    config: Vec<String>,
    /// Accept a topic that already exists.
    #[arg(long)]
    if_not_exists: bool,
}

/// Stands in for Kafka's tool, and prints what `fencepost cluster api-versions` does.
#[derive(Parser)]
struct ApiVersions {
    #[command(flatten)]
    connection: Connection,
}

/// Stands in for Kafka's tool. `fencepost cluster` does the rest.
#[derive(Parser)]
enum Cluster {
    /// Print what `fencepost cluster describe` does.
    ClusterId(Connection),
}

pub(super) fn topics(command: &[&str], session: &Session) -> Result<Step, Failure> {
    // Options of `--describe` that are unknown here go to `fencepost topics`, which has them all, and which
    // reports the failure of a health filter on stdout.
    if command.contains(&"--describe") && Topics::try_parse_from(command).is_err() {
        let words = ["topics", "--output=kafka"].iter().chain(&command[1..]);
        return Ok(Step::Fencepost(words.map(|it| (*it).to_owned()).collect()));
    }
    let Topics { connection, list, create, topic, creation, exclude_internal, .. } = parse(command)?;
    if list {
        let mut arguments = connection.arguments(["topic", "list"]);
        arguments.extend(exclude_internal.then(|| "--exclude-internal".to_owned()));
        return print_names(&arguments, session);
    }
    let mut arguments = connection.arguments(["topic", if create { "create" } else { "describe" }]);
    arguments.extend(option("partitions", creation.partitions));
    arguments.extend(option("replication-factor", creation.replication_factor));
    arguments.extend(option("replica-assignment", creation.replica_assignment));
    arguments.extend(creation.config.into_iter().filter_map(|setting| option("config", Some(setting))));
    arguments.extend(creation.if_not_exists.then(|| "--if-not-exists".to_owned()));
    arguments.extend(["--".to_owned()].into_iter().chain(topic));
    Ok(Step::Fencepost(arguments))
}

pub(super) fn api_versions(command: &[&str]) -> Result<Step, Failure> {
    Ok(Step::Fencepost(parse::<ApiVersions>(command)?.connection.arguments(["cluster", "api-versions"])))
}

pub(super) fn cluster(command: &[&str]) -> Result<Step, Failure> {
    let Cluster::ClusterId(connection) = parse(command)?;
    Ok(Step::Fencepost(connection.arguments(["cluster", "describe"])))
}

fn parse<T: Parser>(command: &[&str]) -> Result<T, Failure> {
    T::try_parse_from(command).map_err(|error| match error.use_stderr() {
        true => Failure::from(error)
            .hint(format!("this image has a stand-in; `{} --help` lists what it takes", command[0])),
        false => error.exit(),
    })
}

fn option(name: &str, value: Option<String>) -> Option<String> {
    Some(format!("--{name}={}", value?))
}

/// Scripts search this list with `grep -x`.
fn print_names(arguments: &[String], session: &Session) -> Result<Step, Failure> {
    let mut list = super::own_command();
    let listed = list.args(arguments).arg("--output=ndjson").stderr(Stdio::inherit()).output()?;
    if !listed.status.success() {
        return Err(Failure::local("the topics cannot be listed"));
    }
    for topic in serde_json::Deserializer::from_slice(&listed.stdout).into_iter::<Value>() {
        let topic = topic.map_err(Failure::local)?;
        session
            .write(format!("{}\n", topic["name"].as_str().unwrap_or_default().escape_debug()).as_bytes())?;
    }
    Ok(Step::Done)
}
