//! The consumer: it reads partitions from positions on, one Fetch at a time, with or without a session.
//! Members of groups, standalone consumers and scanners all read with it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use chronik_model::ErrorCode;
use chronik_model::compression::Decompressor;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::fetch_request::ForgottenTopic;
use chronik_protocol::messages::fetch_response::PartitionData;
use chronik_protocol::messages::{FetchRequest, topic_id, uuid};

use super::api::is_among;
use super::catalog::Partition;
use super::requests::{self, FIRST_BY_ID};
use super::script::{Call, Client};
use super::values::read_records;
use crate::actor::Link;
use crate::history::{Fact, Reader, Value};

/// How far a partition is read.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cursor {
    reader: Reader,
    /// The next offset; none until it is known where to begin.
    pub(super) position: Option<i64>,
    /// The last one that came, or -1.
    pub(super) high_watermark: i64,
}

/// The records of one partition with their offsets, or why it gave none.
pub(super) type Polled = Result<Vec<(i64, Value)>, ErrorCode>;

#[derive(Debug)]
struct Session {
    link: Link,
    id: i32,
    epoch: i32,
    /// The positions that the broker knows.
    told: Vec<(Partition, i64)>,
}

/// Other tasks may assign and seek while it fetches.
#[derive(Debug)]
pub(super) struct Consumer {
    pub(super) version: i16,
    pub(super) cursors: RefCell<BTreeMap<Partition, Cursor>>,
    /// A Fetch without partitions.
    template: FetchRequest,
    partition_bytes: i32,
    has_session: bool,
    session: RefCell<Option<Session>>,
    is_fetching: Cell<bool>,
    /// Counts all seeks, so that none is taken for another.
    seeks: Cell<u32>,
    scratch: RefCell<Decompressor>,
}

impl Consumer {
    /// One that reads everything as fast as it can.
    pub(super) fn greedy(client: &Client) -> Self {
        Self {
            version: client.version(ApiKey::Fetch).max(FIRST_BY_ID),
            cursors: RefCell::default(),
            template: FetchRequest::default().with_min_bytes(1),
            partition_bytes: 1 << 20,
            has_session: false,
            session: RefCell::default(),
            is_fetching: Cell::new(false),
            seeks: Cell::new(0),
            scratch: RefCell::new(Decompressor::new()),
        }
    }

    /// One that draws its options.
    pub(super) fn draw(client: &mut Client) -> Self {
        let (version, dice) = (client.version(ApiKey::Fetch), &mut client.dice);
        Self {
            version,
            template: FetchRequest::default()
                .with_max_wait_ms(dice.pick(&[0, 20, 100, 500]))
                .with_min_bytes(dice.pick(&[0, 1, 1, 1, 1_000]))
                .with_max_bytes(dice.pick(&[1, 2_000, 50 << 20, 50 << 20]))
                .with_isolation_level(dice.pick(&[0, 0, 1])),
            partition_bytes: dice.pick(&[1, 1_000, 1 << 20, 1 << 20]),
            has_session: version >= FIRST_WITH_SESSIONS && dice.chance(50),
            ..Self::greedy(client)
        }
    }

    /// Reads these partitions from now on, and no others. New ones have no position.
    pub(super) fn assign(&self, partitions: &[Partition], reader: Reader) {
        self.retain(|it| partitions.contains(&it));
        let cursor = Cursor {
            reader,
            position: None,
            high_watermark: -1,
        };
        for it in partitions {
            self.cursors.borrow_mut().entry(*it).or_insert(cursor);
        }
    }

    pub(super) fn retain(&self, stays: impl Fn(Partition) -> bool) {
        self.cursors.borrow_mut().retain(|it, _| stays(*it));
    }

    pub(super) fn assigned(&self) -> Vec<Partition> {
        self.cursors.borrow().keys().copied().collect()
    }

    pub(super) fn without_position(&self) -> Vec<Partition> {
        let cursors = self.cursors.borrow();
        let lacking = cursors.iter().filter(|(_, it)| it.position.is_none());
        lacking.map(|(it, _)| *it).collect()
    }

    pub(super) fn positions(&self) -> Vec<(Partition, i64)> {
        let known = |(it, cursor): (&Partition, &Cursor)| Some((*it, cursor.position?));
        self.cursors.borrow().iter().filter_map(known).collect()
    }

    /// Goes on elsewhere: what was read before has nothing to do with what is read then.
    pub(super) fn seek(&self, partition: Partition, position: Option<i64>) {
        self.seeks.update(|it| it + 1);
        if let Some(cursor) = self.cursors.borrow_mut().get_mut(&partition) {
            cursor.position = position;
            if let Reader::Assigned { seek } = &mut cursor.reader {
                *seek = self.seeks.get();
            }
        }
    }

    /// Fetches the partitions that one broker leads, and notes what comes. `None` if nothing was asked or answered.
    pub(super) async fn poll(
        &self,
        client: &mut Client,
        call: &Call,
    ) -> Option<Vec<(Partition, Polled)>> {
        let link = client.connect(call).await?;
        let mut told = self.positions();
        told.retain(|(it, _)| client.catalog().leader(*it) == Some(client.broker));
        if told.is_empty() || self.is_fetching.replace(true) {
            return None;
        }
        let (before, request) = (
            self.cursors.borrow().clone(),
            self.request(client, link, &told),
        );
        let call = call.clone().version(self.version).waiting(WAIT_MS);
        let reply = client.exchange(&call, &request).await;
        self.is_fetching.set(false);
        let reply = reply?;
        if reply.error_code != 0 && !is_among(reply.error_code, &SESSION_ERRORS) {
            client.complain(format!("Fetch answers with error {}", reply.error_code));
        }
        // The id is 0 if the broker has no room for a session.
        let (id, epoch) = (reply.session_id, request.session_epoch + 1);
        let mut keeps_session = self.has_session && reply.error_code == 0 && id != 0;
        let mut polled = Vec::new();
        for topic in &reply.responses {
            let is_of_topic =
                |it: &Partition| it.id == topic_id(topic.topic_id) || it.name() == topic.topic;
            for data in &topic.partitions {
                let mut asked = told.iter().map(|it| it.0).filter(is_of_topic);
                let Some(partition) = asked.find(|it| it.index == data.partition_index) else {
                    client.complain("Fetch answers with a partition that nobody asked for");
                    continue;
                };
                // The session has the old epoch.
                keeps_session &= !is_among(data.error_code, &OTHER_EPOCH);
                let taken = self.take(client, partition, before[&partition], data);
                polled.extend(taken.map(|it| (partition, it)));
            }
        }
        let session = Session {
            link,
            id,
            epoch,
            told,
        };
        self.session.replace(keeps_session.then_some(session));
        Some(polled)
    }

    /// Within a session it names only what has changed.
    fn request(&self, client: &Client, link: Link, wanted: &[(Partition, i64)]) -> FetchRequest {
        let (mut request, mut named) = (self.template.clone(), wanted.to_vec());
        if let Some(session) = self.session.take().filter(|it| it.link == link) {
            (request.session_id, request.session_epoch) = (session.id, session.epoch);
            named.retain(|it| !session.told.contains(it));
            let mut gone: Vec<_> = session.told.iter().map(|it| it.0).collect();
            gone.retain(|gone| wanted.iter().all(|it| it.0 != *gone));
            request.forgotten_topics_data = requests::indexes_by_topic(&gone, |it, indexes| {
                let topic = ForgottenTopic::default().with_partitions(indexes);
                topic.with_topic(it.name()).with_topic_id(uuid(it.id))
            });
        } else if self.has_session {
            request.session_epoch = 0;
        }
        let epoch = |it| client.catalog().leader_epoch(it);
        request.with_topics(requests::fetch_all(&named, self.partition_bytes, epoch).topics)
    }

    fn take(
        &self,
        client: &mut Client,
        partition: Partition,
        before: Cursor,
        data: &PartitionData,
    ) -> Option<Polled> {
        let mut cursors = self.cursors.borrow_mut();
        let (cursor, position) = (cursors.get_mut(&partition)?, before.position?);
        // A position that has changed meanwhile makes the answer worthless.
        if (cursor.position, cursor.reader) != (before.position, before.reader) {
            return None;
        }
        let (place, code) = (partition.place(), data.error_code);
        if code != 0 {
            let what = format!("Fetch answers with error {code} for {place}");
            if code == ErrorCode::OffsetOutOfRange.code() {
                let asked = client.asked;
                client.note(Fact::OutOfRange {
                    place,
                    asked,
                    position,
                });
            }
            if is_among(code, &ELSEWHERE) || is_among(code, &OTHER_EPOCH) {
                client.refresh_soon();
            } else if !is_among(code, &UNREADABLE) {
                client.complain(&what);
            }
            client.set_trouble(what);
            return ErrorCode::from_code(code).map(Err);
        }
        let bytes = data.records.as_deref().unwrap_or_default();
        let found = read_records(bytes, position, &mut self.scratch.borrow_mut());
        let complain = |what| client.complain(format!("{what}, in {place}"));
        let found = found.map_err(complain).ok()?;
        if cursor.high_watermark != data.high_watermark || !found.records.is_empty() {
            client.note(Fact::Read {
                reader: cursor.reader,
                place,
                asked: client.asked,
                position,
                records: found.records.clone(),
                high_watermark: data.high_watermark,
                log_start: data.log_start_offset,
            });
        }
        cursor.high_watermark = data.high_watermark;
        cursor.position = found.next_offset.max(Some(position));
        Some(Ok(found.records))
    }
}

const FIRST_WITH_SESSIONS: i16 = 7;
/// A Fetch may take so much longer than other requests.
const WAIT_MS: u64 = 4_000;
const SESSION_ERRORS: [ErrorCode; 3] = [
    ErrorCode::FetchSessionIdNotFound,
    ErrorCode::InvalidFetchSessionEpoch,
    ErrorCode::FetchSessionTopicIdError,
];
const ELSEWHERE: [ErrorCode; 4] = [
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::UnknownTopicId,
    ErrorCode::InconsistentTopicId,
];
const OTHER_EPOCH: [ErrorCode; 2] = [ErrorCode::FencedLeaderEpoch, ErrorCode::UnknownLeaderEpoch];
const UNREADABLE: [ErrorCode; 6] = [
    ErrorCode::OffsetOutOfRange,
    ErrorCode::UnknownServerError,
    ErrorCode::CorruptMessage,
    ErrorCode::RequestTimedOut,
    ErrorCode::KafkaStorageError,
    ErrorCode::OffsetNotAvailable,
];
