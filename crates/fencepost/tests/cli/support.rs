//! Runs the binary without the user's environment and files.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Deref;
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use fencepost_testkit::TestBroker;
use serde_json::Value;

/// The `data` of `--help-json`.
pub static HELP: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str::<Value>(&run("--help-json").ok()).unwrap()["data"].take());

/// A broker that commands are pointed at.
pub struct Broker(pub TestBroker);

impl Broker {
    pub fn start() -> Self {
        Self(TestBroker::start().unwrap())
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = command(line);
        command.env("FENCEPOST_BROKERS", self.bootstrap());
        command
    }

    pub fn run(&self, line: &str) -> Ran {
        Ran::of(&mut self.command(line))
    }

    /// Runs a command in a folder where `file` holds `text`.
    pub fn run_with_file(&self, line: &str, text: &str) -> Ran {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("file"), text).unwrap();
        Ran::of(self.command(line).current_dir(&folder))
    }

    #[track_caller]
    pub fn ok(&self, line: &str) -> String {
        self.run(line).ok()
    }

    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        json_at(self.address(), line)
    }
}

impl Deref for Broker {
    type Target = TestBroker;

    fn deref(&self) -> &TestBroker {
        &self.0
    }
}

/// `fencepost` with the arguments in `line`, which is split as a shell would.
pub fn command(line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_fencepost"));
    command.args(shlex::split(line).unwrap()).env_clear().current_dir("/").stdin(Stdio::null());
    command.envs(mutation());
    command
}

/// The variable with which `cargo xtask mutate` turns a planted bug on.
pub fn mutation() -> impl Iterator<Item = (std::ffi::OsString, std::ffi::OsString)> {
    std::env::vars_os().filter(|(name, _)| name == "FENCEPOST_MUTATION")
}

pub fn run(line: &str) -> Ran {
    Ran::of(&mut command(line))
}

/// The [`Ran::data`] of a command that succeeds.
#[track_caller]
pub fn json_at(address: impl Display, line: &str) -> Value {
    let ran = Ran::of(command(&format!("-o json {line}")).env("FENCEPOST_BROKERS", address.to_string()));
    assert_eq!(ran.code, 0, "{ran:?}");
    ran.data()
}

/// A process that has exited.
#[derive(Debug)]
pub struct Ran {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

impl Ran {
    pub fn of(command: &mut Command) -> Self {
        let output = command.output().unwrap();
        let [stdout, stderr] =
            [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        Self { code: output.status.code().unwrap_or(-1), stdout, stderr }
    }

    /// Its stdout. It must have succeeded.
    #[track_caller]
    pub fn ok(self) -> String {
        assert_eq!(self.code, 0, "{self:?}");
        self.stdout
    }

    /// It must have exited with `code`, with `text` on stderr and a hint as the last line.
    #[track_caller]
    pub fn fails(self, code: i32, text: &str) -> Self {
        let has_hint = self.stderr.lines().last().is_some_and(|line| line.starts_with("hint: "));
        assert!(self.code == code && self.stderr.contains(text) && has_hint, "{self:?}");
        self
    }

    /// Kafka's tools exit with 1 for every failure.
    #[track_caller]
    pub fn fails_as_in_kafka(self, text: &str) -> Self {
        assert!(self.code == 1 && self.stderr.contains(text), "{self:?}");
        self
    }

    /// The `data` of `-o json`. It must have exactly the documented fields, with their documented types.
    #[track_caller]
    pub fn data(&self) -> Value {
        let mut output: Value =
            serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error}: {self:?}"));
        assert_eq!(output["version"], 1);
        let command = HELP["commands"]
            .as_array()
            .unwrap()
            .iter()
            .find(|it| it["command"] == output["command"])
            .unwrap();
        let fields =
            if output["data"]["dry_run"] == true { &HELP["dry_run_fields"] } else { &command["fields"] };
        let fields = fields.as_array().unwrap().iter();
        let types: BTreeMap<_, _> =
            fields.map(|it| (it["name"].as_str().unwrap(), it["type"].as_str().unwrap())).collect();
        if !types.is_empty() {
            check_fields(
                &output["data"],
                "",
                if output["data"].is_array() { "array of object" } else { "object" },
                &types,
            );
        }
        output["data"].take()
    }
}

fn check_fields(value: &Value, path: &str, kind: &str, types: &BTreeMap<&str, &str>) {
    match (value, kind.trim_end_matches(" or null")) {
        (_, "any")
        | (Value::Bool(_), "boolean")
        | (Value::Number(_), "number")
        | (Value::String(_), "string") => {}
        (Value::Null, _) if kind.ends_with(" or null") => {}
        (Value::Array(elements), _) if kind.starts_with("array of ") => {
            elements
                .iter()
                .for_each(|it| check_fields(it, &format!("{path}[]"), &kind["array of ".len()..], types));
        }
        (Value::Object(fields), "object") => {
            let documented =
                types.keys().filter_map(|name| name.rsplit_once('.')).filter(|(parent, _)| *parent == path);
            assert!(
                documented.map(|(_, name)| name).eq(fields.keys()),
                "{path} has other fields than documented: {value}"
            );
            for (name, field) in fields {
                let path = format!("{path}.{name}");
                check_fields(field, &path, types[path.as_str()], types);
            }
        }
        _ => panic!("{path} is documented as {kind}, but is {value}"),
    }
}

/// One field of each element of an array.
pub fn column(rows: &Value, field: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[field].clone()).collect()
}
