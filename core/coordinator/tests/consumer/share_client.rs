//! A share group "g" with its clients, and state coordinators that obey its orders.

use std::collections::BTreeMap;

use chronik_coordinator::{
    ConsumerHeartbeatResponse, GroupRequest, GroupResponse, ShareDescription, ShareGroupRequest,
    ShareGroupResponse, ShareHeartbeat, SharePosition, ShareStart, StateAction, StateOrder,
};
use chronik_model::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition};

use crate::harness::{World, topic_id};

/// A coordinator, and what the state coordinators keep.
#[derive(Debug)]
pub(crate) struct Shares {
    pub(crate) world: World,
    /// State epoch and start offset.
    pub(crate) states: BTreeMap<TopicPartition, (i32, Option<i64>)>,
    /// The coordinator crashes once when its log is longer than this, and keeps so many records.
    pub(crate) crash_at: Option<usize>,
}

impl Shares {
    pub(crate) fn new(topics: &[(&str, i32)]) -> Self {
        Self {
            world: World::new(topics),
            states: BTreeMap::new(),
            crash_at: None,
        }
    }

    /// Carries out orders until there are none.
    pub(crate) fn deliver(&mut self) {
        loop {
            self.maybe_crash();
            self.world.advance(0);
            self.maybe_crash();
            let orders = self.world.coordinator.take_state_orders();
            if orders.is_empty() {
                return;
            }
            for order in orders {
                self.carry_out(&order);
            }
        }
    }

    /// Carries out one order, and tells the coordinator.
    pub(crate) fn carry_out(&mut self, order: &StateOrder) {
        let (coordinator, now) = (&mut self.world.coordinator, self.world.now.mono);
        let subject = (&order.group_id, order.partition);
        let known = self.states.get(&order.partition).copied();
        match &order.action {
            StateAction::Look(number) => {
                let position = SharePosition {
                    given_up: chronik_model::GivenUpSpans::default(),
                    start_offset: known.and_then(|it| it.1).map(Offset),
                    leader_epoch: LeaderEpoch::NONE,
                    lag: None,
                    summary: chronik_model::ShareSummary::default(),
                };
                coordinator.state_seen(now, subject, *number, position);
            }
            StateAction::Change(intention) => {
                let (epoch, kept) = (intention.state_epoch, known.map_or(-1, |it| it.0));
                match &intention.start {
                    Some(start) if epoch > kept => {
                        let state = (epoch, start.offset.map(|it| it.0));
                        self.states.insert(order.partition, state);
                    }
                    None if epoch >= kept => drop(self.states.remove(&order.partition)),
                    Some(_) | None => {}
                }
                coordinator.state_changed(now, subject, epoch, epoch < kept);
            }
        }
    }

    /// Asks until there is an answer, while the state coordinators work.
    pub(crate) fn ask(&mut self, request: &GroupRequest) -> GroupResponse {
        for _ in 0..2 {
            let waiter = self.world.send(request.clone());
            self.deliver();
            if let Some(response) = self.world.late.remove(&waiter) {
                return response;
            }
        }
        panic!("no answer to {request:?}");
    }

    /// A heartbeat, which the state coordinators do not hear of yet.
    pub(crate) fn beat(
        &mut self,
        member: &str,
        epoch: i32,
        topics: Option<&[&str]>,
    ) -> Result<ConsumerHeartbeatResponse, ErrorCode> {
        beaten(self.world.ask(heartbeat(member, epoch, topics)))
    }

    /// Joins as a client does, and returns the epoch and the number of partitions once nothing is to be waited for.
    pub(crate) fn join(&mut self, member: &str, topics: &[&str]) -> (i32, usize) {
        let mut epoch = 0;
        for _ in 0..20 {
            let told = beaten(self.ask(&heartbeat(member, epoch, Some(topics)))).unwrap();
            epoch = told.member_epoch;
            let count = crate::harness::count(&told.assignment.unwrap());
            if told.heartbeat_interval_ms > 100 && count > 0 {
                return (epoch, count);
            }
            self.world.advance(told.heartbeat_interval_ms.into());
        }
        panic!("{member} waits for ever");
    }

    /// Leaves. A crash may have cut the first try short, or only its answer.
    pub(crate) fn leave(&mut self, member: &str) {
        let left = beaten(self.ask(&heartbeat(member, -1, None)));
        assert!(matches!(left, Ok(_) | Err(ErrorCode::UnknownMemberId)));
    }

    pub(crate) fn describe(&mut self) -> Result<ShareDescription, ErrorCode> {
        match self.world.ask(share(ShareGroupRequest::Describe)) {
            GroupResponse::Share(ShareGroupResponse::Describe(it)) => it.map_err(|it| it.0),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn change(&mut self, request: &GroupRequest) -> Result<Vec<ErrorCode>, ErrorCode> {
        match self.ask(request) {
            GroupResponse::Share(ShareGroupResponse::Changed(it)) => it.map_err(|it| it.0),
            other => panic!("{other:?}"),
        }
    }

    /// The start offset of each partition that the group describes, or -1.
    pub(crate) fn starts(&mut self) -> Vec<i64> {
        match self.ask(&share(ShareGroupRequest::DescribeOffsets(None))) {
            GroupResponse::Share(ShareGroupResponse::Offsets(found)) => {
                let starts = found.values().map(|it| it.start_offset);
                starts.map(|it| it.map_or(-1, |it| it.0)).collect()
            }
            other => panic!("{other:?}"),
        }
    }

    fn maybe_crash(&mut self) {
        let length = self.world.log.len();
        if let Some(records) = self.crash_at.take_if(|at| *at < length) {
            self.world.crash(records);
        }
    }
}

pub(crate) fn share(request: ShareGroupRequest) -> GroupRequest {
    let group_id = "g".to_owned();
    GroupRequest::Share { group_id, request }
}

pub(crate) fn alter(topic: &str, starts: &[(i32, i64)]) -> GroupRequest {
    let starts = starts.iter().map(|(index, offset)| {
        let start = ShareStart {
            offset: Some(Offset(*offset)),
            ..ShareStart::default()
        };
        (partition(topic, *index), start)
    });
    share(ShareGroupRequest::AlterOffsets(starts.collect()))
}

pub(crate) fn delete_offsets(topics: &[&str]) -> GroupRequest {
    let ids = topics.iter().map(|name| topic_id(name, 0));
    share(ShareGroupRequest::DeleteOffsets(ids.collect()))
}

pub(crate) fn delete_group() -> GroupRequest {
    let group_id = "g".to_owned();
    GroupRequest::Delete { group_id }
}

pub(crate) fn partition(topic: &str, index: i32) -> TopicPartition {
    TopicPartition {
        topic_id: topic_id(topic, 0),
        partition: PartitionIndex(index),
    }
}

fn heartbeat(member: &str, epoch: i32, topics: Option<&[&str]>) -> GroupRequest {
    share(ShareGroupRequest::Heartbeat(ShareHeartbeat {
        member_id: member.to_owned(),
        member_epoch: epoch,
        rack_id: None,
        subscribed_topic_names: topics.map(|all| all.iter().map(|it| (*it).to_owned()).collect()),
        client_id: "client".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
    }))
}

fn beaten(response: GroupResponse) -> Result<ConsumerHeartbeatResponse, ErrorCode> {
    match response {
        GroupResponse::Share(ShareGroupResponse::Heartbeat(it)) => it.map_err(|it| it.0),
        other => panic!("{other:?}"),
    }
}
