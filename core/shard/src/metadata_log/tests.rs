//! What a crash may leave of the metadata log has to fit Raft's hard state.

use bytes::Bytes;
use chronik_controller::{Entry, HardState};
use chronik_messages::{
    DirectoryInput, Message, MetadataWrite, ShardInput, SnapshotId, SnapshotInstall,
};
use chronik_model::Now;
use chronik_storage::checkpoint::Vote;
use chronik_storage::journal::Operation;
use chronik_storage::journal::format::FRAME_HEADER_BYTES;
use chronik_storage::journal::operation::Operations;

use crate::testing::{committed, config};
use crate::{Shard, ShardOutputs};

fn step(shard: &mut Shard, input: ShardInput) -> ShardOutputs {
    let mut out = ShardOutputs::default();
    shard.step(Now::default(), input, &mut out);
    out
}

fn without_entries(vote: Vote) -> Shard {
    Shard::new(
        config(),
        chronik_memory::Memory::unlimited(),
        Vec::new(),
        vote,
    )
}

/// A follower hears of term 3, of entry 1, and that this entry is committed. Nothing is durable yet.
fn follower() -> Shard {
    let mut shard = without_entries(Vote::default());
    let write = MetadataWrite {
        sequence: 1,
        hard_state: Some(HardState {
            term: 3,
            vote: None,
            commit: 1,
        }),
        install: None,
        entries: vec![Entry {
            term: 3,
            index: 1,
            data: Bytes::new(),
        }],
    };
    step(&mut shard, ShardInput::Persist(write));
    shard
}

/// Term and commit index of a checkpoint that needs no frame of the journal.
fn checkpointed(shard: &mut Shard) -> (u64, u64) {
    let messages = step(shard, ShardInput::Trim(0)).messages;
    let [Message::Directory(DirectoryInput::Answer(answer))] = messages.as_slice() else {
        panic!("{messages:?}");
    };
    let vote = answer.part.vote.unwrap();
    (vote.term, vote.commit)
}

#[test]
fn a_checkpoint_commits_only_durable_entries() {
    let mut shard = follower();
    assert_eq!(checkpointed(&mut shard), (3, 0));
    for frame in shard.seal() {
        step(&mut shard, committed(1, frame));
    }
    assert_eq!(checkpointed(&mut shard), (3, 1));
}

#[test]
fn a_checkpoint_keeps_the_vote_of_a_node_without_entries() {
    let vote = Vote {
        term: 2,
        vote: 1,
        commit: 0,
    };
    assert_eq!(checkpointed(&mut without_entries(vote)), (2, 0));
}

#[test]
fn a_flush_waits_for_the_snapshot_of_another_voter() {
    let is_answered = |shard: &mut Shard| {
        let messages = step(shard, ShardInput::Flush).messages;
        let is_answer = |it: &Message| matches!(it, Message::Directory(DirectoryInput::Answer(_)));
        messages.iter().any(is_answer)
    };
    let mut shard = without_entries(Vote::default());
    assert!(is_answered(&mut shard));
    let write = MetadataWrite {
        sequence: 1,
        hard_state: None,
        install: Some(SnapshotInstall {
            id: SnapshotId { index: 21, term: 2 },
            bytes: Bytes::new(),
            remove: Vec::new(),
        }),
        entries: Vec::new(),
    };
    step(&mut shard, ShardInput::Persist(write));
    assert!(!is_answered(&mut shard));
}

#[test]
fn the_journal_may_end_behind_any_operation() {
    let (mut known_term, mut entries, mut known_commit) = (0, 0, 0);
    for frame in follower().seal() {
        let operations = &frame.bytes[FRAME_HEADER_BYTES..][..frame.operation_bytes];
        for operation in Operations::new(operations) {
            let (_, operation) = operation.unwrap();
            if let Operation::Vote { term, commit, .. } = operation {
                (known_term, known_commit) = (term, commit);
            }
            entries += u64::from(matches!(operation, Operation::Append { .. }));
            assert!(entries == 0 || known_term == 3, "an entry has its term");
            assert!(known_commit <= entries, "a commit has its entries");
        }
    }
    assert_eq!((known_term, entries, known_commit), (3, 1, 1));
}
