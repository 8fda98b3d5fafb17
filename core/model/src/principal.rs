//! Who somebody is to access rules.

use std::borrow::Cow;

/// Kafka's principal, written `User:alice`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// Its type: `User` for all who log in.
    pub kind: Cow<'static, str>,
    /// Its name among those of its type.
    pub name: Cow<'static, str>,
}

impl Principal {
    /// Everybody who has not said who they are.
    pub const ANONYMOUS: Self = Self {
        kind: Cow::Borrowed("User"),
        name: Cow::Borrowed("ANONYMOUS"),
    };

    /// The mirrors of a node, on their connections within its process. No login leads to a principal of this type.
    pub const MIRROR: Self = Self {
        kind: Cow::Borrowed("Node"),
        name: Cow::Borrowed("mirror"),
    };

    /// The schema registry of a node, likewise. The node passes this name on when it forwards the registry's requests.
    pub const REGISTRY: Self = Self {
        kind: Cow::Borrowed("Node"),
        name: Cow::Borrowed("registry"),
    };

    /// The table writers of a node, likewise.
    pub const TABLE: Self = Self {
        kind: Cow::Borrowed("Node"),
        name: Cow::Borrowed("table"),
    };

    /// Whether it is a part of a node. Such a part needs no login and no ACL, and has no quota.
    #[must_use]
    pub fn is_of_node(&self) -> bool {
        *self == Self::MIRROR || *self == Self::REGISTRY || *self == Self::TABLE
    }

    /// The user with this name.
    #[must_use]
    pub fn user(name: &str) -> Self {
        Self {
            kind: Cow::Borrowed("User"),
            name: Cow::Owned(name.to_owned()),
        }
    }
}

impl std::fmt::Display for Principal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::Principal;

    #[test]
    fn principals_are_written_as_kafka_writes_them() {
        assert_eq!(Principal::ANONYMOUS.to_string(), "User:ANONYMOUS");
    }
}
