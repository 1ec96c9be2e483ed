//! What a person sees on a terminal of 80 columns.

use fencepost_testkit::TestBroker;

use crate::conventions::on_terminal;
use crate::support::Broker;

/// The names of a Kafka Streams application.
const TOPIC: &str = "order-enrichment-KSTREAM-AGGREGATE-STATE-STORE-0000000003-repartition";
const ID: &str = "order-enrichment-6f1c0b0e-5a53-4d5c-9f0b-1d2a7c3e9b41-1";

/// Both streams of a shell line. Only a suggested command may be wider than the screen.
#[track_caller]
fn screen(broker: &Broker, rows: usize, line: &str) -> String {
    let shell_line = format!("stty cols 80 rows {rows}; export NO_COLOR=1; {line}");
    let text = on_terminal(broker, &shell_line, "").stdout.replace("\r\n", "\n");
    // Progress is drawn and erased.
    let shown: Vec<_> = text.lines().filter_map(|line| line.rsplit("\x1b[2K").next()).collect();
    for line in shown.iter().filter(|line| !line.trim_start_matches([' ', '`']).starts_with("fencepost ")) {
        assert!(line.chars().count() <= 80, "{line}\n{text}");
    }
    shown.join("\n") + "\n"
}

#[test]
fn who_holds_is_a_block_with_the_verdict_first() {
    let broker = Broker(TestBroker::builder().topic(TOPIC, 1).start().unwrap());
    broker.ok(&format!("produce {TOPIC} a --transactional-id {ID} --end open --transaction-timeout 15m"));
    broker.ok(&format!("group seek order-enrichment {TOPIC} --to earliest -y"));
    let text = screen(&broker, 99, "fencepost txn who-holds");
    assert!(text.starts_with(&format!("ONGOING  {TOPIC}/0\n  COORDINATOR  Ongoing")), "{text}");
    assert!(text.contains(&format!("\n  HOLDER       {ID}\n")), "{text}");
    assert!(text.contains("\n  WAITING      order-enrichment\n"), "{text}");
    let piped = broker.ok("txn who-holds");
    assert!(piped.starts_with("TOPIC") && piped.lines().count() == 2, "{piped}");
    for line in ["topic list", "group describe order-enrichment", "txn producers -o wide"] {
        assert!(
            screen(&broker, 99, &format!("fencepost {line}")).contains(&format!("\n{TOPIC}\n")),
            "{line}"
        );
    }
    assert!(screen(&broker, 99, &format!("fencepost config get -t {TOPIC} retention.ms")).contains(" 7d "));
}

#[test]
fn the_usual_tables_are_short() {
    let broker = Broker::start();
    for _ in 0..3 {
        broker.ok("produce orders a --transactional-id till");
    }
    let topics = screen(&broker, 99, "fencepost topic list");
    assert!(topics.lines().nth(1).unwrap().starts_with("orders ") && topics.lines().count() <= 6, "{topics}");
    for line in ["history till", "fencing-log"] {
        let text = screen(&broker, 99, &format!("fencepost txn {line}"));
        assert!(text.contains("Z  producer.epoch_bumped"), "{text}");
    }
    let timeline = screen(&broker, 99, "fencepost txn timeline orders/0");
    assert!(timeline.lines().count() <= 5, "{timeline}");
}

/// Only what is longer than the screen is paged, and a pager that is missing costs no text.
#[test]
fn long_help_is_rendered_and_paged() {
    let broker = Broker::start();
    let paged =
        |rows, line: &str| screen(&broker, rows, &format!("PAGER='sed -n 1s/^/paged:/p' fencepost {line}"));
    assert_eq!(paged(5, "explain 90"), "paged:PRODUCER_FENCED\n");
    assert_eq!(paged(5, "help errors"), "paged:Error codes\n");
    assert!(paged(5, "consume --help").starts_with("paged:Print"));
    assert!(paged(500, "consume --help").contains("--until"));
    let whole = paged(500, "explain 90");
    assert!(whole.contains("\nFix: ") && !whole.contains("**"), "{whole}");
    assert_eq!(screen(&broker, 5, "PAGER=/missing fencepost explain 90"), whole);
}
