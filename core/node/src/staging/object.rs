//! One object at its entry node: where each batch lies in it, who has loaded it, and what the frontends are told.
//!
//! An object is only the records of its batches, back to back. Their headers travel between the nodes.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_memory::Kind;
use chronik_messages::{
    FrontendId, FrontendInput, HeldBatch, HeldRequest, Message, Released, Ticket,
};
use chronik_model::checksum::crc32c;
use chronik_model::staging::{DirectCause, ObjectId, Reference, Staged};
use chronik_model::{Mono, NodeId, PartitionIndex, TopicId, TopicPartition};
use chronik_protocol::staging::{LoadAnswer, Note, Piece};
use chronik_tier::ObjectOp;

use super::Context;
use super::store::Job;

/// An object that takes no more batches.
#[derive(Debug)]
pub(super) struct Object {
    pub(super) id: ObjectId,
    /// Its requests wait no longer than this.
    pub(super) deadline: Mono,
    /// The other replicas, once they have been asked. Each has its answer if that has come.
    pub(super) answers: Option<BTreeMap<NodeId, Option<LoadAnswer>>>,
    /// Empty once they are released.
    requests: Vec<Ticket>,
    /// In the order of their positions. Empty after the release.
    places: Vec<Place>,
}

#[derive(Debug)]
struct Place {
    /// An index into the requests.
    request: usize,
    batch: HeldBatch,
    /// The other replicas in sync.
    readers: Vec<NodeId>,
    /// This node is a follower in sync, so the leader is going to push the batch here.
    is_followed: bool,
    position: u32,
}

impl Object {
    /// The batches of one set of replicas lie together, so that each reader needs few requests (rule Z2).
    pub(super) fn new(
        cx: &Context<'_>,
        id: ObjectId,
        deadline: Mono,
        requests: Vec<HeldRequest>,
    ) -> Self {
        let (own, tickets) = (
            cx.view.node_id,
            requests.iter().map(|it| it.ticket).collect(),
        );
        let numbered = requests.into_iter().enumerate();
        let batches =
            numbered.flat_map(|(number, it)| it.batches.into_iter().map(move |it| (number, it)));
        let places = batches.filter_map(|(request, batch)| {
            let state = cx.view.image.partition(batch.partition)?;
            let mut readers = Vec::from_iter(state.isr.iter().copied().filter(|it| *it != own));
            readers.sort_unstable();
            Some(Place {
                request,
                batch,
                readers,
                is_followed: state.isr.contains(&own) && state.leader != Some(own),
                position: 0,
            })
        });
        let mut places = Vec::from_iter(places);
        places.sort_by(|one, other| one.readers.cmp(&other.readers));
        let mut end = 0;
        for place in &mut places {
            place.position = end;
            end += place.length();
        }
        Self {
            id,
            deadline,
            answers: None,
            requests: tickets,
            places,
        }
    }

    /// One without requests, which takes the whole way of an object to every node in another rack.
    pub(super) fn probe(cx: &Context<'_>, id: ObjectId, deadline: Mono) -> Self {
        let live = cx.view.image.live_brokers().map(|it| it.node_id);
        let place = Place {
            request: 0,
            batch: HeldBatch {
                part: 0,
                partition: TopicPartition {
                    topic_id: TopicId::ZERO,
                    partition: PartitionIndex(0),
                },
                records: Bytes::from_static(b"probe"),
            },
            readers: live.filter(|it| cx.view.is_in_other_rack(*it)).collect(),
            is_followed: false,
            position: 0,
        };
        Self {
            places: vec![place],
            ..Self::new(cx, id, deadline, Vec::new())
        }
    }

    pub(super) const fn has_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    pub(super) fn write(&self, cx: &mut Context<'_>) {
        let records = Vec::from_iter(self.places.iter().map(|it| &it.batch.records[..])).concat();
        let bytes = cx
            .memory
            .take(Kind::Held, records.len())
            .keep(records.into());
        let name = self.id.to_string();
        cx.ask(ObjectOp::Put { name, bytes }, Job::Write(self.id));
    }

    /// The object is in the bucket.
    pub(super) fn ask_readers(&mut self, cx: &mut Context<'_>) {
        let mut by_reader: BTreeMap<NodeId, Vec<Piece>> = BTreeMap::new();
        for place in &self.places {
            let piece = Piece {
                partition: place.batch.partition,
                position: place.position,
                length: place.length(),
                crc: crc32c(&place.batch.records),
            };
            for reader in &place.readers {
                by_reader.entry(*reader).or_default().push(piece);
            }
        }
        let answers = self.answers.insert(BTreeMap::new());
        for (reader, pieces) in by_reader {
            answers.insert(reader, None);
            cx.tell(reader, &Note::Load(self.id, pieces));
        }
    }

    /// Lets the requests go on, unless they have (rule Z4). `cause` is that of each reader without an answer.
    pub(super) fn release(&mut self, cx: &mut Context<'_>, cause: DirectCause) {
        let tickets = std::mem::take(&mut self.requests).into_iter();
        let mut requests = Vec::from_iter(tickets.map(|it| (it, Vec::new())));
        let mut by_frontend: BTreeMap<FrontendId, Released> = BTreeMap::new();
        if self.places.iter().any(|it| it.is_followed) {
            cx.expire(self.id);
        }
        for place in std::mem::take(&mut self.places) {
            let Some((ticket, staged)) = requests.get_mut(place.request) else {
                // It is that of a probe.
                continue;
            };
            let direct = &mut by_frontend.entry(ticket.frontend).or_default().direct;
            let (topic_id, bytes) = (place.batch.partition.topic_id, place.batch.records.len());
            let mut holders = Vec::new();
            for reader in &place.readers {
                match self.cause_of_lack(*reader, cause) {
                    None => holders.push(*reader),
                    Some(why) if cx.view.is_in_other_rack(*reader) => {
                        direct.push((topic_id, why, bytes))
                    }
                    Some(_) => {}
                }
            }
            staged.extend(place.into_staged(cx, self.id, holders));
        }
        for request in requests {
            by_frontend
                .entry(request.0.frontend)
                .or_default()
                .requests
                .push(request);
        }
        let tell = |(id, it)| Message::Frontend(id, FrontendInput::Released(it));
        cx.out.messages.extend(by_frontend.into_iter().map(tell));
    }

    fn cause_of_lack(&self, reader: NodeId, unanswered: DirectCause) -> Option<DirectCause> {
        match self.answers.as_ref().and_then(|it| *it.get(&reader)?) {
            Some(LoadAnswer::Loaded) => None,
            Some(LoadAnswer::NoMemory) => Some(DirectCause::Memory),
            Some(LoadAnswer::Failed) => Some(DirectCause::FailingStore),
            None => Some(unanswered),
        }
    }
}

impl Place {
    fn length(&self) -> u32 {
        u32::try_from(self.batch.records.len()).expect("a request is below 2 GiB")
    }

    /// A follower keeps what it has from the producer, so the leader need not send that back, whatever the bucket does.
    fn into_staged(
        self,
        cx: &Context<'_>,
        object: ObjectId,
        mut holders: Vec<NodeId>,
    ) -> Option<(usize, Staged)> {
        let (position, batch) = (self.position, self.batch);
        let reference = Reference { object, position };
        if self.is_followed {
            (cx.memory.loaded()).insert(reference, batch.partition, batch.records);
            holders.push(cx.view.node_id);
        }
        let staged = Staged {
            reference,
            holders,
            until: cx.now.plus_ms(Staged::USABLE_MS),
        };
        (!staged.holders.is_empty()).then_some((batch.part, staged))
    }
}
