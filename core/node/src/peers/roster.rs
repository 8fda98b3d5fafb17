//! Whom the peers talk to, and whom they listen to.

use chronik_controller::Standing;
use chronik_messages::{LinkId, Message, QuorumInput, Roster, below_level, below_oldest};
use chronik_model::{Mono, NodeId, Now, mutant};

use super::envelope::Sender;
use super::watch::Watch;
use super::{Peers, PeersOutput};

impl Peers {
    pub(super) fn follow(&mut self, now: Now, roster: Roster, out: &mut Vec<PeersOutput>) {
        let is_outdated = |(node_id, purpose): &(NodeId, super::Purpose)| {
            purpose.address(&self.config.peers, *node_id)
                != purpose.address(&roster.peers, *node_id)
        };
        let outdated = self.links.iter().filter(|(key, _)| is_outdated(key));
        for id in outdated.map(|(_, link)| link.id).collect::<Vec<LinkId>>() {
            self.close(now, id, "the node has left, or moved".to_owned(), out);
        }
        self.watches.retain(|node_id, watch| {
            let stays = roster.peers.iter().any(|peer| peer.node_id == *node_id);
            // A later node with this id begins without a verdict.
            let forgotten = QuorumInput::Presence {
                node_id: *node_id,
                gone: None,
            };
            out.extend((!stays).then_some(PeersOutput::Message(Message::Quorum(forgotten))));
            let unknown = QuorumInput::KnownLevel(*node_id, None);
            out.extend(
                (!stays && watch.has_told_level())
                    .then_some(PeersOutput::Message(Message::Quorum(unknown))),
            );
            stays
        });
        self.config.cluster_id = roster.cluster_id;
        self.config.standing = roster.standing;
        self.config.levels.in_force = roster.level;
        self.awaits_raise = roster.awaits_raise;
        self.config.peers = roster.peers;
        (self.links.values_mut()).for_each(|it| it.knows_sender = false);
        if self.is_watching {
            self.watch_all(now.mono);
        }
    }

    pub(super) fn watch_all(&mut self, now: Mono) {
        self.is_watching = true;
        for peer in &self.config.peers {
            self.watches
                .entry(peer.node_id)
                .or_insert_with(|| Watch::new(now));
        }
    }

    /// Refuses nodes of other clusters, and those below the level (rules V4 and V7). A sender need not be on the roster: this node may not have heard of it yet.
    pub(super) fn check_sender(&self, sender: &Sender) -> Result<(), String> {
        let Sender {
            cluster_id,
            standing,
            from,
            to,
            ..
        } = sender;
        let own = &self.config;
        let is_decided = own.standing != Standing::Undecided;
        if is_decided && *cluster_id != own.cluster_id {
            return Err(format!(
                "node {from} belongs to cluster {cluster_id}, and this node to {}: compare the lists of nodes in both configurations",
                own.cluster_id
            ));
        }
        if is_decided && !own.standing.goes_with(*standing) {
            return Err(format!(
                "node {from} belongs to another cluster with the same id, or to another generation of this one"
            ));
        }
        if *to != own.node_id.0 || from == to {
            return Err(format!(
                "node {from} took this node for node {to}, which is node {}: compare the lists of nodes in both configurations",
                own.node_id.0
            ));
        }
        if self.awaits_raise && sender.levels.may_serve_below_oldest() {
            return Err(below_oldest(&format!("node {from}")));
        }
        if sender.levels.known < own.levels.in_force && !mutant!(LowerLevelHeard) {
            return Err(below_level(
                NodeId(*from),
                sender.levels.known,
                own.levels.in_force,
            ));
        }
        Ok(())
    }
}
