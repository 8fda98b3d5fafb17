//! Sends the closed batches of a [`Writer`] in rounds, and again while leaders move.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use chronik_client_core::calls::{self, PartitionName, PartitionProduceResponse};
use chronik_client_core::{Call, Target};
use chronik_model::{ErrorCode, NodeId, PartitionIndex};

use super::{REQUEST_BYTES, Writer, Written};
use crate::args::Acks;
use crate::connection::InFlight;
use crate::error::{ClientError, ClientResult, check};
use crate::retry::Retry;
use crate::system;

/// A leader recognises the last so many batches of a producer when they come again.
const REMEMBERED_BATCHES: usize = 5;
/// After this time a leader may have forgotten the producer. It then takes any sequence number, also one behind a refused batch.
const SURELY_KNOWN: Duration = Duration::from_millis(500);

/// The batches of one Produce. No partition has two.
type Request = Vec<(PartitionName, Bytes)>;
/// `None` with `acks=0`.
type Response = Option<BTreeMap<PartitionName, PartitionProduceResponse>>;

impl Writer<'_> {
    pub(super) fn send_all(&mut self) -> ClientResult<()> {
        let mut retry = None;
        while self.queues.values().any(|it| !it.closed.is_empty()) {
            let written = self.written.len();
            let failure = self.send_round()?;
            if self.written.len() > written {
                retry = None;
            }
            let Some(failure) = failure else {
                continue;
            };
            self.client.forget_topic(&self.topic);
            let timeout = self.client.timeout();
            if !retry.get_or_insert_with(|| Retry::within(timeout)).again() {
                return Err(failure);
            }
        }
        Ok(())
    }

    /// Returns a failure that may pass, if there is one. The batches of its partition from there on still wait.
    fn send_round(&mut self) -> ClientResult<Option<ClientError>> {
        let requests = self.next_requests()?;
        let responses = self.send(&requests);
        let (mut failed, mut passing, mut lasting) = (BTreeSet::new(), None, None);
        for ((target, request), mut response) in requests.iter().zip(responses) {
            for (name, _) in request {
                if failed.contains(name) {
                    continue;
                }
                let error = match outcome(&mut response, name) {
                    Ok(base_offset) => {
                        self.confirm(name.1, base_offset);
                        continue;
                    }
                    Err(error) => error,
                };
                failed.insert(name);
                if let Some(code) = error.code() {
                    self.client.note_code(target, code.code());
                }
                if self.split_if_too_large(name.1, &error)? {
                    continue;
                }
                match self.may_pass(&error) {
                    true => passing.get_or_insert(error),
                    false => lasting.get_or_insert(error),
                };
            }
        }
        lasting.map_or(Ok(passing), Err)
    }

    /// In the order in which they are sent.
    fn next_requests(&mut self) -> ClientResult<Vec<(Target, Request)>> {
        let has_sequences = self.producer().is_some();
        // By the place of the batch in its queue, and then by leader.
        let mut turns: BTreeMap<(usize, NodeId), Request> = BTreeMap::new();
        for (index, queue) in self.queues.iter().filter(|it| !it.1.closed.is_empty()) {
            let leader = self.client.leader(&self.topic, *index)?;
            let is_known = (queue.confirmed).is_some_and(|at| system::since(at) < SURELY_KNOWN);
            let most = match has_sequences && is_known {
                true => REMEMBERED_BATCHES,
                false => 1,
            };
            for (place, batch) in queue.closed.iter().take(most).enumerate() {
                let named = ((self.topic.clone(), *index), batch.bytes.clone());
                turns.entry((place, leader)).or_default().push(named);
            }
        }
        let mut requests: Vec<(Target, Request)> = Vec::new();
        for ((_, leader), batches) in turns {
            let mut room = 0;
            for batch in batches {
                let bytes = batch.1.len();
                if bytes > room {
                    requests.push((Target::Broker(leader), Vec::new()));
                    room = REQUEST_BYTES;
                }
                room = room.saturating_sub(bytes);
                let (_, request) = requests.last_mut().expect("one has room");
                request.push(batch);
            }
        }
        Ok(requests)
    }

    fn send(&mut self, requests: &[(Target, Request)]) -> Vec<ClientResult<Response>> {
        let acks = match self.options.acks {
            Acks::All => calls::ACKS_ALL,
            Acks::Leader => 1,
            Acks::None => 0,
        };
        let timeout_ms = self.client.broker_timeout_ms();
        let calls = requests
            .iter()
            .map(|(target, batches)| (target.clone(), calls::produce(batches, acks, timeout_ms)));
        if self.options.acks == Acks::None {
            let sent = calls.map(|(target, call)| self.client.send(target, call.request()));
            return sent.map(|it| it.map(|()| None)).collect();
        }
        // A broker drops requests that have waited in its socket for long (rule J32), and these could not be sent again.
        let most = InFlight {
            requests: self.producer().map_or(1, |_| InFlight::WRITES.requests),
            ..InFlight::WRITES
        };
        let responses = self.client.call_all(&Vec::from_iter(calls), most);
        responses.into_iter().map(|it| it.map(Some)).collect()
    }

    /// The first batch of a partition is written.
    fn confirm(&mut self, index: PartitionIndex, base_offset: Option<i64>) {
        let queue = self.queues.get_mut(&index).expect("its batch was sent");
        let batch = queue.closed.pop_front().expect("a batch has one answer");
        queue.confirmed = Some(system::now());
        self.written.push(Written {
            topic: self.topic.to_string(),
            partition: index.0,
            base_offset,
            count: batch.count,
        });
    }

    /// Whether the first batch of a partition was refused for its size, and its records now wait in smaller ones.
    fn split_if_too_large(
        &mut self,
        index: PartitionIndex,
        error: &ClientError,
    ) -> ClientResult<bool> {
        let spec = self.spec();
        let queue = self.queues.get_mut(&index).expect("its batch was sent");
        let refused = queue.closed.front().expect("its batch still waits");
        if refused.count == 1 || !error.is_too_large() {
            return Ok(false);
        }
        self.learned_batch_bytes = self.learned_batch_bytes.min(refused.plain_bytes / 2);
        queue.rebatch(spec, self.learned_batch_bytes).map(|()| true)
    }

    /// Without sequence numbers, a batch that may be written is not sent again: its records could end up in the log twice.
    fn may_pass(&self, error: &ClientError) -> bool {
        let is_open = error.may_pass() || matches!(error, ClientError::TimedOut { .. });
        error.is_transient() || error.nothing_was_sent() || (is_open && self.producer().is_some())
    }
}

/// The offset of the first record of a partition's batch, if the leader tells it.
fn outcome(
    response: &mut ClientResult<Response>,
    name: &PartitionName,
) -> ClientResult<Option<i64>> {
    let Some(answers) = response.as_mut().map_err(|it| it.clone())? else {
        return Ok(None);
    };
    let what = format!("write to {} [{}]", name.0, name.1.0);
    let Some(answer) = answers.remove(name) else {
        let code = ErrorCode::UnknownServerError.code();
        let message = Some("the answer leaves the partition out");
        return Err(ClientError::refused(what, code, message));
    };
    if answer.error_code == ErrorCode::DuplicateSequenceNumber.code() {
        return Ok(None);
    }
    // The message about a single record says more than the one about its batch.
    let mut records = answer.record_errors.iter();
    let record = records.find_map(|it| it.batch_index_error_message.as_deref());
    let message = record.or(answer.error_message.as_deref());
    check(answer.error_code, message, what).map(|()| Some(answer.base_offset))
}
