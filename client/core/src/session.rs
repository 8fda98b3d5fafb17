//! Fetch sessions (KIP-227).

use chronik_model::ErrorCode;
use chronik_protocol::messages::fetch_request::ForgottenTopic;
use chronik_protocol::messages::{self, FetchRequest};

use crate::calls::{
    FetchAnswer, FetchOptions, FetchPosition, FetchedRecords, PartitionName, fetch_naming,
    wire_name,
};
use crate::{BrokerVersions, TypedCall};

/// The Fetches of one connection. After the first request only changes travel, so an answer lacks the partitions without news.
#[derive(Debug, Default)]
pub struct FetchSession {
    /// 0 while the broker has given none.
    id: i32,
    epoch: i32,
    /// What the broker believes is wanted, sorted.
    told: Vec<FetchPosition>,
    /// The last partition that had records. A full request begins behind it, so that none starves.
    last_served: Option<PartitionName>,
}

impl FetchSession {
    /// The next Fetch. `wants` is sorted.
    pub fn fetch(
        &self,
        broker: &BrokerVersions,
        options: FetchOptions,
        wants: &[FetchPosition],
    ) -> TypedCall<FetchRequest, FetchAnswer> {
        let mut call = fetch_naming(options, wants, &self.changes(wants));
        if broker.highest::<FetchRequest>(call.versions) >= Some(FIRST_WITH_SESSIONS) {
            call.request.session_id = self.id;
            call.request.session_epoch = self.epoch;
            call.request.forgotten_topics_data = self.forgotten(wants);
        }
        call
    }

    /// Takes the answer to the Fetch for these positions. Returns false if the broker has lost the session: the next Fetch opens another.
    pub fn advance(&mut self, answer: &FetchAnswer, wants: Vec<FetchPosition>) -> bool {
        let is_lost = SESSION_ERRORS
            .map(ErrorCode::code)
            .contains(&answer.error_code);
        if self.id != 0 && is_lost {
            *self = Self::default();
            return false;
        }
        let answers = &answer.partitions;
        let has_records = |(_, it): &(_, &Result<FetchedRecords, _>)| {
            it.as_ref().is_ok_and(|it| !it.records.is_empty())
        };
        let served = answers.iter().filter(has_records).map(|(key, _)| key);
        if let Some(last) = served.max_by_key(|key| self.was_served(key)) {
            self.last_served = Some(last.clone());
        }
        self.note(answer.session_id, wants);
        true
    }

    /// Whether a request names this partition behind the others.
    fn was_served(&self, key: &PartitionName) -> bool {
        Some(key) <= self.last_served.as_ref()
    }

    fn changes<'a>(&self, wants: &'a [FetchPosition]) -> Vec<&'a FetchPosition> {
        let mut changes = without(wants, &self.told, |want, told| want == told);
        let served = changes.partition_point(|it| self.was_served(&it.key));
        changes.rotate_left(served);
        changes
    }

    fn forgotten(&self, wants: &[FetchPosition]) -> Vec<ForgottenTopic> {
        let gone = without(&self.told, wants, |told, want| told.id == want.id);
        let forgotten = |told: &FetchPosition| {
            ForgottenTopic::default()
                .with_topic(wire_name(&told.key.0))
                .with_topic_id(messages::uuid(told.id))
                .with_partitions(vec![told.key.1.0])
        };
        gone.into_iter().map(forgotten).collect()
    }

    /// Without an id there is no session, and the next request asks for one.
    fn note(&mut self, id: i32, wants: Vec<FetchPosition>) {
        (self.id, self.epoch, self.told) = match id {
            0 => (0, 0, Vec::new()),
            _ => (id, self.epoch.checked_add(1).unwrap_or(1), wants),
        };
    }
}

/// Those of `these` for which `others` has nothing alike of the same partition. Both are sorted, so one pass does it.
fn without<'a>(
    these: &'a [FetchPosition],
    others: &[FetchPosition],
    is_alike: fn(&FetchPosition, &FetchPosition) -> bool,
) -> Vec<&'a FetchPosition> {
    let mut others = others.iter().peekable();
    let is_alone = |want: &&FetchPosition| {
        while let Some(other) = others.next_if(|it| it.key <= want.key) {
            if other.key == want.key {
                return !is_alike(want, other);
            }
        }
        true
    };
    these.iter().filter(is_alone).collect()
}

const FIRST_WITH_SESSIONS: i16 = 7;
const SESSION_ERRORS: [ErrorCode; 3] = [
    ErrorCode::FetchSessionIdNotFound,
    ErrorCode::InvalidFetchSessionEpoch,
    ErrorCode::FetchSessionTopicIdError,
];

#[cfg(test)]
mod tests {
    use chronik_model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName};

    use super::*;

    #[test]
    fn a_session_tells_what_has_changed_and_begins_behind_the_last_served() {
        let want = |(index, offset)| FetchPosition {
            key: (TopicName::new("t").unwrap(), PartitionIndex(index)),
            id: TopicId::ZERO,
            epoch: LeaderEpoch::NONE,
            offset: Offset(offset),
            max_bytes: 1,
        };
        let mut session = FetchSession::default();
        session.note(7, [(0, 0), (1, 0), (2, 0), (4, 0), (6, 0)].map(want).into());
        session.last_served = Some(want((2, 0)).key);
        let wants = [(1, 0), (2, 9), (3, 0), (4, 0), (5, 0)].map(want);
        let changed = |session: &FetchSession| {
            Vec::from_iter(session.changes(&wants).iter().map(|it| it.key.1.0))
        };
        assert_eq!(changed(&session), [3, 5, 2]);
        let forgotten = session.forgotten(&wants).into_iter();
        assert!(forgotten.flat_map(|it| it.partitions).eq([0, 6]));
        session.note(0, wants.to_vec());
        assert_eq!(changed(&session), [3, 4, 5, 1, 2]);
    }
}
