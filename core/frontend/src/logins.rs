//! Connections of SASL listeners. Each has a [`Door`], which sees every frame before anything else does.

use std::sync::Arc;

use bytes::Bytes;
use chronik_messages::{Client, ConnectionId, Login};
use chronik_model::{Mono, Now};
use chronik_security::sasl::{Entropy, KeySet, TokenKey};

use super::timers::Timers;
use super::{CloseReason, Connection, Frontend, FrontendOutput, Notice};
use crate::login::{
    Door, LOGIN_DEADLINE_MS, LoginFailure, LoginReport, LoginRules, Records, Verdict,
};

/// How long a connection stays open behind the answer to a failed login. kafka-python drops an answer that it reads together
/// with the end of the connection, and then tells of a timeout.
const LINGER_MS: i64 = 100;

/// What a frontend knows of logins.
#[derive(Debug)]
pub(super) struct Logins {
    /// For each listener, if it has SASL: its rules, and the newest keys of its issuer.
    listeners: Vec<Option<(Arc<LoginRules>, Arc<KeySet>)>>,
    token_key: Option<TokenKey>,
    entropy: Entropy,
    pub(super) timers: Timers,
}

/// The door of one connection.
#[derive(Debug)]
pub(super) struct Gate {
    pub(super) door: Door,
    /// The deadline of the first login, or the end of the delay after a failure.
    closes_at: Option<Mono>,
    /// The answer that the delay holds back.
    last_words: Option<Bytes>,
}

impl Logins {
    /// No listener has SASL. Only the ids of delegation tokens come from the seed, and they are no secret.
    pub(super) fn none(seed: u64) -> Self {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&seed.to_le_bytes());
        Self {
            listeners: Vec::new(),
            token_key: None,
            entropy: Entropy::new(bytes),
            timers: Timers::default(),
        }
    }

    pub(super) fn random(&mut self) -> [u8; 16] {
        *self.entropy.draw().first_chunk().expect("32 bytes have 16")
    }

    pub(super) fn set_keys(&mut self, listener: usize, new: Arc<KeySet>) {
        if let Some(Some((_, keys))) = self.listeners.get_mut(listener) {
            *keys = new;
        }
    }
}

impl Frontend {
    /// Has the clients of some listeners log in. Each of these has its rules, and the keys of its issuer of bearer
    /// tokens. `seed` comes from the operating system.
    #[must_use]
    pub fn with_logins(
        mut self,
        listeners: Vec<Option<(Arc<LoginRules>, Arc<KeySet>)>>,
        seed: [u8; 32],
    ) -> Self {
        assert_eq!(
            listeners.len(),
            self.env.config.identity.listeners.len(),
            "each listener has SASL or has not"
        );
        assert!(
            self.connections.iter_mut().next().is_none(),
            "somebody is in already"
        );
        self.logins = Logins {
            listeners,
            token_key: crate::api::tokens::key(&self.env.view),
            entropy: Entropy::new(seed),
            timers: Timers::default(),
        };
        self
    }

    /// The largest frame in bytes that a client may send before its login, if it has to log in.
    #[must_use]
    pub fn max_bytes_before_login(&self, client: &Client) -> Option<u32> {
        Some(self.login_rules(client)?.max_frame_bytes)
    }

    fn login_rules(&self, client: &Client) -> Option<&Arc<LoginRules>> {
        let (rules, _) = self.logins.listeners.get(client.listener)?.as_ref()?;
        (!client.principal.is_of_node()).then_some(rules)
    }

    /// Gives a new connection its door, if its listener has SASL.
    pub(super) fn guard(&mut self, now: Now, id: ConnectionId) {
        let client = self.connections.client(id);
        let Some(rules) = self.login_rules(client) else {
            return;
        };
        let gate = Box::new(Gate {
            door: Door::new(Arc::clone(rules)),
            closes_at: None,
            last_words: None,
        });
        self.connections.get(id).expect("it was just accepted").gate = Some(gate);
        self.close_at(id, Some(now.mono.plus_ms(LOGIN_DEADLINE_MS)));
    }

    /// Hands the door a frame that it does not let pass at sight. Returns whether the frame is to be served.
    #[cold]
    pub(super) fn knock(
        &mut self,
        now: Now,
        id: ConnectionId,
        frame: &Bytes,
        out: &mut Vec<FrontendOutput>,
    ) -> bool {
        let connection = self.connections.get(id);
        let connection = connection.expect("a request has a connection");
        let gate = connection.gate.as_mut().expect("its listener has SASL");
        let listener = self.logins.listeners[connection.client.listener].as_ref();
        let records = Records {
            accounts: self.env.view.image.logins(),
            token_key: self.logins.token_key.as_ref(),
            keys: &listener.expect("its listener has SASL").1,
        };
        let (verdict, report) = gate
            .door
            .take(now, frame, records, &mut self.logins.entropy);
        tell(connection, report, out);
        let gate = connection.gate.as_mut().expect("its listener has SASL");
        let reply = match verdict {
            Verdict::Serve => return true,
            Verdict::Ignore => return false,
            Verdict::Refuse(reply) => {
                gate.last_words = reply;
                let delay_ms = gate.door.rules().failure_delay_ms;
                self.close_at(id, Some(now.mono.plus_ms(delay_ms)));
                return false;
            }
            Verdict::Reply(reply) => reply,
            // A tunnel that logs in again stays its client's, and must not get the rights of its node back.
            Verdict::Admit(reply, _) if connection.client.login != Login::None => {
                self.close_at(id, None);
                reply
            }
            Verdict::Admit(reply, admitted) => {
                connection.client = Arc::new(Client {
                    principal: admitted.principal,
                    login: if admitted.is_token {
                        Login::DelegationToken
                    } else {
                        Login::Sasl
                    },
                    ..Client::clone(&connection.client)
                });
                self.close_at(id, None);
                reply
            }
        };
        self.connections.reply(id, reply);
        false
    }

    /// Closes the connections whose login is late, or has failed a while ago.
    pub(super) fn expire_logins(&mut self, now: Now, out: &mut Vec<FrontendOutput>) {
        while let Some(ticket) = self.logins.timers.pop_due(now.mono) {
            let id = ticket.connection;
            let gate = self.gate(id).expect("timers end with their connection");
            gate.closes_at = None;
            let (report, last_words) = (gate.door.shut(LoginFailure::Late), gate.last_words.take());
            tell(
                self.connections.get(id).expect("it has a door"),
                report,
                out,
            );
            if let Some(reply) = last_words {
                self.connections.reply(id, reply);
                self.close_at(id, Some(now.mono.plus_ms(LINGER_MS)));
                self.connections.send_ready(id, out);
            } else {
                self.connections.send_ready(id, out);
                out.push(FrontendOutput::Close(id, CloseReason::Login));
            }
        }
    }

    /// Sets the one timer of a connection with a door, or with `None` stops it.
    pub(super) fn close_at(&mut self, id: ConnectionId, at: Option<Mono>) {
        let ticket = self.connections.ticket(id, 0);
        let Some(gate) = self.gate(id) else { return };
        if let Some(before) = std::mem::replace(&mut gate.closes_at, at) {
            self.logins.timers.disarm(before, ticket);
        }
        if let Some(at) = at {
            self.logins.timers.arm(at, ticket);
        }
    }

    fn gate(&mut self, id: ConnectionId) -> Option<&mut Gate> {
        self.connections.get(id)?.gate.as_deref_mut()
    }
}

fn tell(connection: &Connection, report: Option<LoginReport>, out: &mut Vec<FrontendOutput>) {
    if let Some(report) = report {
        let notice = Notice::Login(Arc::clone(&connection.client), Box::new(report));
        out.push(FrontendOutput::Notice(connection.id, notice));
    }
}
