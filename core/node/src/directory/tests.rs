//! Stories of a directory, as the messages that its machine sends.

use chronik_messages::{Clients, DirectoryInput, FrontendId, Message, Order, ShardId, TrimAnswer};
use chronik_model::{BrokerEpoch, Mono, Now};
use chronik_storage::checkpoint::CheckpointPart;
use chronik_storage::journal::JournalStart;
use chronik_storage::recovery::first_checkpoint;

use super::Directory;

const SHARDS: u16 = 2;

struct Story {
    directory: Directory,
    mono: Mono,
}

impl Story {
    fn new() -> Self {
        Self {
            directory: Directory::new(SHARDS, &first_checkpoint([7; 16])),
            mono: Mono(0),
        }
    }

    /// What the machine wants after an input, a word for each message.
    fn tell(&mut self, input: DirectoryInput) -> String {
        let now = Now::new(self.mono, 0);
        let mut out = Vec::new();
        self.directory.step(now, input, &mut out);
        let words: Vec<String> = out.iter().map(word).collect();
        words.join(" ")
    }

    fn pass(&mut self, ms: i64) -> String {
        self.mono = self.mono.plus_ms(ms);
        self.tell(DirectoryInput::Tick)
    }
}

fn word(message: &Message) -> String {
    let name = |what: &dyn std::fmt::Debug| {
        let text = format!("{what:?}");
        let end = text.find(|letter: char| !letter.is_alphabetic());
        text[..end.unwrap_or(text.len())].to_owned()
    };
    if let Message::Shard(shard, input) = message {
        format!("{}-{}", name(input), shard.0)
    } else if let Message::Frontend(frontend, input) = message {
        format!("{}-{}", name(input), frontend.0)
    } else if let Message::Process(Order::Write(write)) = message {
        let kind = if write.marker.is_some() {
            "last"
        } else {
            "write"
        };
        format!("{kind}-{}", write.checkpoint.generation)
    } else if let Message::Process(order) = message {
        name(order)
    } else {
        name(message)
    }
}

fn start(sequence: u64) -> JournalStart {
    let mut start = first_checkpoint([7; 16]).start;
    start.link.sequence = sequence;
    start
}

fn answer(shard: u16, clean: bool) -> DirectoryInput {
    DirectoryInput::Answer(TrimAnswer {
        shard: ShardId(shard),
        clean,
        part: CheckpointPart {
            logs: Vec::new(),
            vote: None,
            next_log_id: 5,
        },
    })
}

fn stop(deadline_ms: i64) -> DirectoryInput {
    DirectoryInput::Stop {
        deadline: Mono(0).plus_ms(deadline_ms),
        frontends: 2,
    }
}

fn journal_ended() -> DirectoryInput {
    DirectoryInput::JournalEnded {
        successor: Some(start(90)),
        broker_epoch: Some(BrokerEpoch(3)),
    }
}

#[test]
fn the_journal_forgets_what_every_shard_can_do_without_and_a_checkpoint_replaces() {
    let mut story = Story::new();
    let wanted = || DirectoryInput::TrimWanted(start(10));
    assert_eq!(story.tell(wanted()), "Trim-0 Trim-1");
    assert_eq!(story.tell(wanted()), "", "it is under way");
    assert_eq!(story.tell(answer(1, false)), "");
    assert_eq!(story.tell(answer(1, false)), "", "one shard is not two");
    assert_eq!(story.tell(answer(0, false)), "write-1");
    assert_eq!(story.tell(DirectoryInput::Written(Ok(()))), "TrimJournal");
    assert_eq!(story.tell(wanted()), "Trim-0 Trim-1");
}

#[test]
fn a_checkpoint_that_fails_is_tried_again_in_the_same_place() {
    let mut story = Story::new();
    story.tell(DirectoryInput::TrimWanted(start(10)));
    story.tell(answer(0, false));
    assert_eq!(story.tell(answer(1, false)), "write-1");
    let failed = DirectoryInput::Written(Err("disk full".to_owned()));
    assert_eq!(story.tell(failed), "");
    assert_eq!(story.pass(999), "");
    assert_eq!(story.pass(1), "Trim-0 Trim-1");
    story.tell(answer(0, false));
    assert_eq!(story.tell(answer(1, false)), "write-1");
}

#[test]
fn a_write_without_space_is_tried_again_once_for_all_that_failed() {
    let mut story = Story::new();
    assert_eq!(story.tell(DirectoryInput::OutOfSpace), "");
    story.pass(100);
    assert_eq!(story.tell(DirectoryInput::OutOfSpace), "");
    assert_eq!(story.directory.deadline(), Some(Mono(500_000_000)));
    assert_eq!(story.pass(400), "RetryWrites-0 RetryWrites-1");
    assert_eq!(story.directory.deadline(), None);
}

#[test]
fn a_failure_takes_everybody_offline_once() {
    let mut story = Story::new();
    let failed = || DirectoryInput::Failed("EIO".to_owned());
    let everybody = "JournalFailed-0 JournalFailed-1 Quorum AbandonJournal";
    assert_eq!(story.tell(failed()), everybody);
    assert_eq!(story.tell(failed()), "");
    assert_eq!(story.tell(DirectoryInput::ControllerEnded), "");
    assert_eq!(story.tell(DirectoryInput::TrimWanted(start(10))), "");
    // What is left in the journal is for the next start.
    assert_eq!(story.tell(stop(1000)), "Drain EndFrontends");
    assert_eq!(story.tell(DirectoryInput::FrontendsEnded), "EndJournal");
    assert_eq!(story.tell(journal_ended()), "End");
}

#[test]
fn a_stop_writes_back_twice_and_ends_the_controller_in_between() {
    let mut story = Story::new();
    assert_eq!(story.tell(stop(1000)), "Drain Flush-0 Flush-1");
    assert_eq!(story.tell(stop(2000)), "", "once is enough");
    assert_eq!(story.tell(answer(0, true)), "");
    assert_eq!(story.tell(answer(1, false)), "", "that was for a trim");
    assert_eq!(story.tell(answer(1, true)), "EndFrontends");
    let controller = story.tell(DirectoryInput::FrontendsEnded);
    assert_eq!(controller, "Quorum");
    let flush = story.tell(DirectoryInput::ControllerEnded);
    assert_eq!(flush, "Flush-0 Flush-1");
    assert_eq!(story.tell(answer(0, true)), "");
    assert_eq!(story.tell(answer(1, true)), "EndJournal");
    assert_eq!(story.tell(journal_ended()), "last-1");
    assert_eq!(story.tell(DirectoryInput::Written(Ok(()))), "End");
}

#[test]
fn the_journal_is_trimmed_also_while_a_stop_writes_back() {
    let mut story = Story::new();
    story.tell(stop(1000));
    let trim = story.tell(DirectoryInput::TrimWanted(start(10)));
    assert_eq!(
        trim, "Trim-0 Trim-1",
        "or a full journal would wait for ever"
    );
    assert_eq!(story.tell(answer(0, true)), "");
    assert_eq!(story.tell(answer(1, true)), "EndFrontends write-1");
    story.tell(DirectoryInput::FrontendsEnded);
    story.tell(DirectoryInput::ControllerEnded);
    story.tell(answer(0, true));
    story.tell(answer(1, true));
    assert_eq!(story.tell(journal_ended()), "", "one is being written");
    let last = story.tell(DirectoryInput::Written(Ok(())));
    assert_eq!(last, "TrimJournal last-2");
}

#[test]
fn a_stop_that_takes_too_long_leaves_the_rest_to_the_next_start() {
    let mut story = Story::new();
    story.tell(stop(1000));
    assert_eq!(story.pass(999), "");
    assert_eq!(story.pass(1), "EndFrontends");
    assert_eq!(story.directory.deadline(), None);
    assert_eq!(story.tell(DirectoryInput::FrontendsEnded), "EndJournal");
    assert_eq!(story.tell(journal_ended()), "End");
}

#[test]
fn a_failure_ends_a_trim_that_shards_were_asked_for() {
    for stops in [false, true] {
        let mut story = Story::new();
        story.tell(DirectoryInput::TrimWanted(start(10)));
        if stops {
            story.tell(stop(1000));
        }
        story.tell(answer(0, false));
        story.tell(DirectoryInput::Failed("EIO".to_owned()));
        assert_eq!(
            story.tell(answer(1, false)),
            "",
            "the segments lack records"
        );
        assert_eq!(story.pass(60_000), "");
    }
}

#[test]
fn a_checkpoint_from_before_a_failure_holds_and_one_that_fails_is_not_tried_again() {
    for written in [true, false] {
        let mut story = Story::new();
        story.tell(DirectoryInput::TrimWanted(start(10)));
        story.tell(answer(0, false));
        assert_eq!(story.tell(answer(1, false)), "write-1");
        story.tell(DirectoryInput::Failed("EIO".to_owned()));
        let result = if written {
            Ok(())
        } else {
            Err("EIO".to_owned())
        };
        let then = if written { "TrimJournal" } else { "" };
        assert_eq!(story.tell(DirectoryInput::Written(result)), then);
        assert_eq!(story.pass(60_000), "");
    }
}

fn lingering(deadline_ms: i64) -> Story {
    let mut story = Story::new();
    story.directory.has_peers = true;
    assert_eq!(story.tell(stop(deadline_ms)), "Staging Quorum");
    assert_eq!(story.tell(DirectoryInput::HandedOver), "Linger-0 Linger-1");
    story
}

#[test]
fn a_node_answers_until_the_clients_of_all_frontends_are_quiet_at_once() {
    let mut story = lingering(30_000);
    for (frontend, clients, expected) in [
        (0, Clients::Quiet, ""),
        (0, Clients::Asking, ""),
        (1, Clients::Quiet, ""),
        (0, Clients::Quiet, "Drain Dismiss-0 Dismiss-1"),
        (1, Clients::Dismissed, ""),
        (0, Clients::Dismissed, "Flush-0 Flush-1"),
    ] {
        let report = DirectoryInput::Clients(FrontendId(frontend), clients);
        assert_eq!(story.tell(report), expected);
    }
    assert_eq!(story.tell(DirectoryInput::Deserted), "");
}

#[test]
fn clients_delay_a_stop_for_seconds_and_for_half_of_its_time_at_most() {
    for (deadline_ms, linger_ms, dismissal_ms) in [(30_000, 3_000, 2_000), (400, 100, 100)] {
        let mut story = lingering(deadline_ms);
        assert_eq!(story.directory.deadline(), Some(Mono(0).plus_ms(linger_ms)));
        assert_eq!(story.pass(linger_ms), "Drain Dismiss-0 Dismiss-1");
        assert_eq!(story.pass(dismissal_ms - 1), "");
        assert_eq!(story.pass(1), "Flush-0 Flush-1");
    }
}

#[test]
fn clients_are_not_waited_for_when_the_other_nodes_stop_too() {
    let told = lingering(30_000).tell(DirectoryInput::Deserted);
    assert_eq!(told, "Drain Flush-0 Flush-1");
}
