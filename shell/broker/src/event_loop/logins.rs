//! What a loop does for the logins that its frontend decides.

use std::cmp::Reverse;

use chronik_memory::Kind;
use chronik_model::Now;
use chronik_node::{Client, ConnectionId, LoginFailure, LoginReport};
use chronik_security::sasl::{JwtError, Refusal};

use super::EventLoop;

impl EventLoop {
    /// Gives memory to the frame of a client that has not logged in. Such frames never stand in line with requests. They
    /// have half of the memory for handshakes, and when that is full the largest and oldest of them go.
    #[cold]
    pub(super) fn admit_stranger(&mut self, now: Now, id: ConnectionId, bytes: usize) {
        let reservation = self.hub.memory.take(Kind::Handshakes, bytes);
        while self.hub.memory.held(Kind::Handshakes) > self.hub.memory.slack() / 2 {
            let strangers = self
                .connections
                .iter()
                .flatten()
                .filter(|it| it.is_stranger);
            let holding = strangers.filter_map(|it| {
                let (reservation, since) = it.login_reservation.as_ref()?;
                Some((reservation.bytes(), Reverse(*since), it.id))
            });
            let Some((.., other)) = holding.max() else {
                break;
            };
            let reason = "too many clients stand still in the middle of authentication";
            self.log_close(self.client(other), reason.to_owned());
            self.close(now, other);
        }
        if let Some(connection) = self.connection(id) {
            connection.login_reservation = Some((reservation, now.mono));
        }
    }

    /// A login has succeeded or failed.
    pub(super) fn login_ended(&mut self, id: ConnectionId, client: &Client, report: &LoginReport) {
        let most = self.config.max_frame_bytes;
        if let (Ok(_), Some(connection)) = (&report.outcome, self.connection(id)) {
            connection.allow_frames(most, false);
        }
        if let Ok(user) = &report.outcome {
            self.identify(id, &client.host, user, &report.groups);
        }
        if let Err(LoginFailure::Refused(Refusal::Jwt(
            JwtError::UnknownKey | JwtError::Signature,
        ))) = report.outcome
        {
            self.hub.logins.issuers.remind(client.listener);
        }
        self.counters.login(client.listener, report);
        let listener = self.frontend.config().identity.listener(client.listener);
        crate::logins::audit(listener.map_or("", |it| &it.listener), &client.host, report);
    }
}
