//! One fetch session (KIP-227): a client names its partitions once and then only what changed.

use std::sync::Arc;

use chronik_controller::{MetadataImage, TopicImage};
use chronik_messages::FetchedPart;
use chronik_model::{
    ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName, TopicPartition,
};
use chronik_protocol::TopicRef;
use chronik_protocol::fetch::{FetchPartition, FetchRequest};
use rustc_hash::FxHashMap;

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
    pub(super) fn may_exist(&self) -> bool {
        match self {
            Self::Name(name) => name.len() <= TopicName::MAX_BYTES,
            Self::Id(_) => true,
        }
    }

    fn find<'a>(&self, image: &'a MetadataImage) -> Result<&'a Arc<TopicImage>, ErrorCode> {
        match self {
            Self::Name(name) => image
                .topic_by_name(name)
                .ok_or(ErrorCode::UnknownTopicOrPartition),
            Self::Id(id) => image.topic(*id).ok_or(ErrorCode::UnknownTopicId),
        }
    }
}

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
    /// Where its session had it when the Fetch began.
    place: usize,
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
            place: 0,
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
            place: 0,
        }
    }
}

/// Looks a topic up once for its partitions that follow each other.
struct Topics<'a> {
    image: &'a MetadataImage,
    last: Option<(TopicKey, Result<&'a Arc<TopicImage>, ErrorCode>)>,
}

impl<'a> Topics<'a> {
    const fn new(image: &'a MetadataImage) -> Self {
        Self { image, last: None }
    }

    /// Finds the partition in the metadata of now.
    fn resolve(&mut self, wanted: Wanted) -> Wanted {
        self.last.take_if(|(key, _)| *key != wanted.topic);
        let look_up = || (wanted.topic.clone(), wanted.topic.find(self.image));
        let topic = self.last.get_or_insert_with(look_up).1;
        let known = topic.ok().filter(|it| it.partition(wanted.index).is_some());
        Wanted {
            partition: known.map(|it| TopicPartition {
                topic_id: it.id,
                partition: wanted.index,
            }),
            error: topic.err().unwrap_or(ErrorCode::UnknownTopicOrPartition),
            ..wanted
        }
    }
}

/// The partitions that a consumer has named, and what it was last told of each.
#[derive(Debug)]
pub(super) struct Session {
    /// Whether it was opened by a version that names topics by id; others can not continue it.
    by_id: bool,
    /// Epoch that the next request must carry.
    next_epoch: i32,
    parts: Vec<Known>,
    places: FxHashMap<(TopicKey, i32), usize>,
    /// The next answer begins behind this place, so that no partition starves behind busy ones.
    turn: usize,
}

#[derive(Debug)]
struct Known {
    wanted: Wanted,
    high_watermark: Offset,
    log_start: Offset,
}

impl Session {
    /// About what a partition takes. Lists and maps have spare room.
    pub(super) const PARTITION_BYTES: usize = size_of::<(Known, TopicKey, i32, usize)>() * 3 / 2;

    pub(super) fn new(by_id: bool) -> Self {
        Self {
            by_id,
            next_epoch: 1,
            parts: Vec::new(),
            places: FxHashMap::default(),
            turn: 0,
        }
    }

    /// Takes the partitions of the Fetch that opens it.
    pub(super) fn fill(&mut self, wanted: &[Wanted]) {
        self.parts.reserve_exact(wanted.len());
        wanted.iter().for_each(|it| self.put(it.clone()));
    }

    pub(super) const fn len(&self) -> usize {
        self.parts.len()
    }

    /// All partitions for the next answer, which begins one further on than the last.
    pub(super) fn wanted(&mut self, image: &MetadataImage) -> Vec<Wanted> {
        self.turn = (self.turn + 1) % self.parts.len().max(1);
        let places = self.parts.iter().enumerate();
        let places = places.clone().skip(self.turn).chain(places.take(self.turn));
        let mut topics = Topics::new(image);
        let wanted = places.map(|(place, known)| {
            let wanted = known.wanted.clone();
            topics.resolve(Wanted { place, ..wanted })
        });
        wanted.collect()
    }

    /// This partition has had the first records of an answer. So the partitions that have a backlog take turns in that.
    pub(super) fn note_first(&mut self, wanted: &Wanted) {
        self.turn = self.place_of(wanted).unwrap_or(self.turn);
    }

    /// Notes what a partition is answered with; true when that is news to the client.
    pub(super) fn note(&mut self, wanted: &Wanted, found: &FetchedPart) -> bool {
        // The session has changed meanwhile.
        let Some(known) = self.place_of(wanted).and_then(|it| self.parts.get_mut(it)) else {
            return true;
        };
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

    /// Takes partitions in and out, as an incremental request asks; `false` for names that are not kept.
    ///
    /// # Errors
    /// The request is not the next one of this session.
    pub(super) fn change(
        &mut self,
        fetch: &FetchRequest<'_>,
        by_id: bool,
    ) -> Result<bool, ErrorCode> {
        if self.by_id != by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        if self.next_epoch != fetch.session_epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        self.next_epoch = self.next_epoch.checked_add(1).unwrap_or(1);
        for topic in fetch.topics.clone() {
            let key = TopicKey::of(topic.topic);
            if !key.may_exist() {
                return Ok(false);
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
        assert_eq!(
            self.places.len(),
            self.parts.len(),
            "each partition has one place"
        );
        Ok(true)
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

    fn place_of(&self, wanted: &Wanted) -> Option<usize> {
        let there = self.parts.get(wanted.place).map(|it| &it.wanted);
        match there.is_some_and(|it| it.index == wanted.index && it.topic == wanted.topic) {
            true => Some(wanted.place),
            false => self
                .places
                .get(&(wanted.topic.clone(), wanted.index.0))
                .copied(),
        }
    }
}

/// The partitions that a request names itself. The last word about one counts, as in Kafka.
pub(super) fn named(fetch: &FetchRequest<'_>, image: &MetadataImage) -> Vec<Wanted> {
    let mut wanted: Vec<Wanted> = Vec::new();
    let (mut places, mut topics) = (FxHashMap::default(), Topics::new(image));
    for topic in fetch.topics.clone() {
        let key = TopicKey::of(topic.topic);
        for partition in topic.partitions {
            let part = topics.resolve(Wanted::new(key.clone(), &partition));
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
    use super::*;

    #[test]
    fn partitions_with_a_backlog_take_turns_among_many_idle_ones() {
        let partition = |index| {
            let (topic_id, partition) = (TopicId::ZERO, PartitionIndex(index));
            Wanted::answered(TopicPartition {
                topic_id,
                partition,
            })
        };
        let mut session = Session::new(true);
        session.fill(&Vec::from_iter((0..500).map(partition)));
        let served = [(); 4].map(|()| {
            let wanted = session.wanted(&MetadataImage::default());
            let first = wanted.iter().find(|it| (100..103).contains(&it.index.0));
            session.note_first(first.unwrap());
            first.unwrap().index.0
        });
        assert_eq!(served, [100, 101, 102, 100]);
    }
}
