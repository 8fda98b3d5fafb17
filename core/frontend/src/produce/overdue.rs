//! Closes a connection whose requests would time out in its sockets (rule J32).
//!
//! A client's timeout also counts while the node does not read. When it ends, the client sends again all that has no answer,
//! and without idempotence what was being appended is stored twice. If the node closes first, and only when it has answered
//! all that it took in, the client repeats nothing that is stored, and in the same order.

use std::time::Duration;

use bytes::Bytes;
use chronik_messages::ConnectionId;
use chronik_model::{Mono, mutant};
use chronik_protocol::produce::ProduceRequest;
use chronik_protocol::{ApiKey, RequestHeader};

use crate::{CloseReason, Frontend, FrontendOutput};

/// A connection that is held back has to hand in all that its sockets hold within this time. So no request waits for more
/// than twice as long, and librdkafka waits for 60 s.
const PERIOD: Duration = Duration::from_secs(20);
/// What Linux lets the socket of a sender hold.
const SENDER_BYTES: usize = 4 << 20;
/// With less in the node's socket, nothing waits in that of the sender.
const LEAST_BYTES: usize = 32 << 10;
/// A connection that was not held back for this long has caught up.
const CAUGHT_UP_AFTER: Duration = Duration::from_secs(1);
/// To close a socket with unread bytes resets it. The client gets this time to read its last answer.
const LAST_ANSWER: Duration = Duration::from_millis(100);

/// How long the requests of a connection wait in its sockets.
#[derive(Debug, Default)]
pub(crate) enum SocketWait {
    /// They are read as they come.
    #[default]
    None,
    /// The connection is held back again and again.
    Behind {
        since: Mono,
        /// What it has handed in since then.
        bytes: usize,
        /// Since when it may be read, unless it is held back now.
        free_since: Option<Mono>,
    },
    /// They wait too long, so the next one is dropped.
    Overdue,
    /// One was dropped, and so are all that follow. Has the time from which all earlier ones were answered.
    Dropped(Option<Mono>),
}

impl SocketWait {
    /// The connection is not read for a while.
    pub(crate) const fn hold(&mut self, now: Mono) {
        match self {
            Self::None => {
                *self = Self::Behind {
                    since: now,
                    bytes: 0,
                    free_since: None,
                }
            }
            Self::Behind { free_since, .. } => *free_since = None,
            Self::Overdue | Self::Dropped(_) => {}
        }
    }

    /// A client that is told of a throttle waits by itself, so that time says nothing about its sockets.
    pub(crate) const fn end_throttle(&mut self) {
        if matches!(self, Self::Behind { .. }) {
            *self = Self::None;
        }
    }

    /// The connection is about to be read. `has_arrived` tells whether its socket holds so many bytes.
    #[inline]
    pub(crate) fn review(&mut self, now: Mono, has_arrived: impl FnOnce(usize) -> bool) {
        let Self::Behind {
            since,
            bytes,
            free_since,
        } = self
        else {
            return;
        };
        if now.since(*free_since.get_or_insert(now)) > CAUGHT_UP_AFTER {
            *self = Self::None;
        } else if now.since(*since) >= PERIOD {
            let is_overdue = has_arrived(bytes.saturating_sub(SENDER_BYTES).max(LEAST_BYTES));
            *self = match is_overdue && !mutant!(RequestsTimeOutInSockets) {
                true => Self::Overdue,
                false => Self::None,
            };
        }
    }

    /// Whether a request that has come is handled.
    #[inline]
    pub(crate) fn lets_pass(&mut self, frame: &Bytes) -> bool {
        match self {
            Self::None | Self::Dropped(_) => {}
            Self::Behind { bytes, .. } => *bytes += frame.len(),
            Self::Overdue if is_repeated(frame) => *self = Self::Dropped(None),
            Self::Overdue => *self = Self::None,
        }
        !self.has_dropped()
    }

    pub(crate) const fn has_dropped(&self) -> bool {
        matches!(self, Self::Dropped(_))
    }
}

/// Whether it is a Produce request that its client sends again if no answer comes.
#[cold]
fn is_repeated(frame: &Bytes) -> bool {
    RequestHeader::decode(frame).is_ok_and(|(header, body)| {
        header.api_key == ApiKey::Produce as i16
            && ProduceRequest::decode(&body, header.api_version).is_ok_and(|it| it.acks != 0)
    })
}

impl Frontend {
    /// Closes a connection that has dropped a request, if it has its answers. Returns whether it still waits for them.
    pub(crate) fn awaits_close(
        &mut self,
        now: Mono,
        id: ConnectionId,
        out: &mut Vec<FrontendOutput>,
    ) -> bool {
        let Some(connection) = self.connections.get(id) else {
            return false;
        };
        let is_idle = connection.is_idle();
        let SocketWait::Dropped(idle_since) = &mut connection.socket_wait else {
            panic!("{id:?} has dropped no request");
        };
        let closes = is_idle && now.since(*idle_since.get_or_insert(now)) >= LAST_ANSWER;
        out.extend(closes.then_some(FrontendOutput::Close(id, CloseReason::Overdue)));
        !closes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After how many seconds of a minute a connection is overdue. It hands in a request in each, and is then held back.
    fn overdue_after(request_bytes: usize, unread_bytes: usize, held_ms: i64) -> Option<i64> {
        let (mut wait, frame) = (SocketWait::None, Bytes::from(vec![0; request_bytes]));
        (0..60).find(|second| {
            let now = Mono(0).plus_ms(second * 1_000);
            wait.review(now, |bytes| unread_bytes >= bytes);
            if matches!(wait, SocketWait::Overdue) {
                return true;
            }
            assert!(wait.lets_pass(&frame));
            if held_ms > 0 || *second == 0 {
                wait.hold(now);
                wait.review(now.plus_ms(held_ms), |bytes| unread_bytes >= bytes);
            }
            false
        })
    }

    #[test]
    fn j32_a_connection_is_overdue_if_its_sockets_hold_more_than_it_hands_in() {
        assert_eq!(overdue_after(100_000, 100_000, 900), Some(20));
        assert_eq!(overdue_after(1 << 20, 30 << 20, 900), Some(20));
        assert_eq!(overdue_after(1 << 20, 6 << 20, 900), None);
        assert_eq!(overdue_after(10_000, 20_000, 900), None);
        assert_eq!(overdue_after(10_000, 100_000, 0), None);
    }

    chronik_model::killed_by!(
        RequestsTimeOutInSockets,
        j32_a_connection_is_overdue_if_its_sockets_hold_more_than_it_hands_in
    );
}
