//! Writes the [history](crate::History): each event goes into the entry that brings it about.

use std::collections::BTreeMap;

use chronik_model::{ClusterTime, Form, Mono, NodeId, Now};

use crate::cause::Cause;
use crate::controller_io::ControllerInput;
use crate::history::{Election, Event, History, Office};
use crate::image::MetadataImage;
use crate::record::MetadataRecord;

/// Events that one entry takes beside its records. They stay below 10 KiB.
const EVENTS_PER_ENTRY: usize = 32;
/// The time that expiry goes by is recorded anew when it has moved by this much. Nodes take up to an hour for no leap.
const EXPIRY_STEP_MS: u64 = 600_000;

/// Makes the history's events from the controller's inputs and records.
#[derive(Debug, Default)]
pub(super) struct Witness {
    wall_ms: i64,
    /// Whether the host tells the time that expiry goes by on this node, and that time once it has one.
    records_expiry: bool,
    expiry: Option<ClusterTime>,
    /// Why this node would succeed the controller that it knew last; `None` before it knew any.
    vacancy: Option<Cause>,
}

impl Witness {
    /// Sees an input before the controller does. `leader` is Raft's until then.
    pub(super) fn see(&mut self, now: Now, input: &ControllerInput, leader: Option<NodeId>) {
        self.wall_ms = now.wall_ms;
        if let ControllerInput::Peer(message) = input {
            if message.is_hand_over() {
                self.vacancy = Some(Cause::Stuck);
            } else if message.is_from_leader() && (leader.is_some() || self.vacancy.is_none()) {
                self.vacancy = Some(Cause::Silent);
            }
        }
    }

    /// The record with which a controller begins, unless its term has one. `gone` has the nodes whose connections have ended.
    pub(super) fn elected(
        &mut self,
        image: &MetadataImage,
        node_id: NodeId,
        term: u64,
        gone: &BTreeMap<NodeId, Cause>,
    ) -> Option<MetadataRecord> {
        let office = Office::Controller(term);
        let last = image.history().controller();
        let from = last.and_then(|last| last.to);
        let fenced = from.and_then(|from| image.broker(from)?.fenced);
        let cause = match (from, self.vacancy.replace(Cause::Silent), fenced) {
            (None, _, _) => Cause::Created,
            (_, None, _) => Cause::Restarted,
            // A controller that stops fences itself before it hands over. One that is stuck can not wait for that.
            (_, _, Some(Cause::Shutdown)) => Cause::Shutdown,
            (Some(from), Some(Cause::Stuck), _) => why_handed_over(image, from),
            (Some(from), Some(seen), _) => gone.get(&from).copied().unwrap_or(seen),
        };
        let is_new = last.is_none_or(|last| last.office != office);
        is_new.then_some(MetadataRecord::Happened(Event::Election(Election {
            at_ms: self.wall_ms,
            office,
            from,
            to: Some(node_id),
            cause,
        })))
    }

    pub(super) fn take_expiry_time(&mut self, now: Mono, time_ms: Option<i64>) {
        self.records_expiry = true;
        self.expiry = time_ms.map(|it| ClusterTime::of(now, it));
    }

    /// The record of the time that expiry goes by, if one is due. A leap that this node does not count is not in it (rule S8).
    pub(super) fn expiry_record(&self, now: Now, image: &MetadataImage) -> Option<MetadataRecord> {
        let recorded = image.history().expiry_ms();
        let latest = self.expiry.map(|it| it.at(now.mono)).max(recorded);
        let time_ms = latest.map_or(now.wall_ms, |it| it.min(now.wall_ms));
        let is_due = recorded.is_none_or(|it| it.abs_diff(time_ms) >= EXPIRY_STEP_MS);
        let is_known = Form::Field("expiry time").level() <= image.level();
        (self.records_expiry && is_due && is_known)
            .then_some(MetadataRecord::Happened(Event::Expiry(time_ms)))
    }

    /// The events of records that are about to be replayed on `image`.
    pub(super) fn events(
        &self,
        image: &MetadataImage,
        records: &[MetadataRecord],
    ) -> Vec<MetadataRecord> {
        let mut history = History::default();
        // An entry may change a partition twice.
        let mut leaders = BTreeMap::new();
        for record in records {
            if let MetadataRecord::BrokerChanged { node_id, .. } = record {
                history.replay(&Event::Broker(*node_id, self.wall_ms));
            } else if let MetadataRecord::PartitionChanged(new) = record
                && let Some(topic) = image.topic(new.topic_id)
                && let Some(old) = topic.partition(new.partition)
            {
                let to = new.state.leader;
                let known = leaders.insert((new.topic_id, new.partition), to);
                let from = known.unwrap_or(old.leader);
                if from != to {
                    history.replay(&Event::Election(Election {
                        at_ms: self.wall_ms,
                        office: Office::Partitions(1, topic.name.clone(), new.partition),
                        from,
                        to,
                        cause: new.state.cause,
                    }));
                }
            }
        }
        let events = history.events().take(EVENTS_PER_ENTRY);
        events.map(MetadataRecord::Happened).collect()
    }
}

/// Why a controller that is not fenced has asked another voter to take over.
fn why_handed_over(image: &MetadataImage, node_id: NodeId) -> Cause {
    match image.members().and_then(|members| members.get(node_id)) {
        Some(member) if !member.may_vote() => Cause::Operator,
        // It has no registration that could show its stop.
        Some(member) if !member.is_broker() => Cause::Shutdown,
        Some(_) | None => (image.demotion(node_id)).map_or(Cause::Stuck, |it| it.sickness.cause()),
    }
}
