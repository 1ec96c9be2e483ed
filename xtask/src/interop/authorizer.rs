//! `cargo xtask interop authorizer`: Kafka's StandardAuthorizer and ours decide the same cases, and Kafka's ACL tool works.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::{Checks, PART_MAX, at};
use crate::broker::{Broker, Setup};
use crate::{process, workspace};

/// The grid that the unit tests use, with its seed and its number of ACL sets. A set gives 52 cases.
const RECORDED: (&str, u64, u32) = ("crates/security/testdata/authorizer-grid.txt", 1, 200);
/// The number of ACL sets in a new grid.
const SETS: u32 = 20_000;
/// Time limit for building and running the test.
const TEST_MAX: Duration = Duration::from_mins(15);
const SETTINGS: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
];

/// Runs the three checks.
pub fn run(setup: Setup, seed: u64) -> Checks {
    vec![
        ("recorded grid".into(), recorded_grid(&setup)),
        ("new grid".into(), new_grid(&setup, seed)),
        ("acls tool".into(), tool(setup)),
    ]
}

fn kafka(arguments: &str) -> Result<String> {
    process::output(Command::new(at("testing/interop/kafka.sh")).args(arguments.split(' ')), PART_MAX)
}

fn recorded_grid(setup: &Setup) -> Result<()> {
    let ((recorded, seed, sets), path) = (RECORDED, setup.log.with_file_name("recorded.txt"));
    fs::write(&path, kafka(&format!("grid {seed} {sets}"))?)?;
    ensure!(
        fs::read(&path)? == fs::read(at(recorded))?,
        "{recorded} differs from Kafka's answers in {}",
        path.display()
    );
    Ok(())
}

fn new_grid(setup: &Setup, seed: u64) -> Result<()> {
    let path = setup.log.with_file_name("grid.txt");
    fs::write(&path, kafka(&format!("grid {seed} {SETS}"))?)?;
    let mut test = workspace::cargo();
    test.args([
        "test",
        "--quiet",
        "-p",
        "fencepost-security",
        "--lib",
        "decisions_equal_kafkas",
        "--",
        "--nocapture",
    ]);
    let output = process::output(test.env("FENCEPOST_GRID", path), TEST_MAX)?;
    print!("{output}");
    ensure!(output.contains(" 1 passed"), "the comparison did not run");
    Ok(())
}

fn tool(mut setup: Setup) -> Result<()> {
    setup.settings.extend(SETTINGS.map(String::from));
    let broker = Broker::start(setup)?;
    let acls = |arguments| kafka(&format!("tool acls --bootstrap-server {} {arguments}", broker.address()));
    acls(
        "--add --allow-principal User:alice --allow-host 10.0.0.0/8 --producer --transactional-id pay --topic pay --resource-pattern-type prefixed",
    )?;
    let listed = acls("--list --topic payments --resource-pattern-type match")?;
    ensure!(
        listed.contains("principal=User:alice, host=10.0.0.0/8, operation=WRITE, permissionType=ALLOW"),
        "{listed}"
    );
    acls("--remove --force --topic pay --resource-pattern-type prefixed")?;
    let listed = acls("--list")?;
    ensure!(listed.contains("TRANSACTIONAL_ID") && !listed.contains("TOPIC"), "{listed}");
    Ok(())
}
