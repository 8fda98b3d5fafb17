//! Replies that wait for the high watermark of a partition, whoever gives them.

use std::collections::VecDeque;

use chronik_messages::{Asker, PartitionAnswer, ShardReply};
use chronik_model::{ErrorCode, Mono, Offset};

use super::ShardOutputs;
use super::partition::ParkedProduce;

/// In the order of the offsets that they wait for.
#[derive(Debug, Default)]
pub(super) struct ParkedReplies(VecDeque<Parked>);

impl ParkedReplies {
    /// Keeps a reply until the end is where it has to be.
    pub(super) fn park(&mut self, parked: Parked) {
        let newest = self.0.back_mut();
        if newest.is_some_and(|newest| newest.take_in(&parked)) {
            return;
        }
        let is_behind = |other: &Parked| other.until() <= parked.until();
        if self.0.back().is_none_or(is_behind) {
            self.0.push_back(parked);
        } else {
            // Duplicates of a batch in flight, and groups that wrote nothing of late, wait for less than the newest one.
            let place = self.0.partition_point(is_behind);
            self.0.insert(place, parked);
        }
    }

    /// Gives the replies for which `end` is far enough.
    pub(super) fn release(&mut self, end: Offset, log_start: Offset, out: &mut ShardOutputs) {
        while let Some(parked) = self.0.pop_front_if(|parked| parked.until() <= end) {
            parked.release(log_start, out);
        }
    }

    /// Nothing more is to be expected.
    pub(super) fn refuse(&mut self, error: ErrorCode, out: &mut ShardOutputs) {
        for parked in self.0.drain(..) {
            parked.refuse(error, out);
        }
    }

    /// Refuses the answers of coordinators and to markers that have timed out. Returns the next deadline.
    pub(super) fn expire(&mut self, now: Mono, out: &mut ShardOutputs) -> Option<Mono> {
        let deadline = |parked: &Parked| match parked {
            Parked::Answer(answer) => answer.deadline,
            Parked::Produced(_) => None,
        };
        for parked in std::mem::take(&mut self.0) {
            if deadline(&parked).is_some_and(|at| at <= now) {
                parked.refuse(ErrorCode::RequestTimedOut, out);
            } else {
                self.0.push_back(parked);
            }
        }
        self.0.iter().filter_map(deadline).min()
    }

    /// What the queue takes. It keeps the room of its largest burst.
    pub(super) fn memory_bytes(&self) -> usize {
        self.0.capacity() * size_of::<Parked>()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Parked> {
        self.0.iter()
    }
}

/// A reply that tells of records which may still be lost.
#[derive(Debug)]
pub(super) enum Parked {
    Produced(ParkedProduce),
    Answer(ParkedAnswer),
}

/// What a coordinator or a restore answers.
#[derive(Debug)]
pub(super) struct ParkedAnswer {
    pub(super) asker: Asker,
    pub(super) answer: PartitionAnswer,
    pub(super) until: Offset,
    /// When it gives up on followers; `None` without any.
    pub(super) deadline: Option<Mono>,
}

impl Parked {
    /// The high watermark that it waits for.
    pub(super) const fn until(&self) -> Offset {
        match self {
            Self::Produced(parked) => parked.last_offset.next(),
            Self::Answer(parked) => parked.until,
        }
    }

    /// Adds a reply to this one if both can leave as one.
    fn take_in(&mut self, next: &Self) -> bool {
        match (self, next) {
            (Self::Produced(run), Self::Produced(next)) => run.take_in(next),
            (Self::Produced(_) | Self::Answer(_), _) => false,
        }
    }

    /// The high watermark has come there.
    fn release(self, log_start: Offset, out: &mut ShardOutputs) {
        match self {
            Self::Produced(parked) => out.replies.push(ShardReply::Produced {
                run: parked.run,
                result: Ok(parked.produced(log_start)),
            }),
            Self::Answer(parked) => out.answer(parked.asker, parked.answer),
        }
    }

    /// It is not to be expected any more.
    fn refuse(self, error: ErrorCode, out: &mut ShardOutputs) {
        match self {
            Self::Produced(parked) => out.replies.push(ShardReply::Produced {
                run: parked.run,
                result: Err(error),
            }),
            Self::Answer(parked) => {
                // No other broker has what this disk had: the coordinator will be here again.
                let error = if error == ErrorCode::KafkaStorageError {
                    ErrorCode::CoordinatorNotAvailable
                } else {
                    error
                };
                out.answer(parked.asker, PartitionAnswer::Failed(error));
            }
        }
    }
}
