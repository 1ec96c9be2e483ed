//! `quota`.

use serde_json::json;

use crate::support::{Broker, column};

#[test]
fn quotas_are_set_listed_and_deleted() {
    let broker = Broker::start();
    broker.ok("quota set --user alice producer_byte_rate=1.5MiB request-percentage=25%");
    broker.ok("quota set --user alice --default-client-id consumer_byte_rate=1KiB/s");
    broker.ok("quota set --user '<default>' controller_mutation_rate=0.5");
    broker.ok("quota set --default-user controller_mutation_rate=2");
    broker.ok("quota set --ip 192.0.2.7 connection_creation_rate=50");
    assert_eq!(
        broker.json("quota set -u bob producer_byte_rate=1 --dry-run")["requests"][0]["api"],
        "AlterClientQuotas"
    );

    let all = broker.json("quota list");
    assert_eq!(column(&all, "limit"), json!(["50/s", "0.5/s", "2/s", "1.5MiB/s", "25%", "1KiB/s"]));
    assert_eq!(column(&all, "user"), json!([null, "<default>", null, "alice", "alice", "alice"]));
    assert_eq!(column(&all, "defaults"), json!([[], [], ["user"], [], [], ["client-id"]]));
    assert_eq!(all[5]["entity"], "user=alice client-id=<default>");
    let of_alice = || column(&broker.json("quota list --user alice"), "value");
    assert_eq!(of_alice(), json!([1_572_864.0, 25.0, 1024.0]));

    broker.run("quota delete --user alice --all").fails(2, "producer_byte_rate=1.5MiB/s");
    broker.ok("quota delete --user alice request_percentage --yes");
    assert_eq!(of_alice(), json!([1_572_864.0, 1024.0]));
    broker.ok("quota delete --user alice --all --yes");
    assert_eq!(of_alice(), json!([1024.0]));
}

#[test]
fn a_wrong_quota_is_refused() {
    let broker = Broker::start();
    for (line, code, text) in [
        ("set producer_byte_rate=1", 2, "--user"),
        ("set -u a producer_bytes_rate=1", 2, "did you mean `producer_byte_rate`?"),
        ("set -u a producer_byte_rate=0", 2, "above 0"),
        ("set -u a request_percentage=NaN", 2, "above 0"),
        ("set -u a --ip 192.0.2.7 connection_creation_rate=1", 2, "cannot be used with"),
        ("set -u a connection_creation_rate=1", 4, "INVALID_REQUEST"),
        ("delete -u a --all --yes", 4, "It has no quota"),
    ] {
        broker.run(&format!("quota {line}")).fails(code, text);
    }
    assert_eq!(broker.json("quota list"), json!([]));
}
