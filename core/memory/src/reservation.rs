//! A share of the budget, and bytes that hold one.

use std::sync::Arc;

use bytes::Bytes;

use super::Memory;

/// What memory is held for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Parts of requests that need no place in the line, and requests that wait behind others.
    Requests,
    /// Large requests, from the place that was kept for them until they are handled.
    LargeRequests,
    /// Requests that were read, and are handled when their connection may ask for more. Only that frees them, so that
    /// they keep nobody from being read.
    Deferred,
    /// Frames that the journal is writing.
    Journal,
    /// Durable batches, in the tail or only in replies.
    Batches,
    /// Batches that were read from disk for consumers.
    ColdReads,
    /// The same for followers.
    ReplicaReads,
    /// What is kept free for the Fetches of consumers that are reading from disk.
    ReservedForReads,
    /// The table of keys of a running compaction.
    Compaction,
    /// Replies other than batches.
    Replies,
    /// Requests that wait in tunnels.
    Forwarded,
    /// What services hold: running queries, what the indexer works on, and what mirrors have fetched.
    Searches,
    /// Handshakes of TLS that are not over, and frames of clients that have not logged in.
    Handshakes,
    /// Requests and answers of the REST port.
    HttpBodies,
    /// Requests that wait for the staging bucket, and the objects that are made of them.
    Held,
    /// What was read from the staging bucket.
    Loaded,
    /// No memory: the room in the node's window that is kept for requests whose turn has come.
    Turns,
}

impl Kind {
    /// Every kind that is memory.
    pub const ALL: [Self; 16] = [
        Self::Requests,
        Self::LargeRequests,
        Self::Deferred,
        Self::Journal,
        Self::Batches,
        Self::ColdReads,
        Self::ReplicaReads,
        Self::ReservedForReads,
        Self::Compaction,
        Self::Replies,
        Self::Forwarded,
        Self::Searches,
        Self::Handshakes,
        Self::HttpBodies,
        Self::Held,
        Self::Loaded,
    ];

    /// The label of metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Requests => "requests",
            Self::LargeRequests => "large_requests",
            Self::Deferred => "set_aside",
            Self::Journal => "journal",
            Self::Batches => "batches",
            Self::ColdReads => "cold_reads",
            Self::ReplicaReads => "replica_reads",
            Self::ReservedForReads => "reserved_for_reads",
            Self::Compaction => "compaction",
            Self::Replies => "replies",
            Self::Forwarded => "forwarded",
            Self::Searches => "searches",
            Self::Handshakes => "handshakes",
            Self::HttpBodies => "http_bodies",
            Self::Held => "staging_held",
            Self::Loaded => "staging_loaded",
            Self::Turns => "turns",
        }
    }
}

/// Memory that is accounted for until this is dropped.
#[derive(Debug)]
pub struct Reservation {
    memory: Arc<Memory>,
    kind: Kind,
    bytes: u64,
}

impl Reservation {
    /// Of bytes that the budget counts already.
    pub(super) const fn of_held(memory: Arc<Memory>, kind: Kind, bytes: u64) -> Self {
        Self {
            memory,
            kind,
            bytes,
        }
    }

    /// Bytes of it.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Makes it larger, without asking, or smaller.
    pub fn resize(&mut self, bytes: u64) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes < before {
            self.memory.give_back(self.kind, before - bytes);
        } else {
            self.memory.add(self.kind, bytes - before);
        }
    }

    /// Ties the reservation to the bytes that it is for: it ends with the last slice of them.
    #[must_use]
    pub fn keep(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Kept {
            bytes,
            _reservation: self,
        })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.memory.give_back(self.kind, self.bytes);
    }
}

/// The bytes go first, then the reservation.
struct Kept {
    bytes: Bytes,
    _reservation: Reservation,
}

impl AsRef<[u8]> for Kept {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
