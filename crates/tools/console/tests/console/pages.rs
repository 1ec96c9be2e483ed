//! What the pages say.

use std::time::Duration;

use fencepost_client::Connection;
use fencepost_protocol::messages::{CreateTopicsRequest, create_topics_request};
use fencepost_testkit::Fault;
use fencepost_types::TransactionResult::{Abort, Commit};
use fencepost_types::{Millis, Offset, TopicPartition};

use crate::support::{OWN_ORIGIN, Site, builder, orders, write};

/// Covers: operator/checklist-10
#[test]
fn one_click_leads_to_the_holder_and_its_runbook_step() {
    let site = Site::of(builder());
    site.page("").has(&["Nothing is held back"]);
    let hung = site.0.hang_partition("orders", 0).unwrap();
    let mut live = site.producer("live");
    live.send_offsets("billing", &[(orders(0), Offset(0))]).unwrap();
    live.end(Commit).unwrap();
    write(&mut live, &orders(1), "v");

    let first = site.page("").lacks("Nothing is held back");
    let first = first.has(&[
        "orders/0",
        &hung.transactional_id,
        "Hanging",
        "billing",
        "orders/1",
        "live-client",
        "127.0.0.1:",
        "Ongoing",
    ]);
    site.page(&first.link("orders/0").unwrap())
        .has(&[&hung.transactional_id, "Runbook: Hanging transaction", "outcome is unknown", "billing"])
        .lacks("txn abort");
    site.page(&first.link("orders/1").unwrap())
        .has(&["Runbook: Live transaction", "txn fence live"])
        .lacks("txn abort");
    site.page("v1/hanging").has(&["application/json", &hung.transactional_id]).lacks("\"live\"");
    site.page("v1/lag?topic=orders").has(&["txn lag", "\"lag\":1"]);
}

/// Covers: operator/checklist-2
#[test]
fn the_brokers_own_finding_reaches_the_console() {
    let site = Site::of(builder().set("fencepost.hanging.transactions", "report"));
    site.0.hang_partition("orders", 0).unwrap();
    site.0.advance(Duration::from_secs(1)).unwrap();
    site.0.wait_for_event("txn.hanging_detected", Duration::from_secs(60)).unwrap();
    let abort = format!("fencepost txn abort orders/0 --start-offset 0 -b {}", site.0.bootstrap());
    site.page("partition?topic=orders&partition=0").has(&[
        "Hanging",
        "last transaction is complete. No commit held these records",
        &abort,
    ]);
}

#[test]
fn a_transaction_that_may_be_prepared_has_no_button_that_aborts() {
    let with_buttons = builder().set("fencepost.console.access", "read-write");
    let site = Site::of(with_buttons.set("fencepost.transaction.never.expire.prefixes", "sink-"));
    let mut sink = site.producer("sink-1");
    let mut plain = site.producer("plain");
    write(&mut sink, &orders(0), "v");
    write(&mut plain, &orders(1), "v");
    site.page("partition?topic=orders&partition=0")
        .has(&["Commit it only if"])
        .lacks("Abort in this partition");
    site.page("partition?topic=orders&partition=1").has(&["Abort in this partition"]);
}

#[test]
fn advice_names_the_mistake_and_its_remedy() {
    let site = Site::of(builder());
    let mut slow = site.producer("slow");
    write(&mut slow, &orders(0), "v");
    site.page("advice").has(&["No mistake was seen"]);
    site.0.advance(Duration::from_secs(601)).unwrap();
    slow.end(Commit).unwrap_err();
    site.page("advice").has(&["timeout-too-short", "slow-client", "Set transaction.timeout.ms="]);
    site.page("v1/advice").has(&["txn advise", "timeout-too-short"]);
}

#[test]
fn a_partition_shows_what_became_of_each_record() {
    let site = Site::of(builder());
    let mut producer = site.producer("p");
    for (value, end) in [("kept", Commit), ("dropped", Abort)] {
        write(&mut producer, &orders(0), value);
        producer.end(end).unwrap();
    }
    write(&mut producer, &orders(0), "pending");

    let records = site.page("records?topic=orders&partition=0");
    let records = records.has(&[
        ">committed",
        "kept",
        "commit marker",
        ">aborted",
        "dropped",
        "abort marker",
        ">undecided",
        "pending",
    ]);
    site.page(&records.link("What read_committed").unwrap())
        .has(&["kept"])
        .lacks("dropped")
        .lacks("pending")
        .lacks("marker");
    site.page(&records.link("Producers").unwrap()).has(&[
        "open from 4",
        "p-client",
        "sequences 0–0 at offsets 4–4",
    ]);
    let drawn = [
        "line stable",
        "offset 4",
        "line high",
        "watermark 5",
        "bar committed",
        "bar aborted",
        "bar undecided",
        "pending</title>",
    ];
    let timeline = site.page(&records.link("Timeline").unwrap()).has(&drawn);
    site.page(&timeline.link("By time").unwrap()).has(&["time (UTC)"]).has(&drawn);
    site.page(&timeline.link("Zoom in").unwrap()).has(&["--count 4", "high watermark 5 →"]);
}

#[test]
fn groups_markers_and_fencing_are_explained() {
    let site = Site::of(builder());
    let mut old = site.producer("worker");
    write(&mut old, &orders(0), "v");
    old.send_offsets("billing", &[(orders(0), Offset(1))]).unwrap();
    old.end(Commit).unwrap();
    old.send_offsets("billing", &[(orders(1), Offset(7))]).unwrap();
    site.page("group?id=billing").has(&["1 left: marker only", "7 by", ">worker<"]);
    site.page("groups?q=bill").has(&["billing", "marker only"]);
    site.page("groups?q=other").lacks("billing");

    let mut new = site.producer("worker");
    old.end(Commit).unwrap_err();
    site.page("fencing?id=worker").has(&["Why it was fenced", "producer.fenced", "worker-client"]);

    site.0.inject(Fault::WithholdMarkers { partition: None }).unwrap();
    write(&mut new, &orders(1), "v");
    new.end(Commit).unwrap();
    site.page("transaction?id=worker").has(&[
        "PrepareCommit",
        "orders/1",
        ">missing",
        "History",
        "txn.prepared",
    ]);
    site.page("").has(&["Marker missing"]);
    site.page("protocol").has(&["worker-client", "version 2", "transaction.version"]);
}

#[test]
fn a_streams_group_shows_its_tasks() {
    let site =
        Site::of(builder().topic("app-changelog", 2).set("group.streams.initial.rebalance.delay.ms", "0"));
    let join = fencepost_kit::requests::join_streams_group("app", "<svg/>", "orders", 0);
    assert_eq!(site.producer("any").connection().call(&join).unwrap().error_code, 0);
    site.page("group?id=app").has(&["streams", "Standbys", "0_1", "&lt;svg/"]).lacks("<svg/");
}

/// Covers: operator/checklist-14
#[test]
fn changes_are_confirmed_and_a_live_transaction_needs_force() {
    let site = Site::of(builder().set("fencepost.console.access", "read-write"));
    site.0.hang_partition("orders", 0).unwrap();
    let mut live = site.producer("live");
    write(&mut live, &orders(1), "v");
    let ask = |index| {
        site.page(&site.page(&format!("partition?topic=orders&partition={index}")).link("Abort").unwrap())
    };

    let form = ask(0).lacks("not safe").form();
    site.page(&format!("abort?{form}&force=true"));
    site.post("abort", &[OWN_ORIGIN], &format!("{form}9")).is(409);
    let aborted = site.post("abort", &[OWN_ORIGIN], &form).is(303);
    site.page(&aborted.location()).has(&["Aborted"]);
    site.post("abort", &[OWN_ORIGIN], &form).is(404);

    let warned = ask(1).has(&["not safe", "would not learn of the abort", "name=\"force\""]);
    site.post("abort", &[OWN_ORIGIN], &warned.form()).is(409);
    site.page("").has(&["orders/1"]).lacks("orders/0");
    site.post("abort", &[OWN_ORIGIN], &(warned.form() + "&force=true")).is(303);
    site.page("").has(&["Nothing is held back"]);

    site.post("fence", &[OWN_ORIGIN], &site.page(&warned.link("Fence").unwrap()).form()).is(303);
    live.end(Commit).unwrap_err();
}

#[test]
fn a_confirmation_holds_only_for_the_instance_and_the_transaction_that_it_showed() {
    for version in [1, 2] {
        let site =
            Site::of(builder().transaction_version(version).set("fencepost.console.access", "read-write"));
        let fence = |form: &str| site.post("fence", &[OWN_ORIGIN], form);
        let mut first = site.producer("till");
        write(&mut first, &orders(0), "v");
        let of_stalled = site.page("fence?id=till").form();
        first.end(Commit).unwrap();
        site.0.advance(Duration::from_secs(1)).unwrap();
        write(&mut first, &orders(0), "v");
        fence(&of_stalled).is(409).has(&["another instance or transaction", "--yes"]);

        let of_first = site.page("fence?id=till").form();
        let result = fence(&of_first).is(303).location();
        first.end(Commit).unwrap_err();
        let mut successor = site.producer("till");
        write(&mut successor, &orders(0), "v");
        site.page(&result).has(&["Fenced"]);
        fence(&of_first).is(409);
        successor.end(Commit).unwrap();
    }
}

/// WC3 and WC4. A quotation mark takes six bytes as HTML and three in a link.
#[test]
fn hostile_data_stays_small_and_inert() {
    let topic = "t".repeat(249);
    let site =
        Site::of(builder().capture(None).topic(&topic, 30).set("fencepost.console.access", "read-write"));
    let name = |index: i32| {
        format!("<svg/onload=x>\u{202e}{index:02}{}", "\"".repeat(if index == 1 { 30_000 } else { 493 }))
    };
    let shared = TopicPartition::new(&*topic, 0);
    for index in 0..30 {
        let (mut producer, own) = (site.producer(&name(index)), TopicPartition::new(&*topic, index));
        for group in [0, 2, 3, index] {
            producer
                .send_offsets(
                    &name(group),
                    &[(own.clone(), Offset(0)), (shared.clone(), Offset(0))][usize::from(index == 0)..],
                )
                .unwrap();
        }
        producer.send(&shared, Millis(0), &[(None, None)]).unwrap();
        producer.end(Commit).unwrap();
        write(&mut producer, &own, &name(index));
        write(&mut producer, &shared, &name(index));
        producer.send_offsets(&name(0), &[(own, Offset(1))]).unwrap();
    }
    let id: String = form_urlencoded::byte_serialize(name(0).as_bytes()).collect();
    let paths = "stuck?q=% partition?@0&q=% partition?@1 timeline?@0&q=% timeline?@0&by_time=true records?@0&q=% producers?@0 \
        abort?@1&start_offset=0 transactions transactions?q=% transaction?id=% fencing?id=% fence?id=% groups group?id=% protocol topics?q=%";
    for path in paths.split(' ') {
        let page = site.page(&path.replace('%', &id).replace('@', &format!("topic={topic}&partition=")));
        // A form's field must keep its exact value.
        let mut texts = page.0.split('<').filter(|it| !it.starts_with("input "));
        assert!(!texts.any(|it| it.contains('\u{202e}')), "{path}");
        assert!(page.lacks("<svg/").lacks("\"\"\"").0.len() < 180_000, "{path}");
    }
    site.get(&format!("group?id=no{id}"), &[]).is(404).lacks("<svg/");

    let pages =
        std::iter::successors(Some(site.page("transactions")), |page| Some(site.page(&page.link("Next")?)));
    let rows = Vec::from_iter(pages.map(|page| page.0.matches(">Ongoing<").count()));
    assert!(rows.len() > 1 && rows.iter().sum::<usize>() == 30, "{rows:?}");
}

#[test]
fn bad_parameters_get_a_message() {
    let site = Site::of(builder());
    site.0.hang_partition("orders", 0).unwrap();
    for (path, status) in [
        ("nothing", 404),
        ("v1/abort", 404),
        ("topic?topic=none", 404),
        ("topic?topic=a%20b", 400),
        ("records?topic=a%20b", 400),
        ("transaction?id=none", 404),
        ("records?topic=orders&partition=2", 404),
        ("timeline?topic=orders", 400),
        ("records?topic=orders&partition=0&from=-1", 400),
        ("timeline?topic=orders&partition=0&from=9223372036854775807&count=18446744073709551615", 200),
        ("timeline?topic=orders&partition=1&count=0&by_time=true", 200),
        ("stuck?skip=4294967295&%ff=%ff", 200),
        (&format!("topics?q={}", "!".repeat(1_000)), 414),
    ] {
        site.get(path, &[]).is(status);
    }
    site.get("v1/group?id=none", &[])
        .is(404)
        .has(&["application/json", r#""message":"there is no group none""#]);
    site.page("topics").lacks(">none<");
}

#[test]
fn a_hanging_transaction_comes_before_an_older_open_one() {
    let site = Site::of(builder());
    let mut live = site.producer("live");
    write(&mut live, &orders(0), "v");
    site.0.hang_partition("orders", 1).unwrap();
    site.page("").has(&["orders/1", "Hanging", "orders/0", "Ongoing"]);
    site.page("timeline?topic=orders&partition=1").has(&["bar hanging", "badge bad\">hanging"]);
    site.page("timeline?topic=orders&partition=0").lacks("hanging");
}

#[test]
fn records_and_search_cover_a_whole_topic() {
    let site = Site::of(builder());
    let mut producer = site.producer("p");
    for number in 0..60 {
        write(&mut producer, &orders(number / 30), &format!("item-{number:02}"));
    }
    let newest = site.page(&site.page("topic?topic=orders").link("Records").unwrap());
    let newest = newest.has(&["item-59", "item-10"]).lacks("item-09");
    site.page(&newest.link("← Earlier").unwrap()).has(&["item-09", "item-00"]).lacks("item-10");
    let first =
        site.page("search?topic=orders&q=item").has(&["10 offsets are not searched", "item-00", "item-49"]);
    site.page(&first.link("Search on").unwrap())
        .has(&["reached the end", "item-50", "item-59"])
        .lacks("item-49");
}

#[test]
fn fencing_a_transaction_that_never_times_out_is_not_called_safe() {
    let exempt = builder().set("fencepost.transaction.never.expire.prefixes", "sink");
    let site = Site::of(exempt.set("fencepost.console.access", "read-write"));
    let mut sink = site.producer("sink");
    write(&mut sink, &orders(0), "v");
    site.page("abort?topic=orders&partition=0&start_offset=0").has(&["Flink loses"]).lacks("safely");
    site.page("fence?id=sink").has(&["Flink then loses"]);
    site.page("partition?topic=orders&partition=0")
        .has(&["Runbook: Transaction without a timeout", "txn commit sink"])
        .lacks("Fence the producer");
    for path in ["transactions", "transaction?id=sink"] {
        site.page(path).has(&["no timeout"]).lacks("24d 20h");
    }
}

#[test]
fn a_total_lag_is_given_in_offsets_and_records() {
    let site = Site::of(builder());
    let mut producer = site.producer("p");
    write(&mut producer, &orders(0), "v");
    producer.send_offsets("billing", &[(orders(0), Offset(0))]).unwrap();
    producer.end(Commit).unwrap();
    site.0.advance(Duration::ZERO).unwrap();
    site.page("group?id=billing").has(&["The total is 2 offsets, of which 1 is a record"]);
}

#[test]
fn a_refusal_names_a_command_without_markdown() {
    let site = Site::of(builder());
    site.post("fence", &[OWN_ORIGIN], "id=p").has(&["fencepost console"]).lacks("`");
    site.get("", &["Host: other.example"]).has(&["fencepost console"]).lacks("`");
}

#[test]
fn a_loading_topic_has_a_notice() {
    let site = Site::of(builder());
    site.page("topics").lacks("Closed for a restore");
    let mut request = CreateTopicsRequest { topics: vec![Default::default()], ..Default::default() };
    let (topic, (name, value)) = (&mut request.topics[0], fencepost_config::LOADING_MARK);
    (topic.name, topic.num_partitions, topic.replication_factor) = ("closed".into(), 1, 1);
    topic.configs.push(create_topics_request::Configs { name: name.into(), value: Some(value.into()) });
    Connection::open(site.0.bootstrap(), &Default::default()).unwrap().call_up_to(7, &request).unwrap();
    for path in ["topics", "topic?topic=closed"] {
        site.page(path).has(&["Closed for a restore", "--keep-closed", "topic delete closed"]);
    }
    site.page("topic?topic=orders").lacks("Closed for a restore");
}
