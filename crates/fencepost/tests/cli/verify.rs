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
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let records = format!("--records {}", file.path().display());
    for (options, message) in [
        ("-X num.partitions=x", "num.partitions"),
        (&format!("--port {}", taken.local_addr().unwrap().port()), "cannot listen on --port"),
        ("--in c=", "TOPIC=FILE"),
        ("--in c=/no/such/file", "/no/such/file"),
        ("-K :", "need --records"),
        ("--out a", "named twice"),
        ("--ignore-topic b", "named twice"),
        ("--ignore-topic c*d", "followed by *"),
        ("--ignore-topic c:3", "the name of a topic"),
        ("--fault explode", "kill-after:EndTxn"),
        ("--compare field:", "field:NAME"),
        (&records, "at least 3 records"),
        (&format!("{records} -K :"), "line 2: it lacks the key separator"),
        (&format!("{records} -i ndjson"), "line 1"),
    ] {
        run(&format!("verify --in a --out b {options} -- true")).fails(2, message);
    }
}

#[test]
fn a_setup_that_fails_or_hangs_cannot_judge() {
    for (script, limit, reason) in
        [("exit 3", 60, "--setup exited with code 3"), ("sleep 600", 5, "--setup did not end in 5 s")]
    {
        let mut command = command(&format!("verify --in a --out b -o json --stall-timeout {limit}s --setup"));
        command
            .arg(format!("test -d \"$FENCEPOST_RUN_DIR\" && echo no table >&2; {script}"))
            .args(["--", "true"]);
        let ran = Ran::of(command.env("PATH", std::env::var("PATH").unwrap())).fails(5, reason);
        assert_eq!(ran.data()["runs"][0]["log"][0], "no table");
    }
}

/// VF7. The command fails, so that the report has what it got.
#[test]
fn records_reach_a_command_on_stdin() {
    const LINE: &str = r#"'"; $(exit 9) `exit 9` {}"#;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("\u{feff}{LINE}\r\nb\r\nc")).unwrap();
    let mut command =
        command(&format!("verify --out b -o json --records {} --in-command", file.path().display()));
    command.args(["cat; exit 4", "--", "true"]).env("PATH", std::env::var("PATH").unwrap());
    let ran = Ran::of(&mut command).fails(5, "--in-command exited with code 4");
    assert_eq!(ran.data()["runs"][0]["log"], serde_json::json!([LINE]));
}

/// Each file has too few records, so that nothing runs.
#[test]
fn a_line_that_may_be_a_tombstone_is_named() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, option, words) in [
        ("a:1\r\na:null\r\n", "-K :", "fed as a tombstone, first in line 2"),
        ("NULL", "--strict", "fed as a tombstone, first in line 1"),
        ("null:1", "-K :", "fed as no key"),
        ("null", "--input lines", "fed as text"),
        ("a:", "-K :", "not as a tombstone"),
        ("a\tnull", "--strict", "last column is null"),
        ("a: null", "-K :", "last column is null"),
    ] {
        std::fs::write(&file, text).unwrap();
        run(&format!("verify --in a --out b --records {} {option} -- true", file.path().display()))
            .fails(2, words);
    }
}

#[test]
fn a_file_that_is_nearly_one_of_records_is_named() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, words) in [
        ("{\"key\":\"k\",\"value\":{\"n\":1}}", "must be a string"),
        ("{\"key\":\"k\",\"value\":\"v\",\"colour\":1}", "unknown field `colour`"),
        ("% Reached the end\n{\"key\":\"k\",\"value\":\"v\"}", "no file of records: line 1"),
        ("topic,partition,key,value\na,0,k,v", "no file of records: line 1"),
        ("{\"sale\": 1,\n \"shop\": 2}", "no file of records: line 1"),
        ("[\n {\"value\":\"v\"}\n]", "one JSON array"),
        ("{\n \"version\": 1, \"command\": \"consume\", \"data\": []\n}", "output of -o json"),
        ("{\n \"a\": 1,\n \"b\": 2", "ends inside a JSON object"),
    ] {
        std::fs::write(&file, text).unwrap();
        run(&format!("verify --in a --out b --records {} -- true", file.path().display())).fails(2, words);
    }
}

/// VF6. The copy is no exactly-once application, but survives this fault. No key occurs twice in its input.
#[test]
fn an_incomplete_test_fails_unless_its_gap_is_about_state_that_the_application_lacks() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, String::from_iter((0..9).map(|it| format!("k{it}:v\n")))).unwrap();
    let program = env!("CARGO_BIN_EXE_fencepost");
    let copy = format!("{program} consume a -g copy -K : | {program} produce b -K :");
    let options = format!("--records {} -K : --fault broker-restart", file.path().display());
    Ran::of(&mut verify(&options, &copy)).fails(5, "add --stateless");
    Ran::of(&mut verify(&format!("{options} --stateless --strict"), &copy)).ok();
}
