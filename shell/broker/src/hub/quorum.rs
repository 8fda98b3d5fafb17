//! Gives the controller its inputs: that of a single server is stepped here, that of a cluster on the control thread.

use chronik_node::{Message, Quorum, QuorumInput};

use super::{Hub, assert_no_shard_is_held, lock, try_lock};
use crate::links::LinksMessage;

impl Hub {
    /// Puts the controller of a single server in place and does what it wants first.
    pub(crate) fn start_quorum(&self, quorum: Quorum, messages: Vec<Message>) {
        let mut place = lock(&self.quorum);
        self.note_deadline_of(&quorum);
        self.cluster.stepped(self.clock.mono(), &quorum, &messages);
        *place = Some(quorum);
        self.carry(messages);
        drop(place);
        self.serve_quorum();
    }

    /// Tells the controller. That of a single server has acted when this returns, unless it is being stepped already: by
    /// another thread, or by this one further up.
    pub(crate) fn step_quorum(&self, input: QuorumInput) {
        if let Some(links) = self.links() {
            return links.control.inbox.send([LinksMessage::Quorum(input)]);
        }
        lock(&self.for_quorum).push_back(input);
        self.serve_quorum();
    }

    /// Steps the controller while something waits for it. Its lock is held until everything that it wants is done, so
    /// that entries reach the metadata log, and views the shards, in the order of the steps.
    fn serve_quorum(&self) {
        assert_no_shard_is_held("the controller");
        while !lock(&self.for_quorum).is_empty() {
            // Whoever has it looks again once it has let go.
            let Some(mut place) = try_lock(&self.quorum) else {
                return;
            };
            let Some(quorum) = place.as_mut() else {
                return;
            };
            let next = || lock(&self.for_quorum).pop_front();
            while let Some(input) = next() {
                let mut messages = Vec::new();
                let now = self.clock.now();
                quorum.step(now, input, &mut messages);
                self.cluster.stepped(now.mono, quorum, &messages);
                self.note_deadline_of(quorum);
                self.carry(messages);
            }
        }
    }
}
