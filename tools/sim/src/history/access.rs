//! What the warden has set, and what guests were told: logins, ACLs and quotas.

use std::fmt;

use chronik_model::Mono;
use chronik_model::rights::Operation;

use crate::actor::BrokerId;

/// A client that was idle may use its quota of this time at once: `quota.window.num` is 2, and a window has 1 s.
pub const BURST_MS: u64 = 1_000;

/// Somebody who logs in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum User {
    /// With SCRAM-SHA-256.
    Ann,
    /// With SCRAM-SHA-512.
    Bob,
    /// With PLAIN. Every broker is started with this user.
    Pat,
}

impl User {
    /// Every user.
    pub const ALL: [Self; 3] = [Self::Ann, Self::Bob, Self::Pat];
}

impl fmt::Display for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ann => "ann",
            Self::Bob => "bob",
            Self::Pat => "pat",
        })
    }
}

/// A password, by its number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Password(pub u32);

impl Password {
    /// That of [`User::Pat`].
    pub const OF_PLAIN: Self = Self(0);
}

impl fmt::Display for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "password-{}", self.0)
    }
}

/// An ACL for topics and all hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// ALLOW, or else DENY.
    pub allows: bool,
    /// `None` for `User:*`.
    pub user: Option<User>,
    /// `None` for All.
    pub operation: Option<Operation>,
    /// A topic, a prefix, or `*`.
    pub name: &'static str,
    /// PREFIXED, or else LITERAL.
    pub is_prefixed: bool,
}

/// What a byte rate is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Flow {
    /// `producer_byte_rate`.
    Produce,
    /// `consumer_byte_rate`.
    Fetch,
}

/// Something in the metadata that has a value or none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Setting {
    /// The value is the number of a [`Password`].
    Password(User),
    /// It is in force while it has a value.
    Acl(Acl),
    /// The value is in bytes per second.
    Quota(User, Flow),
}

/// Who asked whom when.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Asked {
    /// Who.
    pub user: User,
    /// The broker that the connection leads to.
    pub broker: BrokerId,
    /// When the request was sent.
    pub at: Mono,
}

/// A Produce or a Fetch that was served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    /// The request.
    pub asked: Asked,
    /// Counts the connections of its actor.
    pub connection: u32,
    /// Which of the two.
    pub flow: Flow,
    /// Of its batches.
    pub bytes: u64,
    /// `throttle_time_ms` of the reply.
    pub delay_ms: u64,
}

/// One thing that the warden has set, or that a guest was told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AccessFact {
    /// A request was sent that gives a setting this value, or removes it.
    Sets(Setting, Option<u32>),
    /// The last such request for this setting was acknowledged.
    HasSet(Setting),
    /// A login has ended.
    Login {
        /// Its first message.
        asked: Asked,
        /// What it was tried with.
        password: Password,
        /// Whether it succeeded.
        is_admitted: bool,
    },
    /// A request was sent without a login that had succeeded.
    Intruded {
        /// Whether it was answered.
        is_served: bool,
    },
    /// A request was served, or refused for lack of a right.
    Judged {
        /// The request.
        asked: Asked,
        /// What it needs.
        operation: Operation,
        /// The name of its topic.
        topic: String,
        /// Whether it was served.
        is_allowed: bool,
    },
    /// Bytes were moved.
    Used(Usage),
}
