//! kafka-configs. Source: Kafka ConfigCommand.

mod clients;
mod resources;

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{ArgAction, ArgGroup, Args, ValueEnum};
use fencepost_cli::{parse, read_properties};

use crate::{Error, Grammar, Info, Reach, Script, Tool};

#[derive(Args)]
#[command(group = ArgGroup::new("action").required(true))]
pub(super) struct Configs {
    /// Print the settings that are stored for an entity, or for each of a type.
    #[arg(long, group = "action", conflicts_with_all = ["add_config", "delete_config"])]
    describe: bool,
    /// Change the settings of an entity.
    #[arg(long, group = "action")]
    alter: bool,
    /// Also print the settings that are inherited or the default.
    #[arg(long)]
    all: bool,
    /// The type of the entity. users and clients can be combined.
    #[arg(long, value_name = "TYPE")]
    entity_type: Vec<Kind>,
    /// Its name.
    #[arg(long, value_name = "NAME")]
    entity_name: Vec<String>,
    /// In place of a name: the default of that type.
    #[arg(long, action = ArgAction::Append, num_args = 0, default_missing_value = "")]
    entity_default: Vec<String>,
    #[command(flatten)]
    short: Option<ShortForms>,
    #[arg(help = "The values to store. Brackets keep a list together: a=1,b=[x,y]")]
    #[arg(long, value_name = "KEY=VALUE,…", conflicts_with = "add_config_file")]
    add_config: Option<String>,
    /// A properties file of such values.
    #[arg(long, value_name = "FILE")]
    add_config_file: Option<PathBuf>,
    /// The keys to remove.
    #[arg(long, value_name = "KEY,…", value_delimiter = ',')]
    delete_config: Vec<String>,
}

#[derive(Args)]
#[group(conflicts_with_all = ["entity_type", "entity_name", "entity_default"])]
struct ShortForms {
    /// A topic.
    #[arg(long)]
    topic: Option<String>,
    /// A client id.
    #[arg(long, value_name = "ID")]
    client: Option<String>,
    /// A user.
    #[arg(long)]
    user: Option<String>,
    /// A broker.
    #[arg(long, value_name = "ID")]
    broker: Option<String>,
    /// The loggers of a broker.
    #[arg(long, value_name = "ID")]
    broker_logger: Option<String>,
    /// An address.
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<String>,
    /// A subscription to client metrics.
    #[arg(long, value_name = "NAME")]
    client_metrics: Option<String>,
    /// A group.
    #[arg(long)]
    group: Option<String>,
    /// The default of all client ids.
    #[arg(long)]
    client_defaults: bool,
    /// The default of all users.
    #[arg(long)]
    user_defaults: bool,
    /// The default of all brokers.
    #[arg(long)]
    broker_defaults: bool,
    /// The default of all addresses.
    #[arg(long)]
    ip_defaults: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kind {
    Topics,
    Clients,
    Users,
    Brokers,
    BrokerLoggers,
    Ips,
    ClientMetrics,
    Groups,
}

impl Kind {
    fn plural(self) -> String {
        self.to_possible_value().map(|it| it.get_name().to_owned()).unwrap_or_default()
    }

    fn singular(self) -> String {
        self.plural().trim_end_matches('s').to_owned()
    }

    fn has_quotas(self) -> bool {
        matches!(self, Self::Users | Self::Clients | Self::Ips)
    }
}

/// The new value of each key; `None` removes it.
type Edits = Vec<(String, Option<String>)>;

impl Tool for Configs {
    const INFO: Info = Info {
        name: "kafka-configs",
        about: "Show and change settings, quotas and SCRAM credentials",
        grammar: Grammar::Flags,
        reach: Reach::Controllers,
        nouns: &["config", "configs"],
        marks: &["--describe", "--alter"],
    };

    async fn run(&self, script: &Script) -> Result<(), Error> {
        let (kinds, names) = self.entity(script);
        let kind = match kinds[..] {
            [kind] => kind,
            [kind @ Kind::Users, Kind::Clients] | [kind @ Kind::Clients, Kind::Users] => kind,
            _ => return Err(Error::usage("give one entity type, or users and clients")),
        };
        let has_default = kind.has_quotas() || kind == Kind::Brokers;
        if names.len() > kinds.len() || (names.iter().any(String::is_empty) && !has_default) {
            return Err(Error::usage(
                "each entity type takes one name; brokers, users, clients and ips also take --entity-default",
            ));
        }
        if self.describe {
            return match kind.has_quotas() {
                true => clients::describe(script, &kinds, &names).await,
                false => resources::describe(script, kind, names.first(), self.all).await,
            };
        }
        if names.len() < kinds.len() {
            return Err(Error::usage("--alter needs a name for each entity type"));
        }
        match kind.has_quotas() {
            true => clients::alter(script, &kinds, &names, self.edits()?).await?,
            false => resources::alter(script, kind, &names[0], with_units(script, self.edits()?)?).await?,
        }
        match names[0].as_str() {
            "" => script.line(format_args!(
                "Completed updating default config for {} in the cluster.",
                kind.plural()
            )),
            name => script.line(format_args!("Completed updating config for {} {name}.", kind.singular())),
        }
    }
}

impl Configs {
    /// The types and the names, which belong together in their order. An empty name stands for the default.
    fn entity(&self, script: &Script) -> (Vec<Kind>, Vec<String>) {
        let Some(it) = &self.short else {
            let named = script.positions("entity_name").into_iter().zip(&self.entity_name);
            let in_order = BTreeMap::from_iter(
                named.chain(script.positions("entity_default").into_iter().zip(&self.entity_default)),
            );
            return (self.entity_type.clone(), in_order.into_values().cloned().collect());
        };
        let default = |is_given: bool| is_given.then(String::new);
        let forms = [
            (Kind::Topics, it.topic.clone()),
            (Kind::Clients, it.client.clone()),
            (Kind::Users, it.user.clone()),
            (Kind::Brokers, it.broker.clone()),
            (Kind::BrokerLoggers, it.broker_logger.clone()),
            (Kind::Ips, it.ip.clone()),
            (Kind::ClientMetrics, it.client_metrics.clone()),
            (Kind::Groups, it.group.clone()),
            (Kind::Clients, default(it.client_defaults)),
            (Kind::Users, default(it.user_defaults)),
            (Kind::Brokers, default(it.broker_defaults)),
            (Kind::Ips, default(it.ip_defaults)),
        ];
        forms.into_iter().filter_map(|(kind, name)| Some((kind, name?))).unzip()
    }

    fn edits(&self) -> Result<Edits, Error> {
        if self.add_config.is_none() && self.add_config_file.is_none() && self.delete_config.is_empty() {
            return Err(Error::usage("--alter needs --add-config, --add-config-file or --delete-config"));
        }
        let mut added = BTreeMap::new();
        if let Some(path) = &self.add_config_file {
            added.extend(read_properties(path)?.into_iter().map(|it| (it.key, it.value)));
        }
        for pair in self.add_config.iter().flat_map(|it| outside_brackets(it.trim_end_matches(','), ',')) {
            // The text may hold a password, so the message does not repeat it.
            let [key, value] = outside_brackets(pair, '=')[..] else {
                return Err(Error::usage(
                    "--add-config takes KEY=VALUE pairs; put a value with commas or equals signs in brackets",
                ));
            };
            added.insert(key.trim().to_owned(), value.replace(['[', ']'], "").trim().to_owned());
        }
        if added.keys().any(|key| !key.chars().all(|it| it.is_ascii_alphanumeric() || "$._-".contains(it))) {
            return Err(Error::usage("a key has only letters, digits and the characters $._-"));
        }
        let removed = self.delete_config.iter().map(|key| (key.trim().to_owned(), None));
        Ok(removed.chain(added.into_iter().map(|(key, value)| (key, Some(value)))).collect())
    }
}

/// Splits `text` at each `separator` that the next bracket does not close around.
fn outside_brackets(text: &str, separator: char) -> Vec<&str> {
    let mut is_inside = false;
    let is_cut = |it: char| {
        is_inside = it == ']' || (is_inside && it != '[');
        it == separator && !is_inside
    };
    let mut pieces = Vec::from_iter(text.rsplit(is_cut));
    pieces.reverse();
    pieces
}

/// After one of our nouns, a value may have a unit, as in our own commands.
fn with_units(script: &Script, mut edits: Edits) -> Result<Edits, Error> {
    for (key, value) in edits.iter_mut().filter(|_| !script.has_own_name()) {
        if let Some(value) = value {
            *value = parse::setting(key, value)?;
        }
    }
    Ok(edits)
}
