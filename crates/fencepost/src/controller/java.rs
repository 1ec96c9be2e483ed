//! Finds Java and Kafka's jars, and makes the command line of the JVM.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Args;
use fencepost_cli::{Failure, Session};
use fencepost_input::Priority;

use super::jars;
use crate::properties::{Properties, write_private};

/// In the controller's directory. Both are written at each start.
pub const SETTINGS_FILE: &str = "fencepost-controller.properties";
const LOGGING_FILE: &str = "fencepost-log4j2.properties";

const JAVA_MIN: u32 = 17;
const RELEASE_MIN: (u32, u32) = (4, 1);
const INSTALL: &str = "install one, such as with `apt install default-jre-headless` or `dnf install java-21-openjdk-headless`, \
                       or set JAVA_HOME";
/// The variables of Kafka's start script, with their defaults here. A controller that is out of memory must leave the quorum.
const OPTIONS: [(&str, &str); 5] = [
    ("KAFKA_HEAP_OPTS", "-Xmx128m"),
    ("KAFKA_JVM_PERFORMANCE_OPTS", "-XX:+ExitOnOutOfMemoryError"),
    ("KAFKA_JMX_OPTS", ""),
    ("KAFKA_LOG4J_OPTS", ""),
    ("KAFKA_OPTS", ""),
];

/// Where the controller's code comes from.
#[derive(Args)]
pub struct KafkaSource {
    /// Run the controller from this installation of Apache Kafka [default: fetch 28 MB of jars once].
    #[arg(long, env = "FENCEPOST_KAFKA", hide_env_values = true, value_name = "DIR")]
    kafka: Option<PathBuf>,
    /// Fetch the jars from this Maven repository [default: Maven Central].
    #[arg(long, env = "FENCEPOST_MIRROR", hide_env_values = true, value_name = "URL")]
    mirror: Option<String>,
    /// Keep the jars below this directory [default: ~/.cache/fencepost].
    #[arg(long, env = "FENCEPOST_CACHE", hide_env_values = true, value_name = "DIR")]
    cache: Option<PathBuf>,
}

/// A release of Apache Kafka that can be run.
pub struct Kafka {
    /// Major and minor version.
    pub release: (u32, u32),
    java: PathBuf,
    class_path: Vec<PathBuf>,
}

impl KafkaSource {
    /// Java comes first, so that nothing is fetched in vain.
    pub fn find(&self, session: &Session) -> Result<Kafka, Failure> {
        let java = find_java()?;
        let (release, class_path) = match &self.kafka {
            Some(home) => installation(home)?,
            None => (jars::RELEASE, jars::provide(session, &self.cache()?, self.mirror.as_deref())?),
        };
        Ok(Kafka { release, java, class_path })
    }

    /// Fills the cache, which needs no Java.
    pub fn fetch(&self, session: &Session) -> Result<(), Failure> {
        let cache = self.cache()?;
        let count = jars::provide(session, &cache, self.mirror.as_deref())?.len();
        session.note(format!("{} has all {count} jars.", cache.display()));
        Ok(())
    }

    /// The variables that give another process of this program the same source.
    pub fn variables(&self) -> Vec<(&'static str, OsString)> {
        let all = [
            ("FENCEPOST_KAFKA", self.kafka.clone().map(OsString::from)),
            ("FENCEPOST_MIRROR", self.mirror.clone().map(OsString::from)),
            ("FENCEPOST_CACHE", self.cache.clone().map(OsString::from)),
        ];
        all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }

    fn cache(&self) -> Result<PathBuf, Failure> {
        let usual = path_in("XDG_CACHE_HOME").or_else(|| Some(path_in("HOME")?.join(".cache")));
        let cache = self.cache.clone().or(usual.map(|path| path.join("fencepost")));
        cache
            .ok_or_else(|| Failure::usage("there is no home directory for the jars").hint("give --cache DIR"))
    }
}

impl Kafka {
    /// Writes the JVM's files into `directory`, and returns the command that runs it.
    pub fn command(&self, directory: &Path, properties: &Properties) -> Result<Command, Failure> {
        let (settings, logging) = (directory.join(SETTINGS_FILE), directory.join(LOGGING_FILE));
        write_private(
            &settings,
            format!("# Written at each start; changes are lost.\n{}", properties.to_text()),
        )?;
        write_private(&logging, logging_settings())?;
        let mut command = Command::new(&self.java);
        command.arg(format!("-Dlog4j2.configurationFile={}", logging.display()));
        for (name, default) in OPTIONS {
            let given = env::var(name).ok().filter(|text| !text.trim().is_empty());
            command.args(given.as_deref().unwrap_or(default).split_whitespace());
        }
        // As in Kafka's script, CLASSPATH adds plugins such as an authorizer.
        let plugins = path_in("CLASSPATH");
        let class_path = self.class_path.iter().cloned().chain(plugins.iter().flat_map(env::split_paths));
        command.env("CLASSPATH", env::join_paths(class_path).map_err(Failure::local)?);
        command.arg("kafka.Kafka").arg(settings);
        Ok(command)
    }
}

/// For systemd's journal, each line begins with its priority.
fn logging_settings() -> String {
    let settings = include_str!("log4j2.properties");
    if Priority::Error.prefix().is_empty() {
        return settings.to_owned();
    }
    settings.replace("pattern = ", "pattern = <%level{FATAL=2, ERROR=3, WARN=4, INFO=6, DEBUG=7, TRACE=7}>")
}

fn path_in(variable: &str) -> Option<PathBuf> {
    env::var_os(variable).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn find_java() -> Result<PathBuf, Failure> {
    let home = path_in("JAVA_HOME");
    let java = home.as_ref().map_or("java".into(), |home| home.join("bin/java"));
    let place = home.map_or("the PATH".to_owned(), |home| format!("JAVA_HOME ({})", home.display()));
    let found = match Command::new(&java).arg("-version").output() {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => "none".to_owned(),
        Err(error) => format!("one that does not run: {error}"),
        Ok(output) => {
            let text = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
            match java_version(&text) {
                Some(JAVA_MIN..) => return Ok(java),
                Some(version) => format!("Java {version}"),
                None => format!("one that says: {}", text.lines().take(3).collect::<Vec<_>>().join(" ")),
            }
        }
    };
    Err(Failure::local(format!("a controller needs Java {JAVA_MIN} or later, and {place} has {found}"))
        .hint(INSTALL))
}

fn java_version(text: &str) -> Option<u32> {
    let (_, version) = text.split_once(" version \"")?;
    version.strip_prefix("1.").unwrap_or(version).split(|it: char| !it.is_ascii_digit()).next()?.parse().ok()
}

/// The release and class path of an unpacked Kafka, or of a folder with its jars.
fn installation(home: &Path) -> Result<((u32, u32), Vec<PathBuf>), Failure> {
    let libs = Some(home.join("libs")).filter(|libs| libs.is_dir()).unwrap_or(home.to_owned());
    let unusable = |why: &dyn std::fmt::Display| {
        Failure::usage(format!("cannot run Kafka from {}: {why}", home.display()))
            .hint("--kafka takes Apache Kafka 4.1 or later, unpacked; without it the jars are fetched")
    };
    let release = libs.read_dir().map_err(|error| unusable(&error))?.find_map(|entry| {
        let name = entry.ok()?.file_name();
        let mut numbers = name.to_str()?.strip_prefix("kafka-raft-")?.split('.').map(str::parse);
        Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
    });
    match release {
        None => Err(unusable(&"it has no kafka-raft jar")),
        Some(release @ (major, minor)) if release < RELEASE_MIN => {
            Err(unusable(&format!("it is {major}.{minor}")))
        }
        Some(release) => Ok((release, vec![libs.join("*")])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Java 8 calls itself 1.8, and a line about options may come first.
    #[test]
    fn versions_of_java_are_understood() {
        assert_eq!(java_version("java version \"1.8.0_392\""), Some(8));
        assert_eq!(java_version("Picked up JAVA_TOOL_OPTIONS: -Xss1m\nopenjdk version \"21.0.1\""), Some(21));
        assert_eq!(java_version("openjdk version \"26-ea\""), Some(26));
        assert_eq!(java_version("Unable to locate a Java Runtime."), None);
    }
}
