//! The time that a loop works for a connection, for `request_percentage`, and clients that leave during a pause.

use chronik_model::Now;
use chronik_node::ConnectionId;
use mio::event::Event;

use super::EventLoop;

impl EventLoop {
    /// Does `work` for a connection. The clock is read only while somebody has such a quota.
    #[inline]
    pub(super) fn timed<T>(&mut self, id: ConnectionId, work: impl FnOnce(&mut Self) -> T) -> T {
        let began = self.frontend.wants_times().then(|| self.hub.clock.mono());
        let result = work(self);
        if let Some(began) = began {
            let now = self.hub.clock.now();
            self.frontend.spent(now, id, now.mono.since(began));
        }
        result
    }

    /// Closes a connection whose client hangs up during a long pause. It is not read, so nothing else finds its end.
    #[inline]
    pub(super) fn close_if_abandoned(&mut self, now: Now, id: ConnectionId, event: &Event) {
        if event.is_read_closed() && self.frontend.is_not_worth_its_pause(now, id) {
            self.close(now, id);
        }
    }

    /// Writes what a connection has waiting.
    #[inline]
    pub(super) fn timed_flush(&mut self, now: Now, index: u32) {
        let place = self.connections.get(index as usize);
        if let Some(id) = place.and_then(|place| Some(place.as_ref()?.id)) {
            self.timed(id, |it| it.flush(now, index));
        }
    }
}
