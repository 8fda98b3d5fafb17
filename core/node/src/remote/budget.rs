//! The memory and the rate of uploads. A round asks before it works on an object, so that question waits for both.

use std::collections::{BTreeMap, VecDeque};

use chronik_messages::Leadership;
use chronik_model::{Mono, TopicPartition};
use chronik_tier::Token;
use chronik_tier::ask::Ask;

use super::context::Context;
use super::rate::Rate;

#[derive(Debug, Default)]
pub(super) struct Budget {
    /// What each round may hold until its next question.
    held: BTreeMap<TopicPartition, u64>,
    /// What each round has on its way to the store beside that.
    uploading: BTreeMap<TopicPartition, u64>,
    line: VecDeque<Wish>,
    rate: Rate,
    /// When the rate allows the first in the line.
    resume_at: Option<Mono>,
}

/// A question that brings an object.
#[derive(Debug)]
pub(super) struct Wish {
    pub(super) leadership: Leadership,
    pub(super) token: Token,
    pub(super) ask: Ask,
    /// The memory that its round needs until it asks again.
    pub(super) bytes: u64,
}

impl Budget {
    pub(super) fn wait(&mut self, wish: Wish) {
        self.line.push_back(wish);
    }

    pub(super) fn set_uploading(&mut self, partition: TopicPartition, bytes: u64) {
        match bytes {
            0 => self.uploading.remove(&partition),
            _ => self.uploading.insert(partition, bytes),
        };
    }

    /// A round has ended.
    pub(super) fn forget(&mut self, partition: TopicPartition) {
        self.release(partition);
        self.uploading.remove(&partition);
    }

    /// A round is done with its last question.
    pub(super) fn release(&mut self, partition: TopicPartition) {
        self.held.remove(&partition);
        self.line.retain(|it| it.leadership.partition != partition);
    }

    pub(super) fn charge(&mut self, bytes: u64, cx: &Context<'_>) {
        let limit = cx.view.broker.remote.copy_bytes_per_second;
        self.rate.charge(cx.now.mono, limit, bytes);
    }

    /// The next question that may be answered. One that is larger than the budget goes when nothing else is held.
    pub(super) fn grant(&mut self, cx: &Context<'_>) -> Option<Wish> {
        let limit = cx.view.broker.remote.copy_bytes_per_second;
        let blocked = self.rate.blocks_until(cx.now.mono, limit);
        self.resume_at = blocked.filter(|_| !self.line.is_empty());
        let (held, most) = (
            self.held
                .values()
                .chain(self.uploading.values())
                .sum::<u64>(),
            cx.shared.config.upload_bytes,
        );
        let fits = |wish: &mut Wish| blocked.is_none() && (held == 0 || held + wish.bytes <= most);
        let wish = self.line.pop_front_if(fits)?;
        self.held.insert(wish.leadership.partition, wish.bytes);
        Some(wish)
    }

    pub(super) const fn deadline(&self) -> Option<Mono> {
        self.resume_at
    }
}
