//! What concerns a data directory as a whole: checkpoints that let the journal forget, failures and lack of space below
//! one shard that all others hear of, and the order in which a stop goes.

mod answers;
mod farewell;
mod stop;
#[cfg(test)]
mod tests;

use std::time::Duration;

use chronik_messages::{
    DirectoryInput, DirectoryWrite, Message, Order, QuorumInput, ShardId, ShardInput, TrimAnswer,
};
use chronik_model::{Mono, Now};
use chronik_storage::checkpoint::Checkpoint;
use chronik_storage::journal::JournalStart;

use answers::Answers;
use stop::Stop;

/// A checkpoint that could not be written is tried again after this time.
const CHECKPOINT_RETRY: Duration = Duration::from_secs(1);
/// Segment writes that found no space are tried again after this time.
const SPACE_RETRY: Duration = Duration::from_millis(500);

/// How far the journal's wish to forget has come.
#[derive(Debug)]
enum Trim {
    /// There is none.
    Idle,
    /// Shards are asked to do without the frames before this point.
    Asked(JournalStart, Answers),
    /// The checkpoint that begins there is being written.
    Writing(JournalStart),
    /// It could not be written. Shards are asked again at this time.
    Failed(JournalStart, Mono),
}

/// See the module.
#[derive(Debug)]
pub struct Directory {
    shard_count: u16,
    /// The newest checkpoint that is on the disk, without its logs.
    last: Checkpoint,
    /// The one that is on its way there, without its logs.
    writing: Option<Checkpoint>,
    trim: Trim,
    /// When segment writes that found no space are tried again.
    retry_at: Option<Mono>,
    offline: bool,
    /// Other nodes can take over at a stop.
    has_peers: bool,
    stop: Option<Stop>,
}

impl Directory {
    /// The directory of a broker that starts, whose recovery ended with `checkpoint`.
    #[must_use]
    pub fn new(shard_count: u16, checkpoint: &Checkpoint) -> Self {
        assert!(shard_count > 0, "a broker has shards");
        Self {
            shard_count,
            last: without_logs(checkpoint),
            writing: None,
            trim: Trim::Idle,
            retry_at: None,
            offline: false,
            has_peers: false,
            stop: None,
        }
    }

    /// With peers, a stop begins by handing leadership to them.
    #[must_use]
    pub fn with_peers(self, has_peers: bool) -> Self {
        Self { has_peers, ..self }
    }

    /// Whether a write or a sync has failed.
    #[must_use]
    pub const fn is_offline(&self) -> bool {
        self.offline
    }

    /// When [`DirectoryInput::Tick`] is wanted.
    #[must_use]
    pub fn deadline(&self) -> Option<Mono> {
        let checkpoint = match &self.trim {
            Trim::Failed(_, at) => Some(*at),
            Trim::Idle | Trim::Asked(..) | Trim::Writing(_) => None,
        };
        let stop = self.stop.as_ref().and_then(Stop::deadline);
        let deadlines = [checkpoint, self.retry_at, stop];
        deadlines.into_iter().flatten().min()
    }

    /// Takes one input; what is to be done goes to `out`.
    pub fn step(&mut self, now: Now, input: DirectoryInput, out: &mut Vec<Message>) {
        match input {
            DirectoryInput::TrimWanted(start) => self.trim_wanted(start, out),
            DirectoryInput::Answer(answer) => self.answered(answer, out),
            DirectoryInput::Written(result) => self.written(now, result, out),
            DirectoryInput::OutOfSpace => {
                self.retry_at.get_or_insert(now.mono + SPACE_RETRY);
            }
            DirectoryInput::Failed(reason) => self.failed(&reason, out),
            DirectoryInput::Stop {
                deadline,
                frontends,
            } => self.begin_stop(deadline, frontends, out),
            DirectoryInput::HandedOver => self.begin_farewell(now, out),
            DirectoryInput::Deserted => self.drain(out),
            DirectoryInput::Clients(frontend, clients) => {
                if let Some(farewell) = self.farewell() {
                    farewell.note(frontend, clients);
                }
                self.advance_farewell(now, out);
            }
            DirectoryInput::FrontendsEnded => self.frontends_ended(out),
            DirectoryInput::ControllerEnded => self.controller_ended(out),
            DirectoryInput::JournalEnded {
                successor,
                broker_epoch,
            } => self.journal_ended(successor, broker_epoch, out),
            DirectoryInput::Tick => self.tick(now, out),
        }
    }

    fn tick(&mut self, now: Now, out: &mut Vec<Message>) {
        if self.retry_at.take_if(|at| *at <= now.mono).is_some() {
            self.tell_shards(|| ShardInput::RetryWrites, out);
        }
        if let Trim::Failed(start, at) = self.trim
            && at <= now.mono
        {
            self.trim = Trim::Idle;
            self.trim_wanted(start, out);
        }
        self.advance_farewell(now, out);
        self.give_up_if_late(now, out);
    }

    /// Asks every shard to do without the frames before `start`.
    fn trim_wanted(&mut self, start: JournalStart, out: &mut Vec<Message>) {
        // The journal may say it again while a checkpoint is on its way. At the end of a stop, the last checkpoint
        // frees everything.
        let is_ending = self.stop.as_ref().is_some_and(Stop::has_no_frontends);
        if !matches!(self.trim, Trim::Idle) || self.offline || is_ending {
            return;
        }
        self.trim = Trim::Asked(start, Answers::default());
        self.tell_shards(|| ShardInput::Trim(start.link.sequence), out);
    }

    fn answered(&mut self, answer: TrimAnswer, out: &mut Vec<Message>) {
        // A shard gives one answer where it was asked both to trim and to flush.
        if self.stop.is_some() && answer.clean {
            self.flushed(answer.clone(), out);
        }
        let Trim::Asked(start, answers) = &mut self.trim else {
            return;
        };
        if let Some(parts) = answers.take(answer, self.shard_count) {
            let start = *start;
            self.trim = Trim::Writing(start);
            self.write(self.last.successor(start, parts), None, out);
        }
    }

    fn write(&mut self, checkpoint: Checkpoint, marker: Option<Vec<u8>>, out: &mut Vec<Message>) {
        assert!(
            self.writing.is_none(),
            "one checkpoint is written at a time"
        );
        self.writing = Some(without_logs(&checkpoint));
        let write = DirectoryWrite { checkpoint, marker };
        out.push(Message::Process(Order::Write(write)));
    }

    fn written(&mut self, now: Now, result: Result<(), String>, out: &mut Vec<Message>) {
        let written = self.writing.take();
        let written = written.expect("only what was to be written is written");
        let is_written = result.is_ok();
        if is_written {
            self.last = written;
        }
        if let Trim::Writing(start) = self.trim {
            self.trim = if is_written {
                out.push(Message::Process(Order::TrimJournal(start)));
                Trim::Idle
            } else if self.offline {
                Trim::Idle
            } else {
                Trim::Failed(start, now.mono + CHECKPOINT_RETRY)
            };
        }
        self.stop_written(is_written, out);
    }

    /// A failure below one shard is one of the directory: the other shards stop as well, and so does the controller,
    /// whose log is there.
    fn failed(&mut self, reason: &str, out: &mut Vec<Message>) {
        if std::mem::replace(&mut self.offline, true) {
            return;
        }
        // Only the journal has what the segments lack now. A checkpoint on its way to the disk is from before the failure.
        if !matches!(self.trim, Trim::Writing(_)) {
            self.trim = Trim::Idle;
        }
        self.tell_shards(|| ShardInput::JournalFailed(reason.to_owned()), out);
        out.push(Message::Quorum(QuorumInput::Offline));
        out.push(Message::Process(Order::AbandonJournal(reason.to_owned())));
        self.give_up(out);
    }

    fn tell_shards(&self, input: impl Fn() -> ShardInput, out: &mut Vec<Message>) {
        let shards = (0..self.shard_count).map(ShardId);
        out.extend(shards.map(|shard| Message::Shard(shard, input())));
    }
}

/// Only its numbers are asked for later.
fn without_logs(checkpoint: &Checkpoint) -> Checkpoint {
    Checkpoint {
        logs: Vec::new(),
        ..*checkpoint
    }
}
