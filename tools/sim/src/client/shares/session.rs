//! ShareFetch and ShareAcknowledge, with what a single answer has to keep.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;

use chronik_model::ErrorCode;
use chronik_model::batch::{batches, records};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_protocol::share::{
    AcknowledgementBatch, CLOSING_EPOCH, FetchedPartition, ForgottenTopic, OPENING_EPOCH,
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
    SharePartition, ShareTopic,
};
use rustc_hash::FxBuildHasher;

use super::member::Member;
use super::transactional;
use crate::actor::BrokerId;
use crate::client::api::is_among;
use crate::client::connection::{Channel, Ticket};
use crate::client::group::group_name;
use crate::client::script::{Call, Client};
use crate::client::values::read_value;
use crate::history::{Acquired, End, Lent, OpId, Place, ShareAnswer, ShareAsk, ShareFact, Verdict};

/// The acknowledgements of each partition, by offset.
pub(super) type Acks = BTreeMap<Place, Vec<(i64, Verdict)>>;

/// A share session at one broker.
#[derive(Debug, Default)]
pub(super) struct Session {
    number: u32,
    /// That of the next request.
    pub(super) epoch: i32,
    places: BTreeSet<Place>,
}

/// What one request is to do.
#[derive(Debug)]
pub(super) struct Wish {
    pub(super) broker: BrokerId,
    pub(super) acks: Acks,
    /// `None` makes it a ShareAcknowledge.
    pub(super) fetch: Option<Fetch>,
    pub(super) closes: bool,
    /// Whether it takes the second connection.
    pub(super) is_on_second_connection: bool,
    /// Whether it has the epoch of the request before.
    pub(super) repeats: bool,
}

/// The bounds of a ShareFetch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fetch {
    pub(super) wait_ms: u16,
    pub(super) max_records: u16,
    pub(super) max_bytes: i32,
    /// Whether it acquires with `record_limit`. Version 1 always does.
    pub(super) is_exact: bool,
}

/// A request that is on its way.
#[derive(Debug)]
pub(super) struct Pending {
    op: OpId,
    ticket: Ticket,
    wish: Wish,
    fetches: Vec<Place>,
}

/// The answer to either request: its error, and its partitions.
type Response = (i16, BTreeMap<Place, FetchedPartition>);

impl Wish {
    /// A ShareAcknowledge without acknowledgements.
    pub(super) const fn at(broker: BrokerId) -> Self {
        Self {
            broker,
            acks: Acks::new(),
            fetch: None,
            closes: false,
            is_on_second_connection: false,
            repeats: false,
        }
    }

    fn renews(&self) -> bool {
        let mut acks = self.acks.values().flatten();
        acks.any(|(_, verdict)| *verdict == Verdict::Renew)
    }
}

impl Member<'_> {
    /// Sends a request and waits for its answer. What it acquires is in `held` then.
    pub(super) async fn exchange(&mut self, client: &mut Client, wish: Wish) {
        if let Some(pending) = self.send(client, wish).await {
            self.receive(client, pending).await;
        }
    }

    /// Only a fetch opens a session, and it leaves its acknowledgements out then.
    pub(super) async fn send(&mut self, client: &mut Client, mut wish: Wish) -> Option<Pending> {
        let broker = wish.broker;
        self.requests += 1;
        let mut session = match self.sessions.remove(&broker) {
            Some(session) => session,
            None if wish.fetch.is_none() => return None,
            None => {
                wish.acks.clear();
                Session {
                    number: self.requests,
                    epoch: OPENING_EPOCH,
                    ..Session::default()
                }
            }
        };
        session.epoch -= i32::from(wish.repeats);
        let Some(ticket) = self.put(client, &wish, &mut session).await else {
            self.lose(broker);
            return None;
        };
        let acquires = wish.fetch.is_some() && !wish.renews();
        let fetches: Vec<_> = session
            .places
            .iter()
            .copied()
            .filter(|_| acquires)
            .collect();
        let ask = ShareAsk {
            group: self.queue.group.number,
            member: self.number,
            session: session.number,
            broker,
            is_forwarded: client.terms.may_be_forwarded(),
            acks: wish.acks.clone().into_iter().collect(),
            fetches: fetches.clone(),
        };
        let op = OpId(self.requests.into());
        client.share(ShareFact::Asks(op, ask));
        session.epoch += 1;
        self.sessions.insert(broker, session);
        Some(Pending {
            op,
            ticket,
            wish,
            fetches,
        })
    }

    pub(super) async fn receive(&mut self, client: &mut Client, pending: Pending) {
        let wish = &pending.wish;
        let response = if wish.fetch.is_some() {
            client.reply(&pending.ticket).await.map(fetched)
        } else {
            client.reply(&pending.ticket).await.map(acknowledged)
        };
        let end = match response {
            None => Ok(End::Unknown),
            Some((0, _)) if wish.repeats && !self.is_in_doubt => {
                Err("a session takes one epoch twice".to_owned())
            }
            Some((0, partitions)) => self.read(client, &pending, &partitions).map(End::Done),
            Some((code, _)) if is_among(code, &NOT_TAKEN) => Ok(End::Refused(code)),
            Some((code, _)) if is_among(code, &PASSING) => Ok(End::Unknown),
            Some((code, _)) => Err(format!("the error {code}")),
        };
        let end = end.unwrap_or_else(|what| {
            client.complain(format!("share request {}: {what}", pending.op.0));
            End::Unknown
        });
        self.is_in_doubt |= end == End::Unknown;
        match &end {
            End::Done(answer) if !wish.closes => {
                let held = self.held.entry(wish.broker).or_default();
                for Acquired { place, lent, .. } in &answer.fetched {
                    held.extend(lent.iter().map(|it| ((*place, it.offset), *it)));
                }
            }
            End::Refused(_) if wish.repeats => {
                client.share(ShareFact::Did("share-epochs-repeated"))
            }
            End::Done(_) | End::Refused(_) | End::Unknown => self.lose(wish.broker),
        }
        client.share(ShareFact::Answered(pending.op, end));
    }

    /// Its session at this broker is over.
    fn lose(&mut self, broker: BrokerId) {
        self.sessions.remove(&broker);
        self.held.remove(&broker);
        self.needs_metadata = true;
    }

    async fn put(&self, client: &mut Client, wish: &Wish, session: &mut Session) -> Option<Ticket> {
        let group_id = Some(group_name(self.queue.group.number).to_string());
        let (member_id, is_renew_ack) = (Some(self.id.clone()), wish.renews());
        let epoch = if wish.closes {
            CLOSING_EPOCH
        } else {
            session.epoch
        };
        let mut call = Call::broker(wish.broker).version(self.version);
        if wish.is_on_second_connection {
            call = call.on(Channel::Second);
        }
        let mut named = wish.acks.clone();
        let Some(fetch) = wish.fetch else {
            let request = ShareAcknowledgeRequest {
                group_id,
                member_id,
                share_session_epoch: epoch,
                is_renew_ack,
                topics: topics(&named),
            };
            return client.send(&call, &request).await;
        };
        let wanted: BTreeSet<_> = self.led_by(client, wish.broker).collect();
        for place in wanted.difference(&session.places) {
            named.entry(*place).or_default();
        }
        // A partition that is named joins the session, unless it is forgotten.
        session.places.extend(named.keys());
        let forgotten = session.places.difference(&wanted).map(|it| ForgottenTopic {
            topic_id: it.topic,
            partitions: vec![it.partition],
        });
        let mut request = ShareFetchRequest {
            group_id,
            member_id,
            share_session_epoch: epoch,
            max_bytes: 0,
            is_renew_ack,
            topics: topics(&named),
            forgotten_topics_data: forgotten.collect(),
            ..ShareFetchRequest::default()
        };
        if !is_renew_ack {
            (request.max_wait_ms, request.min_bytes) = (fetch.wait_ms.into(), 1);
            (request.max_records, request.max_bytes) = (fetch.max_records.into(), fetch.max_bytes);
            request.batch_size = request.max_records;
            request.share_acquire_mode = i8::from(fetch.is_exact && self.version > 1);
        }
        session.places = wanted;
        let call = call.waiting(fetch.wait_ms.into());
        client.send(&call, &request).await
    }

    fn read(
        &mut self,
        client: &Client,
        Pending { wish, fetches, .. }: &Pending,
        partitions: &BTreeMap<Place, FetchedPartition>,
    ) -> Result<ShareAnswer, String> {
        let mut answer = ShareAnswer::default();
        for place in wish.acks.keys() {
            let told = partitions.get(place).map(|it| it.acknowledge_error_code);
            answer.acks.push(match told {
                Some(0) => End::Done(()),
                Some(code) if is_among(code, &NOT_HELD) => End::Refused(code),
                Some(code) if is_among(code, &PASSING) || is_among(code, &NOT_READ) => End::Unknown,
                _ => return Err(format!("the acknowledgements of {place} get {told:?}")),
            });
        }
        for (place, told) in partitions {
            if told.error_code != 0 && !is_among(told.error_code, &NOT_READ) {
                return Err(format!("{place} gets the error {}", told.error_code));
            }
            let may_acquire = told.error_code == 0 && fetches.contains(place);
            if !may_acquire && !told.acquired_records.is_empty() {
                return Err(format!("records of {place} are acquired unasked"));
            }
            self.needs_metadata |= told.error_code != 0;
        }
        for place in fetches {
            let told = partitions.get(place);
            if told.is_none_or(|it| it.error_code == 0) {
                answer.fetched.push(Acquired {
                    place: *place,
                    part: client.catalog().by_id(*place).and_then(transactional),
                    lent: told.map(lent).transpose()?.unwrap_or_default(),
                });
            }
        }
        let lent = answer.fetched.iter().flat_map(|it| &it.lent);
        let count = lent.filter(|it| it.value.is_some()).count();
        match wish.fetch.filter(|it| it.is_exact || self.version == 1) {
            Some(Fetch { max_records, .. }) if count > max_records.into() => {
                Err(format!("{count} records with a limit of {max_records}"))
            }
            Some(_) | None => Ok(answer),
        }
    }
}

/// Every acquired offset has to lie in a batch of records that came along.
fn lent(told: &FetchedPartition) -> Result<Vec<Lent>, String> {
    let offsets = offsets_in(&told.records).map_err(|it| format!("a fetched batch: {it}"))?;
    let mut lent: Vec<Lent> = Vec::new();
    for range in &told.acquired_records {
        for offset in range.first_offset..=range.last_offset {
            let is_next = lent.last().is_none_or(|it| it.offset < offset);
            let Some(found) = offsets.get(&offset).filter(|_| is_next) else {
                return Err(format!(
                    "{offset} of {range:?} is out of order, or in no batch"
                ));
            };
            let count = range.delivery_count;
            lent.push(Lent { count, ..*found });
        }
    }
    Ok(lent)
}

/// What these batches have at each offset. The counts are 0.
fn offsets_in(bytes: &[u8]) -> Result<BTreeMap<i64, Lent>, Box<dyn std::error::Error>> {
    let (mut scratch, mut offsets) = (Decompressor::new(), BTreeMap::new());
    for batch in batches(bytes) {
        let batch = batch?;
        let header = batch.header();
        if header.is_control() {
            continue;
        }
        batch.check_crc()?;
        let gap = |offset| Lent {
            offset,
            count: 0,
            value: None,
            epoch: header.leader_epoch().0,
            timestamp_ms: None,
            key: None,
        };
        let span = header.base_offset().0..header.next_offset().0;
        offsets.extend(span.map(|offset| (offset, gap(offset))));
        for record in records(&batch, &mut scratch, DecompressLimits::default())? {
            let record = record?;
            let value = record.value.and_then(read_value);
            let found = Lent {
                value: Some(value.ok_or("nobody wrote one of its values")?),
                timestamp_ms: Some(record.timestamp),
                key: record.key.map(|it| FxBuildHasher.hash_one(it)),
                ..gap(record.offset.0)
            };
            offsets.insert(found.offset, found);
        }
    }
    Ok(offsets)
}

/// Neighbours make one batch, which has a single type if they agree.
fn topics(acks: &Acks) -> Vec<ShareTopic> {
    let batch = |run: &[(i64, Verdict)]| {
        let mut types: Vec<_> = run.iter().map(|(_, verdict)| *verdict as i8).collect();
        if types.iter().all(|it| *it == types[0]) {
            types.truncate(1);
        }
        AcknowledgementBatch {
            first_offset: run[0].0,
            last_offset: run[run.len() - 1].0,
            acknowledge_types: types,
        }
    };
    let mut topics: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (place, acks) in acks {
        topics.entry(place.topic).or_default().push(SharePartition {
            partition_index: place.partition,
            acknowledgement_batches: acks.chunk_by(|a, b| a.0 + 1 == b.0).map(batch).collect(),
        });
    }
    let topic = |(topic_id, partitions)| ShareTopic {
        topic_id,
        partitions,
    };
    topics.into_iter().map(topic).collect()
}

fn fetched(response: ShareFetchResponse) -> Response {
    let partitions = response.responses.into_iter().flat_map(|it| {
        let topic = it.topic_id;
        it.partitions.into_iter().map(move |told| {
            let partition = told.partition_index;
            (Place { topic, partition }, told)
        })
    });
    (response.error_code, partitions.collect())
}

fn acknowledged(response: ShareAcknowledgeResponse) -> Response {
    let partitions = response.responses.into_iter().flat_map(|it| {
        let topic = it.topic_id;
        it.partitions.into_iter().map(move |told| {
            let partition = told.partition_index;
            let told = FetchedPartition {
                acknowledge_error_code: told.error_code,
                ..FetchedPartition::default()
            };
            (Place { topic, partition }, told)
        })
    });
    (response.error_code, partitions.collect())
}

/// Errors of a whole request that has done nothing.
const NOT_TAKEN: [ErrorCode; 3] = [
    ErrorCode::ShareSessionNotFound,
    ErrorCode::InvalidShareSessionEpoch,
    ErrorCode::UnsupportedVersion,
];
/// Errors of acknowledgements for records that the member does not hold. The second is for those beyond all that are acquired.
const NOT_HELD: [ErrorCode; 2] = [ErrorCode::InvalidRecordState, ErrorCode::InvalidRequest];
/// Errors that leave it open whether acknowledgements count.
const PASSING: [ErrorCode; 3] = [
    ErrorCode::RequestTimedOut,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::UnknownServerError,
];
/// The errors of a fetched partition that Java's consumer expects.
const NOT_READ: [ErrorCode; 8] = [
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::KafkaStorageError,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::UnknownServerError,
    ErrorCode::CorruptMessage,
];
