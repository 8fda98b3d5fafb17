//! Produce at the partition's leader: checks the batch against the log, appends it, and parks the reply.
//!
//! An append only copies the batch into memory. Its reply is released when the leader's stable end passes the records
//! for `acks=1`, and when the high watermark does for `acks=all`. They are durable by then, except in a lazy log
//! (`flush.messages` above 1), where they are written but may not be synced.

use chronik_memory::InFlight;
use chronik_messages::setbacks::{Setback, Setbacks, Stream, TopicKey};
use chronik_messages::{
    Acks, Asker, Noted, NotedTraffic, PartitionAnswer, ProducePart, ProduceRun, Produced,
    ShardReply, error_code,
};
use chronik_model::config::Allowance;
use chronik_model::{ErrorCode, Mono, Now, Offset, TopicPartition, mutant};
use chronik_storage::LogSlot;
use chronik_storage::log::partition_log::sequenced;
use chronik_storage::log::producers::{SequenceCheck, SequenceError, Sequenced};
use chronik_storage::log::{Mode, PartitionLog};
use chronik_storage::store::LogAppend;

use super::Replicas;
use crate::ShardOutputs;
use crate::mirror::LedMirror;
use crate::parked::{Parked, ParkedAnswer};
use crate::partition::{ParkedProduce, Partition};

/// A batch that stands in the log, now or since an earlier try.
struct Appended {
    slot: LogSlot,
    base_offset: Offset,
    last_offset: Offset,
    append_time_ms: i64,
}

/// Who has made a batch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Client,
    /// A team at its limit still gets dead letters: its share groups could not go on otherwise.
    Node,
}

impl Replicas {
    /// Begins a new list of requests. Only replies of the same list are merged into one: an older one would otherwise
    /// wait for newer records, which may miss its commit.
    pub(crate) const fn begin_requests(&mut self) {
        self.asked += 1;
    }

    pub(crate) const fn setbacks(&mut self) -> &mut Setbacks {
        &mut self.setbacks
    }

    /// Appends a client's batch. [`Shard::step`](crate::Shard::step) calls this for each Produce that it is given.
    #[inline]
    pub(crate) fn produce(&mut self, now: Now, part: &ProducePart, out: &mut ShardOutputs) {
        let appended = match self.append(now, part, Source::Client) {
            Ok(_) if part.acks == Acks::None => return,
            Ok(appended) => appended,
            Err(ErrorCode::OutOfOrderSequenceNumber) => return self.refuse_gap(now, part, out),
            Err(error) => return self.refuse_batch(part, error, out),
        };
        let run = run_of(part);
        let parked = ParkedProduce {
            run,
            base_offset: appended.base_offset,
            last_offset: appended.last_offset,
            append_time_ms: appended.append_time_ms,
            asked: self.asked,
        };
        if let Some(safe) = self.park(appended.slot, part.acks, parked) {
            let result = Ok(safe);
            out.replies.push(ShardReply::Produced { run, result });
        }
    }

    /// Keeps bytes of a producer in flight until all replicas in sync have the present log. A partition that takes no
    /// batches has refused those bytes.
    pub(crate) fn keep_in_flight(&mut self, partition: TopicPartition, bytes: InFlight) {
        let takes_batches =
            |slot: &LogSlot| self.led(*slot).is_open() && self.store.check_writable(*slot).is_ok();
        if let Some(slot) = self.led_slot(partition).filter(takes_batches) {
            let end = self.held_log(slot).log_end;
            self.led_mut(slot).in_flight.push_back((end, bytes));
            self.note_copied(slot);
        }
    }

    /// The leader or a follower may have more of the log. The high watermark would not do: below min ISR it stands still,
    /// while `acks=1` goes on.
    #[inline]
    pub(crate) fn note_copied(&mut self, slot: LogSlot) {
        if self.led(slot).in_flight.is_empty() {
            return;
        }
        let own_end = self.store.finished_end(slot);
        let end = self.led(slot).replica.end_on_all_in_sync(own_end);
        let is_copied = |(until, _): &mut (Offset, InFlight)| *until <= end;
        while let Some((_, bytes)) = self.led_mut(slot).in_flight.pop_front_if(is_copied) {
            self.copied.push(bytes);
        }
    }

    /// Ends the flight of what all replicas in sync have. While write-back is behind, producers wait for that too.
    #[inline]
    pub(crate) fn finish_copied(&mut self, now: Mono) {
        if !self.copied.is_empty() && !self.store.is_write_back_behind() {
            self.copied.drain(..).for_each(|bytes| bytes.finish(now));
        }
    }

    /// Appends a batch of the node's own, and answers when it is committed.
    pub(crate) fn produce_for(
        &mut self,
        now: Now,
        asker: Asker,
        part: &ProducePart,
        out: &mut ShardOutputs,
    ) {
        self.store.end_run();
        let appended = match self.append(now, part, Source::Node) {
            Ok(appended) => appended,
            Err(error) => return out.answer(asker, PartitionAnswer::Failed(error)),
        };
        self.store.end_run();
        let until = appended.last_offset.next();
        let answer = ParkedAnswer {
            asker,
            answer: PartitionAnswer::LogEnd(until),
            until,
            deadline: None,
        };
        (self.led_mut(appended.slot).parked).park(Parked::Answer(answer));
    }

    /// Refuses a batch whose sequence does not follow.
    #[cold]
    pub(crate) fn refuse_gap(&mut self, now: Now, part: &ProducePart, out: &mut ShardOutputs) {
        let cause = self.cause_of_gap(now, part).or_else(|| {
            // The team's limit has made the gap, and is what the producer should hear of.
            (!self.take_allowance(part.partition, 0)).then_some(ErrorCode::PolicyViolation)
        });
        let error = cause.unwrap_or(ErrorCode::OutOfOrderSequenceNumber);
        self.refuse_batch(part, error, out);
    }

    #[cold]
    pub(crate) fn refuse_batch(
        &mut self,
        part: &ProducePart,
        error: ErrorCode,
        out: &mut ShardOutputs,
    ) {
        let stream = stream_of(part, TopicKey::Id(part.partition.topic_id));
        if let Some(setback) = stream.and_then(|it| Setback::new(it, &part.header, error)) {
            self.setbacks.note(setback);
        }
        if part.acks == Acks::None {
            // The frontend counts a refusal when it writes the response, and this batch has none.
            let (partition, what) = (part.partition, NotedTraffic::Refused);
            self.count(&[Noted { partition, what }]);
            let ticket = part.ticket;
            out.replies.push(ShardReply::Unanswered { ticket, error });
        } else {
            let (run, result) = (run_of(part), Err(error));
            let slot = self.led_slot(part.partition);
            let slot = slot.filter(|_| error == ErrorCode::NotLeaderOrFollower);
            let handover = slot.and_then(|slot| self.led_mut(slot).handover.as_mut());
            if !handover.is_some_and(|it| it.holds(run)) {
                out.replies.push(ShardReply::Produced { run, result });
            }
        }
    }

    /// Whether the partition takes a batch now, whatever its records are.
    #[inline]
    fn check_open(&self, slot: LogSlot, part: &ProducePart) -> Result<(), ErrorCode> {
        let led = self.led(slot);
        // A batch without an answer is not repeated. It has a better chance in this log.
        let is_closed = led.handover.is_some() && part.acks != Acks::None;
        if !led.is_open() || (is_closed && !mutant!(HandoverTakesRecords)) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if led.has_mirror(LedMirror::refuses_producers) {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        if self.spares_disk(part.partition) {
            return Err(ErrorCode::KafkaStorageError);
        }
        if part.acks == Acks::All && !led.replica.has_min_isr() {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        (self.store.check_writable(slot)).map_err(|error| error_code::of_store(&error))
    }

    fn append(
        &mut self,
        now: Now,
        part: &ProducePart,
        source: Source,
    ) -> Result<Appended, ErrorCode> {
        let slot = *self
            .slots
            .get(&part.partition)
            .ok_or(ErrorCode::NotLeaderOrFollower)?;
        self.check_open(slot, part)?;
        let led = self.led(slot);
        let leader_epoch = led.replica.leader_epoch();
        if let Some(sequenced) = sequenced(&part.header) {
            let log = self.held_log(slot);
            let check = log
                .producers
                .check(&sequenced)
                .map_err(|error| self.refusal(slot, &sequenced, error))?;
            if let SequenceCheck::Duplicate(known) = check {
                // A retry gets the offsets and the time of its first try. It is parked like that one, which may not be durable yet.
                let append_time_ms = part.append_time.then_some(known.timestamp_ms);
                return Ok(Appended {
                    slot,
                    base_offset: known.base_offset,
                    last_offset: known.last_offset,
                    append_time_ms: append_time_ms.unwrap_or(-1),
                });
            }
            // Duplicates come before every refusal of a sequence: a batch that is stored must not be reported as refused.
            if may_be_omitted_retry(log, &sequenced, part) {
                return Err(ErrorCode::InvalidTimestamp);
            }
            if self.refuses_new_producers(part.partition)
                && log.producers.epoch(sequenced.producer_id).is_none()
            {
                return Err(ErrorCode::ThrottlingQuotaExceeded);
            }
            if (!self.setbacks.is_empty() || self.doubts_gaps(now, led))
                && let Some(error) = self.cause_of_hidden_gap(now, slot, part)
            {
                return Err(error);
            }
        }
        if source == Source::Client && !self.take_allowance(part.partition, part.batch.len()) {
            return Err(ErrorCode::PolicyViolation);
        }
        if self.held_log(slot).log_end < self.led(slot).gap_end {
            self.write_gap(slot)?;
        }
        // The time that is stored is the one that is told, also while the wall clock is adjusted.
        let log = self.held_log(slot);
        let producers = log.producers.len();
        let append_time_ms = part
            .append_time
            .then(|| log.next_append_time_ms(now.latest_ms()));
        let append = LogAppend {
            header: &part.header,
            batch: &part.batch,
            leader_epoch,
            append_time_ms,
        };
        let placement = self
            .store
            .append(slot, &append)
            .ok_or(ErrorCode::NotLeaderOrFollower)?;
        if self.held_log(slot).producers.len() > producers {
            self.growth.add_producer();
        }
        self.led_mut(slot)
            .note_appended(now.mono, part, placement.base_offset);
        Ok(Appended {
            slot,
            base_offset: placement.base_offset,
            last_offset: placement.last_offset,
            append_time_ms: append_time_ms.unwrap_or(-1),
        })
    }

    #[inline]
    fn refuses_new_producers(&self, partition: TopicPartition) -> bool {
        self.full_of_producers.as_ref().is_some_and(|full| {
            let topic = self.view().image.topic(partition.topic_id);
            topic.is_some_and(|it| full.refuses(it.name.as_str()))
        })
    }

    /// Takes so many `bytes` from the allowance of the topic's team, once for each replica. Returns `false` if nothing was left.
    #[inline]
    pub(crate) fn take_allowance(&mut self, partition: TopicPartition, bytes: usize) -> bool {
        self.allowance_of(partition).is_none_or(|(left, replicas)| {
            let (before, taken) = (left.bytes, (bytes * replicas) as u64);
            left.bytes = before.saturating_sub(taken);
            left.burst_bytes = left.burst_bytes.saturating_sub(taken);
            before > 0
        })
    }

    /// That of the topic's team, with the number of the partition's replicas.
    #[inline]
    pub(crate) fn allowance_of(
        &mut self,
        partition: TopicPartition,
    ) -> Option<(&mut Allowance, usize)> {
        let view = self
            .view
            .as_ref()
            .filter(|_| !self.allowances.0.is_empty())?;
        let topic = view.image.topic(partition.topic_id)?;
        let replicas = topic.partition(partition.partition)?.target().len();
        Some((self.allowances.of_topic(topic.name.as_str())?, replicas))
    }

    /// A retriable error, if the producer may be about to repeat the batch before this one.
    #[cold]
    fn cause_of_gap(&mut self, now: Now, part: &ProducePart) -> Option<ErrorCode> {
        self.setback_before(part).or_else(|| self.doubt(now, part))
    }

    /// Why a batch is refused although its sequence fits the log. A producer that the log does not know may begin with any
    /// sequence, and the refused first batch of a transaction may have reused the sequences of an aborted one (rule X8).
    #[inline]
    fn cause_of_hidden_gap(
        &mut self,
        now: Now,
        slot: LogSlot,
        part: &ProducePart,
    ) -> Option<ErrorCode> {
        let (log, producer_id) = (self.held_log(slot), part.header.producer_id());
        if !log.producers.has_batches(producer_id) {
            self.cause_of_gap(now, part)
        } else if part.header.is_transactional() && log.transaction_start(producer_id).is_none() {
            self.setback_before(part)
        } else {
            None
        }
    }

    /// Whether producers may come from another node. Those of a staged topic change their entry node within a leader epoch.
    #[inline]
    fn doubts_gaps(&self, now: Now, led: &Partition) -> bool {
        let is_staged = || self.view().is_staged(led.partition.topic_id);
        led.is_new(now.mono) || (is_staged() && !mutant!(StagedGapNotDoubted))
    }

    /// An error, if another node may have refused the batch before this one. Unlike `NOT_LEADER_OR_FOLLOWER`, the code
    /// promises that nothing was appended.
    fn doubt(&mut self, now: Now, part: &ProducePart) -> Option<ErrorCode> {
        let led = self.led(*self.slots.get(&part.partition)?);
        let stream = stream_of(part, TopicKey::Id(part.partition.topic_id))?;
        // Without an answer there is no retry.
        let is_doubted = self.doubts_gaps(now, led)
            && part.acks != Acks::None
            && self.setbacks.doubt(stream, part.header.base_sequence());
        is_doubted.then_some(ErrorCode::NotEnoughReplicas)
    }

    /// The error of the batch directly before this one, if this broker has refused that and the client will repeat it.
    fn setback_before(&mut self, part: &ProducePart) -> Option<ErrorCode> {
        let id = part.partition.topic_id;
        let name = TopicKey::of_name(self.view.as_ref()?.image.topic(id)?.name.as_str());
        let mut take = |topic| self.setbacks.take(stream_of(part, topic)?, &part.header);
        let (by_id, by_name) = (take(TopicKey::Id(id)), take(name));
        by_id.or(by_name)
    }

    /// Clients take `DUPLICATE_SEQUENCE_NUMBER` as an acknowledgement without an offset. Only a change of leader makes them
    /// repeat so old a batch, so a partition without followers keeps Kafka's answer.
    #[cold]
    fn refusal(&self, slot: LogSlot, batch: &Sequenced, error: SequenceError) -> ErrorCode {
        let (replica, producers) = (&self.led(slot).replica, &self.held_log(slot).producers);
        let may_be_late =
            matches!(error, SequenceError::OutOfOrder { .. }) && replica.has_followers();
        if may_be_late && producers.has_written(batch, replica.high_watermark()) {
            ErrorCode::DuplicateSequenceNumber
        } else {
            error_code::of_sequence(&error)
        }
    }

    /// Keeps a reply until its records are safe, or returns it if they are already.
    fn park(&mut self, slot: LogSlot, acks: Acks, parked: ParkedProduce) -> Option<Produced> {
        let log = self.held_log(slot);
        let (log_start, stable_end) = (log.log_start, log.stable_end());
        let is_alone = mutant!(LazyAckedByLeaderAlone) && log.config.mode() == Mode::Lazy;
        let acks = if is_alone { Acks::Leader } else { acks };
        let partition = self.led_mut(slot);
        partition.is_last_for_leader = acks == Acks::Leader;
        let mut hasty = mutant!(AckBeforeSync);
        if mutant!(DuplicateAnsweredEarly) {
            let is_original = |other: &Parked| match other {
                Parked::Produced(other) => {
                    (other.base_offset..=other.last_offset).contains(&parked.last_offset)
                }
                Parked::Answer(_) => false,
            };
            hasty = partition.parked.iter().any(is_original);
        }
        // Without followers the high watermark is the stable end. One queue then keeps all replies in the order of their records.
        let (queue, safe_end) = if acks == Acks::Leader && partition.replica.has_followers() {
            (&mut partition.parked_for_leader, stable_end)
        } else {
            (&mut partition.parked, partition.replica.high_watermark())
        };
        if hasty || parked.last_offset < safe_end {
            return Some(parked.produced(log_start));
        }
        queue.park(Parked::Produced(parked));
        None
    }
}

/// Rule J33. With `LogAppendTime` the log knows the broker's time only, and a client's clock may be ahead of that.
#[inline]
fn may_be_omitted_retry(log: &PartitionLog, batch: &Sequenced, part: &ProducePart) -> bool {
    const MAX_CLOCK_LEAD_MS: i64 = 60_000;
    let lead_ms = i64::from(part.append_time) * MAX_CLOCK_LEAD_MS;
    let timestamp_ms = batch.timestamp_ms.saturating_sub(lead_ms);
    (log.producers).may_have_omitted(batch.producer_id, timestamp_ms)
}

fn stream_of(part: &ProducePart, topic: TopicKey) -> Option<Stream> {
    Stream::of(topic, part.partition.partition, &part.header)
}

fn run_of(part: &ProducePart) -> ProduceRun {
    ProduceRun {
        ticket: part.ticket,
        requests: 1,
        records: i64::from(part.header.record_count()),
    }
}
