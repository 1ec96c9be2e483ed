//! Principals and rights. There are no logins and no authorizer: every client is anonymous and may do everything.

use Operation::{
    Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read,
    Write,
};

/// An operation on a type of resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Right {
    Topic(Operation),
    Group(Operation),
    TransactionalId(Operation),
    Cluster(Operation),
}

/// An ACL operation, with its wire code.
///
/// Source: Kafka AclOperation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
}

/// The value of `authorizedOperations` when the client has not requested it (KIP-430).
pub(crate) const OPERATIONS_UNKNOWN: i32 = i32::MIN;
/// All operations on a topic. Source: Kafka AclEntry.supportedOperations.
pub(crate) const OPERATIONS_OF_TOPIC: i32 =
    bits(&[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]);
/// All operations on a group.
pub(crate) const OPERATIONS_OF_GROUP: i32 = bits(&[Read, Delete, Describe, DescribeConfigs, AlterConfigs]);
/// All operations on the cluster.
pub(crate) const OPERATIONS_OF_CLUSTER: i32 =
    bits(&[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]);

/// The value of `authorizedOperations`.
pub(crate) fn if_requested(is_requested: bool, operations: i32) -> i32 {
    if is_requested { operations } else { OPERATIONS_UNKNOWN }
}

const fn bits(operations: &[Operation]) -> i32 {
    match operations {
        [] => 0,
        [first, rest @ ..] => 1 << *first as i32 | bits(rest),
    }
}
