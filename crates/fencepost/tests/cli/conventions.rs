//! What all commands have in common. Source: operator §6.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::support::{Broker, HELP, Ran, column, command, run};

fn with_orders() -> Broker {
    let broker = Broker::start();
    broker.create_topic("orders", 2).unwrap();
    broker
}

/// Another program that finds `fencepost` on its path.
pub fn beside(program: &str) -> Command {
    let directory = Path::new(env!("CARGO_BIN_EXE_fencepost")).parent().unwrap();
    let mut command = Command::new(program);
    command
        .env_clear()
        .envs(crate::support::mutation())
        .env("PATH", format!("{}:{}", directory.display(), std::env::var("PATH").unwrap()))
        .current_dir("/");
    command
}

/// Runs a shell line on a terminal, at which the user types `typed`.
pub fn on_terminal(broker: &Broker, line: &str, typed: &str) -> Ran {
    let (reader, mut keyboard) = std::io::pipe().unwrap();
    keyboard.write_all(typed.as_bytes()).unwrap();
    let mut script = beside("script");
    script.args(["--quiet", "--return", "--command", line, "/dev/null"]).stdin(reader);
    Ran::of(script.env("FENCEPOST_BROKERS", broker.bootstrap()).env("TERM", "xterm"))
}

/// The formats show the same rows, and options may stand anywhere.
///
/// Covers: operator/checklist-8
#[test]
fn every_format_shows_the_view() {
    let broker = with_orders();
    let list = |format: &str| broker.ok(&format!("topics -o {format} ls --exclude-internal"));
    let row = broker.json("topic list --exclude-internal")["topics"][0].take();
    assert_eq!(
        list("table"),
        "NAME    PARTITIONS  REPLICAS  UNDER-REPLICATED  OFFLINE  RECORDS  SIZE  SETTINGS\n\
         orders  2           1         0                 0        0        0B    -\n"
    );
    assert!(list("wide").contains(row["topic_id"].as_str().unwrap()));
    assert_eq!(serde_json::from_str::<Value>(&list("ndjson")).unwrap(), row);
    assert!(
        list("yaml").starts_with("version: 1\ncommand: topic list\ndata:\n  topics:\n  - name: orders\n")
    );
    let csv =
        run(&format!("--bootstrap-server {} topic list --exclude-internal --format=csv", broker.address()))
            .ok();
    assert!(csv.starts_with("name,topic_id,") && csv.ends_with(",false,2,1,0,0,0,0,0,[],\n"), "{csv}");
}

/// Every command has an example, and every client of a cluster that takes `-o` has documented fields.
///
/// Covers: operator/checklist-8
#[test]
fn every_command_is_described() {
    let cheat = run("cheat").ok();
    for it in HELP["commands"].as_array().unwrap() {
        assert!(cheat.contains(it["examples"][0]["arguments"].as_str().unwrap()));
        let options = it["options"].as_array().unwrap();
        let takes = |flag: &str| {
            options.iter().any(|option| option["flags"].as_array().unwrap().contains(&json!(flag)))
        };
        assert!(!(takes("--brokers") && takes("--output")) || it["fields"].is_array(), "{}", it["command"]);
        assert!(options.iter().all(|option| option["help"].is_string()), "{}", it["command"]);
    }
    for words in ["", "cluster", "topic create", "serve"] {
        let help = run(&format!("{words} --help")).ok();
        assert!(help.find("Examples:").unwrap() < help.find("Usage:").unwrap(), "{help}");
        assert_eq!(run(&format!("help {words}")).ok(), help);
    }
    assert!(
        run("help guides").ok().contains("security") && run("help security").ok().contains("ssl.keystore")
    );
    assert!(run("--version").ok().starts_with("fencepost "));
    assert_eq!(run("version").ok(), run("--version").ok());
}

/// A command that is in no group would stand under clap's own heading.
#[test]
fn the_help_lists_each_command_once_in_a_group() {
    let help = run("--help").ok();
    assert!(help.contains("\nTransactions:\n  txn ") && !help.contains("Commands:"), "{help}");
    for it in HELP["commands"].as_array().unwrap() {
        let word = it["command"].as_str().unwrap().split(' ').next().unwrap();
        assert_eq!(help.matches(&format!("\n  {word} ")).count(), 1, "{word}");
    }
}

/// Each kind of failure has its exit code and a hint, and prints nothing on stdout.
///
/// Covers: operator/checklist-8
#[test]
fn failures_have_exit_codes_and_hints() {
    let broker = with_orders();
    broker.ok("group seek billing orders --to earliest --yes");
    for (line, code, text) in [
        ("", 2, "no command"),
        ("topic", 2, "delete-records"),
        ("topci list", 2, "did you mean `fencepost topic`?"),
        ("topic lsit", 2, "did you mean `fencepost topic list`?"),
        ("topic list --wacth", 2, "'--watch'"),
        ("find-hanging", 2, "did you mean `fencepost txn hanging`?"),
        ("produce --queue orders", 2, "`fencepost produce --help`"),
        ("consume orders --from-beginning --offset 1", 2, "cannot be used with"),
        ("topic list -X kafka.security.protocol=TSL", 2, "TSL"),
        ("topic describe", 2, "<TOPIC>"),
        ("help securty", 2, "did you mean `security`?"),
        ("topic list -X security.protocol=TSL", 2, "TSL"),
        ("topic list -b 127.0.0.1:1", 3, "127.0.0.1:1"),
        ("topic describe ordres", 4, "did you mean `orders`?"),
        ("group describe biling", 4, "did you mean `billing`?"),
        ("group describe '\x1b[2J'", 4, "\\u{1b}[2J"),
        ("acl list", 4, "SECURITY_DISABLED (54)"),
    ] {
        assert_eq!(broker.run(line).fails(code, text).stdout, "");
    }
}

/// Color and progress appear only on a terminal, unless asked for.
///
/// Covers: operator/checklist-8
#[test]
fn only_a_terminal_gets_color_and_progress() {
    let broker = with_orders();
    let wait = "wait lso orders --offset 1 --timeout 1s";
    let piped = Ran::of(broker.command(wait).env("TERM", "xterm"));
    assert!(!format!("{}{}", piped.stdout, piped.stderr).contains(['\x1b', '\r']), "{piped:?}");
    assert!(
        on_terminal(&broker, "fencepost wait ready -b 127.0.0.1:1 --timeout 1s", "")
            .stdout
            .contains("Waiting")
    );
    assert!(broker.ok("topic list --color always").contains("\x1b[1mNAME"));
    assert!(on_terminal(&broker, "fencepost topic list", "").ok().contains("\x1b[1mNAME"));
    assert!(
        !on_terminal(&broker, "NO_COLOR=1 fencepost topic list; fencepost topic list --color never", "")
            .ok()
            .contains('\x1b')
    );
}

/// A deletion needs a yes.
#[test]
fn a_dangerous_change_is_confirmed() {
    let broker = with_orders();
    broker.run("topic delete orders").fails(2, "--yes");
    let declined = on_terminal(&broker, "fencepost topic delete orders", "\n");
    assert!(declined.code == 2 && declined.stdout.contains(&broker.bootstrap()), "{declined:?}");
    broker.ok("topic describe orders");
    on_terminal(&broker, "fencepost topic delete orders", "y\n").ok();
    assert_eq!(column(&broker.json("topic list --exclude-internal")["topics"], "name"), json!([]));
}

/// CL1: a closed pipe ends a watch quietly, but does not hide a check's result. A full disk is an error.
#[test]
fn a_closed_pipe_is_quiet() {
    let broker = with_orders();
    let closed = || Stdio::from(std::io::pipe().unwrap().1);
    for line in ["topic list --watch --interval 10ms", "help commands"] {
        let ran = Ran::of(broker.command(line).stdout(closed()));
        assert_eq!((ran.code, ran.stderr.as_str()), (0, ""));
    }
    Ran::of(command("health -b 127.0.0.1:1").stdout(closed())).fails(3, "127.0.0.1:1");
    Ran::of(broker.command("topic list").stdout(std::fs::File::create("/dev/full").unwrap()))
        .fails(1, "cannot write");
}

/// Each shell gets commands, options and the names of the cluster on the line, but no name that it would interpret.
///
/// Covers: operator/checklist-8
#[test]
fn shells_complete_names_from_the_cluster() {
    let broker = with_orders();
    let id = broker.hang_partition("orders", 0).unwrap().transactional_id.to_string();
    for group in ["billing", "'b;$(id)'", "shop:eu"] {
        broker.ok(&format!("group seek {group} orders --to earliest --yes"));
    }
    let complete = |shell: &str, line: &str| {
        Ran::of(
            command(&format!("-- fencepost -b {} {line}", broker.address())).env("FENCEPOST_COMPLETE", shell),
        )
        .ok()
    };
    for shell in ["bash", "zsh", "fish", "powershell"] {
        assert!(run(&format!("completion {shell}")).ok().contains("FENCEPOST_COMPLETE"));
        assert_eq!(complete(shell, "group describe b"), "billing");
    }
    assert_eq!(complete("fish", "topic describe o"), "orders");
    assert_eq!(complete("fish", "acl list --transactional-id ''"), id);
    assert_eq!(complete("fish", "topic cr"), "create\tCreate topics");
    assert_eq!(complete("bash", "topic create --dry"), "--dry-run");
    assert_eq!(complete("zsh", "group describe s"), "shop\\:eu");
    let words = format!("fencepost group describe -b 127.0.0.1 : {} shop : e", broker.address().port());
    let script = format!(
        "source <(fencepost completion bash); COMP_WORDS=({words}) COMP_CWORD=9; _clap_complete_fencepost fencepost e; echo $COMPREPLY"
    );
    assert_eq!(Ran::of(beside("bash").args(["-c", &script])).ok(), "eu\n");
}
