//! Connections of SASL listeners. Each has a [`LoginServer`], which sees every frame before anything else does.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use chronik_messages::{Client, ClusterView, ConnectionId, Login};
use chronik_model::{Mono, Now};
use chronik_security::sasl::{Entropy, KeySet, TokenKey};

use super::{CloseReason, Connection, Connections, FrontendOutput, Notice};
use crate::login::{
    LOGIN_DEADLINE_MS, LoginFailure, LoginReport, LoginRules, LoginServer, Records, Verdict,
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
    /// The connections that are to be closed, and when.
    closings: BTreeSet<(Mono, ConnectionId)>,
}

/// The login of one connection.
#[derive(Debug)]
pub(super) struct LoginState {
    pub(super) server: LoginServer,
    /// The deadline of the first login, or the end of the delay after a failure.
    closes_at: Option<Mono>,
    /// The answer that the delay holds back.
    last_reply: Option<Bytes>,
}

impl Logins {
    /// No listener has SASL. Only the ids of delegation tokens come from the seed, and they are no secret.
    pub(super) fn none(seed: u64) -> Self {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&seed.to_le_bytes());
        Self::new(Vec::new(), None, bytes)
    }

    pub(super) fn new(
        listeners: Vec<Option<(Arc<LoginRules>, Arc<KeySet>)>>,
        token_key: Option<TokenKey>,
        seed: [u8; 32],
    ) -> Self {
        Self {
            listeners,
            token_key,
            entropy: Entropy::new(seed),
            closings: BTreeSet::new(),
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

    #[inline]
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.closings.first().map(|(at, _)| *at)
    }

    /// Gives a new connection its login server, if its listener has SASL.
    pub(super) fn connected(&mut self, now: Now, connection: &mut Connection) {
        let Some(rules) = self.rules(&connection.client) else {
            return;
        };
        connection.login = Some(Box::new(LoginState {
            server: LoginServer::new(Arc::clone(rules)),
            closes_at: None,
            last_reply: None,
        }));
        self.close_at(connection, Some(now.mono.plus_ms(LOGIN_DEADLINE_MS)));
    }

    /// Forgets a connection that is closed.
    pub(super) fn leave(&mut self, connection: &mut Connection) {
        self.close_at(connection, None);
    }

    /// `None` if the client need not log in.
    pub(super) fn rules(&self, client: &Client) -> Option<&Arc<LoginRules>> {
        let (rules, _) = self.listeners.get(client.listener)?.as_ref()?;
        (!client.principal.is_of_node()).then_some(rules)
    }

    /// Hands the login server a frame that it does not let pass at sight. Breaks unless the frame is to be served, with the
    /// reply if one is due now.
    #[cold]
    pub(super) fn authenticate(
        &mut self,
        now: Now,
        view: &ClusterView,
        connection: &mut Connection,
        frame: &Bytes,
        out: &mut Vec<FrontendOutput>,
    ) -> ControlFlow<Option<Bytes>> {
        let login = connection.login.as_mut().expect("its listener has SASL");
        let listener = self.listeners[connection.client.listener].as_ref();
        let records = Records {
            accounts: view.image.logins(),
            token_key: self.token_key.as_ref(),
            keys: &listener.expect("its listener has SASL").1,
        };
        let (verdict, report) = login.server.take(now, frame, records, &mut self.entropy);
        tell(connection, report, out);
        let login = connection.login.as_mut().expect("its listener has SASL");
        let reply = match verdict {
            Verdict::Serve => return ControlFlow::Continue(()),
            Verdict::Ignore => return ControlFlow::Break(None),
            Verdict::Refuse(reply) => {
                login.last_reply = reply;
                let delay_ms = login.server.rules().failure_delay_ms;
                self.close_at(connection, Some(now.mono.plus_ms(delay_ms)));
                return ControlFlow::Break(None);
            }
            Verdict::Reply(reply) => reply,
            // A tunnel that logs in again stays its client's, and must not get the rights of its node back.
            Verdict::Admit(reply, _) if connection.is_introduced => {
                self.close_at(connection, None);
                reply
            }
            Verdict::Admit(reply, admitted) => {
                connection.client = Arc::new(Client {
                    principal: admitted.principal,
                    groups: admitted.groups,
                    login: if admitted.is_token {
                        Login::DelegationToken
                    } else {
                        Login::Sasl
                    },
                    ..Client::clone(&connection.client)
                });
                self.close_at(connection, None);
                reply
            }
        };
        ControlFlow::Break(Some(reply))
    }

    /// Closes the connections whose login is late, or has failed a while ago.
    pub(super) fn tick(
        &mut self,
        now: Now,
        connections: &mut Connections,
        out: &mut Vec<FrontendOutput>,
    ) {
        while self.deadline().is_some_and(|at| at <= now.mono)
            && let Some((_, id)) = self.closings.pop_first()
        {
            let connection = connections
                .get(id)
                .expect("timers end with their connection");
            let login = connection.login.as_mut().expect("its listener has SASL");
            login.closes_at = None;
            let (report, last_reply) = (
                login.server.shut(LoginFailure::Late),
                login.last_reply.take(),
            );
            tell(connection, report, out);
            if let Some(reply) = last_reply {
                self.close_at(connection, Some(now.mono.plus_ms(LINGER_MS)));
                connections.reply(id, reply);
                connections.send_ready(id, out);
            } else {
                connections.send_ready(id, out);
                out.push(FrontendOutput::Close(id, CloseReason::Login));
            }
        }
    }

    /// Sets the one timer of a connection that logs in, or with `None` stops it.
    fn close_at(&mut self, connection: &mut Connection, at: Option<Mono>) {
        let Some(login) = &mut connection.login else {
            return;
        };
        if let Some(before) = std::mem::replace(&mut login.closes_at, at) {
            self.closings.remove(&(before, connection.id));
        }
        self.closings.extend(at.map(|at| (at, connection.id)));
    }
}

/// Ends the sessions whose user or token the new view lacks.
pub(super) fn review_sessions(
    now: Now,
    old: &ClusterView,
    new: &ClusterView,
    connections: &mut Connections,
) {
    let accounts = new.image.logins();
    if old.image.logins() != accounts {
        for login in connections.iter_mut().filter_map(|it| it.login.as_mut()) {
            login.server.review(now, accounts);
        }
    }
}

fn tell(connection: &Connection, report: Option<LoginReport>, out: &mut Vec<FrontendOutput>) {
    if let Some(report) = report {
        let notice = Notice::Login(Arc::clone(&connection.client), Box::new(report));
        out.push(FrontendOutput::Notice(connection.id, notice));
    }
}
