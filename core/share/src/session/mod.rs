//! Share sessions: the partitions that a member fetches from one node, and the epoch that orders its requests there.
//!
//! A session ends when its member closes it, or with the connection that opened it. The caller then releases what the member
//! holds. A session that is opened again releases nothing, and belongs to the new connection.
//!
//! As in Kafka, a session also keeps partitions that do not exist: the node may hear of them later, and the member does not name
//! them again. So the partitions of all sessions have a limit together.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_model::usage::{Usage, tree_bytes};
use chronik_model::{ErrorCode, TopicPartition};

/// Partitions of one session.
pub const MAX_PARTITIONS: usize = 10_000;
/// Partitions of all sessions, at 20 bytes each. Beyond it, no session grows above [`FEW_PARTITIONS`].
const MAX_NODE_PARTITIONS: usize = 500_000;
/// Partitions that a session may have whatever the others hold.
const FEW_PARTITIONS: usize = 100;

/// The sessions of one node. `K` names a member, and `C` a connection.
#[derive(Debug)]
pub struct Sessions<K, C> {
    open: BTreeMap<K, Session<C>>,
    /// The sessions that each connection has opened.
    owned: BTreeMap<C, BTreeSet<K>>,
    /// The partitions of all sessions.
    partitions: usize,
}

/// What one request does to its session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// A ShareFetch with epoch 0, and its partitions.
    Open(Vec<TopicPartition>),
    /// A later ShareFetch.
    Fetch {
        /// As the request names it.
        epoch: i32,
        /// They join the session, unless they are in it.
        named: Vec<TopicPartition>,
        /// They leave it, even if they are named.
        forgotten: Vec<TopicPartition>,
    },
    /// A ShareAcknowledge with this epoch.
    Acknowledge(i32),
    /// Either request with epoch -1.
    Close,
}

/// A session after a step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stepped {
    /// Its partitions, sorted.
    pub partitions: Arc<[TopicPartition]>,
    /// Those that are new.
    pub added: Vec<TopicPartition>,
    /// Rises by one with each fetch, so that each partition comes first in turn.
    pub turn: usize,
    /// It is closed, but its member has another session on this node, and so keeps its records.
    pub has_successor: bool,
}

#[derive(Debug)]
struct Session<C> {
    /// That of the next request.
    epoch: i32,
    partitions: Arc<[TopicPartition]>,
    turn: usize,
    owner: C,
    /// The connection of the newest fetch.
    fetcher: C,
}

impl<K, C> Default for Sessions<K, C> {
    fn default() -> Self {
        Self {
            open: BTreeMap::new(),
            owned: BTreeMap::new(),
            partitions: 0,
        }
    }
}

impl<K: Ord + Clone, C: Ord + Copy> Sessions<K, C> {
    /// Counts the sessions and their memory.
    pub fn add_usage(&self, usage: &mut Usage) {
        let maps =
            tree_bytes::<(K, Session<C>)>(self.open.len()) + self.owned.len() * tree_bytes::<K>(1);
        usage.add(
            self.open.len(),
            maps + self.partitions * size_of::<TopicPartition>(),
        );
    }

    /// Takes a request that came on `connection`. The node keeps at most `limit` sessions.
    ///
    /// # Errors
    /// SHARE_SESSION_NOT_FOUND and INVALID_SHARE_SESSION_EPOCH change nothing. INVALID_REQUEST for more than [`MAX_PARTITIONS`]
    /// only uses up the epoch, as clients expect. So does SHARE_SESSION_LIMIT_REACHED, if the node has no room for the session
    /// or its partitions.
    pub fn step(
        &mut self,
        key: &K,
        connection: C,
        step: Step,
        limit: usize,
    ) -> Result<Stepped, ErrorCode> {
        match step {
            Step::Open(partitions) => self.begin(key, connection, partitions, limit),
            Step::Acknowledge(0) => Err(ErrorCode::InvalidShareSessionEpoch),
            Step::Acknowledge(epoch) => Ok(self.next_epoch(key, epoch)?.stepped(Vec::new())),
            Step::Fetch {
                epoch,
                named,
                forgotten,
            } => {
                let total = self.partitions;
                let session = self.next_epoch(key, epoch)?;
                let held = session.partitions.len();
                let added = session.change(named, forgotten, room(total, held))?;
                (session.fetcher, session.turn) = (connection, session.turn.wrapping_add(1));
                let stepped = session.stepped(added);
                self.partitions = total - held + stepped.partitions.len();
                self.invariants();
                Ok(stepped)
            }
            Step::Close => {
                let session = self.remove(key).ok_or(ErrorCode::ShareSessionNotFound)?;
                Ok(session.stepped(Vec::new()))
            }
        }
    }

    /// The connection on which a fetch of this session may wait.
    #[must_use]
    pub fn fetcher(&self, key: &K) -> Option<C> {
        self.open.get(key).map(|session| session.fetcher)
    }

    /// Ends the sessions that a connection has opened. Returns each with its [fetcher](Self::fetcher).
    pub fn hang_up(&mut self, connection: C) -> Vec<(K, C)> {
        let keys = self.owned.remove(&connection).unwrap_or_default();
        let ended = keys.into_iter().map(|key| {
            let session = self.open.remove(&key).expect("an owned session is open");
            self.partitions -= session.partitions.len();
            (key, session.fetcher)
        });
        let ended = ended.collect();
        self.invariants();
        ended
    }

    /// What holds after each change.
    fn invariants(&self) {
        let (sessions, owners) = (self.open.len(), self.owned.len());
        assert!(
            (sessions.min(1)..=sessions).contains(&owners),
            "each session has an owner, and each owner a session"
        );
        assert!(
            self.partitions <= sessions.saturating_mul(MAX_PARTITIONS),
            "only the partitions of open sessions count"
        );
    }

    fn begin(
        &mut self,
        key: &K,
        owner: C,
        partitions: Vec<TopicPartition>,
        limit: usize,
    ) -> Result<Stepped, ErrorCode> {
        let before = self.open.get(key).map(|it| it.turn.wrapping_add(1));
        if before.is_none() && self.open.len() >= limit {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        let mut session = Session {
            epoch: 1,
            partitions: Arc::default(),
            // Members that start together begin with different partitions.
            turn: before.unwrap_or(self.open.len()),
            owner,
            fetcher: owner,
        };
        let held = self.open.get(key).map_or(0, |it| it.partitions.len());
        let added = session.change(partitions, Vec::new(), room(self.partitions, held))?;
        let stepped = session.stepped(added);
        self.remove(key);
        self.partitions += session.partitions.len();
        self.open.insert(key.clone(), session);
        self.owned.entry(owner).or_default().insert(key.clone());
        self.invariants();
        Ok(stepped)
    }

    fn next_epoch(&mut self, key: &K, epoch: i32) -> Result<&mut Session<C>, ErrorCode> {
        let session = self.open.get_mut(key);
        let session = session.ok_or(ErrorCode::ShareSessionNotFound)?;
        if session.epoch != epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.epoch = epoch.checked_add(1).unwrap_or(1);
        Ok(session)
    }

    fn remove(&mut self, key: &K) -> Option<Session<C>> {
        let session = self.open.remove(key)?;
        self.partitions -= session.partitions.len();
        let keys = self.owned.get_mut(&session.owner);
        let keys = keys.expect("an open session is owned");
        let was_owned = keys.remove(key);
        assert!(was_owned, "a connection knows its sessions");
        if keys.is_empty() {
            self.owned.remove(&session.owner);
        }
        self.invariants();
        Some(session)
    }
}

/// How many partitions a session may have that holds `held` of the node's `total`.
fn room(total: usize, held: usize) -> usize {
    (held + MAX_NODE_PARTITIONS.saturating_sub(total)).max(FEW_PARTITIONS)
}

impl<C> Session<C> {
    /// Returns the partitions that are new. The session may have `room` partitions afterwards.
    fn change(
        &mut self,
        mut named: Vec<TopicPartition>,
        mut forgotten: Vec<TopicPartition>,
        room: usize,
    ) -> Result<Vec<TopicPartition>, ErrorCode> {
        forgotten.sort_unstable();
        let stays = |it: &TopicPartition| forgotten.binary_search(it).is_err();
        named.retain(|it| stays(it) && self.partitions.binary_search(it).is_err());
        if named.is_empty() && forgotten.is_empty() {
            return Ok(named);
        }
        named.sort_unstable();
        named.dedup();
        let kept = self.partitions.iter().copied().filter(stays);
        let mut partitions: Vec<_> = kept.chain(named.iter().copied()).collect();
        if partitions.len() > MAX_PARTITIONS {
            return Err(ErrorCode::InvalidRequest);
        }
        if partitions.len() > room {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        partitions.sort_unstable();
        self.partitions = partitions.into();
        Ok(named)
    }

    fn stepped(&self, added: Vec<TopicPartition>) -> Stepped {
        Stepped {
            partitions: Arc::clone(&self.partitions),
            added,
            turn: self.turn,
            has_successor: false,
        }
    }
}

#[cfg(test)]
mod tests;
