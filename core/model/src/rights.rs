//! What somebody may do, in the words of Kafka's authorizer: an operation on a type of resource.

mod range;

pub use range::AddressRange;

/// What is done. The numbers are those of Kafka's `AclOperation`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Operation {
    /// Take records out of a topic, or take part in a group.
    Read = 3,
    /// Put records into a topic, or use a transactional id.
    Write = 4,
    /// Make a resource.
    Create = 5,
    /// Remove a resource, or a part of it.
    Delete = 6,
    /// Change a resource.
    Alter = 7,
    /// See that a resource exists, and how it is.
    Describe = 8,
    /// What nodes of a cluster ask of each other.
    ClusterAction = 9,
    /// See settings.
    DescribeConfigs = 10,
    /// Change settings.
    AlterConfigs = 11,
    /// Write with sequence numbers, but without transactions.
    IdempotentWrite = 12,
    /// Make delegation tokens for somebody else.
    CreateTokens = 13,
    /// See delegation tokens of somebody else.
    DescribeTokens = 14,
    /// Prepare transactions that another system decides on (KIP-939).
    TwoPhaseCommit = 15,
}

/// What it is done to. The numbers are those of Kafka's `ResourceType`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum ResourceType {
    /// A topic.
    Topic = 2,
    /// A group of consumers.
    Group = 3,
    /// The cluster, of which there is one.
    Cluster = 4,
    /// A transactional id.
    TransactionalId = 5,
    /// A delegation token.
    DelegationToken = 6,
    /// Somebody who has tokens.
    User = 7,
}

/// An operation on resources of one type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Right {
    /// What may be done.
    pub operation: Operation,
    /// To what.
    pub resource: ResourceType,
}

impl Operation {
    /// The right to do this to resources of a type.
    #[must_use]
    pub const fn on(self, resource: ResourceType) -> Right {
        Right {
            operation: self,
            resource,
        }
    }
}

/// As Kafka's documentation has them, such as `Read Topic`.
impl std::fmt::Display for Right {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} {:?}", self.operation, self.resource)
    }
}
