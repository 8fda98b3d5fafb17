//! What members may read of a partition.

use chronik_model::{ErrorCode, LeaderEpoch, Offset, TopicPartition};
use chronik_share::partition::SharePartition;

use crate::replicas::Replicas;

/// The offsets of a partition that this node leads.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds {
    pub(super) epoch: LeaderEpoch,
    pub(super) log_start: Offset,
    pub(super) last_stable: Offset,
    pub(super) high_watermark: Offset,
}

impl Bounds {
    /// The end of what the members of a group may read.
    pub(super) const fn end_for(&self, machine: &SharePartition) -> Offset {
        match machine.config().read_committed {
            true => self.last_stable,
            false => self.high_watermark,
        }
    }
}

impl Replicas {
    /// The end of the closed local segment that has this offset, if none of its records is later than `latest_ms`.
    pub(super) fn end_of_older_segment(
        &self,
        partition: TopicPartition,
        offset: Offset,
        latest_ms: i64,
    ) -> Option<Offset> {
        let slot = self
            .led_slot(partition)
            .filter(|_| !self.is_attached(partition))?;
        let log = self.held_log(slot);
        let next = log.segments.partition_point(|it| it.base_offset <= offset);
        let (segment, next) = (
            log.segments.get(next.checked_sub(1)?)?,
            log.segments.get(next)?,
        );
        let is_older = (0..=latest_ms).contains(&segment.max_timestamp_ms);
        (is_older && offset >= log.local_start).then_some(next.base_offset)
    }

    /// Fails with the code for a member, unless this node serves the partition.
    pub(super) fn share_bounds(&self, partition: TopicPartition) -> Result<Bounds, ErrorCode> {
        let slot = self.led_slot(partition);
        let slot = slot.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let (led, log) = (self.led(slot), self.online(slot)?);
        let attached = self.view().image.attached_head(partition);
        if led.has_resigned || led.is_restoring || self.is_attached(partition) != attached.is_some()
        {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        // All that a bucket has is committed and decided.
        let head = attached.or_else(|| self.head(partition));
        let (start, end) = head.map_or((Offset::ZERO, Offset::ZERO), |it| (it.start, it.end()));
        let high_watermark = led.replica.high_watermark();
        Ok(Bounds {
            epoch: led.replica.leader_epoch(),
            log_start: log.log_start.max(start),
            last_stable: log.last_stable_offset(high_watermark).max(end),
            high_watermark: high_watermark.max(end),
        })
    }
}
