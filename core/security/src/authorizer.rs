//! Whether somebody may do something: the rules of Kafka's StandardAuthorizer.
//!
//! 1. A super user may do everything.
//! 2. If a DENY applies, the answer is no.
//! 3. If an ALLOW applies, the answer is yes.
//! 4. Otherwise it is no, unless the resource has no ACL at all and `allow.everyone.if.no.acl.found` is set.
//!
//! Unlike in Kafka, an ACL or an item of `super.users` may name a group, and then applies to those who are in it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use chronik_model::rights::{Operation, ResourceType};
use chronik_model::{Principal, mutant};

use crate::acl::{Acl, Acls, CLUSTER_NAME, Pattern, WILDCARD};
use crate::groups::Groups;

/// The values of `authorizer.class.name` that mean this authorizer.
pub const AUTHORIZER_CLASSES: [&str; 2] = [
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "kafka.security.authorizer.AclAuthorizer",
];

/// The settings that decide beside the ACLs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authorizer {
    super_users: Vec<Principal>,
    allows_without_acl: bool,
    has_groups: bool,
}

/// Who asks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subject<'a> {
    /// Its principal.
    pub principal: &'a Principal,
    /// The groups that it is in.
    pub groups: &'a Groups,
    /// Its address as [`std::net::IpAddr`] prints it.
    pub host: &'a str,
}

/// What is asked about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resource<'a> {
    /// Its type.
    pub kind: ResourceType,
    /// Its name.
    pub name: &'a str,
}

/// An answer, with the rule that gave it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision<'a> {
    /// Yes, by `super.users`.
    SuperUser,
    /// As this ACL says.
    Acl(&'a Acl),
    /// Yes, by `allow.everyone.if.no.acl.found`.
    Unprotected,
    /// No, as no ACL allows it.
    NotAllowed,
}

impl Authorizer {
    /// The authorizer of a broker with these settings; `None` if it has none. Any class name turns it on, and a super user
    /// that is no principal is nobody: the start refuses both.
    #[must_use]
    pub fn of(settings: &BTreeMap<String, String>) -> Option<Self> {
        let text = |key: &str| settings.get(key).map_or("", |value| value.trim());
        (!text("authorizer.class.name").is_empty()).then(|| Self {
            super_users: Self::super_users(text("super.users")).flatten().collect(),
            allows_without_acl: text("allow.everyone.if.no.acl.found").eq_ignore_ascii_case("true"),
            has_groups: settings.iter().any(|(key, value)| {
                key.ends_with("sasl.enabled.mechanisms")
                    && value.to_ascii_uppercase().contains("OAUTHBEARER")
            }),
        })
    }

    /// Whether a resource is open to all until it has an ACL, even one that matches nobody.
    #[must_use]
    pub const fn allows_without_acl(&self) -> bool {
        self.allows_without_acl
    }

    /// Whether a client can be in a group: some listener takes bearer tokens.
    #[must_use]
    pub const fn has_groups(&self) -> bool {
        self.has_groups
    }

    /// The items of a value of `super.users`: each is a principal, or else its text.
    pub fn super_users(list: &str) -> impl Iterator<Item = Result<Principal, &str>> {
        let items = list.split(';').map(str::trim);
        items.filter(|item| !item.is_empty()).map(|item| {
            let (kind, name) = item.split_once(':').ok_or(item)?;
            Ok(Principal {
                kind: kind.to_owned().into(),
                name: name.to_owned().into(),
            })
        })
    }

    /// Whether `super.users` names the principal, or it is the node itself.
    #[must_use]
    pub fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.contains(principal) || principal.is_of_node()
    }

    /// The same for somebody with its groups.
    #[must_use]
    pub fn is_super(&self, who: Subject<'_>) -> bool {
        let is_own = |it: &Principal| it.kind == "Group" && who.groups.contains(&it.name);
        self.is_super_user(who.principal)
            || (matches!(who.groups, Groups::Of(_)) && self.super_users.iter().any(is_own))
    }

    /// Allows or refuses one operation, by the rules at the head of this file.
    #[must_use]
    pub fn decide<'a>(
        &self,
        acls: &'a Acls,
        who: Subject<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Decision<'a> {
        if self.is_super(who) {
            return Decision::SuperUser;
        }
        let (mut is_protected, mut allowing) = (false, None);
        for pattern in acls.of_resource(resource.kind, resource.name) {
            is_protected = true;
            let applying = pattern.applying(who);
            for acl in applying.filter(|acl| acl.covers(operation)) {
                if !acl.is_allow() || mutant!(AllowBeatsDeny) {
                    return Decision::Acl(acl);
                }
                allowing.get_or_insert(acl);
            }
        }
        match allowing {
            Some(acl) => Decision::Acl(acl),
            None if self.allows_without_acl && !is_protected => Decision::Unprotected,
            None => Decision::NotAllowed,
        }
    }

    /// Whether somebody may do this to any resource of a type: an ALLOW exists that no DENY covers completely.
    #[must_use]
    pub fn allows_some(
        &self,
        acls: &Acls,
        who: Subject<'_>,
        operation: Operation,
        kind: ResourceType,
    ) -> bool {
        // Kafka asks about this name first. That settles super users and clusters without ACLs.
        let name = "hardcode";
        if (self.decide(acls, who, operation, Resource { kind, name })).is_allowed() {
            return true;
        }
        let is_denied = |(pattern, name): (Pattern, &str)| {
            let is_literal = pattern == Pattern::Literal;
            let same = acls.named(kind, pattern, name).filter(|_| is_literal);
            let is_wildcard = is_literal && name == WILDCARD;
            let prefixes = acls.prefixes(kind, name).filter(|_| !is_wildcard);
            let wildcard = acls.named(kind, Pattern::Literal, WILDCARD);
            let covering = same.into_iter().chain(wildcard).chain(prefixes);
            let mut applying = covering.flat_map(|it| it.applying(who));
            applying.any(|acl| !acl.is_allow() && acl.names(operation))
        };
        let patterns = acls.of_type(kind);
        let mut applying = patterns.flat_map(|it| it.applying(who));
        applying.any(|acl| acl.is_allow() && acl.names(operation) && !is_denied(acl.name()))
    }

    /// Whether everybody who may write to `topic` or configure it may describe the topic `other`.
    #[must_use]
    pub fn writers_may_describe(&self, acls: &Acls, topic: &str, other: &str) -> bool {
        // No other ACL names the wildcards, so they stand for all users and hosts that have none of their own.
        let mut principals = BTreeSet::from([("User", WILDCARD)]);
        let mut hosts = BTreeSet::from([WILDCARD]);
        let (mut allowed, mut denied) = (BTreeSet::from([None]), BTreeSet::from([None]));
        let of_topic = |name| acls.of_resource(ResourceType::Topic, name);
        let patterns = of_topic(topic).chain(of_topic(other));
        for (acl, host) in patterns.flat_map(|it| it.subjects()) {
            match (acl.is_of_group(), acl.is_allow()) {
                (true, true) => allowed.insert(Some(acl.principal().1)),
                (true, false) => denied.insert(Some(acl.principal().1)),
                (false, _) => principals.insert(acl.principal()),
            };
            hosts.insert(host);
        }
        // Anybody may be in any groups. One is enough to be allowed to write, and another to be denied the description.
        let pairs = allowed
            .iter()
            .flat_map(|a| denied.iter().map(move |b| [*a, *b]));
        let memberships = Vec::from_iter(pairs.map(|it| Groups::of(it.into_iter().flatten())));
        let holds_for = |who: Subject<'_>| {
            let has = |operation, name| {
                (self.decide(acls, who, operation, Resource::topic(name))).is_allowed()
            };
            has(Operation::Describe, other)
                || !(has(Operation::Write, topic) || has(Operation::AlterConfigs, topic))
        };
        let principals = Vec::from_iter(principals.into_iter().map(|(kind, name)| Principal {
            kind: kind.to_owned().into(),
            name: name.to_owned().into(),
        }));
        principals.iter().all(|principal| {
            let at = |host| {
                let mut all = memberships.iter();
                all.all(|groups| {
                    holds_for(Subject {
                        principal,
                        groups,
                        host,
                    })
                })
            };
            hosts.iter().copied().all(at)
        })
    }
}

impl<'a> Resource<'a> {
    /// The cluster.
    pub const CLUSTER: Self = Self::new(ResourceType::Cluster, CLUSTER_NAME);

    /// A resource of any type.
    #[must_use]
    pub const fn new(kind: ResourceType, name: &'a str) -> Self {
        Self { kind, name }
    }

    /// A topic.
    #[must_use]
    pub const fn topic(name: &'a str) -> Self {
        Self::new(ResourceType::Topic, name)
    }

    /// A group.
    #[must_use]
    pub const fn group(name: &'a str) -> Self {
        Self::new(ResourceType::Group, name)
    }

    /// A transactional id.
    #[must_use]
    pub const fn transactional_id(name: &'a str) -> Self {
        Self::new(ResourceType::TransactionalId, name)
    }
}

impl Decision<'_> {
    /// The answer.
    #[must_use]
    pub fn is_allowed(self) -> bool {
        match self {
            Self::SuperUser | Self::Unprotected => true,
            Self::Acl(acl) => acl.is_allow(),
            Self::NotAllowed => false,
        }
    }
}

/// The rule, for the audit log.
impl fmt::Display for Decision<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser => f.write_str("super.users"),
            Self::Acl(acl) => acl.fmt(f),
            Self::Unprotected => f.write_str("allow.everyone.if.no.acl.found"),
            Self::NotAllowed => f.write_str("no ACL allows it"),
        }
    }
}

#[cfg(test)]
mod tests;
