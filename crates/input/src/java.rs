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
        let words = CARRIERS.iter().filter_map(|name| variables.get(*name)).flat_map(|text| words(text));
        let options = words.filter_map(|word| {
            let (name, value) = word.strip_prefix("-D")?.split_once('=')?;
            Some((name.to_owned(), value.to_owned()))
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

/// Splits at blanks, and removes quotes. As in `JAVA_TOOL_OPTIONS`, quotes within an option keep its blanks.
fn words(text: &str) -> Vec<String> {
    let is_quote = |character| character == '"' || character == '\'';
    let text = text.trim();
    // A Compose list or an env file leaves the quotes around all options in the value.
    let inside = text.strip_prefix(is_quote).and_then(|rest| rest.strip_suffix(is_quote));
    let text = inside.filter(|inside| inside.contains(" -") && !inside.contains(&text[..1])).unwrap_or(text);
    let mut words = Vec::new();
    let mut word = String::new();
    let mut quote = None;
    for character in text.chars() {
        match quote {
            Some(open) if open == character => quote = None,
            None if is_quote(character) => quote = Some(character),
            None if character.is_whitespace() => words.push(std::mem::take(&mut word)),
            Some(_) | None => word.push(character),
        }
    }
    words.push(word);
    words
}
