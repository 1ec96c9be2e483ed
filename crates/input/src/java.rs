//! The system properties that Kafka's scripts and the JVM take from the environment.

use std::collections::BTreeMap;

use crate::variables::Variables;

/// The variables with options for the JVM. A later one overrides an earlier one.
const CARRIERS: [&str; 8] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "_JAVA_OPTIONS",
];

/// The `-DNAME=VALUE` options in `KAFKA_OPTS` and its like.
pub struct JavaOptions(BTreeMap<String, String>);

impl JavaOptions {
    /// Skips all other options.
    pub fn of(variables: &Variables) -> Self {
        let words =
            CARRIERS.iter().filter_map(|name| variables.get(*name)).flat_map(|text| text.split_whitespace());
        let unquoted = |text: &str| text.trim_matches(['"', '\'']).to_owned();
        let options = words.filter_map(|word| {
            let option = unquoted(word);
            let (name, value) = option.strip_prefix("-D")?.split_once('=')?;
            Some((name.to_owned(), unquoted(value)))
        });
        let home = variables.get("HOME").map(|home| ("user.home".to_owned(), home.clone()));
        Self(home.into_iter().chain(options).collect())
    }

    /// The value of a system property.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Replaces each `${NAME}` with that system property, as Java does in a JAAS file. `None` if one is not set.
    pub(crate) fn expand(&self, text: &str) -> Option<String> {
        let mut expanded = String::new();
        let mut rest = text;
        while let Some((before, reference)) = rest.split_once("${")
            && let Some((name, after)) = reference.split_once('}')
        {
            expanded.push_str(before);
            expanded.push_str(if name == "/" { name } else { self.get(name)? });
            rest = after;
        }
        Some(expanded + rest)
    }
}
