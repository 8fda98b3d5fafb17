//! How other threads reach the threads that have links.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use chronik_metrics::LinkCounters;
use chronik_node::{PeersInput, QuorumInput};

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
    /// Close listeners and connections for good: to other nodes this one is dead.
    Close,
    /// The same in a stop, for the control thread; [`crate::hub::HubEvent::LinksEnded`] follows.
    Stop,
}

/// The side of a thread with links that others see.
#[derive(Debug)]
pub(crate) struct LinksHandle {
    pub(crate) inbox: Inbox<LinksMessage>,
    pub(crate) counters: LinkCounters,
}

/// Both threads with links.
#[derive(Debug)]
pub(crate) struct LinkThreads {
    pub(crate) control: Arc<LinksHandle>,
    pub(crate) fetcher: Arc<LinksHandle>,
}

impl LinkThreads {
    /// What is for the listener for replication goes to the fetcher, everything else to the control thread.
    pub(crate) fn send(&self, input: PeersInput) {
        let thread = match matches!(
            input,
            PeersInput::Fetch { .. }
                | PeersInput::Report { .. }
                | PeersInput::Call { .. }
                | PeersInput::Reach(_)
        ) {
            true => &self.fetcher,
            false => &self.control,
        };
        thread.inbox.send([LinksMessage::Peers(input)]);
    }

    /// Closes all links for good.
    pub(crate) fn close(&self) {
        for thread in [&self.fetcher, &self.control] {
            thread.inbox.send([LinksMessage::Close]);
        }
    }
}
