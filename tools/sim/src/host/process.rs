//! What only a process can do: it writes checkpoints, trims its journal, and ends.

use chronik_model::LogId;
use chronik_model::rng::Rng;
use chronik_node::{DirectoryInput, DirectoryWrite, Order};
use chronik_sim_disk::SimDisk;
use chronik_storage::journal::scheduler::{End, Input};
use chronik_storage::request::DiskOp;

use super::HostEvent;
use super::node::{From, Moment, Node};
use crate::world::{Note, Stage};

/// How long a stop may take.
const STOP_MS: i64 = 10_000;

/// How far the end of a process has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Ending {
    /// It serves, or is about to.
    No,
    /// It was told to stop, and serves while it hands leadership away.
    Asked,
    /// No more requests are read.
    Draining,
    /// Connections are closed. What frontends had asked for is being done.
    FrontendsGone,
    /// Nobody is left to ask for anything.
    Alone,
    /// The journal is to end once it has written what waits.
    JournalEnds,
    /// Nothing happens any more but the last checkpoint.
    JournalGone,
    /// The process is gone, and everything was written back or not.
    Over { clean: bool },
}

impl Node {
    /// Asks for a stop in good order.
    pub(super) fn begin_stop(&mut self, stage: &mut Stage, moment: &Moment) {
        self.ending = Ending::Asked;
        let deadline = moment.now.mono.plus_ms(STOP_MS);
        let stop = DirectoryInput::Stop {
            deadline,
            frontends: self.frontend_count,
        };
        self.step_directory(stage, moment, stop);
    }

    pub(super) fn obey(&mut self, stage: &mut Stage, moment: &Moment, order: Order) {
        match order {
            Order::Tell(_, line) => stage.note(Note::Says(moment.broker, line.into())),
            Order::Serve => self.registered = true,
            // Only a directory that is offline gives it a reason.
            Order::Halt(_) if self.directory.is_offline() => self.halted = true,
            Order::Halt(reason) | Order::Retire(reason)
                if self.may_be_removed && reason.contains("was removed") =>
            {
                stage.note(Note::Removed(moment.broker));
                self.halted = true;
            }
            Order::Halt(reason) | Order::Retire(reason) => panic!("the broker halts: {reason}"),
            Order::Write(write) => {
                self.writing = Some(write);
                let at = self.delays.checkpoint(stage.now);
                moment.at(stage, at, HostEvent::CheckpointEnd);
            }
            Order::Mark(level) => self.begin_mark(stage, moment, level),
            Order::TrimJournal(start) => self.tell_journal(stage, moment, Input::Trimmed(start)),
            Order::AbandonJournal(_) => {
                stage.count("offline");
                self.tell_journal(stage, moment, Input::End(End::Offline));
            }
            Order::Drain => self.ending = self.ending.max(Ending::Draining),
            Order::EndFrontends => {
                for wire in self.sockets.all() {
                    stage.on_network(|network, times| network.close_down(times, wire));
                }
                self.end_links(stage, moment);
                self.end_tunnels(stage, moment);
                self.frontends.clear();
                (self.remote, self.staging) = (None, None);
                self.ending = Ending::FrontendsGone;
            }
            Order::EndJournal => {
                self.ending = Ending::JournalEnds;
                self.tell_journal(stage, moment, Input::End(End::Stop));
            }
            Order::End { clean } => self.ending = Ending::Over { clean },
        }
    }

    /// Tells the directory how far the end has come, once nothing is left to be done before.
    pub(super) fn go_on_ending(&mut self, stage: &mut Stage, moment: &Moment) {
        let input = match self.ending {
            Ending::FrontendsGone if self.is_quiet() && self.journal.is_idle(&self.shards) => {
                self.ending = Ending::Alone;
                DirectoryInput::FrontendsEnded
            }
            Ending::JournalEnds if self.journal.is_idle(&self.shards) => {
                self.ending = Ending::JournalGone;
                DirectoryInput::JournalEnded {
                    successor: self.journal.commits.successor(),
                    broker_epoch: self.view.as_ref().and_then(|view| view.broker_epoch()),
                }
            }
            Ending::No
            | Ending::Asked
            | Ending::Draining
            | Ending::FrontendsGone
            | Ending::Alone
            | Ending::JournalEnds
            | Ending::JournalGone
            | Ending::Over { .. } => return,
        };
        self.step_directory(stage, moment, input);
    }

    /// A checkpoint has reached the disk, or can not.
    pub(super) fn checkpoint_end(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        disk: &mut SimDisk,
    ) {
        let Some(write) = self.writing.take() else {
            return;
        };
        let result = write.carry_out(disk).map_err(|error| error.to_string());
        if let Err(error) = &result {
            stage.count("checkpoints-failed");
            let line = format!("a checkpoint can not be written: {error}");
            stage.note(Note::Says(moment.broker, line.into()));
        } else {
            stage.count("checkpoints");
        }
        self.tell_directory(
            stage,
            moment,
            From::Process,
            DirectoryInput::Written(result),
        );
    }
}

/// The process dies while a checkpoint is being written.
pub(super) fn tear(write: &DirectoryWrite, disk: &mut SimDisk, rng: &mut Rng) {
    let replacement = DiskOp::ReplaceFile {
        log_id: LogId::METADATA,
        path: write.checkpoint.path().into(),
        bytes: write.checkpoint.encode(),
    };
    disk.carry_out_in_part(&replacement, rng);
}
