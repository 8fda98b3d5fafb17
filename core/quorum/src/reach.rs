//! The live brokers that this one can not reach at the listener that records take (rule S7).
//!
//! It counts in ticks of the quorum, so a pause of this process is one tick.

use std::collections::BTreeMap;

use chronik_controller::MetadataImage;
use chronik_model::{BrokerEpoch, IntoBTree, NodeId};

/// The peers are asked every so many ticks.
const ROUND_TICKS: u64 = 5;
/// A broker that answers gives a sign in every other round at least.
const UNREACHED_ROUNDS: u32 = 5;

/// For how long each other broker has given no sign.
#[derive(Debug, Default)]
pub(super) struct Reach {
    tick: u64,
    /// In rounds, by process.
    quiet: BTreeMap<(NodeId, BrokerEpoch), u32>,
}

impl Reach {
    /// A tick comes. Returns the brokers to ask the peers about, if a round begins.
    pub(super) fn tick(&mut self, own: NodeId, image: &MetadataImage) -> Option<Vec<NodeId>> {
        self.tick += 1;
        self.tick.is_multiple_of(ROUND_TICKS).then_some(())?;
        let is_live = image.live_epoch(own).is_some();
        let others = image
            .live_brokers()
            .filter(|it| is_live && it.node_id != own);
        let next = |key| {
            (
                key,
                self.quiet.get(&key).map_or(0, |it| it.saturating_add(1)),
            )
        };
        self.quiet = others.map(|it| next((it.node_id, it.epoch))).into_btree();
        (!self.quiet.is_empty()).then(|| self.quiet.keys().map(|it| it.0).collect())
    }

    pub(super) fn hear(&mut self, reached: &[NodeId]) {
        let heard = self
            .quiet
            .iter_mut()
            .filter(|(key, _)| reached.contains(&key.0));
        heard.for_each(|(_, rounds)| *rounds = 0);
    }

    pub(super) fn unreached(&self) -> impl Iterator<Item = NodeId> {
        let unreached = self.quiet.iter().filter(|(_, it)| **it >= UNREACHED_ROUNDS);
        unreached.map(|(key, _)| key.0)
    }
}
