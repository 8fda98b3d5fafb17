//! A transactional producer.
//!
//! Protocol 1 can not tell a late request from one of the next transaction. So a producer of that protocol takes a new
//! epoch after each transaction in which a request stayed without a clear answer, and sends late requests only then.

use chronik_model::ErrorCode;
use chronik_model::compression::Codec;
use chronik_protocol::messages::{
    EndTxnRequest, EndTxnResponse, ProduceRequest, TxnOffsetCommitRequest,
};

use super::leader_of;
use crate::client::group::Member;
use crate::client::producer::ProducerSession;
use crate::client::requests::produced;
use crate::client::script::{ATTEMPTS, Call, Client, Failure};
use crate::client::values::write_value;
use crate::history::{Bookmark, Deed, Part, TxnFact, TxnId, TxnTopic, Written};

type IdAndEpoch = (i64, i16);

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
    Produce(ProduceRequest),
    Offsets(TxnOffsetCommitRequest),
    End(EndTxnRequest),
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
    session: ProducerSession,
    pub(super) txn: TxnId,
    /// Whether it has to call InitProducerId before the next transaction.
    needs_init: bool,
    /// The partitions of this transaction.
    parts: Vec<Part>,
    has_offsets: bool,
    /// Records of this transaction.
    records: u64,
    /// Each with the id and epoch under which it may not be sent.
    strays: Vec<(Call, Stray, Option<IdAndEpoch>)>,
}

impl Producer {
    pub(super) fn new(
        name: String,
        protocol: Protocol,
        is_alone: bool,
        client: &mut Client,
    ) -> Self {
        Self {
            session: ProducerSession::transactional(&name),
            name,
            protocol,
            timeout_ms: client.dice.pick(&[300, 1_000, 1_000, 2_000]),
            is_alone,
            txn: TxnId {
                actor: client.terms.id,
                number: 0,
            },
            needs_init: true,
            parts: Vec::new(),
            has_offsets: false,
            records: 0,
            strays: Vec::new(),
        }
    }

    /// Forgets who it is, as a process that starts.
    pub(super) const fn restart(&mut self) {
        self.session.id = None;
        self.needs_init = true;
    }

    /// Takes another transactional id.
    pub(super) fn rename(&mut self, name: String) {
        self.session = ProducerSession::transactional(&name);
        self.name = name;
        self.strays.clear();
        self.restart();
    }

    /// Gives its transaction up. The next InitProducerId or the timeout aborts it.
    pub(super) const fn abandon(&mut self) {
        self.needs_init = true;
    }

    /// Producer id and epoch.
    pub(super) fn id(&self) -> IdAndEpoch {
        self.session.wire_id()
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
            producer: self.id(),
            protocol: self.protocol as u8,
        });
        Ok(())
    }

    async fn init(&mut self, client: &mut Client) -> Result<(), Failure> {
        self.needs_init = true;
        client.is_in_doubt = false;
        let oldest = if self.session.id.is_none() { 0 } else { 3 };
        let call = self.coordinator().versions(oldest, 5);
        let request = self.session.init(self.timeout_ms);
        let answer = client.call_with_retries(&call, &request).await;
        // Such a request may arrive at any later time, and takes the epoch away then.
        self.is_alone &= !client.is_in_doubt;
        if let Err(Failure::Refused(error)) = answer {
            if self.is_alone {
                let (name, id) = (&self.name, self.id());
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

    fn take_id(&mut self, id: IdAndEpoch, client: &Client) {
        let is_next = id.0 != self.id().0 || id.1 > self.id().1;
        if id.0 < 0 || !(0..i16::MAX).contains(&id.1) || !is_next {
            client.complain(format!("{} goes from {:?} to {id:?}", self.name, self.id()));
        }
        if id.0 != self.id().0 && self.id().1 >= i16::MAX - 2 {
            client.did(Deed::GetsNewId);
        }
        self.session.begin(id.0, id.1);
    }

    /// Makes a partition part of the transaction.
    pub(super) async fn join(&mut self, client: &mut Client, part: Part) -> Result<(), Failure> {
        if self.parts.contains(&part) {
            return Ok(());
        }
        if self.protocol == Protocol::One {
            let call = self.coordinator().versions(0, 3);
            let request = self.session.add_partition(client.partition(part));
            client.call_with_retries(&call, &request).await?;
        }
        self.parts.push(part);
        Ok(())
    }

    /// Writes some batches to a partition. They are all in flight together.
    pub(super) async fn write(&mut self, client: &mut Client, part: Part) -> Result<(), Failure> {
        let call = self.leader(part);
        client.locate(&call).await.ok_or(Failure::Unknown)?;
        self.join(client, part).await?;
        let count = client.dice.pick(&[1, 1, 1, 2, 3]);
        let mut batches: Vec<_> = (0..count).map(|_| self.batch(client, part)).collect();
        if client.dice.chance(STRAY_PERCENT) {
            self.keep(&call, Stray::Produce(batches[0].0.clone()));
        }
        for attempt in 0..ATTEMPTS {
            let acknowledged = produce(client, &call, part, &batches).await?;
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
        let call = self.leader(part);
        if client.locate(&call).await.is_none() || self.join(client, part).await.is_err() {
            return;
        }
        let (request, _) = self.batch(client, part);
        client.is_in_doubt = true;
        if client.dice.chance(50) {
            client.post(&call, &request).await;
        } else {
            self.strays.push((call, Stray::Produce(request), None));
        }
    }

    /// Writes, and will use the same sequences again, as librdkafka does when it aborts before it has an answer.
    /// The transaction may not commit afterwards.
    pub(super) async fn write_and_rewind(&mut self, client: &mut Client, part: Part) {
        let before = self.session.sequences.clone();
        if self.write(client, part).await.is_err() {
            client.is_in_doubt = true;
        } else if self.protocol == Protocol::One {
            client.did(Deed::ReusesSequences);
            self.session.sequences = before;
        }
    }

    /// Commits an offset in the transaction. `from` is where its input began.
    pub(super) async fn advance(
        &mut self,
        client: &mut Client,
        (bookmark, who): (Bookmark, &Member),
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
            versions = (if who.id.is_empty() { 0 } else { 3 }, 4);
            let call = self.coordinator().versions(0, 4);
            client
                .call_with_retries(&call, &self.session.add_offsets(who))
                .await?;
        }
        self.has_offsets = true;
        let call = Call::group(bookmark.group).versions(versions.0, versions.1);
        let call = call.refusals(&FENCED).refusals(&ENDED).refusals(&NO_MEMBER);
        let input = client.partition(TxnTopic::Input.part(bookmark.index));
        // The metadata of the offset names the transaction.
        let metadata = format!("{}.{}", self.txn.actor.0, self.txn.number);
        let request = self.session.commit_offset(who, input, to, metadata);
        if client.dice.chance(STRAY_PERCENT) {
            self.keep(&call, Stray::Offsets(request.clone()));
        }
        client.call_with_retries(&call, &request).await.map(drop)
    }

    /// Commits or aborts. A commit needs every write of the transaction to be acknowledged.
    pub(super) async fn end(&mut self, client: &mut Client, commit: bool) -> Result<(), Failure> {
        let is_empty = self.parts.is_empty() && !self.has_offsets;
        if commit {
            client.tell(TxnFact::Commits(self.txn));
        }
        let answer = self.ask_end(client, commit).await;
        self.needs_init |= answer.is_err();
        let response = answer?;
        if self.records == 0 {
            client.did(Deed::EndsEmpty);
        }
        // The answer to a transaction that never began is the answer to the one before.
        // Under protocol 1, a late request may have begun another transaction since.
        let is_clear = self.protocol == Protocol::Two || !client.is_in_doubt;
        if !is_empty && is_clear && client.dice.chance(8) {
            self.end_again(client, &response, commit).await;
        }
        if client.dice.chance(STRAY_PERCENT) {
            let request = self.session.end(client.dice.chance(50) && commit);
            self.keep(&self.end_call(), Stray::End(request));
        }
        if self.protocol == Protocol::Two {
            self.take_id((response.producer_id.0, response.producer_epoch), client);
        }
        Ok(())
    }

    /// Repeats an EndTxn that was acknowledged, or asks for the other end.
    async fn end_again(&self, client: &mut Client, first: &EndTxnResponse, commit: bool) {
        let again = commit && client.dice.chance(50);
        let answer = self.ask_end(client, again).await;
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
        committed: bool,
    ) -> Result<EndTxnResponse, Failure> {
        let (txn, request) = (self.txn, self.session.end(committed));
        let response = client.call_with_retries(&self.end_call(), &request).await?;
        client.tell(TxnFact::Ended { txn, committed });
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
        if self.session.id.is_none() {
            // The coordinator may still have the epoch of these requests.
            return;
        }
        for (call, stray, barred) in std::mem::take(&mut self.strays) {
            if barred == self.session.id || client.dice.chance(50) {
                self.strays.push((call, stray, barred));
                continue;
            }
            client.did(Deed::SendsLate);
            match &stray {
                Stray::Produce(request) => client.post(&call, request).await,
                Stray::Offsets(request) => client.post(&call, request).await,
                Stray::End(request) => client.post(&call, request).await,
            }
        }
    }

    /// Keeps a copy of a request until the epoch has changed.
    fn keep(&mut self, call: &Call, stray: Stray) {
        if self.strays.len() < MOST_STRAYS {
            self.strays.push((call.clone(), stray, self.session.id));
        }
    }

    fn coordinator(&self) -> Call {
        Call::transaction(&self.name).refusals(&FENCED)
    }

    fn end_call(&self) -> Call {
        match self.protocol {
            Protocol::One => self.coordinator().refusals(&ENDED).versions(0, 4),
            Protocol::Two => self.coordinator().refusals(&ENDED).version(5),
        }
    }

    fn leader(&self, part: Part) -> Call {
        let call = match self.protocol {
            Protocol::One => leader_of(part).versions(3, 11),
            Protocol::Two => leader_of(part).versions(12, 13),
        };
        call.refusals(&FENCED).refusals(&ENDED).refusals(&BAD_BATCH)
    }

    /// The next batch for a partition, as a request.
    fn batch(&mut self, client: &mut Client, part: Part) -> (ProduceRequest, Vec<Written>) {
        let (to, wall_ms, dice) = (client.partition(part), client.wall_ms(), &mut client.dice);
        let codec = dice.pick(&[Codec::None, Codec::None, Codec::Lz4]);
        let (count, mut records) = (dice.small(1, 3), Vec::new());
        let mut builder = self.session.batch(to, count, codec);
        for _ in 0..count {
            let value = self.txn.value(self.records);
            self.records += 1;
            let is_shared = part.topic == TxnTopic::Compacted && dice.chance(80);
            let shared_key = is_shared.then(|| dice.pick(b"abc"));
            let (mut key, mut bytes) = (Vec::new(), Vec::new());
            match shared_key {
                Some(shared) => key.push(shared),
                None => write_value(value, 0, &mut key),
            }
            write_value(value, dice.pick(&[16, 16, 200]), &mut bytes);
            let appended = builder.append(wall_ms, Some(&key), Some(&bytes), &[]);
            appended.expect("a small record");
            records.push(Written { value, shared_key });
        }
        let batch = builder.finish().expect("a small batch").into();
        let request = self.session.produce(to, batch, dice.pick(&[200, 30_000]));
        (request, records)
    }
}

/// Sends each batch once. Returns how many of the first are acknowledged.
async fn produce(
    client: &mut Client,
    call: &Call,
    part: Part,
    batches: &[(ProduceRequest, Vec<Written>)],
) -> Result<usize, Failure> {
    let mut tickets = Vec::new();
    for (request, _) in batches {
        let Some(ticket) = client.send(call, request).await else {
            break;
        };
        tickets.push(ticket);
    }
    let (mut acknowledged, mut failure) = (0, None);
    for (ticket, (_, records)) in tickets.into_iter().zip(batches) {
        match client.receive::<ProduceRequest>(call, &ticket).await {
            Ok(response) => {
                let Some(answer) = produced(&response).next() else {
                    client.complain(format!("Produce has no answer for {part}"));
                    break;
                };
                client.tell(TxnFact::Wrote {
                    part,
                    base: answer.base_offset,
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

/// Of a hundred requests, those that are sent again in a later transaction.
const STRAY_PERCENT: u64 = 12;
const MOST_STRAYS: usize = 4;
/// Somebody else has the transactional id, or it has expired.
const FENCED: [ErrorCode; 3] = [
    ErrorCode::ProducerFenced,
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::InvalidProducerIdMapping,
];
/// The transaction has ended.
const ENDED: [ErrorCode; 2] = [ErrorCode::InvalidTxnState, ErrorCode::TransactionAbortable];
const BAD_BATCH: [ErrorCode; 3] = [
    // A broker whose clock has leapt back refuses records as those of the future.
    ErrorCode::InvalidTimestamp,
    ErrorCode::OutOfOrderSequenceNumber,
    ErrorCode::UnknownProducerId,
];
const NO_MEMBER: [ErrorCode; 3] = [
    ErrorCode::IllegalGeneration,
    ErrorCode::UnknownMemberId,
    ErrorCode::RebalanceInProgress,
];
