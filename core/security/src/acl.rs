//! One access control entry, with the fields and numbers of Kafka's `AclBinding`.

mod filter;
mod set;

use core::net::IpAddr;
use std::fmt;

use chronik_model::Principal;
use chronik_model::rights::{AddressRange, Operation, ResourceType};

use crate::groups::GROUP_PREFIX;
pub use filter::AclFilter;
pub use set::Acls;

/// The only name of the cluster as a resource.
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// Stands for all hosts, all users, or as a literal name for all resources of a type.
pub const WILDCARD: &str = "*";

/// Allows or denies one operation on some resources to a principal at a host.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    resource: ResourceType,
    name: String,
    pattern: Pattern,
    principal: String,
    host: String,
    /// `None` is Kafka's `All`.
    operation: Option<Operation>,
    permission: Permission,
}

/// The fields of an ACL or of a filter as they travel. `T` is a string, which a filter may lack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AclFields<T> {
    /// Kafka's `ResourceType`.
    pub resource: i8,
    /// The name of the resource, or its prefix.
    pub name: T,
    /// Kafka's `PatternType`.
    pub pattern: i8,
    /// Such as `User:alice`.
    pub principal: T,
    /// An IP address, or `*`.
    pub host: T,
    /// Kafka's `AclOperation`.
    pub operation: i8,
    /// Kafka's `AclPermissionType`.
    pub permission: i8,
}

/// How the name of an ACL is compared with that of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub(crate) enum Pattern {
    Literal = 3,
    Prefixed = 4,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
enum Permission {
    Deny = 2,
    Allow = 3,
}

/// Why fields are no ACL, or no filter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAcl {
    /// A number that Kafka does not have, or that only filters may have.
    #[error("{1} is no valid {0}")]
    Number(&'static str, i8),
    /// The name is empty.
    #[error("the resource name must not be empty")]
    NoName,
    /// The cluster has another name.
    #[error("the only name of the cluster is {CLUSTER_NAME}")]
    ClusterName,
    /// The principal lacks its colon.
    #[error("a principal has a type and a name: write it as User:alice")]
    Principal,
}

impl AclFields<&str> {
    /// If no request can match it, the words "would deny nothing" or "would allow nothing", and how to correct it. Kafka stores
    /// such an ACL. `has_groups` says whether clients can have groups.
    #[must_use]
    pub fn never_matches(&self, has_groups: bool) -> Option<String> {
        let group = self.principal.strip_prefix(GROUP_PREFIX);
        let who = (group.or_else(|| self.principal.strip_prefix("User:"))).unwrap_or_default();
        let is_address =
            self.host.parse::<IpAddr>().is_ok() || AddressRange::parse(self.host).is_some();
        let is_wildcard = self.name == WILDCARD && self.pattern == Pattern::Literal as i8;
        let is_topic = self.resource == ResourceType::Topic as i8;
        let how = if who.is_empty() || who.trim() != who {
            "write the principal as User:alice or Group:team, or User:* for everybody"
        } else if who.ends_with('*') && self.principal != "User:*" {
            "a principal has no prefix: name one user or group, or User:* for everybody"
        } else if group.is_some() && !has_groups {
            "groups come from bearer tokens, and no listener has OAUTHBEARER"
        } else if self.host != WILDCARD && !is_address {
            "write the host as one IP address, a range such as 10.0.0.0/8, or *"
        } else if is_topic && self.name.contains('*') && !is_wildcard {
            "name one topic, a literal * for all, or a prefix without *"
        } else {
            return None;
        };
        let is_denial = self.permission == Permission::Deny as i8;
        let verb = if is_denial { "deny" } else { "allow" };
        Some(format!("would {verb} nothing: {how}"))
    }
}

impl Acl {
    /// Checks the fields as Kafka does.
    ///
    /// # Errors
    /// The first field that is wrong.
    pub fn new(fields: AclFields<&str>) -> Result<Self, InvalidAcl> {
        let resource = resource_of(fields.resource)?;
        if resource == ResourceType::Cluster && fields.name != CLUSTER_NAME {
            return Err(InvalidAcl::ClusterName);
        }
        if fields.name.is_empty() {
            return Err(InvalidAcl::NoName);
        }
        if !fields.principal.contains(':') {
            return Err(InvalidAcl::Principal);
        }
        Ok(Self {
            resource,
            name: fields.name.to_owned(),
            pattern: pattern_of(fields.pattern)?,
            principal: fields.principal.to_owned(),
            host: fields.host.to_owned(),
            operation: operation_of(fields.operation)?,
            permission: permission_of(fields.permission)?,
        })
    }

    /// The ACLs that allow a principal everything from everywhere: one for each type of resource.
    #[must_use]
    pub fn allow_everything(principal: &Principal) -> Vec<Self> {
        let all = |resource| Self {
            resource,
            name: match resource == ResourceType::Cluster {
                true => CLUSTER_NAME.to_owned(),
                false => WILDCARD.to_owned(),
            },
            pattern: Pattern::Literal,
            principal: principal.to_string(),
            host: WILDCARD.to_owned(),
            operation: None,
            permission: Permission::Allow,
        };
        RESOURCE_TYPES.map(all).into()
    }

    /// The fields from which [`Acl::new`] makes an equal one.
    #[must_use]
    pub fn fields(&self) -> AclFields<&str> {
        AclFields {
            resource: self.resource as i8,
            name: &self.name,
            pattern: self.pattern as i8,
            principal: &self.principal,
            host: &self.host,
            operation: self.operation.map_or(ALL, |operation| operation as i8),
            permission: self.permission as i8,
        }
    }

    /// Whether its principal is a group.
    #[must_use]
    pub fn is_of_group(&self) -> bool {
        self.principal.starts_with(GROUP_PREFIX)
    }

    pub(crate) fn is_allow(&self) -> bool {
        self.permission == Permission::Allow
    }

    pub(crate) fn name(&self) -> (Pattern, &str) {
        (self.pattern, &self.name)
    }

    /// Whether it names the operation, or all.
    pub(crate) fn names(&self, operation: Operation) -> bool {
        self.operation.is_none_or(|own| own == operation)
    }

    /// Whether it decides on the operation. An ALLOW includes weaker operations, and a DENY does not.
    pub(crate) fn covers(&self, operation: Operation) -> bool {
        use Operation::{Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        let is_implied = matches!(
            (self.operation, operation),
            (Some(Read | Write | Delete | Alter), Describe) | (Some(AlterConfigs), DescribeConfigs)
        );
        self.names(operation) || (is_implied && self.is_allow())
    }

    /// The type and the name of its principal.
    pub(crate) fn principal(&self) -> (&str, &str) {
        let parts = self.principal.split_once(':');
        parts.expect("a principal has a colon")
    }
}

/// As `Allow User:alice from * Read on Topic:PREFIXED:orders`.
impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (permission, principal, host) = (self.permission, &self.principal, &self.host);
        write!(f, "{permission:?} {principal} from {host} ")?;
        match self.operation {
            Some(operation) => write!(f, "{operation:?}")?,
            None => f.write_str("All")?,
        }
        let pattern = match self.pattern {
            Pattern::Literal => "LITERAL",
            Pattern::Prefixed => "PREFIXED",
        };
        write!(f, " on {:?}:{pattern}:{}", self.resource, self.name)
    }
}

fn resource_of(code: i8) -> Result<ResourceType, InvalidAcl> {
    let known = RESOURCE_TYPES.into_iter().find(|it| *it as i8 == code);
    known.ok_or(InvalidAcl::Number("resource type", code))
}

fn pattern_of(code: i8) -> Result<Pattern, InvalidAcl> {
    let mut all = [Pattern::Literal, Pattern::Prefixed].into_iter();
    let known = all.find(|it| *it as i8 == code);
    known.ok_or(InvalidAcl::Number("pattern type", code))
}

fn operation_of(code: i8) -> Result<Option<Operation>, InvalidAcl> {
    match OPERATIONS.into_iter().find(|it| *it as i8 == code) {
        None if code != ALL => Err(InvalidAcl::Number("operation", code)),
        known => Ok(known),
    }
}

fn permission_of(code: i8) -> Result<Permission, InvalidAcl> {
    let mut all = [Permission::Deny, Permission::Allow].into_iter();
    let known = all.find(|it| *it as i8 == code);
    known.ok_or(InvalidAcl::Number("permission type", code))
}

/// Kafka's number of the operation `All`.
const ALL: i8 = 2;

const RESOURCE_TYPES: [ResourceType; 6] = [
    ResourceType::Topic,
    ResourceType::Group,
    ResourceType::Cluster,
    ResourceType::TransactionalId,
    ResourceType::DelegationToken,
    ResourceType::User,
];

const OPERATIONS: [Operation; 13] = [
    Operation::Read,
    Operation::Write,
    Operation::Create,
    Operation::Delete,
    Operation::Alter,
    Operation::Describe,
    Operation::ClusterAction,
    Operation::DescribeConfigs,
    Operation::AlterConfigs,
    Operation::IdempotentWrite,
    Operation::CreateTokens,
    Operation::DescribeTokens,
    Operation::TwoPhaseCommit,
];
