//! The thread that fetches from leaders for the shards, and carries their calls for transactions.
//!
//! It reads a leader's answer, steps the shard with it, commits the journal if the disk is quick, and sends the shard's
//! next Fetch. On a quick disk a follower thus acknowledges a batch without waking another thread. While commits linger
//! (rule J25), it makes all of them.

use std::sync::Arc;

use chronik_node::{Message, ShardInput};
use chronik_runtime::freeze::Role;
use mio::Events;

use super::{EVENTS_PER_TURN, Links};

/// Runs until the process ends.
pub(crate) fn run(mut links: Links) -> ! {
    let hub = Arc::clone(&links.hub);
    let mut events = Events::with_capacity(EVENTS_PER_TURN);
    let _watched = links
        .handle
        .inbox
        .beat
        .watch_as("fetcher-0".to_owned(), Role::Vital);
    loop {
        let deadline = hub.journal.linger().deadline();
        links.turn(&mut events, deadline);
        let mut wants_commit = false;
        while let Some(message) = links.outbox.pop_front() {
            // Only the control thread's connections tell the quorum who is alive.
            let Message::Shard(shard, input) = message else {
                continue;
            };
            let leader = if let ShardInput::Fetched { from, frame, .. } = &input {
                frame.as_ref().map(|_| *from)
            } else {
                None
            };
            wants_commit |= hub.take_turn(usize::from(shard.0), input);
            if let Some(leader) = leader.filter(|_| wants_commit) {
                hub.journal.linger().hear_leader(leader);
            }
        }
        links.flush();
        if wants_commit && !(links.unread.is_empty() && hub.journal.commit_here()) {
            hub.journal.mark();
        }
        hub.journal.commit_if_due(hub.clock.mono());
        links.take_messages();
        links.flush();
    }
}
