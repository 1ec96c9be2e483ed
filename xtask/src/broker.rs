//! The brokers that a task can drive: Fencepost, or Apache Kafka behind the same command line.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use clap::ValueEnum;

use crate::{dist, workspace};

/// Which broker a task drives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Program {
    /// Fencepost's release build.
    #[default]
    Fencepost,
    /// Apache Kafka 4.4 from its Maven jars, as the reference.
    Kafka,
}

impl Program {
    /// Builds or downloads the program. Returns an executable with a `serve` command.
    pub fn prepare(self) -> Result<PathBuf> {
        match self {
            Program::Fencepost => dist::build(),
            Program::Kafka => {
                let _installing = workspace::lock("maven")?;
                let script = workspace::root().join("testing/interop/kafka.sh");
                ensure!(
                    Command::new(&script).arg("install").status()?.success(),
                    "fetching Apache Kafka failed"
                );
                Ok(script)
            }
        }
    }

    /// The name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Program::Fencepost => "Fencepost",
            Program::Kafka => "Apache Kafka",
        }
    }
}
