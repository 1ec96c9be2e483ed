//! `cargo xtask interop hostile`: runs abusive clients against a broker and measures a well-behaved
//! bystander.

use std::time::Duration;

use anyhow::Result;

use super::{Checks, Interop, check_within, interpreter, python_program};
use crate::broker::{Program, Setup};

/// Time limit for all cases together.
const ALL_MAX: Duration = Duration::from_secs(600);

/// Every case, or those of the scenario that is named (such as B6 or S1; S names all attacks on TLS and logins).
pub fn run(setup: &Setup, options: &Interop) -> Result<Checks> {
    let name = match options.against {
        Program::Fencepost => "fencepost",
        Program::Kafka => "kafka",
    };
    let mut command = python_program(&interpreter()?, "testing/interop/hostile/run.py");
    command.args([&setup.executable, &setup.data]).args(["--against", name]);
    if let Some(case) = &options.scenario {
        command.args(["--case", case]);
    }
    Ok(vec![check_within("hostile", &mut command, ALL_MAX)])
}
