//! An operator cancels records. The share-partition is loaded for that, and the answer waits until the change is durable.

use chronik_messages::{Asker, PartitionAnswer};
use chronik_model::{ErrorCode, Mono};
use chronik_share::partition::Span;
use chronik_share::state::ShareKey;

use super::{Hosted, Phase, Shares};
use crate::ShardOutputs;
use crate::features::ShareContext;

/// A cancellation that is not answered yet.
#[derive(Debug)]
pub(super) struct Cancel {
    pub(super) asker: Asker,
    span: Span,
    /// Set once it is applied.
    change: Option<u64>,
    pub(super) deadline: Mono,
}

impl Shares {
    /// Takes a [`chronik_messages::PartitionOp::CancelShare`]. Unless it fails here, it is answered later.
    pub(crate) fn cancel_records(
        &mut self,
        asker: Asker,
        key: &ShareKey,
        span: Span,
        cx: &mut ShareContext<'_>,
    ) -> Result<(), ErrorCode> {
        let (bounds, view) = (cx.replicas.share_bounds(key.partition)?, cx.replicas.view());
        if !view.has_share_supplements() {
            return Err(ErrorCode::UnsupportedVersion);
        }
        if span.is_empty() || span.start.0 < 0 {
            return Err(ErrorCode::InvalidRequest);
        }
        if span.end > bounds.high_watermark {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let deadline = cx.now.mono.plus_ms(view.broker.shares.write_timeout_ms);
        let hosted = self.visit(cx.now.mono, cx.state_calls, key, &bounds);
        hosted.cancels.push(Cancel {
            asker,
            span,
            change: None,
            deadline,
        });
        self.touch(key);
        Ok(())
    }
}

impl Hosted {
    /// Applies the cancellations that can be, and answers those that have ended.
    pub(super) fn review_cancels(&mut self, now: Mono, out: &mut ShardOutputs) {
        for mut cancel in std::mem::take(&mut self.cancels) {
            let timed_out = (cancel.deadline <= now).then_some(Err(ErrorCode::RequestTimedOut));
            match self.pursue(&mut cancel).or(timed_out) {
                Some(Ok(())) => out.answer(cancel.asker, PartitionAnswer::Cancelled),
                Some(Err(error)) => out.answer(cancel.asker, PartitionAnswer::Failed(error)),
                None => self.cancels.push(cancel),
            }
        }
    }

    /// `None` while it has to wait.
    fn pursue(&mut self, cancel: &mut Cancel) -> Option<Result<(), ErrorCode>> {
        if matches!(self.phase, Phase::Refused) {
            return Some(Err(self.error().unwrap_or(ErrorCode::GroupIdNotFound)));
        }
        let machine = self.machine_mut()?;
        let change = match cancel
            .change
            .map_or_else(|| machine.cancel(cancel.span.clone()), Ok)
        {
            Ok(change) => *cancel.change.insert(change),
            Err(error) => return Some(Err(error)),
        };
        (change <= machine.confirmed()).then_some(Ok(()))
    }
}
