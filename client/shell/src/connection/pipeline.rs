//! Several requests under way on one connection. A broker carries them out, and answers them, in their order.

use std::collections::VecDeque;
use std::time::Duration;

use chronik_client_core::Exchange;

use super::Connection;
use crate::error::ClientResult;
use crate::system;

/// A quota is only learned from an answer. So no more than this many times what was answered without a throttle is under way.
const GROWTH: usize = 16;

/// No further request is sent on a connection while so much is under way.
#[derive(Debug, Clone, Copy)]
pub struct InFlight {
    /// Requests.
    pub requests: usize,
    /// Their bytes.
    pub bytes: usize,
}

/// The calls for one connection.
pub(crate) struct Pipeline<'a> {
    calls: Vec<&'a dyn Exchange>,
    most: InFlight,
    timeout: Duration,
    /// The first so many calls have their answers.
    answered: usize,
    /// The calls that follow those.
    sent: VecDeque<Sent>,
}

struct Sent {
    correlation_id: i32,
    version: i16,
    bytes: usize,
}

impl InFlight {
    /// For requests whose answers may be large. They fit the buffers of the sockets, so both sides never wait to write.
    pub const READS: Self = Self {
        requests: 256,
        bytes: 128 << 10,
    };
    /// For large requests with small answers.
    pub const WRITES: Self = Self {
        requests: 256,
        bytes: 16 << 20,
    };
}

impl<'a> Pipeline<'a> {
    /// Each write and each answer may take `timeout`.
    pub(crate) const fn new(
        calls: Vec<&'a dyn Exchange>,
        most: InFlight,
        timeout: Duration,
    ) -> Self {
        Self {
            calls,
            most,
            timeout,
            answered: 0,
            sent: VecDeque::new(),
        }
    }

    pub(crate) const fn answered(&self) -> usize {
        self.answered
    }

    pub(crate) const fn is_done(&self) -> bool {
        self.answered == self.calls.len()
    }

    /// Sends the calls that there is room for. After an error the connection is of no use.
    pub(crate) fn send(&mut self, connection: &mut Connection) -> ClientResult<()> {
        while let Some(&call) = self.calls.get(self.answered + self.sent.len()) {
            if self.sent.is_empty() {
                connection.get_ready(self.timeout)?;
            } else if !self.has_room(connection) {
                break;
            }
            let api = call.api();
            let version = connection.version_for(api)?;
            let body = connection.encode(call, version)?;
            let written =
                connection.write_body(api.key, version, &body, system::now() + self.timeout);
            written.map_err(|error| {
                connection.explained(connection.broken(api, &error, self.timeout))
            })?;
            self.sent.push_back(Sent {
                correlation_id: connection.correlation_id,
                version,
                bytes: body.len(),
            });
        }
        Ok(())
    }

    /// Waits for the next answer, if a call is under way.
    pub(crate) fn receive(&mut self, connection: &mut Connection) -> ClientResult<()> {
        let Some((sent, &call)) = self.sent.pop_front().zip(self.calls.get(self.answered)) else {
            return Ok(());
        };
        let (api, now) = (call.api(), system::now());
        let deadline = connection.throttled.map_or(now, |until| until.max(now)) + self.timeout;
        let answer = connection.read_answer(sent.correlation_id, deadline);
        let answer = answer.map_err(|error| connection.broken(api, &error, self.timeout));
        let answer = connection.take_answer(answer, api.key, sent.version)?;
        connection.unthrottled_bytes = match connection.is_throttled() {
            true => 0,
            false => connection.unthrottled_bytes.saturating_add(sent.bytes),
        };
        connection.decode(call, answer, sent.version)?;
        self.answered += 1;
        Ok(())
    }

    fn has_room(&self, connection: &Connection) -> bool {
        let earned = connection.unthrottled_bytes.saturating_mul(GROWTH);
        let most_bytes = earned.max(InFlight::READS.bytes).min(self.most.bytes);
        self.sent.len() < self.most.requests
            && self.sent.iter().map(|it| it.bytes).sum::<usize>() < most_bytes
            && !connection.is_throttled()
            // A login has the connection for itself.
            && connection.renewal.is_none_or(|at| at > system::now())
    }
}
