//! `fencepost verify` around shell commands. The interop part `verify` has the real clients.

use std::io::{BufRead, BufReader, Read};
use std::process::{Command, Stdio};

use crate::support::{Ran, command, run};

fn verify(options: &str, script: &str) -> Command {
    let mut command = command(&format!("verify --in a --out b {options} -- sh -c"));
    command.arg(script).env("PATH", std::env::var("PATH").unwrap());
    command
}

#[test]
fn a_command_that_fails_cannot_be_judged() {
    let ran =
        Ran::of(&mut verify("--topic b:1 -o json", "echo no licence; exit 7")).fails(5, "last with code 7");
    assert_eq!(ran.data()["runs"][0]["log"][0], "no licence");
}

/// VF5. The pipe ends when the orphan in its own session is gone.
#[test]
fn no_process_outlives_a_kill() {
    let folder = tempfile::tempdir().unwrap();
    let pipe = folder.path().join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let mut command =
        verify("", r#"(setsid sh -c 'echo born; sleep 100; echo survived' > "$PIPE" &); sleep 100"#);
    let mut child =
        command.env("PIPE", &pipe).env("TMPDIR", folder.path()).stderr(Stdio::null()).spawn().unwrap();
    let (mut reader, mut said) = (BufReader::new(std::fs::File::open(pipe).unwrap()), String::new());
    reader.read_line(&mut said).unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    reader.read_to_string(&mut said).unwrap();
    assert_eq!(said, "born\n");
}

#[test]
fn wrong_arguments_are_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "a:1\nb\n").unwrap();
    let records = format!("--records {}", file.path().display());
    for (options, message) in [
        ("-X num.partitions=x", "num.partitions"),
        ("--out a", "named twice"),
        ("--fault explode", "kill-after:EndTxn"),
        ("--compare field:", "field:NAME"),
        (&records, "at least 3 records"),
        (&format!("{records} -K :"), "line 2: it lacks the key separator"),
        (&format!("{records} -i ndjson"), "line 1"),
    ] {
        run(&format!("verify --in a --out b {options} -- true")).fails(2, message);
    }
}
