//! The machines together, on the simulator's host: what clients may rely on under every order of events, and after crashes.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a test picks the few events that it is about"
)]

mod admin;
mod compaction;
mod coordinators;
mod crash;
mod describe;
mod failure;
mod fetch;
mod groups;
mod harness;
mod idempotent;
mod lazy;
mod membership;
mod mixed;
mod produce;
mod replay;
mod retention;
mod segment_failure;
mod snapshots;
mod teams;
mod topics;
mod transactional_writes;

use super::node::{Moment, Node};
use super::{Host, State};
use crate::world::Stage;

impl Host {
    /// Its process, if it has one.
    fn node(&self) -> Option<&Node> {
        match &self.state {
            State::Up(node) => Some(node),
            State::Dark | State::Idle => None,
        }
    }

    /// Does something in its process, if it has one.
    fn on_node<T>(
        &mut self,
        stage: &mut Stage,
        act: impl FnOnce(&mut Node, &mut Stage, &Moment) -> T,
    ) -> Option<T> {
        let moment = self.moment(stage);
        match &mut self.state {
            State::Up(node) => Some(act(node, stage, &moment)),
            State::Dark | State::Idle => None,
        }
    }
}
