//! What a loop does for the logins that its frontend decides.

use chronik_node::{Client, ConnectionId, LoginFailure, LoginReport};
use chronik_security::sasl::{JwtError, Refusal};

use super::EventLoop;

impl EventLoop {
    /// The largest frame of a new connection, in bytes.
    pub(super) fn first_frame_limit(&self, listener: usize) -> u32 {
        let before_login = self.frontend.max_bytes_before_login(listener);
        (self.config.max_frame_bytes).min(before_login.unwrap_or(u32::MAX))
    }

    /// A login has succeeded or failed.
    pub(super) fn login_ended(&mut self, id: ConnectionId, client: &Client, report: &LoginReport) {
        let most = self.config.max_frame_bytes;
        if let (Ok(_), Some(connection)) = (&report.outcome, self.connection(id)) {
            connection.allow_frames(most);
        }
        if report.outcome == Err(LoginFailure::Refused(Refusal::Jwt(JwtError::UnknownKey))) {
            self.hub.logins.issuers.remind(client.listener);
        }
        self.counters.login(client.listener, report);
        let listener = self.frontend.config().identity.listener(client.listener);
        crate::logins::audit(listener.map_or("", |it| &it.listener), &client.host, report);
    }
}
