//! `fencepost config-doc`: the older spelling of `fencepost help configuration --markdown`.

use clap::Args;
use fencepost_cli::{Failure, Program, Session, Spec};

/// It has no arguments.
#[derive(Args)]
pub struct ConfigDoc {}

impl Program for ConfigDoc {
    const SPEC: Spec =
        Spec::new("config-doc", "Print the page of configuration keys").offline().own_output().hidden();

    fn run(self, session: &Session) -> Result<(), Failure> {
        session.write(fencepost_server::configuration_page().as_bytes())
    }
}
