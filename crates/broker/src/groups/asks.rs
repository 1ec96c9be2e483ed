//! What the broker asks of a group shard, each with the type of its reply.

use fencepost_engine::asks;
use fencepost_group::{
    ConsumerGroupDescribe, ConsumerGroupHeartbeat, ConsumerHeartbeatReply, DeleteGroups, DescribeGroups,
    DescribedConsumerGroup, DescribedGroup, GroupId, Heartbeat, JoinGroup, JoinReply, LeaveGroup, LeaveReply,
    ListGroups, ListedGroup, OffsetCommit, OffsetDelete, OffsetFetch, Reply, Request, SyncGroup, SyncReply,
    TopicErrors, TopicFetched, TopicsDeleted, TxnOffsetCommit,
};
use fencepost_types::{ErrorCode, TopicPartition};

use super::GroupHost;

asks! {
    GroupHost, Request => Reply;

    JoinGroup => JoinReply { |ask| Request::JoinGroup(ask), Reply::Join(reply) => reply }
    SyncGroup => SyncReply { |ask| Request::SyncGroup(ask), Reply::Sync(reply) => reply }
    Heartbeat => ErrorCode { |ask| Request::Heartbeat(ask), Reply::Heartbeat(reply) => reply }
    LeaveGroup => LeaveReply { |ask| Request::LeaveGroup(ask), Reply::Leave(reply) => reply }
    OffsetCommit => Vec<TopicErrors> { |ask| Request::OffsetCommit(ask), Reply::Commit(reply) => reply }
    TxnOffsetCommit => Vec<TopicErrors> { |ask| Request::TxnOffsetCommit(ask), Reply::Commit(reply) => reply }
    OffsetFetch => Vec<TopicFetched> { |ask| Request::OffsetFetch(ask), Reply::Fetch(reply) => reply }
    OffsetDelete => Vec<TopicErrors> { |ask| Request::OffsetDelete(ask), Reply::OffsetDelete(reply) => reply }
    DescribeGroups => Vec<DescribedGroup> {
        |ask| Request::DescribeGroups(ask),
        Reply::Describe(reply) => reply,
    }
    ListGroups => Vec<ListedGroup> { |ask| Request::ListGroups(ask), Reply::List(reply) => reply }
    DeleteGroups => Vec<(GroupId, ErrorCode)> {
        |ask| Request::DeleteGroups(ask),
        Reply::Delete(reply) => reply,
    }
    ConsumerGroupHeartbeat => ConsumerHeartbeatReply {
        |ask| Request::ConsumerGroupHeartbeat(ask),
        Reply::ConsumerHeartbeat(reply) => reply,
    }
    ConsumerGroupDescribe => Vec<DescribedConsumerGroup> {
        |ask| Request::ConsumerGroupDescribe(ask),
        Reply::ConsumerDescribe(reply) => reply,
    }
    TopicsDeleted => Option<(GroupId, TopicPartition)> {
        |ask| Request::TopicsDeleted(ask),
        Reply::OffsetsForgotten(reply) => reply,
    }
}
