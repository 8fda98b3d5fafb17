//! Steps a shard under its lock, and starts the disk operations that it asks for.

use chronik_disk::pool::InlineWrite;
use chronik_model::{LogId, Now};
use chronik_node::{
    FrontendInput, Message, PeersInput, Shard, ShardInput, ShardOutputs, ShardReply,
};
use chronik_storage::journal::SealedFrame;
use chronik_storage::journal::frame::CommittedFrame;
use chronik_storage::request::{DiskDone, DiskOp, DiskRequest};

use super::lock_order::Stepping;
use super::{Hub, LoopMessage};

/// Where an event loop collects the urgent writes of its steps, to make them at the end of its turn (rule J25). With
/// `None` they go to the disk pool.
pub(crate) type OwnWrites<'a> = Option<&'a mut Vec<InlineWrite>>;

impl Hub {
    /// A whole turn of a shard that no frontend has begun. Returns whether the caller has to see to a commit.
    pub(crate) fn take_turn(
        &self,
        index: usize,
        input: ShardInput,
        mut writes: OwnWrites<'_>,
    ) -> bool {
        let (now, mut replies) = (self.clock.now(), Vec::new());
        self.step_shard_writing(now, index, input, (&mut replies, writes.as_deref_mut()));
        if self.wants_end_turn(index) {
            self.step_shard_writing(now, index, ShardInput::EndTurn, (&mut replies, writes));
        }
        self.deliver(&mut replies);
        self.wants_commit(index)
    }

    /// Steps a shard and hands every reply to the loop it belongs to.
    pub(crate) fn step_shard(&self, index: usize, input: ShardInput) {
        let mut replies = Vec::new();
        self.step_shard_locally(self.clock.now(), index, input, &mut replies);
        self.deliver(&mut replies);
    }

    /// Steps a shard and adds the replies to those given: the caller may take its own without a
    /// detour.
    pub(crate) fn step_shard_locally(
        &self,
        now: Now,
        index: usize,
        input: ShardInput,
        replies: &mut Vec<ShardReply>,
    ) {
        self.step_shard_writing(now, index, input, (replies, None));
    }

    /// The same for a caller that takes the urgent writes too.
    pub(crate) fn step_shard_writing(
        &self,
        now: Now,
        index: usize,
        input: ShardInput,
        (replies, writes): (&mut Vec<ShardReply>, OwnWrites<'_>),
    ) {
        let pinned = self.step_and(now, index, input, (replies, writes), |_shard| ());
        self.finish_reads(now, index, pinned, replies);
    }

    /// Makes a write that a step has left to the caller. Returns the shard that is to be told, and what.
    pub(crate) fn write(&self, write: InlineWrite) -> (usize, DiskDone) {
        let pool = self.pool.get().expect("the write is of this pool");
        pool.execute_inline(write)
    }

    /// Tells a shard of the reads that have needed no disk, and of those that follow from them.
    fn finish_reads(
        &self,
        now: Now,
        index: usize,
        mut pinned: Vec<DiskDone>,
        replies: &mut Vec<ShardReply>,
    ) {
        while !pinned.is_empty() {
            for done in std::mem::take(&mut pinned) {
                let input = ShardInput::Disk(done);
                pinned.extend(self.step_and(now, index, input, (replies, None), |_shard| ()));
            }
        }
    }

    /// Tells a shard that a frame of its is durable, adds the replies to those given, and returns what the shard has
    /// for the journal next: its lock, which others want as well, is taken once for both.
    pub(crate) fn committed(
        &self,
        now: Now,
        index: usize,
        frame: CommittedFrame,
        replies: &mut Vec<ShardReply>,
    ) -> Vec<SealedFrame> {
        let mut next = Vec::new();
        let input = ShardInput::Committed(frame);
        let seal = |shard: &mut Shard| next = shard.seal();
        let pinned = self.step_and(now, index, input, (replies, None), seal);
        self.finish_reads(now, index, pinned, replies);
        next
    }

    /// Steps a shard under its lock, then does something else there, and passes on what the shard wants. Disk
    /// operations are queued before the lock is released, so that those of one log stay in order. Returns the reads that
    /// have needed no disk.
    fn step_and(
        &self,
        now: Now,
        index: usize,
        input: ShardInput,
        (replies, writes): (&mut Vec<ShardReply>, OwnWrites<'_>),
        then: impl FnOnce(&mut Shard),
    ) -> Vec<DiskDone> {
        let Some(mut shard) = self.shard(index) else {
            return Vec::new();
        };
        let stepping = Stepping::begin();
        // Whoever asks or ends a turn looks at `wants_commit` when the turn ends, and the journal after its commit.
        let is_of_a_turn = matches!(
            input,
            ShardInput::Requests(_)
                | ShardInput::Fetched { .. }
                | ShardInput::Pushed(..)
                | ShardInput::Tick
                | ShardInput::EndTurn
                | ShardInput::Writing(_)
                | ShardInput::Committed(_)
        );
        let mut outputs = ShardOutputs {
            replies: std::mem::take(replies),
            ..ShardOutputs::default()
        };
        shard.step(now, input, &mut outputs);
        let requests = std::mem::take(&mut outputs.disk);
        let pinned = self.submit(index, requests, &outputs.hurried, writes);
        then(&mut shard);
        // Before anybody else steps the shard: older wishes must not take the place of newer ones.
        let wants_commit = self.note_wishes(index, &shard);
        let pushed_to = self.queue_in_order(&mut outputs.messages);
        drop((stepping, shard));
        // Woken before, a loop would find the shard locked and sleep again.
        let loops = self.loops().iter().enumerate();
        (loops.filter(|(index, _)| pushed_to & (1 << index) != 0)).for_each(|(_, it)| it.wake());
        self.services.note_step();
        *replies = std::mem::take(&mut outputs.replies);
        if outputs.are_more_than_replies() {
            self.pass_on(outputs);
        }
        if wants_commit && !is_of_a_turn {
            self.journal.mark();
        }
        pinned
    }

    /// Queues the messages that those of a later step must not overtake: pushes, and reports to the controller or to a
    /// leader. The shard is locked. Returns the loops that have to be woken, as bits.
    fn queue_in_order(&self, messages: &mut Vec<Message>) -> u64 {
        // The controller of a single server would be stepped at once, and its lock comes before a shard's.
        if messages.is_empty() || self.links().is_none() {
            return 0;
        }
        let is_ordered = |message: &mut Message| {
            matches!(
                message,
                Message::Quorum(_)
                    | Message::Peers(PeersInput::Report { .. })
                    | Message::Frontend(_, FrontendInput::Push(..))
            )
        };
        let mut pushed_to = 0;
        for message in messages.extract_if(.., is_ordered) {
            if let Message::Frontend(frontend, push) = message {
                self.loops()[usize::from(frontend.0)].queue([LoopMessage::Frontend(push)]);
                pushed_to |= 1 << frontend.0;
            } else {
                self.carry([message]);
            }
        }
        pushed_to
    }

    /// Queues operations. Returns the reads of what the page cache has, which need no queue.
    fn submit(
        &self,
        index: usize,
        mut requests: Vec<DiskRequest>,
        hurried: &[LogId],
        writes: OwnWrites<'_>,
    ) -> Vec<DiskDone> {
        let mut pinned = Vec::new();
        let Some(pool) = self
            .pool
            .get()
            .filter(|_| !requests.is_empty() || !hurried.is_empty())
        else {
            return pinned;
        };
        let written_bytes = written_bytes(&requests);
        self.journal
            .segments_grow(written_bytes + new_files(&requests) * FILE_BYTES);
        self.services.note_writes(written_bytes);
        requests.retain(|request| pool.pin(request).map(|done| pinned.push(done)).is_none());
        if !requests.is_empty() || !hurried.is_empty() {
            pool.submit_or_begin(index, requests, hurried, writes);
        }
        pinned
    }

    /// Takes what a shard has for the journal.
    pub(crate) fn seal(&self, index: usize) -> Vec<SealedFrame> {
        if !self.wants_commit(index) {
            return Vec::new();
        }
        let Some(mut shard) = self.shard(index) else {
            return Vec::new();
        };
        let sealed = shard.seal();
        self.note_wishes(index, &shard);
        sealed
    }
}

/// What of the requests goes to segments.
fn written_bytes(requests: &[DiskRequest]) -> u64 {
    let written = requests.iter().filter_map(|request| {
        if let DiskOp::Write { buffers, .. } = &request.op {
            Some(buffers)
        } else {
            None
        }
    });
    written.flatten().map(|buffer| buffer.len() as u64).sum()
}

/// A new segment brings the next look at the disk as much nearer as so many bytes, because inodes may run out first.
const FILE_BYTES: u64 = 512 << 10;

fn new_files(requests: &[DiskRequest]) -> u64 {
    let is_first = |it: &&DiskRequest| matches!(it.op, DiskOp::Write { position: 0, .. });
    requests.iter().filter(is_first).count() as u64
}
