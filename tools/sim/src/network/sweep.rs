//! What keeps the network small in a run of days.

use super::{Network, Piece, Times, Way, WireId};

impl Network {
    /// Ends the connections whose caller has vanished, as TCP's keep-alive does. Those that both sides have closed give
    /// their numbers to new ones. Call it only while no fault holds bytes back.
    pub(crate) fn sweep(&mut self, times: &mut Times<'_>) {
        self.free.clear();
        for id in (0..).map(WireId).take(self.wires.len()) {
            let deaf = self.wire(id).filter(|it| !it.heard && it.up.is_empty());
            match deaf.map(|wire| wire.socket) {
                Some(Some(_)) => self.put(times, id, Way::Up, Piece::End),
                Some(None) => self.free.push(id),
                None => {}
            }
        }
    }

    /// The sockets that brokers have open.
    pub(crate) fn sockets(&self) -> usize {
        let accepted = self.wires.iter().filter(|wire| wire.socket.is_some());
        let opened = self.by_caller.keys().filter(|it| it.broker().is_some());
        accepted.count() + opened.count()
    }
}
