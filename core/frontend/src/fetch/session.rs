//! Fetch sessions (KIP-227): a client names its partitions once and then only what changed.
//!
//! A session lives in one frontend. A client that comes back over a connection of another one is told
//! FETCH_SESSION_ID_NOT_FOUND and opens a new session, as it would after a restart.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_controller::MetadataImage;
use chronik_messages::FetchedPart;
use chronik_model::rng::Rng;
use chronik_model::usage::tree_bytes;
use chronik_model::{
    ErrorCode, LeaderEpoch, Mono, Offset, PartitionIndex, TopicId, TopicName, TopicPartition,
};
use chronik_protocol::TopicRef;
use chronik_protocol::fetch::{FetchPartition, FetchRequest, replica};
use rustc_hash::FxHashMap;

use crate::Observation;

/// Epoch of a request that opens a session.
pub(super) const OPEN: i32 = 0;
/// Epoch of a request that ends its session, or that wants none.
pub(super) const FINAL: i32 = -1;

/// A topic as the client named it, and must be answered.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum TopicKey {
    Name(Arc<str>),
    Id(TopicId),
}

impl TopicKey {
    fn of(topic: TopicRef<'_>) -> Self {
        match topic {
            TopicRef::Name(name) => Self::Name(name.into()),
            TopicRef::Id(id) => Self::Id(id),
        }
    }

    pub(super) fn reference(&self) -> TopicRef<'_> {
        match self {
            Self::Name(name) => TopicRef::Name(name),
            Self::Id(id) => TopicRef::Id(*id),
        }
    }

    /// Whether a topic can have this name. Longer ones would cost memory, and time whenever they are looked up.
    fn may_exist(&self) -> bool {
        match self {
            Self::Name(name) => name.len() <= TopicName::MAX_BYTES,
            Self::Id(_) => true,
        }
    }

    fn topic_id(&self, image: &MetadataImage) -> Result<TopicId, ErrorCode> {
        match self {
            Self::Name(name) => {
                let topic = image
                    .topic_by_name(name)
                    .ok_or(ErrorCode::UnknownTopicOrPartition);
                topic.map(|topic| topic.id)
            }
            Self::Id(id) => image
                .topic(*id)
                .map(|topic| topic.id)
                .ok_or(ErrorCode::UnknownTopicId),
        }
    }
}

/// Partitions that all sessions of one frontend remember at most: clients pay nothing for them.
const MAX_KEPT_PARTITIONS: usize = 100_000;
/// How long a session is unused before it gives way (Kafka's `min.incremental.fetch.session.eviction.ms`). If those in
/// use gave way to each other, each fetch of a large fleet would find its own gone.
const IDLE_AFTER: Duration = Duration::from_secs(120);

/// One partition that a fetch asks for.
#[derive(Debug, Clone)]
pub(super) struct Wanted {
    pub(super) topic: TopicKey,
    pub(super) index: PartitionIndex,
    /// The partition by identity; `None` when there is no such topic.
    pub(super) partition: Option<TopicPartition>,
    /// Why there is none.
    pub(super) error: ErrorCode,
    pub(super) offset: Offset,
    pub(super) current_leader_epoch: LeaderEpoch,
    pub(super) last_fetched_epoch: LeaderEpoch,
    pub(super) max_bytes: usize,
    /// Where a follower's log begins.
    pub(super) log_start: Offset,
}

impl Wanted {
    /// A partition of a follower's session, as far as the answer needs it. Its shard has the position.
    pub(super) const fn answered(partition: TopicPartition) -> Self {
        Self {
            topic: TopicKey::Id(partition.topic_id),
            index: partition.partition,
            partition: Some(partition),
            error: ErrorCode::None,
            offset: Offset(-1),
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            max_bytes: 0,
            log_start: Offset(-1),
        }
    }

    pub(super) fn new(topic: TopicKey, asked: &FetchPartition) -> Self {
        Self {
            topic,
            index: asked.index,
            partition: None,
            error: ErrorCode::None,
            offset: asked.fetch_offset,
            current_leader_epoch: asked.current_leader_epoch,
            last_fetched_epoch: asked.last_fetched_epoch,
            max_bytes: usize::try_from(asked.partition_max_bytes).unwrap_or(0),
            log_start: asked.log_start_offset,
        }
    }

    /// Finds the partition in the metadata of now.
    fn resolve(&mut self, image: &MetadataImage) {
        match self.topic.topic_id(image) {
            Ok(topic_id) => {
                let partition = TopicPartition {
                    topic_id,
                    partition: self.index,
                };
                self.partition = image.partition(partition).map(|_| partition);
                self.error = ErrorCode::UnknownTopicOrPartition;
            }
            Err(error) => (self.partition, self.error) = (None, error),
        }
    }
}

/// What a request asks for, session considered.
#[derive(Debug)]
pub(super) struct Opened {
    pub(super) session_id: i32,
    pub(super) incremental: bool,
    pub(super) wanted: Vec<Wanted>,
}

#[derive(Debug)]
struct Session {
    /// Whether it was opened by a version that names topics by id; others can not continue it.
    by_id: bool,
    /// Epoch that the next request must carry.
    next_epoch: i32,
    parts: Vec<Known>,
    places: FxHashMap<(TopicKey, i32), usize>,
    /// Where the next answer begins, so that no partition starves behind busy ones.
    turn: usize,
    last_used: Mono,
}

#[derive(Debug)]
struct Known {
    wanted: Wanted,
    high_watermark: Offset,
    log_start: Offset,
}

/// The sessions of one frontend, the longest unused of which give way. Where there is no room the client gets none, and
/// names its partitions each time.
#[derive(Debug)]
pub(crate) struct FetchSessions {
    sessions: BTreeMap<i32, Session>,
    /// Partitions of all sessions.
    kept: usize,
    /// Sessions and partitions at the last [`Self::take_change`].
    reported: (usize, usize),
    most: usize,
    ids: Rng,
}

impl FetchSessions {
    pub(crate) fn new(seed: u64, most: usize) -> Self {
        Self {
            sessions: BTreeMap::new(),
            kept: 0,
            reported: (0, 0),
            most,
            ids: Rng::new(seed),
        }
    }

    /// Changes how many sessions are kept. Those that were not used for longest go; their clients fetch without one.
    pub(crate) fn set_slots(&mut self, most: usize) {
        self.most = most;
        let excess = self.sessions.len().saturating_sub(most);
        if excess > 0 {
            let mut by_use: Vec<_> = self
                .sessions
                .iter()
                .map(|(id, it)| (it.last_used, *id))
                .collect();
            by_use.sort_unstable();
            for (_, id) in by_use.into_iter().take(excess) {
                self.remove(id);
            }
        }
    }

    /// An id that is not in use. It is drawn, so that a client with one of another frontend, or of a life before, does
    /// not come upon somebody else's session and go on where that one is.
    fn new_id(&mut self) -> i32 {
        loop {
            let id = i32::try_from(self.ids.below(1 << 31)).unwrap_or(0);
            if id > replica::SESSION_ID && !self.sessions.contains_key(&id) {
                return id;
            }
        }
    }

    pub(super) fn open(
        &mut self,
        now: Mono,
        fetch: &FetchRequest<'_>,
        by_id: bool,
        image: &MetadataImage,
    ) -> Result<Opened, ErrorCode> {
        match (fetch.session_id, fetch.session_epoch) {
            (id, FINAL) => {
                self.remove(id);
                Ok(Opened {
                    session_id: 0,
                    incremental: false,
                    wanted: named(fetch, image),
                })
            }
            (id, OPEN) => {
                self.remove(id);
                let wanted = named(fetch, image);
                let session_id = self.remember(now, &wanted, by_id);
                Ok(Opened {
                    session_id,
                    incremental: false,
                    wanted,
                })
            }
            (id, epoch) => {
                let known = self
                    .sessions
                    .get(&id)
                    .ok_or(ErrorCode::FetchSessionIdNotFound)?;
                if known.by_id != by_id {
                    return Err(ErrorCode::FetchSessionTopicIdError);
                }
                self.continue_session(now, (id, epoch), fetch, image)
            }
        }
    }

    fn remember(&mut self, now: Mono, wanted: &[Wanted], by_id: bool) -> i32 {
        let has_room = self.most > 0 && wanted.len() <= MAX_KEPT_PARTITIONS;
        if wanted.is_empty() || !has_room || !wanted.iter().all(|it| it.topic.may_exist()) {
            return 0;
        }
        while self.sessions.len() >= self.most || self.kept + wanted.len() > MAX_KEPT_PARTITIONS {
            if !self.drop_idle(now) {
                return 0;
            }
        }
        let id = self.new_id();
        let mut session = Session {
            by_id,
            next_epoch: 1,
            parts: Vec::new(),
            places: FxHashMap::default(),
            turn: 0,
            last_used: now,
        };
        for wanted in wanted {
            session.put(wanted.clone());
        }
        self.kept += session.parts.len();
        let replaced = self.sessions.insert(id, session);
        assert!(replaced.is_none(), "two clients have fetch session {id}");
        assert!(
            self.sessions.len() <= self.most,
            "more fetch sessions than slots"
        );
        id
    }

    /// Their number and size, if that has changed since the last call.
    pub(crate) fn take_change(&mut self) -> Option<Observation> {
        // Lists and maps have spare room.
        const PARTITION_BYTES: usize = size_of::<(Known, TopicKey, i32, usize)>() * 3 / 2;
        let (count, kept) = (self.sessions.len(), self.kept);
        (std::mem::replace(&mut self.reported, (count, kept)) != (count, kept)).then(|| {
            let bytes = tree_bytes::<Session>(count) + kept * PARTITION_BYTES;
            Observation::Sessions { count, bytes }
        })
    }

    fn remove(&mut self, id: i32) -> Option<Session> {
        (self.sessions.remove(&id)).inspect(|it| self.kept -= it.parts.len())
    }

    /// Makes room by the session that was not used for longest, if that is long enough.
    fn drop_idle(&mut self, now: Mono) -> bool {
        let oldest = self
            .sessions
            .iter()
            .min_by_key(|(_, session)| session.last_used);
        let idle = oldest.filter(|(_, session)| now.since(session.last_used) >= IDLE_AFTER);
        let idle = idle.map(|(id, _)| *id);
        idle.is_some_and(|id| self.remove(id).is_some())
    }

    fn continue_session(
        &mut self,
        now: Mono,
        (id, epoch): (i32, i32),
        fetch: &FetchRequest<'_>,
        image: &MetadataImage,
    ) -> Result<Opened, ErrorCode> {
        let session = self
            .sessions
            .get_mut(&id)
            .ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.next_epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        session.next_epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
        session.last_used = now;
        self.kept -= session.parts.len();
        let may_be_kept = session.change(fetch);
        self.kept += session.parts.len();
        assert_eq!(
            session.places.len(),
            session.parts.len(),
            "each partition of a session has one place"
        );
        if fetch.topics.len() > 0 {
            while self.kept > MAX_KEPT_PARTITIONS && self.drop_idle(now) {}
            if !may_be_kept || self.kept > MAX_KEPT_PARTITIONS {
                // Its client begins anew.
                self.remove(id);
            }
        }
        let session = self
            .sessions
            .get_mut(&id)
            .ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let mut wanted: Vec<Wanted> = session
            .parts
            .iter()
            .map(|known| known.wanted.clone())
            .collect();
        if !wanted.is_empty() {
            session.turn = (session.turn + 1) % wanted.len();
            wanted.rotate_left(session.turn);
        }
        for wanted in &mut wanted {
            wanted.resolve(image);
        }
        Ok(Opened {
            session_id: id,
            incremental: true,
            wanted,
        })
    }

    /// Notes what a partition is answered with; true when that is news to the client.
    pub(super) fn note(&mut self, session_id: i32, wanted: &Wanted, found: &FetchedPart) -> bool {
        let known = self
            .sessions
            .get_mut(&session_id)
            .and_then(|session| session.known(wanted));
        // The fetch has no session, or the session has changed meanwhile.
        let Some(known) = known else { return true };
        let moved =
            known.high_watermark != found.high_watermark || known.log_start != found.log_start;
        // Clients take no high watermark from an answer with an error: it is news to them afterwards.
        known.high_watermark = if found.error.is_none() {
            found.high_watermark
        } else {
            Offset(-1)
        };
        known.log_start = found.log_start;
        moved || found.bytes > 0 || !found.error.is_none() || found.diverging.is_some()
    }
}

impl Session {
    /// Takes partitions in and out, as an incremental request asks; `false` for names that are not kept.
    fn change(&mut self, fetch: &FetchRequest<'_>) -> bool {
        for topic in fetch.topics.clone() {
            let key = TopicKey::of(topic.topic);
            if !key.may_exist() {
                return false;
            }
            for partition in topic.partitions {
                self.put(Wanted::new(key.clone(), &partition));
            }
        }
        for topic in fetch.forgotten_topics.clone() {
            let key = TopicKey::of(topic.topic);
            for partition in topic.partitions {
                self.forget(&key, partition);
            }
        }
        true
    }

    fn put(&mut self, wanted: Wanted) {
        let key = (wanted.topic.clone(), wanted.index.0);
        match self
            .places
            .get(&key)
            .and_then(|place| self.parts.get_mut(*place))
        {
            Some(known) => known.wanted = wanted,
            None => {
                self.places.insert(key, self.parts.len());
                self.parts.push(Known {
                    wanted,
                    high_watermark: Offset(-1),
                    log_start: Offset(-1),
                });
            }
        }
    }

    fn forget(&mut self, topic: &TopicKey, index: PartitionIndex) {
        let Some(place) = self.places.remove(&(topic.clone(), index.0)) else {
            // A client may forget a partition that it never named.
            return;
        };
        self.parts.swap_remove(place);
        if let Some(moved) = self.parts.get(place) {
            self.places
                .insert((moved.wanted.topic.clone(), moved.wanted.index.0), place);
        }
    }

    fn known(&mut self, wanted: &Wanted) -> Option<&mut Known> {
        let place = self.places.get(&(wanted.topic.clone(), wanted.index.0))?;
        self.parts.get_mut(*place)
    }
}

/// The partitions that a request names itself. The last word about one counts, as in Kafka.
fn named(fetch: &FetchRequest<'_>, image: &MetadataImage) -> Vec<Wanted> {
    let mut wanted: Vec<Wanted> = Vec::new();
    let mut places = FxHashMap::default();
    for topic in fetch.topics.clone() {
        let key = TopicKey::of(topic.topic);
        for partition in topic.partitions {
            let mut part = Wanted::new(key.clone(), &partition);
            part.resolve(image);
            let place = part
                .partition
                .map(|partition| *places.entry(partition).or_insert(wanted.len()));
            match place.and_then(|place| wanted.get_mut(place)) {
                Some(known) => *known = part,
                None => wanted.push(part),
            }
        }
    }
    wanted
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use chronik_protocol::messages::{self, StrBytes, TopicName, fetch_request};

    use super::*;

    fn body(session: (i32, i32), topic: Option<&'static str>, version: i16) -> Bytes {
        let mut request = messages::FetchRequest::default();
        (request.session_id, request.session_epoch) = session;
        if let Some(name) = topic {
            let mut topic = fetch_request::FetchTopic::default();
            topic.topic = TopicName(StrBytes::from_static_str(name));
            topic.partitions = vec![fetch_request::FetchPartition::default()];
            request.topics.push(topic);
        }
        messages::encode_body(version, &request).unwrap()
    }

    #[test]
    fn only_sessions_that_are_not_used_give_way() {
        let image = MetadataImage::default();
        let mut sessions = FetchSessions::new(1, 2);
        let mut open = |at_s: i64, session: (i32, i32)| {
            let topic = (session.1 == OPEN).then_some("t");
            let body = body(session, topic, 12);
            let fetch = FetchRequest::decode(&body, 12).unwrap();
            let opened = sessions.open(Mono(0).plus_ms(at_s * 1_000), &fetch, false, &image);
            opened.map(|opened| opened.session_id)
        };
        let first = open(0, (0, OPEN)).unwrap();
        let second = open(0, (0, OPEN)).unwrap();
        assert!(first > 0 && second > 0);
        assert_eq!(open(100, (0, OPEN)), Ok(0), "both are in use");
        assert_eq!(open(100, (first, 1)), Ok(first));
        let third = open(120, (0, OPEN)).unwrap();
        assert!(third > 0);
        assert_eq!(
            open(121, (second, 1)),
            Err(ErrorCode::FetchSessionIdNotFound)
        );
        assert_eq!(open(121, (first, 2)), Ok(first));
    }

    #[test]
    fn a_session_opened_by_name_is_not_continued_by_id() {
        let image = MetadataImage::default();
        let mut sessions = FetchSessions::new(1, 10);
        let opening = body((0, OPEN), Some("t"), 12);
        let fetch = FetchRequest::decode(&opening, 12).unwrap();
        let id = sessions
            .open(Mono(0), &fetch, false, &image)
            .unwrap()
            .session_id;
        assert_ne!(id, 0);
        let by_id = body((id, 1), None, 13);
        let fetch = FetchRequest::decode(&by_id, 13).unwrap();
        let refused = sessions.open(Mono(0), &fetch, true, &image).err();
        assert_eq!(refused, Some(ErrorCode::FetchSessionTopicIdError));
        let by_name = body((id, 1), None, 12);
        let fetch = FetchRequest::decode(&by_name, 12).unwrap();
        assert!(
            sessions
                .open(Mono(0), &fetch, false, &image)
                .unwrap()
                .incremental
        );
    }
}
