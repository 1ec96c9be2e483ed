//! `fencepost config`: the configuration of brokers, topics and groups, and of this client.

use std::io::IsTerminal;
use std::path::PathBuf;

use clap::Args;
use fencepost_client::Target;
use fencepost_client::protocol::messages::{
    IncrementalAlterConfigsRequest, incremental_alter_configs_request as alter,
};
use fencepost_config::keys::Scope;
use fencepost_config::{ResourceType, redact};
use fencepost_inspect::units::show_setting;
use fencepost_inspect::view::{ConfigResource, Configs};

use super::change::{self, Outcome, listed, misrouted};
use crate::prelude::*;
use crate::settings;

/// Source: Kafka AlterConfigOp.OpType.
const SET: i8 = 0;
const DELETE: i8 = 1;

#[derive(Args)]
#[group(multiple = false)]
struct Whose {
    /// A topic's configuration.
    #[arg(long, short = 't', add = complete::topics())]
    topic: Option<String>,
    /// A group's configuration.
    #[arg(long, short = 'g', add = complete::groups())]
    group: Option<String>,
    /// One broker's configuration.
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// The dynamic defaults of all brokers.
    #[arg(long, alias = "broker-defaults")]
    cluster: bool,
}

impl Whose {
    fn resource(&self) -> ConfigResource {
        match (&self.topic, &self.group) {
            (Some(topic), _) => ConfigResource::Topic(topic.clone()),
            (_, Some(group)) => ConfigResource::Group(group.clone()),
            _ if self.cluster => ConfigResource::BrokerDefaults,
            _ => ConfigResource::Broker(self.broker),
        }
    }

    /// Sets the keys that have a value and removes the others, all or none.
    async fn alter(&self, session: &Session, changes: Vec<(String, Option<String>)>) -> Result<(), Failure> {
        let (kind, scope, name) = match self.resource() {
            ConfigResource::Topic(name) => (ResourceType::TOPIC, Scope::Topic, name),
            ConfigResource::Group(name) => (ResourceType::GROUP, Scope::Group, name),
            ConfigResource::Broker(Some(id)) => (ResourceType::BROKER, Scope::Broker, id.to_string()),
            ConfigResource::BrokerDefaults => (ResourceType::BROKER, Scope::Broker, String::new()),
            ConfigResource::Broker(None) => {
                return Err(Failure::usage("choose one of --topic, --group, --broker and --cluster"));
            }
        };
        // A broker stores a misspelled key of its own without complaint, because a plugin might read it.
        for (key, _) in
            changes.iter().filter(|(key, _)| scope.find(key).is_none() && !key.starts_with("listener.name."))
        {
            let suggestion = similar(key, scope.keys().iter().map(|key| key.name))
                .map(|key| format!("; did you mean {key}?"));
            session.warn(format!("{key} is not a known key{}", suggestion.unwrap_or_default()));
        }
        let request = |shown: for<'a> fn(&str, &'a str) -> &'a str| {
            let configs = changes.iter().map(|(key, value)| alter::Configs {
                name: key.clone(),
                config_operation: if value.is_some() { SET } else { DELETE },
                value: value.as_ref().map(|value| shown(key, value).to_owned()),
            });
            let resource = alter::Resources {
                resource_type: kind.0,
                resource_name: name.clone(),
                configs: configs.collect(),
            };
            IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }
        };
        let result = listed(changes.iter().map(|(key, value)| match value {
            Some(value) => format!("set {key}={}", redact(key, value)),
            None => format!("unset {key}"),
        }));
        let label = self
            .broker
            .map_or(if self.cluster { "all brokers" } else { &name }.to_owned(), |id| format!("broker {id}"));
        let (cluster, target) =
            (session.cluster().await?, self.broker.map_or(Target::Controller, Target::Node));
        let mut plan = Plan::new(format!("For {label}, {result}."));
        plan.add(&cluster, &target, &request(redact)).await?;
        if !session.approve(&plan)? {
            return Ok(());
        }
        let request = request(|_, value| value);
        let sent = cluster.call_checked(&target, &request, |it| {
            misrouted(it.responses.iter().map(|resource| resource.error_code))
        });
        let outcomes = sent
            .await?
            .responses
            .into_iter()
            .map(|it| Outcome::new(&label, &result, it.error_code, it.error_message));
        change::report(session, outcomes.collect())
    }
}

#[derive(Args)]
pub(super) struct Get {
    /// Only these keys.
    keys: Vec<String>,
    #[command(flatten)]
    whose: Whose,
    /// Leave out the keys that have their default.
    #[arg(long)]
    changed: bool,
}

impl Command for Get {
    const SPEC: Spec =
        Spec::new("config get", "Show the values in effect and their sources; by default the first broker's")
            .aliases(&["describe", "list", "ls"])
            .examples(&[
                ("Show what is set for a topic", "config get --topic orders --changed"),
                ("Show one key of a broker", "config get transaction.max.timeout.ms"),
            ])
            .prints::<Configs>(&[Table::new("configs", "name value source +read_only +sensitive")]);

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let mut view = session.inspector().await?.configs(&self.whose.resource()).await?;
        let names = || view.configs.iter().map(|config| &config.name);
        // The defaults of all brokers have only the keys that are set.
        if let Some(key) =
            self.keys.iter().find(|key| !self.whose.cluster && !names().any(|name| name == *key))
        {
            let failure =
                Failure::new(Exit::Refused, &format!("the {} has no key `{key}`", view.resource_type));
            return Err(failure.suggest(similar(key, names())));
        }
        view.configs.retain(|config| self.keys.is_empty() || self.keys.contains(&config.name));
        view.configs.retain(|config| !self.changed || config.source != "default");
        // Scripts read the numbers from a pipe.
        if session.format() == Format::Table && std::io::stdout().is_terminal() {
            for config in &mut view.configs {
                config.value = config.value.as_deref().map(|value| show_setting(&config.name, value));
            }
        }
        session.print(&view)
    }
}

#[derive(Args)]
pub(super) struct Set {
    /// The new values. Durations and sizes may have units, such as 7d and 1GiB.
    #[arg(required = true, value_name = "KEY=VALUE")]
    values: Vec<String>,
    /// Take the values from this properties file.
    #[arg(long, value_name = "FILE", alias = "add-config-file", conflicts_with = "values")]
    from_file: Option<PathBuf>,
    /// Remove these keys in the same step.
    #[arg(long, alias = "delete-config", value_name = "KEY,…", value_delimiter = ',')]
    unset: Vec<String>,
    #[command(flatten)]
    whose: Whose,
}

impl Command for Set {
    const SPEC: Spec = change::spec("config set", "Set keys at run time").examples(&[
        ("Keep a topic's records for a day", "config set --topic orders retention.ms=1d"),
        ("Change all brokers", "config set --cluster producer.id.expiration.ms=1h"),
    ]);

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let mut texts = self.values.clone();
        if let Some(path) = &self.from_file {
            for line in settings::files::properties(path)? {
                line.stray_syntax()
                    .iter()
                    .for_each(|remark| session.warn(format!("{}, {remark}", path.display())));
                texts.push(format!("{}={}", line.key, line.value));
            }
        }
        let set = parse::distinct_settings(&texts, |it| session.warn(it))?
            .into_iter()
            .map(|(key, value)| (key, Some(value)));
        let changes: Vec<_> = set.chain(self.unset.iter().map(|key| (key.trim().to_owned(), None))).collect();
        if changes.is_empty() {
            return Err(Failure::usage("the file sets no key"));
        }
        self.whose.alter(session, changes).await
    }
}

#[derive(Args)]
pub(super) struct Unset {
    /// The keys.
    #[arg(required = true, value_delimiter = ',')]
    keys: Vec<String>,
    #[command(flatten)]
    whose: Whose,
}

impl Command for Unset {
    const SPEC: Spec = change::spec("config unset", "Remove values that were set at run time")
        .examples(&[("Return to the broker's retention", "config unset --topic orders retention.ms")]);

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        self.whose.alter(session, self.keys.iter().map(|key| (key.clone(), None)).collect()).await
    }
}

fencepost_inspect::view! {
    /// A setting of this client.
    struct Row {
        /// The Kafka client property.
        key: String,
        /// Its value, or `[hidden]` for a secret.
        value: String,
        /// The flag, variable, file or context that set it, or `default`.
        origin: String,
    }
}

#[derive(Args)]
pub(super) struct Show {
    /// Also show where each one comes from, as -o wide does.
    #[arg(long)]
    origin: bool,
}

impl Command for Show {
    const SPEC: Spec = Spec::new("config show", "Show the settings with which this client connects")
        .examples(&[("See which cluster is used, and why", "config show --origin")])
        .prints::<Vec<Row>>(&[Table::new("", "key value +origin")]);

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        if self.origin {
            session.widen();
        }
        let rows = session.settings()?.all.iter().map(|setting| Row {
            key: setting.key.clone(),
            value: settings::shown(&setting.key, &setting.value).to_owned(),
            origin: setting.origin.clone(),
        });
        session.print(&rows.collect::<Vec<_>>())
    }
}
