//! Offsets, records, timelines and groups.

use std::process::Command;
use std::time::Duration;

use fencepost_client::consumer::Isolation;
use fencepost_inspect::view::{AbortTarget, Outcome, Scope, TransactionFilter, Transactions, Window};
use fencepost_inspect::{InspectError, limits, text};
use fencepost_protocol::messages::{DeleteRecordsRequest, delete_records_request};
use fencepost_protocol::{ApiKey, ResponseBody};
use fencepost_types::Offset;
use fencepost_types::TransactionResult::{Abort, Commit};

use super::stage::{as_kafka, begin, connect, end, inspector, key, orders, start, write};

// Three producers write, commit and abort, and the log start overtakes their open transactions.
// Covers: operator/checklist-3
#[tokio::test]
async fn list_offsets_and_fetch_agree_at_every_step() {
    let broker = start();
    let it = inspector(&broker);
    let mut producers = [0, 1, 2].map(|at| (begin(&broker, &format!("p{at}"), 0), Some(at)));
    let (mut log_start, mut log_end, mut random) = (0, 3, 1_u32);
    for step in 0..60 {
        random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        let (producer, first) = &mut producers[(random >> 8) as usize % 3];
        if step % 10 == 9 {
            log_start = log_end - step / 10 % 2;
            let partitions =
                vec![delete_records_request::Partitions { partition_index: 0, offset: log_start }];
            let topics = vec![delete_records_request::Topics { name: "orders".into(), partitions }];
            connect(&broker)
                .call(&DeleteRecordsRequest { topics, timeout_ms: 60_000, ..Default::default() })
                .unwrap();
        } else if random >> 31 == 1 && first.take().is_some() {
            end(&broker, producer, if step % 2 == 0 { Commit } else { Abort });
            log_end += 1;
        } else {
            first.get_or_insert(write(producer, 0, b"v"));
            log_end += 1;
        }
        let stable = producers.iter().filter_map(|(_, first)| *first).min().unwrap_or(log_end).max(log_start);
        for (isolation, end) in [(Isolation::ReadCommitted, stable), (Isolation::ReadUncommitted, log_end)] {
            let listed = it.cluster().list_offsets(&[key(0)], -1, isolation).await.remove(&key(0)).unwrap();
            assert_eq!(listed.unwrap().0, end, "step {step}");
            let mut fetched = it.cluster().fetch(&[(key(0), Offset(log_start))].into(), isolation, 0).await;
            let fetched = fetched.remove(&key(0)).unwrap().unwrap();
            let found = (fetched.log_start_offset, fetched.last_stable_offset, fetched.high_watermark);
            assert_eq!(found, (log_start, stable, log_end), "step {step}");
        }
    }
}

// I3. Only a gap whose lower end stands still while its upper end moves is frozen.
#[tokio::test]
async fn the_stable_offset_is_read_first() {
    let (broker, scope) = (start(), Scope::topic("orders"));
    let mut producer = begin(&broker, "busy", 0);
    begin(&broker, "quiet", 1);
    let kafka = as_kafka(&broker, move |response| {
        if let ResponseBody::ListOffsets(_) = response {
            write(&mut producer, 0, b"more");
        }
    });
    let earlier = kafka.lag(&scope).await.unwrap();
    assert_eq!(earlier.partitions.iter().map(|it| it.lag).collect::<Vec<_>>(), [2, 1, 0, 0]);
    begin(&broker, "new", 2);
    let frozen = kafka.lag(&scope).await.unwrap().frozen_since(earlier).partitions;
    assert_eq!(frozen.iter().map(|it| it.partition).collect::<Vec<_>>(), [0, 1]);
}

// A record has the same outcome in every window, also above the last stable offset and with its marker outside.
#[tokio::test]
async fn every_window_agrees_on_each_outcome() {
    use Outcome::{AbortMarker, Aborted, CommitMarker, Committed, Undecided};
    let broker = start();
    let [mut a, mut b, _open] = ["a", "b", "open"].map(|id| begin(&broker, id, 0));
    end(&broker, &mut a, Commit);
    end(&broker, &mut b, Abort);
    write(&mut a, 0, &[0xff; 300]);
    write(&mut b, 0, b"v");
    end(&broker, &mut a, Abort);
    end(&broker, &mut b, Commit);
    write(&mut a, 0, b"v");
    let all = [
        Committed,
        Aborted,
        Undecided,
        CommitMarker,
        AbortMarker,
        Aborted,
        Committed,
        AbortMarker,
        CommitMarker,
        Undecided,
    ];
    let kafka = as_kafka(&broker, |_| {});
    for (from, count) in (0..10).flat_map(|from| [(from, 1), (from, 3), (from, usize::MAX)]) {
        let view =
            kafka.records(&orders(0), Window { from: Some(from as i64), count, before: None }).await.unwrap();
        let wanted = all.iter().skip(from).take(count);
        assert!(view.records.iter().map(|it| &it.outcome).eq(wanted), "{from} {count}: {view:#?}");
        assert!(view.records.iter().all(|it| it.visible == (it.offset == 0)));
    }
    let spans =
        kafka.timeline(&orders(0), Window { from: Some(5), count: 2, before: None }).await.unwrap().spans;
    let found = spans
        .iter()
        .map(|it| (it.transactional_id.as_deref().unwrap(), it.first_offset, it.marker_offset, it.outcome));
    assert_eq!(
        Vec::from_iter(found),
        [("open", 2, None, Undecided), ("a", 5, Some(7), Aborted), ("b", 6, Some(8), Committed)]
    );
    let value = spans[1].sample[0].value.as_ref().unwrap();
    assert_eq!((&value.text, value.size_bytes, value.truncated), (&"\\xff".repeat(256), 300, true));
    assert!(matches!(kafka.history("a").await, Err(InspectError::NotFencepost(_))));
}

// I6: the window shrinks, and an outcome beyond the limit is not guessed.
#[tokio::test]
async fn reads_are_bounded() {
    let broker = start();
    let [_open, mut large] = ["open", "large"].map(|id| begin(&broker, id, 0));
    let value = vec![0; 1_000_000];
    (0..limits::WINDOW_BYTES_MAX / value.len() + 2).for_each(|_| _ = write(&mut large, 0, &value));
    end(&broker, &mut large, Commit);
    let view = inspector(&broker)
        .records(&orders(0), Window { from: None, count: 100, before: None })
        .await
        .unwrap();
    assert_eq!((view.extent.end_offset, view.extent.high_watermark, view.records.len()), (19, 21, 19));
    assert_eq!((view.records[0].outcome, view.records[1].outcome), (Outcome::Undecided, Outcome::Unknown));
}

// Fencepost's events say why each transaction was aborted.
#[tokio::test]
async fn the_timeline_has_the_cause_of_each_abort() {
    let broker = start();
    let it = inspector(&broker);
    end(&broker, &mut begin(&broker, "a", 0), Abort);
    begin(&broker, "b", 0);
    begin(&broker, "b", 1);
    begin(&broker, "c", 0);
    it.fence(&it.plan_fence("c").await.unwrap()).await.unwrap();
    let offset = broker.hang_partition("orders", 0).unwrap().first_offset;
    it.abort(&it.plan_abort(&orders(0), AbortTarget::StartOffset(offset)).await.unwrap(), true)
        .await
        .unwrap();
    begin(&broker, "a", 0);
    broker.advance(Duration::from_mins(11)).unwrap();
    let spans = it.timeline(&orders(0), Window { from: None, count: 100, before: None }).await.unwrap().spans;
    let causes: Vec<_> = spans.iter().map(|it| it.cause.as_deref()).collect();
    assert_eq!(causes, ["client", "new_instance", "admin", "admin", "timeout"].map(Some));
}

// Both lags, the words for them, staged offsets, and who waits; also with the OffsetFetch of Kafka 2.
#[tokio::test]
async fn a_groups_lag_is_explained() {
    let broker = start();
    let mut producer = begin(&broker, "app", 0);
    [1, 2].into_iter().for_each(|index| _ = write(&mut producer, index, b"v"));
    producer.send_offsets("g", &[(key(0), Offset(1)), (key(1), Offset(0)), (key(2), Offset(1))]).unwrap();
    producer.send_offsets("uncommitted-reader", &[(key(2), Offset(3))]).unwrap();
    end(&broker, &mut producer, Commit);
    write(&mut producer, 2, b"open");
    producer.send_offsets("g", &[(key(1), Offset(2))]).unwrap();
    let old = as_kafka(&broker, |response| {
        if let ResponseBody::ApiVersions(it) = response {
            it.api_keys.iter_mut().find(|it| it.api_key == ApiKey::OffsetFetch.code()).unwrap().max_version =
                7;
        }
    });
    for (it, staged) in [(inspector(&broker), Some((2, Some("app")))), (old, None)] {
        let group = it.groups(&["g".into()], 10).await.unwrap().groups.remove(0);
        let note = if staged.is_some() {
            "1 record left; 1 marker; offset 2 staged by app"
        } else {
            "1 record left; 1 marker; an offset is staged by an open transaction"
        };
        let notes: Vec<_> = group.offsets.iter().map(|it| (it.note.as_deref(), it.unstable)).collect();
        assert_eq!(
            notes,
            [
                (Some("1 left: marker only"), false),
                (Some(note), true),
                (Some("1 behind an open transaction"), false)
            ]
        );
        assert_eq!((group.lag_to_last_stable_offset, group.lag_to_high_watermark), (4, 5));
        assert_eq!(
            group.offsets[1].staged.first().map(|it| (it.offset, it.transactional_id.as_deref())),
            staged
        );
        let held = it.stuck(&Scope::default(), 10).await.unwrap().partitions;
        let waiting =
            held.iter().flat_map(|it| &it.waiting_groups).map(|it| (&*it.group_id, it.committed_offset));
        let mut waiting: Vec<_> = waiting.collect();
        waiting.sort();
        assert_eq!(waiting, [("g", None), ("g", Some(1))]);
    }
}

// A real shell gets each hostile name back as one unchanged argument.
#[test]
fn quoting_survives_a_shell() {
    let names =
        ["", "a b", "it's", "$(false)`false`;*", "\\'\\", "~", "two\nlines", "\x1b[2J\u{9b}\u{202e}é", "!!"];
    let quoted = names.map(text::shell_quote).join(" ");
    assert_eq!(text::escape(&quoted), quoted);
    let output = Command::new("bash").args(["-c", &format!("printf '%s|' {quoted}")]).output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), names.join("|") + "|");
    assert_eq!(
        [999, -1_000, 192_000, 3_600_000, 90_000_000].map(text::duration),
        ["999ms", "-1s", "3m 12s", "1h", "1d 1h"]
    );
}

/// The open id comes first, the limit applies to all parts together, and the total counts what it leaves out.
#[tokio::test]
async fn a_list_of_ids_comes_in_parts() {
    let broker = start();
    for id in ["a", "b", "c", "d"] {
        end(&broker, &mut begin(&broker, id, 0), Commit);
    }
    let _open = begin(&broker, "z", 0);
    let (it, filter) = (inspector(&broker), TransactionFilter { limit: Some(4), ..Default::default() });
    let ids =
        |view: &Transactions| Vec::from_iter(view.transactions.iter().map(|it| it.transactional_id.clone()));
    let (mut view, rest) = it.first_transactions(&filter, 1).await.unwrap();
    assert_eq!(ids(&view), ["z", "a"]);
    it.next_transactions(&mut view, &filter, &rest).await;
    assert_eq!(ids(&view), ["b", "c"]);
    assert_eq!(view.total, 5);
}
