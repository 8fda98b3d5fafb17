//! Who takes part in a run with logins, ACLs, quotas, forwarding and a restore.

use super::Casting;
use crate::actor::{Actor, Listener};
use crate::client::script::{Client, Terms};
use crate::client::{access, restore};

/// Of a hundred other clients, those that reach one node only.
const CONFINED_PERCENT: u64 = 50;

impl Casting<'_> {
    /// In such a run, some clients know nothing but the forwarding listener of their first broker.
    pub(super) fn perhaps_confined(&mut self, terms: Terms) -> Terms {
        if !self.setup.has_access || !self.dice.chance(CONFINED_PERCENT) {
            return terms;
        }
        let listener = Listener::Forwarding;
        Terms { listener, ..terms }
    }

    /// The warden, two guests and the restorer. In a cluster they get a larger share, since its runs are short.
    pub(super) fn of_access(&mut self) -> Vec<Box<dyn Actor>> {
        let scale = if self.setup.brokers > 1 { 3 } else { 1 };
        let percent = self.setup.operations * scale / 100;
        let terms = self.terms(4 * percent);
        let mut actors = vec![terms.play("warden", access::warden::run)];
        for listener in [Listener::Login, Listener::ForwardingLogin] {
            let terms = self.terms(12 * percent);
            actors.push(Terms { listener, ..terms }.play("guest", access::guest::run));
        }
        let terms = self.terms(4 * percent);
        let segment_bytes = self.setup.segment_bytes;
        let script = async move |it: &mut Client| restore::restore(it, segment_bytes).await;
        actors.push(terms.play("restorer", script));
        actors
    }
}
