//! A member of a share group. It sends a heartbeat only between two requests to leaders.

use std::collections::BTreeMap;

use chronik_model::{ErrorCode, Mono};
use chronik_protocol::messages::{self, GroupId, ShareGroupHeartbeatRequest};

use super::Queue;
use super::session::{Session, Wish};
use crate::actor::BrokerId;
use crate::client::group::group_name;
use crate::client::requests::topic_name;
use crate::client::script::{Call, Client, Failure};
use crate::history::{Lent, Place};

/// A client's side of a share group.
#[derive(Debug)]
pub(super) struct Member<'a> {
    pub(super) queue: &'a Queue,
    pub(super) id: String,
    /// Counts its ids.
    pub(super) number: u32,
    /// Whether a request under this id got no answer, so that it may still arrive.
    pub(super) is_in_doubt: bool,
    /// Its version of ShareFetch and ShareAcknowledge.
    pub(super) version: i16,
    /// Whether a leader may have changed.
    pub(super) needs_metadata: bool,
    pub(super) sessions: BTreeMap<BrokerId, Session>,
    /// Its requests in sessions so far.
    pub(super) requests: u32,
    /// What it has got from each broker, and has not acknowledged.
    pub(super) held: BTreeMap<BrokerId, BTreeMap<(Place, i64), Lent>>,
    assigned: Vec<Place>,
    /// 0 while it has to join.
    epoch: i32,
    beat_at: Mono,
}

impl<'a> Member<'a> {
    pub(super) fn new(queue: &'a Queue, client: &mut Client) -> Self {
        Self {
            queue,
            id: client.dice.id(),
            number: 0,
            is_in_doubt: false,
            version: client.dice.pick(&[1, 2, 2, 2]),
            needs_metadata: true,
            sessions: BTreeMap::new(),
            requests: 0,
            held: BTreeMap::new(),
            assigned: Vec::new(),
            epoch: 0,
            beat_at: Mono(0),
        }
    }

    /// Sends a heartbeat if one is due, and finds the leaders. Returns those that it can fetch from.
    pub(super) async fn stay(&mut self, client: &mut Client) -> Vec<BrokerId> {
        if client.now() >= self.beat_at {
            self.beat(client, self.epoch).await;
        }
        let is_led = |place: &Place| leader(client, *place).is_some();
        if (self.needs_metadata || !self.assigned.iter().all(is_led))
            && client.partitions(&self.queue.topics).await.is_some()
        {
            self.needs_metadata = false;
        }
        let brokers = (0..client.terms.brokers).map(BrokerId);
        let leads = |broker: &BrokerId| self.led_by(client, *broker).next().is_some();
        brokers.filter(leads).collect()
    }

    /// Its partitions at one broker.
    pub(super) fn led_by(&self, client: &Client, broker: BrokerId) -> impl Iterator<Item = Place> {
        let is_led = move |place: &Place| leader(client, *place) == Some(broker);
        self.assigned.iter().copied().filter(is_led)
    }

    /// Closes its sessions, which releases what it holds.
    pub(super) async fn close(&mut self, client: &mut Client) {
        for broker in self.sessions.keys().copied().collect::<Vec<_>>() {
            let wish = Wish {
                closes: true,
                ..Wish::at(broker)
            };
            self.exchange(client, wish).await;
        }
    }

    /// Leaves the group. Its sessions stay.
    pub(super) async fn leave(&mut self, client: &mut Client) {
        self.beat(client, LEAVING).await;
        (self.epoch, self.beat_at) = (0, Mono(0));
    }

    /// Ends without a word, and starts again under a new id.
    pub(super) fn vanish(&mut self, client: &mut Client) {
        client.hang_up();
        *self = Self {
            number: self.number + 1,
            requests: self.requests,
            ..Self::new(self.queue, client)
        };
    }

    async fn beat(&mut self, client: &mut Client, epoch: i32) {
        let group = self.queue.group.number;
        let topics = self.queue.topics.iter().copied().map(topic_name);
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(group_name(group)))
            .with_member_id(self.id.clone().into())
            .with_member_epoch(epoch)
            .with_subscribed_topic_names((epoch == 0).then(|| topics.collect()));
        let call = Call::group(group).version(1).refusals(&[
            ErrorCode::UnknownMemberId,
            ErrorCode::FencedMemberEpoch,
            ErrorCode::GroupIdNotFound,
            ErrorCode::UnsupportedVersion,
        ]);
        match client.ask(&call, &request).await {
            Ok(response) => {
                self.epoch = response.member_epoch;
                self.beat_at = client.now().plus_ms(response.heartbeat_interval_ms.into());
                if let Some(assignment) = response.assignment {
                    let places = assignment.topic_partitions.into_iter().flat_map(|it| {
                        let topic = messages::topic_id(it.topic_id);
                        let place = move |partition| Place { topic, partition };
                        it.partitions.into_iter().map(place)
                    });
                    self.assigned = places.collect();
                }
            }
            Err(Failure::Refused(_)) => {
                self.epoch = 0;
                self.assigned.clear();
            }
            // The lost answer may have had an assignment. Joining again gives it for certain.
            Err(Failure::Unknown) => self.epoch = 0,
        }
    }
}

fn leader(client: &Client, place: Place) -> Option<BrokerId> {
    let catalog = client.catalog();
    catalog.leader(catalog.by_id(place)?)
}

const LEAVING: i32 = -1;
