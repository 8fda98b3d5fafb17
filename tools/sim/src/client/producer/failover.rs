//! A producer takes its batches to the new leader of their partition.

use chronik_model::Mono;

use super::Producer;
use crate::actor::ActorOutputs;

impl Producer {
    /// Goes to the leader of the oldest batch that waits, once the requests in flight are answered. Returns whether the
    /// producer is on its way, and sends nothing here.
    pub(super) fn follows_leader(&mut self, now: Mono, out: &mut ActorOutputs) -> bool {
        let Some(home) = self.desk.catalog.home() else {
            return false;
        };
        let catalog = &self.desk.catalog;
        let waiting = self.lanes.iter_mut().filter_map(|lane| {
            let leader = catalog.leader(&lane.spot);
            lane.waiting().map(|batch| (batch.op, leader))
        });
        let waiting: Vec<_> = waiting.collect();
        if waiting.iter().any(|(_, leader)| leader.is_none()) {
            self.desk.refresh(now);
        }
        let led = waiting
            .iter()
            .filter_map(|(op, leader)| Some((*op, (*leader)?)));
        let Some((_, leader)) = led.min().filter(|(_, leader)| *leader != home) else {
            return false;
        };
        if self.desk.in_flight() == 0 {
            self.desk.go_to(now, leader, out);
        }
        self.retry_at = Some(self.desk.dice.later(now, 5, 20));
        if self.next_at <= now {
            self.next_at = self.desk.think(now);
        }
        true
    }

    /// The connection ends. An idempotent producer makes a batch for a partition of that broker, as a busy application
    /// would: every failover then has a batch that waits for it.
    pub(super) fn write_into_the_gap(&mut self, now: Mono) {
        let desk = &self.desk;
        if desk.is_cluster() && desk.is_ready() && desk.may_begin() && self.producer_id.is_some() {
            for spot in self.draw_spots(now, 1) {
                self.new_batch(now, spot);
            }
        }
    }
}
