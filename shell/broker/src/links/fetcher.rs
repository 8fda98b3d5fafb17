//! A thread that fetches from leaders for some of the shards, and carries their calls for transactions.
//!
//! It reads a leader's answer, steps the shard with it, commits the journal if the disk is quick, and sends the shard's
//! next Fetch. On a quick disk a follower thus acknowledges a batch without waking another thread.

use std::sync::Arc;

use chronik_node::Message;
use chronik_runtime::freeze::Role;
use mio::Events;

use super::{EVENTS_PER_TURN, Links};

/// Shards that share a fetcher. Their batches share its commits, and it copies far more than they can store.
pub(crate) const SHARDS_PER_FETCHER: usize = 4;

/// Runs until the process ends.
pub(crate) fn run(index: usize, mut links: Links) -> ! {
    let hub = Arc::clone(&links.hub);
    let mut events = Events::with_capacity(EVENTS_PER_TURN);
    let _watched = links
        .handle
        .inbox
        .beat
        .watch_as(format!("fetcher-{index}"), Role::Vital);
    loop {
        links.turn(&mut events, None);
        let mut wants_commit = false;
        while let Some(message) = links.outbox.pop_front() {
            // Only the control thread's connections tell the quorum who is alive.
            if let Message::Shard(shard, input) = message {
                wants_commit |= hub.take_turn(usize::from(shard.0), input);
            }
        }
        links.flush();
        if wants_commit {
            hub.journal.note_copies();
            if !(links.unread.is_empty() && hub.journal.commit_here()) {
                hub.journal.mark();
            }
        }
        links.take_messages();
        links.flush();
    }
}
