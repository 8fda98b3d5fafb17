//! What the machines ask of the store. The shell carries an [`ObjectRequest`] out once, and brings back an [`ObjectDone`].

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

/// Ties an answer to its request. One [`Outbox`](crate::Outbox) gives none out twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Token(pub u64);

/// An operation for the shell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectRequest {
    /// Echoed in the answer.
    pub token: Token,
    /// What to do.
    pub op: ObjectOp,
    /// After this time nobody waits for the answer. It begins anew whenever the host says that bytes are moving.
    pub timeout: Duration,
}

/// An operation on the bucket. Names are relative to the cluster's prefix. A write that has failed may still arrive, at any time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ObjectOp {
    /// Write a whole object in one request.
    Put {
        /// The object.
        name: String,
        /// Its content.
        bytes: Bytes,
    },
    /// The same, but fail with [`ObjectError::Exists`] if the name is taken.
    PutNew {
        /// The object.
        name: String,
        /// Its content.
        bytes: Bytes,
    },
    /// Read a part of an object.
    Get {
        /// The object.
        name: String,
        /// The bytes. The answer never has more, and has fewer if the object ends before.
        range: Range<u64>,
    },
    /// Name objects in the order of their names' bytes. The listing has all that were written before it began.
    List {
        /// A folder, with its last slash; empty for the whole bucket.
        prefix: String,
        /// Only names above this whole name; empty for all.
        after: String,
        /// The answer has so many, unless there are fewer.
        limit: usize,
    },
    /// Remove an object. An absent one is fine.
    Delete {
        /// The object.
        name: String,
    },
}

/// The outcome of an [`ObjectRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectDone {
    /// Token of the request.
    pub token: Token,
    /// What came of it.
    pub result: Result<ObjectData, ObjectError>,
}

/// What an operation brings back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ObjectData {
    /// Nothing but success.
    Done,
    /// The bytes of an [`ObjectOp::Get`].
    Bytes(Bytes),
    /// The objects of an [`ObjectOp::List`].
    Listing(Vec<Listed>),
}

/// An object in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// Its whole name.
    pub name: String,
    /// Its size.
    pub bytes: u64,
}

/// Why an operation has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ObjectError {
    /// No object has the name.
    #[error("there is no such object")]
    Absent,
    /// The name of an [`ObjectOp::PutNew`] is taken.
    #[error("the object exists")]
    Exists,
    /// The keys are wrong, or lack a right. Another try would not help.
    #[error("the store refuses this node: {0}")]
    Denied(String),
    /// The store is away, slow or full, or asks for fewer requests.
    #[error("{0}")]
    Failed(String),
}

/// How long and how often a machine tries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetryPolicy {
    /// The time for one request to the controller, and for one to the store while none of its bytes moves.
    pub timeout: Duration,
    /// Tries of one operation, the first included.
    pub tries: u32,
    /// The pause before the second try. It doubles with each further one.
    pub pause: Duration,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(60),
            tries: 4,
            pause: Duration::from_millis(100),
        }
    }
}

impl RetryPolicy {
    /// The time between two requests that a store limits. By default it is over a second, as Google and R2 take one write a
    /// second for each name.
    #[must_use]
    pub const fn long_pause(&self) -> Duration {
        self.pause.saturating_mul(12)
    }

    /// The pause after so many failures, with up to half as much again by `token`, so that tries that fail together spread.
    pub(crate) fn pause_after(&self, failures: u32, token: Token) -> Duration {
        let pause = (self.pause).saturating_mul(1 << failures.saturating_sub(1).min(8));
        let sixteenths = u32::try_from(token.0 % 8).unwrap_or(0);
        pause.saturating_add(pause / 16 * sixteenths)
    }
}

impl ObjectRequest {
    /// The answer of a host that has no store for it.
    #[must_use]
    pub fn denied(&self, why: &str) -> ObjectDone {
        ObjectDone {
            token: self.token,
            result: Err(ObjectError::Denied(why.to_owned())),
        }
    }
}

impl ObjectOp {
    /// Whether it leaves the bucket as it is.
    #[must_use]
    pub const fn only_reads(&self) -> bool {
        matches!(self, Self::Get { .. } | Self::List { .. })
    }

    /// The name of its object, or the prefix of a listing.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Put { name, .. }
            | Self::PutNew { name, .. }
            | Self::Get { name, .. }
            | Self::Delete { name }
            | Self::List { prefix: name, .. } => name,
        }
    }
}

impl ObjectError {
    /// Whether the store has not served the request. The other errors are answers about the object.
    #[must_use]
    pub const fn is_refusal(&self) -> bool {
        matches!(self, Self::Denied(_) | Self::Failed(_))
    }

    pub(crate) fn timed_out() -> Self {
        Self::Failed("the store has not answered in time".to_owned())
    }
}
