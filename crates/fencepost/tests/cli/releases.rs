//! The two promises: what the last release has offered keeps working, and the data of every release keeps opening. `testing/releases` has
//! the recordings.

use std::process::Command;

use crate::support::Ran;

fn check(what: &str) {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testing/releases/releases.py");
    let ran = Ran::of(Command::new("python3").args([script, what, env!("CARGO_BIN_EXE_fencepost")]));
    assert_eq!(ran.code, 0, "{}{}", ran.stdout, ran.stderr);
}

#[test]
#[ignore = "needs python3; `cargo xtask test` runs it"]
fn all_that_the_last_release_has_offered_is_still_there() {
    check("check-offers");
}

#[test]
#[ignore = "needs python3; `cargo xtask test` runs it"]
fn the_directories_of_every_release_open_whole() {
    check("check-data");
}
