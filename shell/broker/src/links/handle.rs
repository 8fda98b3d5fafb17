//! How other threads reach the threads that have links.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use chronik_metrics::LinkCounters;
use chronik_node::{PeersInput, QuorumInput};

use super::fetcher::SHARDS_PER_FETCHER;
use crate::inbox::Inbox;

/// What other threads hand to a thread with links.
#[derive(Debug)]
pub(crate) enum LinksMessage {
    /// For its [`chronik_node::Peers`].
    Peers(PeersInput),
    /// For the quorum, which the control thread has.
    Quorum(QuorumInput),
    /// The addresses of a host are known.
    Found(String, io::Result<Vec<IpAddr>>),
    /// A commit lingers, so a fetcher has a new deadline.
    Linger,
    /// Close listeners and connections for good: to other nodes this one is dead.
    Close,
    /// The same in a stop; [`crate::hub::HubEvent::LinksEnded`] follows.
    Stop,
}

/// The side of a thread with links that others see.
#[derive(Debug)]
pub(crate) struct LinksHandle {
    pub(crate) inbox: Inbox<LinksMessage>,
    pub(crate) counters: LinkCounters,
}

/// All threads with links.
#[derive(Debug)]
pub(crate) struct LinkThreads {
    pub(crate) control: Arc<LinksHandle>,
    pub(crate) fetchers: Vec<Arc<LinksHandle>>,
}

impl LinkThreads {
    /// A Fetch or a call goes to the fetcher of its shard, everything else to the control thread.
    pub(crate) fn send(&self, input: PeersInput) {
        let thread =
            if let PeersInput::Fetch { shard, .. } | PeersInput::Call { shard, .. } = &input {
                let fetcher = self.fetchers.get(usize::from(shard.0) / SHARDS_PER_FETCHER);
                fetcher.expect("every shard has a fetcher")
            } else {
                &self.control
            };
        thread.inbox.send([LinksMessage::Peers(input)]);
    }

    /// Tells every thread, and returns their number.
    pub(crate) fn tell_all(&self, message: impl Fn() -> LinksMessage) -> usize {
        for thread in self.fetchers.iter().chain([&self.control]) {
            thread.inbox.send([message()]);
        }
        self.fetchers.len() + 1
    }
}
