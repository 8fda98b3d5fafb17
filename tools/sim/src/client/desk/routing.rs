//! Which broker of a cluster a client talks to. With a single broker nothing here has an effect.

use chronik_model::Mono;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};

use super::{Desk, Errand, News};
use crate::actor::{ActorOutputs, BrokerId};
use crate::client::offsets::group_name;
use crate::history::Fact;

/// Of a hundred times that a client could go to another broker, those that it does.
const RESTLESS_PERCENT: u64 = 8;
/// First version of FindCoordinator with a list of keys.
const WITH_MANY_KEYS: i16 = 4;

/// Where a desk connects to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// Any broker, and another one when the connection is lost.
    Any,
    /// Always its first broker.
    Fixed,
    /// The coordinator of this group.
    Coordinator(u16),
}

impl<A> Desk<A> {
    /// Whether there are several brokers.
    #[must_use]
    pub const fn is_cluster(&self) -> bool {
        self.brokers > 1
    }

    /// Sets where it connects to.
    pub const fn follow(&mut self, route: Route) {
        self.route = route;
    }

    /// A leader or coordinator may have moved: asks for them again, soon.
    pub fn reroute(&mut self, now: Mono) {
        if self.is_cluster() {
            self.refresh(now);
        }
    }

    /// Goes to another broker now and then, if no request is in flight. Returns whether it does.
    pub fn moves_on(&mut self, now: Mono, out: &mut ActorOutputs) -> bool {
        if !self.is_cluster() || self.route != Route::Any || self.in_flight() > 0 {
            return false;
        }
        let mut plans = 0..self.catalog.topics().all().len();
        let has_work = !self.catalog.knows_lasting()
            || plans.any(|plan| self.catalog.led_spots(plan).next().is_some());
        if has_work && !self.dice.chance(RESTLESS_PERCENT) {
            return false;
        }
        let broker = self.any_broker();
        self.go_to(now, broker, out);
        true
    }

    /// Hangs up and connects to this broker. Returns the requests that nobody will answer.
    pub fn go_to(&mut self, now: Mono, broker: BrokerId, out: &mut ActorOutputs) -> Vec<A> {
        if self.only_broker.is_some_and(|only| only != broker) {
            let what = format!("a forwarding listener names broker {}", broker.0);
            out.facts.push(Fact::Protocol(what));
        }
        self.turn_to(broker);
        let at = self.dice.later(now, 1, 60);
        self.reconnect(at, out)
    }

    /// Draws a broker.
    pub fn any_broker(&mut self) -> BrokerId {
        let broker = self.dice.index(usize::from(self.brokers));
        let broker = BrokerId(u16::try_from(broker).unwrap_or(0));
        self.only_broker.unwrap_or(broker)
    }

    /// The connection is lost: the next one leads to any broker.
    pub(super) fn try_another(&mut self) {
        if self.is_cluster() && self.route != Route::Fixed {
            let broker = self.any_broker();
            self.turn_to(broker);
        }
    }

    pub(super) fn ask_coordinator(&mut self, now: Mono, out: &mut ActorOutputs) {
        let (true, Route::Coordinator(group)) = (self.is_cluster(), self.route) else {
            return;
        };
        let api = self.versions.from(ApiKey::FindCoordinator, WITH_MANY_KEYS);
        let request =
            FindCoordinatorRequest::default().with_coordinator_keys(vec![group_name(group)]);
        self.errands += 1;
        self.connection
            .send(now, api, &request, Errand::Coordinator, out);
    }

    pub(super) fn take_coordinator(&mut self, response: &FindCoordinatorResponse) {
        let found = response.coordinators.iter().find(|it| it.error_code == 0);
        self.coordinator = found.and_then(|it| BrokerId::of_node(it.node_id.0));
    }

    /// Goes to the coordinator, if another broker is that.
    pub(super) fn reach_coordinator(
        &mut self,
        now: Mono,
        out: &mut ActorOutputs,
    ) -> Option<News<A>> {
        let coordinator = self.coordinator.take()?;
        let is_elsewhere = coordinator != self.connection.broker();
        is_elsewhere.then(|| News::Lost(self.go_to(now, coordinator, out)))
    }

    const fn turn_to(&mut self, broker: BrokerId) {
        self.connection.turn_to(broker);
        self.catalog.turn_to(broker);
    }
}
