//! `cargo xtask interop secure`: unmodified clients and Kafka's tools against a broker with TLS, logins and ACLs.

use anyhow::{Context, Result, ensure};

use super::matrix::clients::CLIENTS;
use super::{Checks, Interop, check, interpreter, python_program};
use crate::broker::{Program, Setup};

/// The checks of `testing/interop/secure/clients.py` that every client runs.
const COMMON: &str = "scram,mtls,scram-refused,mtls-refused,sessions";
/// A client of the matrix, its checks in the quick run, and its checks in the full run.
const RUNS: [(&str, &[&str], &[&str]); 6] = [
    ("java", &[], &[COMMON, "jwt,token"]),
    ("librdkafka", &["scram,mtls,scram-refused"], &[COMMON]),
    ("franz-go", &["mtls,sessions"], &[COMMON]),
    ("sarama", &[], &[COMMON]),
    ("kafkajs", &[], &[COMMON]),
    ("aiokafka", &[], &[COMMON]),
];

/// Runs the chosen clients, each on its own broker. A full run of all clients includes Kafka's tools.
pub fn run(setup: &Setup, options: &Interop, quick: bool) -> Result<Checks> {
    for name in &options.clients {
        ensure!(RUNS.iter().any(|run| run.0 == name), "no secure checks for a client named {name}");
    }
    let mut checks = Checks::new();
    for (name, few, all) in RUNS {
        let wanted = if quick { few } else { all };
        let is_chosen = options.clients.is_empty() || options.clients.iter().any(|chosen| chosen == name);
        if is_chosen && !wanted.is_empty() {
            let client = CLIENTS.iter().find(|client| client.name == name).context(name)?;
            let mut command = python_program(&interpreter()?, "testing/interop/secure/clients.py");
            command.arg(&setup.executable).arg(setup.data.join(name)).arg(wanted.join(","));
            checks.push(check(&format!("secure {name}"), (client.adapter)()?.append_to(&mut command)));
        }
    }
    if !quick && options.clients.is_empty() {
        Program::Kafka.prepare()?;
        let mut command = python_program(&interpreter()?, "testing/interop/secure/tools.py");
        checks.push(check("secure tools", command.arg(&setup.executable).arg(setup.data.join("tools"))));
    }
    Ok(checks)
}
