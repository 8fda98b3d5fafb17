//! A transactional producer.
//!
//! Protocol 1 can not tell a late request from one of the next transaction. So a producer of that protocol takes a new
//! epoch after each transaction in which a request stayed without a clear answer, and sends late requests only then.

mod requests;

use std::collections::BTreeMap;

use chronik_model::ErrorCode;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::{
    AddOffsetsToTxnResponse, AddPartitionsToTxnResponse, EndTxnRequest, EndTxnResponse,
    InitProducerIdResponse, ProduceRequest, ProduceResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};

use crate::client::offsets::Credentials;
use crate::client::script::{ATTEMPTS, Api, Call, Client, Failure, Target, first_error};
use crate::history::{Bookmark, Deed, Part, TxnFact, TxnId, Written};

/// See KIP-890.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    /// The client adds partitions, and keeps its epoch.
    One = 1,
    /// Partitions add themselves, and each end raises the epoch.
    Two = 2,
}

/// A request that is sent, or sent again, after its time.
#[derive(Debug)]
enum Stray {
    Produce(Part, Api, ProduceRequest),
    Offsets(u16, Api, TxnOffsetCommitRequest),
    End(Api, EndTxnRequest),
}

/// A client's side of one transactional id.
#[derive(Debug)]
pub(super) struct Producer {
    /// Its transactional id.
    pub(super) name: String,
    pub(super) protocol: Protocol,
    pub(super) timeout_ms: i32,
    /// Whether nothing but its own requests and timeouts changes its epoch.
    pub(super) is_alone: bool,
    /// Producer id and epoch, or [`NO_PRODUCER`].
    pub(super) id: (i64, i16),
    pub(super) txn: TxnId,
    /// Whether it has to call InitProducerId before the next transaction.
    needs_init: bool,
    sequences: BTreeMap<Part, i32>,
    /// The partitions of this transaction.
    parts: Vec<Part>,
    has_offsets: bool,
    /// Records of this transaction.
    records: u64,
    /// Each with the id and epoch under which it may not be sent.
    strays: Vec<(Stray, (i64, i16))>,
}

impl Producer {
    pub(super) fn new(
        name: String,
        protocol: Protocol,
        is_alone: bool,
        client: &mut Client,
    ) -> Self {
        Self {
            name,
            protocol,
            timeout_ms: client.dice.pick(&[300, 1_000, 1_000, 2_000]),
            is_alone,
            id: NO_PRODUCER,
            txn: TxnId {
                actor: client.id,
                number: 0,
            },
            needs_init: true,
            sequences: BTreeMap::new(),
            parts: Vec::new(),
            has_offsets: false,
            records: 0,
            strays: Vec::new(),
        }
    }

    /// Forgets who it is, as a process that starts.
    pub(super) const fn restart(&mut self) {
        self.id = NO_PRODUCER;
        self.needs_init = true;
    }

    /// Takes another transactional id.
    pub(super) fn rename(&mut self, name: String) {
        self.name = name;
        self.strays.clear();
        self.restart();
    }

    /// Gives its transaction up. The next InitProducerId or the timeout aborts it.
    pub(super) const fn abandon(&mut self) {
        self.needs_init = true;
    }

    pub(super) fn parts(&self) -> &[Part] {
        &self.parts
    }

    pub(super) async fn begin(&mut self, client: &mut Client) -> Result<(), Failure> {
        if self.needs_init || (self.protocol == Protocol::One && client.is_in_doubt) {
            self.init(client).await?;
        }
        client.is_in_doubt = false;
        self.txn.number += 1;
        self.parts.clear();
        (self.has_offsets, self.records) = (false, 0);
        client.tell(TxnFact::Begins {
            txn: self.txn,
            name: self.name.clone(),
            producer: self.id,
            protocol: self.protocol as u8,
        });
        Ok(())
    }

    async fn init(&mut self, client: &mut Client) -> Result<(), Failure> {
        self.needs_init = true;
        client.is_in_doubt = false;
        let oldest = if self.id == NO_PRODUCER { 0 } else { 3 };
        let call = Call {
            target: self.coordinator(),
            api: client.api(ApiKey::InitProducerId, oldest, 5),
            request: &self.init_request(),
            refusals: &FENCED,
        };
        let code = |it: &InitProducerIdResponse| it.error_code;
        let answer = client.insist(&call, code).await;
        // Such a request may arrive at any later time, and takes the epoch away then.
        self.is_alone &= !client.is_in_doubt;
        if let Err(Failure::Refused(error)) = answer {
            if self.is_alone {
                let (name, id) = (&self.name, self.id);
                client.complain(format!("{name} is alone, but {id:?} gets {error:?}"));
            }
            client.did(Deed::IsFenced);
            self.restart();
            client.pause(20, 600).await;
        }
        let response = answer?;
        self.take_id((response.producer_id.0, response.producer_epoch), client);
        self.needs_init = false;
        Ok(())
    }

    fn take_id(&mut self, id: (i64, i16), client: &Client) {
        let is_next = id.0 != self.id.0 || id.1 > self.id.1;
        if id.0 < 0 || !(0..i16::MAX).contains(&id.1) || !is_next {
            client.complain(format!("{} goes from {:?} to {id:?}", self.name, self.id));
        }
        if id.0 != self.id.0 && self.id.1 >= i16::MAX - 2 {
            client.did(Deed::GetsNewId);
        }
        self.id = id;
        self.sequences.clear();
    }

    /// Makes a partition part of the transaction.
    pub(super) async fn join(&mut self, client: &mut Client, part: Part) -> Result<(), Failure> {
        if self.parts.contains(&part) {
            return Ok(());
        }
        if self.protocol == Protocol::One {
            let call = Call {
                target: self.coordinator(),
                api: client.api(ApiKey::AddPartitionsToTxn, 0, 3),
                request: &self.add_request(part),
                refusals: &FENCED,
            };
            let code = |it: &AddPartitionsToTxnResponse| {
                let topics = it.results_by_topic_v3_and_below.iter();
                let parts = topics.flat_map(|topic| &topic.results_by_partition);
                first_error(parts.map(|part| part.partition_error_code))
            };
            client.insist(&call, code).await?;
        }
        self.parts.push(part);
        Ok(())
    }

    /// Writes some batches to a partition. They are all in flight together.
    pub(super) async fn write(&mut self, client: &mut Client, part: Part) -> Result<(), Failure> {
        let target = Target::Leader(part);
        client.locate(&target).await.ok_or(Failure::Unknown)?;
        self.join(client, part).await?;
        let api = self.produce_api(client);
        let count = client.dice.pick(&[1, 1, 1, 2, 3]);
        let mut batches: Vec<_> = (0..count).map(|_| self.batch(client, part, api)).collect();
        if client.dice.chance(STRAY_PERCENT) {
            self.keep(Stray::Produce(part, api, batches[0].0.clone()));
        }
        for attempt in 0..ATTEMPTS {
            let acknowledged = produce(client, (part, api), &batches).await?;
            batches.drain(..acknowledged);
            if batches.is_empty() {
                return Ok(());
            }
            client.back_off(attempt).await;
        }
        Err(Failure::Unknown)
    }

    /// Sends a batch without waiting for it, now or later. The transaction may not commit afterwards.
    pub(super) async fn write_and_forget(&mut self, client: &mut Client, part: Part) {
        let target = Target::Leader(part);
        if client.locate(&target).await.is_none() || self.join(client, part).await.is_err() {
            return;
        }
        let api = self.produce_api(client);
        let (request, _) = self.batch(client, part, api);
        client.is_in_doubt = true;
        if client.dice.chance(50) {
            client.post(&target, api, &request).await;
        } else {
            let stray = Stray::Produce(part, api, request);
            self.strays.push((stray, NO_PRODUCER));
        }
    }

    /// Writes, and will use the same sequences again, as librdkafka does when it aborts before it has an answer.
    /// The transaction may not commit afterwards.
    pub(super) async fn write_and_rewind(&mut self, client: &mut Client, part: Part) {
        let before = self.sequences.get(&part).copied().unwrap_or(0);
        if self.write(client, part).await.is_err() {
            client.is_in_doubt = true;
        } else if self.protocol == Protocol::One {
            client.did(Deed::ReusesSequences);
            self.sequences.insert(part, before);
        }
    }

    /// Commits an offset in the transaction. `from` is where its input began.
    pub(super) async fn advance(
        &mut self,
        client: &mut Client,
        (bookmark, who): (Bookmark, &Credentials),
        (from, to): (Option<i64>, i64),
    ) -> Result<(), Failure> {
        client.tell(TxnFact::Advances {
            txn: self.txn,
            bookmark,
            from,
            to,
        });
        let mut versions = (5, 5);
        if self.protocol == Protocol::One {
            versions = (if who.member.is_empty() { 0 } else { 3 }, 4);
            let call = Call {
                target: self.coordinator(),
                api: client.api(ApiKey::AddOffsetsToTxn, 0, 4),
                request: &self.add_offsets_request(bookmark),
                refusals: &FENCED,
            };
            let code = |it: &AddOffsetsToTxnResponse| it.error_code;
            client.insist(&call, code).await?;
        }
        self.has_offsets = true;
        let call = Call {
            target: Target::Group(bookmark.group),
            api: client.api(ApiKey::TxnOffsetCommit, versions.0, versions.1),
            request: &self.offsets_request(bookmark, who, to),
            refusals: &[&NOT_WRITTEN[..], &NO_MEMBER].concat(),
        };
        if client.dice.chance(STRAY_PERCENT) {
            self.keep(Stray::Offsets(
                bookmark.group,
                call.api,
                call.request.clone(),
            ));
        }
        let code = |it: &TxnOffsetCommitResponse| {
            let parts = it.topics.iter().flat_map(|topic| &topic.partitions);
            first_error(parts.map(|part| part.error_code))
        };
        client.insist(&call, code).await.map(drop)
    }

    /// Commits or aborts. A commit needs every write of the transaction to be acknowledged.
    pub(super) async fn end(&mut self, client: &mut Client, commit: bool) -> Result<(), Failure> {
        let is_empty = self.parts.is_empty() && !self.has_offsets;
        if commit {
            client.tell(TxnFact::Commits(self.txn));
        }
        let (api, request) = (self.end_api(client), self.end_request(commit));
        let answer = self.ask_end(client, api, &request).await;
        self.needs_init |= answer.is_err();
        let response = answer?;
        if self.records == 0 {
            client.did(Deed::EndsEmpty);
        }
        // The answer to a transaction that never began is the answer to the one before.
        // Under protocol 1, a late request may have begun another transaction since.
        let is_clear = self.protocol == Protocol::Two || !client.is_in_doubt;
        if !is_empty && is_clear && client.dice.chance(8) {
            self.end_again(client, api, &response, commit).await;
        }
        if client.dice.chance(STRAY_PERCENT) {
            let request = self.end_request(client.dice.chance(50) && commit);
            self.keep(Stray::End(api, request));
        }
        if self.protocol == Protocol::Two {
            self.take_id((response.producer_id.0, response.producer_epoch), client);
        }
        Ok(())
    }

    /// Repeats an EndTxn that was acknowledged, or asks for the other end.
    async fn end_again(&self, client: &mut Client, api: Api, first: &EndTxnResponse, commit: bool) {
        let again = commit && client.dice.chance(50);
        let answer = self.ask_end(client, api, &self.end_request(again)).await;
        let id = |it: &EndTxnResponse| (it.producer_id.0, it.producer_epoch);
        if let Ok(second) = answer
            && self.is_alone
            && id(&second) != id(first)
        {
            let (name, first, second) = (&self.name, id(first), id(&second));
            client.complain(format!(
                "one EndTxn of {name} gives {first:?} and {second:?}"
            ));
        }
    }

    async fn ask_end(
        &self,
        client: &mut Client,
        api: Api,
        request: &EndTxnRequest,
    ) -> Result<EndTxnResponse, Failure> {
        let call = Call {
            target: self.coordinator(),
            api,
            request,
            refusals: &NOT_WRITTEN,
        };
        let code = |it: &EndTxnResponse| it.error_code;
        let response = client.insist(&call, code).await?;
        client.tell(TxnFact::Ended {
            txn: self.txn,
            committed: request.committed,
        });
        Ok(response)
    }

    /// Aborts after a failure. Its sequence numbers are of no use until it has a new epoch.
    pub(super) async fn give_up(&mut self, client: &mut Client) {
        client.is_in_doubt = true;
        if client.dice.chance(20) || self.end(client, false).await.is_err() {
            self.abandon();
        }
    }

    /// Sends some of the requests of earlier transactions.
    pub(super) async fn send_strays(&mut self, client: &mut Client) {
        if self.id == NO_PRODUCER {
            // The coordinator may still have the epoch of these requests.
            return;
        }
        for (stray, barred) in std::mem::take(&mut self.strays) {
            if barred == self.id || client.dice.chance(50) {
                self.strays.push((stray, barred));
                continue;
            }
            client.did(Deed::SendsLate);
            match &stray {
                Stray::Produce(part, api, request) => {
                    client.post(&Target::Leader(*part), *api, request).await;
                }
                Stray::Offsets(group, api, request) => {
                    client.post(&Target::Group(*group), *api, request).await;
                }
                Stray::End(api, request) => client.post(&self.coordinator(), *api, request).await,
            }
        }
    }

    /// Keeps a copy of a request until the epoch has changed.
    fn keep(&mut self, stray: Stray) {
        if self.strays.len() < MOST_STRAYS {
            self.strays.push((stray, self.id));
        }
    }

    fn coordinator(&self) -> Target {
        Target::Transactions(self.name.clone())
    }

    fn produce_api(&self, client: &mut Client) -> Api {
        match self.protocol {
            Protocol::One => client.api(ApiKey::Produce, 3, 11),
            Protocol::Two => client.api(ApiKey::Produce, 12, 13),
        }
    }

    fn end_api(&self, client: &mut Client) -> Api {
        match self.protocol {
            Protocol::One => client.api(ApiKey::EndTxn, 0, 4),
            Protocol::Two => (ApiKey::EndTxn, 5),
        }
    }
}

/// Sends each batch once. Returns how many of the first are acknowledged.
async fn produce(
    client: &mut Client,
    (part, api): (Part, Api),
    batches: &[(ProduceRequest, Vec<Written>)],
) -> Result<usize, Failure> {
    // A broker whose clock has leapt back refuses records as those of the future.
    let too_new = [ErrorCode::InvalidTimestamp];
    let refusals = [&NOT_WRITTEN[..], &OUT_OF_ORDER, &too_new].concat();
    let call = |request| Call {
        target: Target::Leader(part),
        api,
        request,
        refusals: &refusals,
    };
    let mut tickets = Vec::new();
    for (request, _) in batches {
        let Some(ticket) = client.send(&call(request)).await else {
            break;
        };
        tickets.push(ticket);
    }
    let first = |it: &ProduceResponse| {
        let part = it.responses.first()?.partition_responses.first()?;
        Some((part.error_code, part.base_offset))
    };
    let (mut acknowledged, mut failure) = (0, None);
    for (ticket, (request, records)) in tickets.into_iter().zip(batches) {
        let code = |it: &ProduceResponse| first(it).map_or(i16::MAX, |(code, _)| code);
        match client.receive(&call(request), ticket, code).await {
            Ok(response) => {
                client.tell(TxnFact::Wrote {
                    part,
                    base: first(&response).map_or(-1, |(_, base)| base),
                    records: records.clone(),
                });
                acknowledged += usize::from(failure.is_none());
            }
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    match failure {
        Some(refused @ Failure::Refused(_)) => Err(refused),
        Some(Failure::Unknown) | None => Ok(acknowledged),
    }
}

const NO_PRODUCER: (i64, i16) = (-1, -1);
/// Of a hundred requests, those that are sent again in a later transaction.
const STRAY_PERCENT: u64 = 12;
const MOST_STRAYS: usize = 4;
/// Somebody else has the transactional id, or it has expired.
const FENCED: [ErrorCode; 3] = [
    ErrorCode::ProducerFenced,
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::InvalidProducerIdMapping,
];
/// The same, or the transaction has ended.
const NOT_WRITTEN: [ErrorCode; 5] = [
    ErrorCode::ProducerFenced,
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::InvalidProducerIdMapping,
    ErrorCode::InvalidTxnState,
    ErrorCode::TransactionAbortable,
];
const OUT_OF_ORDER: [ErrorCode; 2] = [
    ErrorCode::OutOfOrderSequenceNumber,
    ErrorCode::UnknownProducerId,
];
const NO_MEMBER: [ErrorCode; 3] = [
    ErrorCode::IllegalGeneration,
    ErrorCode::UnknownMemberId,
    ErrorCode::RebalanceInProgress,
];
