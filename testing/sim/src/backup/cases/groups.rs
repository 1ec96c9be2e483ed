//! The groups of a restored node.

use fencepost_backup::Options;
use fencepost_kit::{Client, requests, share_groups};
use fencepost_protocol::messages::{
    ConsumerGroupHeartbeatRequest, JoinGroupRequest, ListGroupsRequest, SyncGroupRequest, join_group_request,
};

use super::{Case, HOUR_MS, PLAIN};
use crate::cast::clerk::{OFFSET_COMMIT_VERSION, RELAYS, commit};

/// Each group's name and whether it has no members.
fn groups(client: &Client) -> Vec<(String, bool)> {
    let listed = client.call(5, &ListGroupsRequest::default()).groups;
    let mut groups = Vec::from_iter(listed.into_iter().map(|it| (it.group_id, it.group_state == "Empty")));
    groups.sort();
    groups
}

#[test]
fn all_kinds_of_group_lose_their_members_and_keep_their_offsets() {
    let case = Case::alone(Options::new(None));
    let send = |request: JoinGroupRequest| case.run(case.clerk.borrow_mut().call(3, &request));
    let joined = send(JoinGroupRequest {
        group_id: RELAYS.into(),
        session_timeout_ms: 45_000,
        rebalance_timeout_ms: 300_000,
        protocol_type: "consumer".into(),
        protocols: vec![join_group_request::Protocols { name: "range".into(), ..Default::default() }],
        ..Default::default()
    });
    let (generation_id, member_id) = (joined.generation_id, joined.member_id);
    let consumer = ConsumerGroupHeartbeatRequest {
        group_id: "consumers".into(),
        member_id: "a".into(),
        rebalance_timeout_ms: 300_000,
        subscribed_topic_names: Some(vec![PLAIN.into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let sync = SyncGroupRequest {
        group_id: RELAYS.into(),
        generation_id,
        member_id: member_id.clone(),
        ..Default::default()
    };
    let clerk = &mut case.clerk.borrow_mut();
    let codes = case.run(async {
        [
            clerk.call(3, &sync).await.error_code,
            clerk.call(1, &consumer).await.error_code,
            clerk.call(1, &share_groups::join("sharers", "a", PLAIN)).await.error_code,
            clerk.call(0, &requests::join_streams_group("streams", "a", PLAIN, 0)).await.error_code,
        ]
    });
    assert_eq!(codes, [0; 4]);
    case.wait(100);
    // The judge checks the offsets.
    case.take();
    let restored = case.site.restore_newest();
    let names = ["consumers", RELAYS, "sharers", "streams"];
    assert_eq!(groups(&restored.client()), names.map(|name| (name.to_owned(), true)));
    let late = fencepost_protocol::messages::OffsetCommitRequest {
        generation_id_or_member_epoch: generation_id,
        member_id,
        ..commit(0, 99)
    };
    let code = restored.client().call(OFFSET_COMMIT_VERSION, &late).topics[0].partitions[0].error_code;
    assert_eq!(code, fencepost_types::ErrorCode::UnknownMemberId.code());
}

/// The offset is an hour old at the restore.
#[test]
fn the_retention_of_offsets_begins_at_the_restore() {
    const RETENTION_MS: i64 = 7 * 24 * HOUR_MS;
    let case = Case::alone(Options::new(None));
    case.take();
    case.wait(HOUR_MS as u64);
    let restored = case.site.restore_newest();
    for (step_ms, is_kept) in [(RETENTION_MS - HOUR_MS / 2, true), (HOUR_MS, false)] {
        restored.step_wall_ms(step_ms);
        restored.advance_ms(HOUR_MS / 5);
        assert_eq!(groups(&restored.client()).len(), usize::from(is_kept));
    }
}
