//! The settings of a node that this program starts or prepares, and their file.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;

use fencepost_config::keys::{broker_key, listener_key};
use fencepost_config::{Placeholder, key_of_variable};
use fencepost_input::{BrokerInput, Variables, is_provider_key, read_properties};

/// Keys and values. It has no `Debug`, because it holds passwords.
#[derive(Clone, Default)]
pub struct Properties {
    values: BTreeMap<String, String>,
    /// The values that came from a config provider, as the user wrote them. A file gets these, and not the secrets.
    placeholders: BTreeMap<String, String>,
}

impl Properties {
    /// `given` overrides the variables, which override the text of the `file`.
    pub fn read(file: &str, variables: &Variables, given: Vec<(String, String)>) -> Result<Self, String> {
        let mut all: Self = BrokerInput::read(file, variables, given.clone())?.pairs().into_iter().collect();
        for (key, value) in Self::as_written(file, variables, given)? {
            if is_provider_key(&key) {
                all.set(&key, value);
            } else if Placeholder::find(&value).is_some() {
                all.placeholders.insert(key, value);
            }
        }
        Ok(all)
    }

    /// The merged values, with their placeholders.
    pub fn as_written(
        file: &str,
        variables: &Variables,
        given: Vec<(String, String)>,
    ) -> Result<BTreeMap<String, String>, String> {
        let in_file = read_properties(file, &|key| broker_key(key).is_some())?;
        let in_variables =
            variables.iter().filter_map(|(name, value)| Some((key_of_variable(name)?, value.clone())));
        Ok(in_file.into_iter().map(|it| (it.key, it.value)).chain(in_variables).chain(given).collect())
    }

    pub fn set(&mut self, key: &str, value: impl ToString) {
        self.placeholders.remove(key);
        self.values.insert(key.to_owned(), value.to_string());
    }

    pub fn set_default(&mut self, key: &str, value: impl ToString) {
        if self.get(key).is_none() {
            self.set(key, value);
        }
    }

    pub fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.values.retain(|key, _| is_kept(key));
    }

    /// A blank value counts as none.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// The value for one listener, even if it is blank.
    pub fn of_listener(&self, listener: &str, key: &str) -> Option<&str> {
        self.values.get(&listener_key(listener, None, key)).or(self.values.get(key)).map(|value| value.trim())
    }

    pub fn list(&self, key: &str) -> Vec<&str> {
        self.get(key).unwrap_or_default().split(',').map(str::trim).filter(|it| !it.is_empty()).collect()
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.values.keys().map(String::as_str)
    }

    pub fn pairs(&self) -> Vec<(String, String)> {
        self.values.clone().into_iter().collect()
    }

    /// In ASCII, because Kafka reads its file as Latin-1.
    pub fn to_text(&self) -> String {
        let line = |(key, value): (&String, &String)| {
            let value = self.placeholders.get(key).unwrap_or(value);
            format!("{}={}\n", escaped(key, " =:#!"), escaped(value, ""))
        };
        self.values.iter().map(line).collect()
    }
}

impl<K: ToString, V: ToString> FromIterator<(K, V)> for Properties {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        let values = pairs.into_iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        Self { values, ..Self::default() }
    }
}

fn escaped(text: &str, special: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit).map(char::from) {
        Ok(character) if character == '\\' || special.contains(character) => format!("\\{character}"),
        Ok(character @ ' '..='~') => character.to_string(),
        Ok('\n') => "\\n".to_owned(),
        Ok(_) | Err(_) => format!("\\u{unit:04x}"),
    };
    text.encode_utf16().map(escape).collect()
}

/// Replaces a file atomically with one that only this user can read. The error names the file.
pub fn write_private(path: &Path, content: impl AsRef<[u8]>) -> io::Result<()> {
    let write = || {
        let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(Path::new(".")))?;
        file.write_all(content.as_ref())?;
        file.as_file().sync_all()?;
        file.persist(path).map(drop).map_err(io::Error::from)
    };
    write().map_err(|error| io::Error::new(error.kind(), format!("cannot write {}: {error}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A key in PEM has line breaks, and a password may have anything.
    #[test]
    fn any_value_is_read_back() {
        let properties =
            Properties::from_iter([("a b=c", "x\\\r\nlisteners=y"), ("password", "grüß🦀 #=\\")]);
        assert!(properties.to_text().is_ascii());
        assert_eq!(fencepost_config::parse_properties(&properties.to_text()).unwrap(), properties.pairs());
    }

    /// A secret that the user keeps out of files stays out of them.
    #[test]
    fn a_placeholder_is_written_unresolved() {
        let file = "config.providers=env\n\
                    config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
                    ssl.key.password=${env:PASSWORD}\n";
        let properties =
            Properties::read(file, &[("PASSWORD".into(), "tea".into())].into(), Vec::new()).unwrap();
        assert_eq!(properties.get("ssl.key.password"), Some("tea"));
        assert_eq!(properties.to_text(), file);
    }
}
