//! The last elections, since when each broker is fenced or live, and the time that expiry goes by. They are records of the
//! metadata log and of its snapshots, so every node tells the same after any restart. No decision of the controller depends on them.

use std::collections::{BTreeMap, VecDeque};

use chronik_model::codec::{Decode, Encode, Input, NoneAs};
use chronik_model::{NodeId, PartitionIndex, TopicName, fields};

use crate::cause::Cause;
use crate::codec::DecodeError;
use crate::codec::metadata::{self, Reader, Writer};

/// So many elections are kept.
const KEPT_ELECTIONS: usize = 100;
/// Leaders that change alike within this time are one election: preferred leaders return in many steps.
const SAME_ELECTION_MS: u64 = 10_000;

/// The last elections, and when each broker was last fenced or unfenced.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    /// Oldest first.
    elections: VecDeque<Election>,
    controller: Option<Election>,
    since_ms: BTreeMap<NodeId, i64>,
    expiry_ms: Option<i64>,
}

/// One record of the history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A controller or leaders were elected.
    Election(Election),
    /// A broker was registered, fenced or unfenced at this time, in ms since 1970.
    Broker(NodeId, i64),
    /// Expiry on the controller's node has come to this time, in ms since 1970. Level 4.
    Expiry(i64),
}

/// A change of who leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Election {
    /// The controller's wall clock, in ms since 1970.
    pub at_ms: i64,
    /// What is led.
    pub office: Office,
    /// Who led before.
    pub from: Option<NodeId>,
    /// Who leads afterwards.
    pub to: Option<NodeId>,
    /// Why.
    pub cause: Cause,
}

/// See [`Election::office`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Office {
    /// The metadata, in this term.
    Controller(u64),
    /// So many partitions, and the first of them.
    Partitions(u32, TopicName, PartitionIndex),
}

impl History {
    /// The last 100 elections, newest first.
    pub fn elections(&self) -> impl Iterator<Item = &Election> {
        self.elections.iter().rev()
    }

    /// The last election of a controller, however old it is.
    #[must_use]
    pub const fn controller(&self) -> Option<&Election> {
        self.controller.as_ref()
    }

    /// When the broker was last registered, fenced or unfenced, in ms since 1970.
    #[must_use]
    pub fn since_ms(&self, node_id: NodeId) -> Option<i64> {
        self.since_ms.get(&node_id).copied()
    }

    /// A time that the cluster has seen come, in ms since 1970 (rule S8).
    #[must_use]
    pub const fn expiry_ms(&self) -> Option<i64> {
        self.expiry_ms
    }

    pub(crate) fn replay(&mut self, event: &Event) {
        match event {
            Event::Broker(node_id, at_ms) => drop(self.since_ms.insert(*node_id, *at_ms)),
            Event::Election(election) => self.add(election),
            Event::Expiry(at_ms) => self.expiry_ms = Some(*at_ms),
        }
    }

    fn add(&mut self, new: &Election) {
        if let Office::Partitions(more, ..) = new.office {
            let mut alike = self.elections.iter_mut().rev().take_while(|it| {
                let apart_ms = it.at_ms.abs_diff(new.at_ms);
                apart_ms == 0 || (it.cause == new.cause && apart_ms < SAME_ELECTION_MS)
            });
            let same = alike.find(|it| (it.from, it.to, it.cause) == (new.from, new.to, new.cause));
            if let Some(Office::Partitions(count, ..)) = same.map(|it| &mut it.office) {
                *count = count.saturating_add(more);
                return;
            }
        } else {
            self.controller = Some(new.clone());
        }
        if self.elections.len() == KEPT_ELECTIONS {
            self.elections.pop_front();
        }
        self.elections.push_back(new.clone());
        assert!(self.elections.len() <= KEPT_ELECTIONS, "the history grows");
    }

    /// The events whose replay gives this history.
    pub(crate) fn events(&self) -> impl Iterator<Item = Event> {
        let older = self
            .controller
            .iter()
            .filter(|it| !self.elections.contains(it));
        let elections = older.chain(&self.elections).cloned().map(Event::Election);
        let brokers = self.since_ms.iter();
        let brokers = brokers.map(|(node_id, at_ms)| Event::Broker(*node_id, *at_ms));
        (elections.chain(brokers)).chain(self.expiry_ms.map(Event::Expiry))
    }
}

// `docs/internals/formats/metadata-snapshot.md` has the bytes.
fields! { metadata:
    struct Election { at_ms, office, from with NoneAs(NOBODY), to with NoneAs(NOBODY), cause }
    enum Office { 1 => Controller(term), 2 => Partitions(count, topic, index) }
}

impl Encode<Writer<'_>> for Event {
    fn write(&self, out: &mut Writer<'_>) {
        match self {
            Self::Election(election) => election.write(out),
            Self::Broker(node_id, at_ms) => ((at_ms, BROKER), node_id).write(out),
            Self::Expiry(at_ms) => (at_ms, EXPIRY).write(out),
        }
    }
}

impl Decode<Reader<'_>> for Event {
    fn read(input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        if !matches!(input.rest().get(size_of::<i64>()), Some(&(BROKER | EXPIRY))) {
            return input.read().map(Self::Election);
        }
        Ok(match input.read()? {
            (at_ms, EXPIRY) => Self::Expiry(at_ms),
            (at_ms, _) => Self::Broker(input.read()?, at_ms),
        })
    }
}

/// These stand behind the time, where an election has the kind of its office.
const BROKER: u8 = 0;
const EXPIRY: u8 = 3;
const NOBODY: NodeId = NodeId(-1);

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{MetadataImage, decode_snapshot, encode_snapshot};

    #[test]
    fn a_snapshot_keeps_the_last_hundred_elections_and_the_controller() {
        let partitions =
            |count| Office::Partitions(count, TopicName::new("t").unwrap(), PartitionIndex(0));
        let election = |at_ms, office| Election {
            at_ms,
            office,
            from: None,
            to: Some(NodeId(2)),
            cause: Cause::Preferred,
        };
        let mut image = MetadataImage::default();
        let history = Arc::make_mut(&mut image.history);
        history.replay(&Event::Broker(NodeId(2), 7));
        history.replay(&Event::Expiry(9));
        history.add(&election(0, Office::Controller(4)));
        for step in 0..300 {
            Arc::make_mut(&mut image.history).add(&election(step * 5_000, partitions(3)));
            assert_eq!(decode_snapshot(&encode_snapshot(&image)).unwrap(), image);
        }
        let offices: Vec<_> = image.history.elections().map(|it| &it.office).collect();
        assert_eq!(offices, [&partitions(6); KEPT_ELECTIONS]);
        assert_eq!(
            image.history.controller().unwrap().office,
            Office::Controller(4)
        );
    }
}
