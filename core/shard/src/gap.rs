//! How a leader leaves the [gap](chronik_model::gap) that a recovery or a restore has planned.

use chronik_controller::{ControllerRequest, TierRequest, TopicImage};
use chronik_messages::{Asker, Message, QuorumInput};
use chronik_model::batch::{BatchBuilder, BatchHeader};
use chronik_model::gap::{self, Gap};
use chronik_model::{ErrorCode, Offset};
use chronik_storage::LogSlot;
use chronik_storage::store::LogAppend;

use crate::ShardOutputs;
use crate::replicas::Replicas;

/// Most offsets of one batch without records.
const BATCH_OFFSETS: i64 = i32::MAX as i64;
/// Most such batches in a row. Each takes a segment, and a log that is further behind gets the rest when its producer retries.
const MAX_BATCHES: usize = 64;

impl Replicas {
    /// Tells a partition that this node leads of its newest gap. The registry appends at the end that it knows, and has a gap
    /// in its ids instead.
    pub(super) fn note_gap(&mut self, topic: &TopicImage, slot: LogSlot) {
        let (view, partition) = (self.view(), self.led(slot).partition);
        let gap = view.image.last_gap(partition);
        let gap = gap.filter(|_| topic.name.as_str() != view.registry_topic());
        let led = self.led_mut(slot);
        let end = gap.map_or(Offset::ZERO, |it| it.end);
        let known = led.unreported_gap.filter(|it| it.end == end);
        led.unreported_gap = gap
            .filter(|it| !it.is_written)
            .map(|it| known.unwrap_or(it));
        led.gap_end = end;
    }

    /// The first new record is about to be appended. Its producer has to retry until the gap is whole, and after a recovery
    /// until a catalog has the gap: the next recovery would otherwise leave the same one.
    #[cold]
    pub(crate) fn write_gap(&mut self, slot: LogSlot) -> Result<(), ErrorCode> {
        if self.view().image.is_recovering() {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        let (log_end, led) = (self.held_log(slot).log_end, self.led_mut(slot));
        // An earlier try, also at another leader, has written batches of the full length.
        let is_begun =
            |start: &Offset| *start < log_end && log_end.since(*start) % BATCH_OFFSETS == 0;
        let start = led.unreported_gap.map(|it| it.start).filter(is_begun);
        let gap = Gap::planned(start.unwrap_or(log_end), led.gap_end);
        led.unreported_gap = Some(gap);
        self.store.end_run();
        self.skip_to(slot, gap.end);
        self.store.end_run();
        match self.held_log(slot).log_end < gap.end {
            true => Err(ErrorCode::NotEnoughReplicas),
            false => Ok(()),
        }
    }

    /// Covers the offsets up to `end` with empty batches, such as compaction leaves. Consumers step over them.
    pub(crate) fn skip_to(&mut self, slot: LogSlot, end: Offset) {
        for _ in 0..MAX_BATCHES {
            let lacking = end.since(self.held_log(slot).log_end);
            if lacking <= 0 {
                return;
            }
            let mut builder = BatchBuilder::new(gap::batch_spec());
            let extended = builder.extend_to(Offset(lacking.min(BATCH_OFFSETS) - 1));
            let batch = extended.and_then(|()| builder.finish());
            let batch = batch.expect("the offsets fit into one batch");
            let append = LogAppend {
                header: &BatchHeader::parse(&batch).expect("it was just built"),
                batch: &batch,
                leader_epoch: self.led(slot).replica.leader_epoch(),
                append_time_ms: None,
            };
            self.store.append(slot, &append);
        }
    }

    /// Tells the controller of a gap that is committed, so that no lag counts it. If that is lost, the next leader does.
    #[inline]
    pub(super) fn report_gap(&mut self, slot: LogSlot, out: &mut ShardOutputs) {
        let led = self.led_mut(slot);
        let committed = led.replica.high_watermark();
        if let Some(gap) = led.unreported_gap.take_if(|it| it.end <= committed) {
            let request = ControllerRequest::Tier(TierRequest::Skipped {
                partition: led.partition,
                leader_epoch: led.replica.leader_epoch(),
                gap,
            });
            let asker = Asker::Nobody;
            (out.messages).push(Message::Quorum(QuorumInput::Request { asker, request }));
        }
    }
}
