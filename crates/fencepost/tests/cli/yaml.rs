//! The YAML files: contexts and seeds.

use fencepost_testkit::TestBroker;

use crate::support::{Broker, Ran, command};

#[test]
fn a_refused_file_gets_its_cause() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, cause) in [
        ("contexts:\n\ta: {}", "line 2 is indented with a tab"),
        ("curent: a", "unknown field `curent`, expected one of `current`"),
        ("contexts:\n  a: {}\n  a: {}", "`a` occurs twice at line 3"),
        (
            "contexts:\n  a:\n    sasl.password: x\n    sasl.password: hush",
            "`sasl.password` occurs twice at line 4",
        ),
        ("contexts:\n  a:\n    sasl.password=hush", "`NAME: VALUE` at line 3"),
        ("contexts:\n  a:\n    sasl.password: !hush", "needs quotes at line 3"),
        ("contexts:\n  a:\n    sasl.password: \"hush", "quoted scalar at line 3"),
    ] {
        std::fs::write(&file, text).unwrap();
        let ran = Ran::of(command("config show").env("FENCEPOST_CONFIG", file.path())).fails(2, cause);
        assert!(!ran.stderr.contains("hush"), "{ran:?}");
    }
}

#[test]
fn a_seed_puts_keys_where_producers_do_and_drops_nothing() {
    let seed = "topics: [{name: t, partitions: 6, records: [{key: ann, value: '!!binary'}]},\n  {name: t, records: [{key: ann, value: 2}, {key: ann, value: 3, partition: 0}]}]";
    let broker = Broker(TestBroker::builder().seed(seed).unwrap().start().unwrap());
    broker.ok("produce t -k ann 4");
    assert_eq!(broker.ok("consume t/2 -e"), "!!binary\n2\n4\n");
    assert_eq!(broker.ok("consume t/0 -e"), "3\n");
    for (seed, cause) in [
        ("topics: [{name: t, records: [{value: !!binary /wAB}]}]", "!!binary"),
        ("topics: [{name: t, partitions: 1}, {name: t, partitions: 2}]", "different partitions"),
        ("users: {ann: a, ann: b}", "`ann` occurs twice"),
    ] {
        let error = TestBroker::builder().seed(seed).and_then(|it| it.start()).err().unwrap().to_string();
        assert!(error.contains(cause), "{error}");
    }
}
