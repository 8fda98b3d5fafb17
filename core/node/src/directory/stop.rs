//! The order in which a stop goes.
//!
//! ```text
//! hand leadership to other nodes, if there are any - let clients move there (`farewell.rs`)
//! - read no more requests - write everything back, while replies still leave - end the frontends
//! - end the controller  - write back what came in meanwhile                - end the journal
//! - last checkpoint, which needs no replay, and the marker of a clean stop
//! ```
//!
//! The controller ends before the second flush: a snapshot of the metadata that became durable later would trim the
//! metadata log behind the last checkpoint, and the directory would not start again. For the same reason a flush waits
//! for another voter's snapshot that is being written, and ends retention and compaction.
//!
//! Where the directory is offline or time is up, the flushes are left out, and the next start replays the journal.

use chronik_messages::{Message, Order, QuorumInput, ShardInput, StagingInput, TrimAnswer};
use chronik_model::{BrokerEpoch, Mono, Now, mutant};
use chronik_storage::checkpoint::CheckpointPart;
use chronik_storage::journal::JournalStart;
use chronik_storage::recovery::clean_marker;

use super::Directory;
use super::answers::Answers;
use super::farewell::Farewell;

/// How far a stop has come.
#[derive(Debug)]
enum Phase {
    /// Clients are still served, and learn of the new leaders.
    HandingOver,
    /// Clients move to other nodes.
    Farewell(Farewell),
    /// Everything is written back, while replies still leave.
    Draining(Answers),
    EndingFrontends,
    EndingController,
    /// What came in meanwhile is written back.
    Flushing(Answers),
    /// Nothing is left but the last checkpoint; `None` when something could not be written back.
    EndingJournal(Option<Vec<CheckpointPart>>),
    /// The last checkpoint has to wait for the one that is on its way to the disk.
    Waiting(LastCheckpoint),
    Finishing,
    Ended,
}

/// What the last checkpoint is made of.
#[derive(Debug)]
struct LastCheckpoint {
    start: JournalStart,
    parts: Vec<CheckpointPart>,
    broker_epoch: Option<BrokerEpoch>,
}

/// A stop that is under way, with its phase and its deadline.
#[derive(Debug)]
pub(super) struct Stop {
    phase: Phase,
    deadline: Mono,
    frontends: u16,
    /// Not everything will be written back.
    given_up: bool,
}

impl Stop {
    /// When waiting for clients or shards ends.
    pub(super) fn deadline(&self) -> Option<Mono> {
        if let Phase::Farewell(farewell) = &self.phase {
            return Some(farewell.until);
        }
        (!self.given_up).then_some(self.deadline)
    }

    /// Whether nobody is left who could ask for anything.
    pub(super) const fn has_no_frontends(&self) -> bool {
        !matches!(
            self.phase,
            Phase::HandingOver | Phase::Farewell(_) | Phase::Draining(_) | Phase::EndingFrontends
        )
    }
}

impl Directory {
    pub(super) fn begin_stop(&mut self, deadline: Mono, frontends: u16, out: &mut Vec<Message>) {
        // A second signal changes nothing.
        if self.stop.is_some() {
            return;
        }
        self.stop = Some(Stop {
            phase: Phase::HandingOver,
            deadline,
            frontends,
            given_up: false,
        });
        if self.has_peers && !self.offline {
            // Held requests go on while this node still leads.
            out.push(Message::Staging(Box::new(StagingInput::Stop)));
            out.push(Message::Quorum(QuorumInput::Leave));
        } else {
            self.drain(out);
        }
    }

    pub(super) fn begin_farewell(&mut self, now: Now, out: &mut Vec<Message>) {
        let stop = self.stop.as_mut().expect("a farewell is part of a stop");
        // The stop may have given up waiting for the hand-over.
        if matches!(stop.phase, Phase::HandingOver) {
            let farewell = Farewell::begin(now.mono, stop.deadline, stop.frontends, out);
            stop.phase = Phase::Farewell(farewell);
            self.advance_farewell(now, out);
        }
    }

    pub(super) fn farewell(&mut self) -> Option<&mut Farewell> {
        let Phase::Farewell(farewell) = &mut self.stop.as_mut()?.phase else {
            return None;
        };
        Some(farewell)
    }

    pub(super) fn advance_farewell(&mut self, now: Now, out: &mut Vec<Message>) {
        if self.farewell().is_some_and(|it| it.advance(now.mono, out)) {
            self.drain(out);
        }
    }

    pub(super) fn drain(&mut self, out: &mut Vec<Message>) {
        let stop = self
            .stop
            .as_mut()
            .expect("leadership is handed over in a stop");
        // The stop is past that already.
        if !matches!(stop.phase, Phase::HandingOver | Phase::Farewell(_)) {
            return;
        }
        if !matches!(&stop.phase, Phase::Farewell(farewell) if farewell.dismisses) {
            out.push(Message::Process(Order::Drain));
        }
        stop.phase = Phase::Draining(Answers::default());
        if self.offline || stop.given_up {
            return self.give_up(out);
        }
        self.tell_shards(|| ShardInput::Flush, out);
    }

    /// A shard has written everything back.
    pub(super) fn flushed(&mut self, answer: TrimAnswer, out: &mut Vec<Message>) {
        let shard_count = self.shard_count;
        let stop = self.stop.as_mut().expect("shards are flushed in a stop");
        match &mut stop.phase {
            Phase::Draining(answers) => {
                let Some(parts) = answers.take(answer, shard_count) else {
                    return;
                };
                if mutant!(StopForgetsLateWrites) {
                    stop.phase = Phase::EndingJournal(Some(parts));
                    out.push(Message::Process(Order::EndJournal));
                    return;
                }
                stop.phase = Phase::EndingFrontends;
                out.push(Message::Process(Order::EndFrontends));
            }
            Phase::Flushing(answers) => {
                if let Some(parts) = answers.take(answer, shard_count) {
                    stop.phase = Phase::EndingJournal(Some(parts));
                    out.push(Message::Process(Order::EndJournal));
                }
            }
            // An answer to a trim that was asked for earlier.
            Phase::HandingOver
            | Phase::Farewell(_)
            | Phase::EndingFrontends
            | Phase::EndingController
            | Phase::EndingJournal(_)
            | Phase::Waiting(_)
            | Phase::Finishing
            | Phase::Ended => {}
        }
    }

    pub(super) fn frontends_ended(&mut self, out: &mut Vec<Message>) {
        let stop = self.stop.as_mut().expect("frontends end in a stop");
        assert!(
            matches!(stop.phase, Phase::EndingFrontends),
            "frontends end once, when they are told to"
        );
        if stop.given_up {
            stop.phase = Phase::EndingJournal(None);
            out.push(Message::Process(Order::EndJournal));
            return;
        }
        stop.phase = Phase::EndingController;
        out.push(Message::Quorum(QuorumInput::Offline));
    }

    pub(super) fn controller_ended(&mut self, out: &mut Vec<Message>) {
        // It also ends where the directory goes offline.
        let Some(stop) = &mut self.stop else { return };
        if !matches!(stop.phase, Phase::EndingController) {
            return;
        }
        if stop.given_up {
            stop.phase = Phase::EndingJournal(None);
            out.push(Message::Process(Order::EndJournal));
            return;
        }
        stop.phase = Phase::Flushing(Answers::default());
        self.tell_shards(|| ShardInput::Flush, out);
    }

    pub(super) fn journal_ended(
        &mut self,
        successor: Option<JournalStart>,
        broker_epoch: Option<BrokerEpoch>,
        out: &mut Vec<Message>,
    ) {
        // The journal ends by itself when a write fails.
        let Some(stop) = &mut self.stop else { return };
        let Phase::EndingJournal(parts) = &mut stop.phase else {
            return;
        };
        let (Some(parts), Some(start)) = (parts.take(), successor) else {
            return stop.end(false, out);
        };
        stop.phase = Phase::Waiting(LastCheckpoint {
            start,
            parts,
            broker_epoch,
        });
        if self.writing.is_none() {
            self.write_last(out);
        }
    }

    fn write_last(&mut self, out: &mut Vec<Message>) {
        let stop = self.stop.as_mut().expect("the last checkpoint ends a stop");
        if !matches!(stop.phase, Phase::Waiting(_)) {
            return;
        }
        let phase = std::mem::replace(&mut stop.phase, Phase::Finishing);
        if let Phase::Waiting(last) = phase {
            let marker = clean_marker(&last.start, last.broker_epoch);
            let checkpoint = self.last.successor(last.start, last.parts);
            self.write(checkpoint, Some(marker), out);
        }
    }

    /// A checkpoint has reached the disk, or can not.
    pub(super) fn stop_written(&mut self, is_written: bool, out: &mut Vec<Message>) {
        match &mut self.stop {
            Some(stop) if matches!(stop.phase, Phase::Finishing) => stop.end(is_written, out),
            Some(_) => self.write_last(out),
            None => {}
        }
    }

    pub(super) fn give_up_if_late(&mut self, now: Now, out: &mut Vec<Message>) {
        let is_late = |stop: &Stop| stop.deadline().is_some_and(|at| at <= now.mono);
        if self.stop.as_ref().is_some_and(is_late) {
            self.give_up(out);
        }
    }

    /// Waits for no shard any more.
    pub(super) fn give_up(&mut self, out: &mut Vec<Message>) {
        // A directory may fail without a stop.
        let Some(stop) = &mut self.stop else { return };
        stop.given_up = true;
        match stop.phase {
            Phase::HandingOver | Phase::Farewell(_) => self.drain(out),
            Phase::Draining(_) => {
                stop.phase = Phase::EndingFrontends;
                out.push(Message::Process(Order::EndFrontends));
            }
            Phase::Flushing(_) => {
                stop.phase = Phase::EndingJournal(None);
                out.push(Message::Process(Order::EndJournal));
            }
            // These wait for the process and for the controller, which always answer.
            Phase::EndingFrontends
            | Phase::EndingController
            | Phase::EndingJournal(_)
            | Phase::Waiting(_)
            | Phase::Finishing
            | Phase::Ended => {}
        }
    }
}

impl Stop {
    fn end(&mut self, clean: bool, out: &mut Vec<Message>) {
        assert!(!matches!(self.phase, Phase::Ended), "a process ends once");
        self.phase = Phase::Ended;
        out.push(Message::Process(Order::End { clean }));
    }
}
