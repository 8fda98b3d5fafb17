//! The rights of connections, where no handler checks them: Produce, Fetch, and tunnels.
//!
//! A tunnel begins with an introduction: the principal and the address of the client that it is for. From then on the
//! receiving node takes the connection for that client's. Only a principal with ClusterAction may introduce anybody.
//!
//! ```text
//! request header v1 with key 10020, version 0 | principal's type | its name | host     compact strings; no answer
//! ```

use std::sync::Arc;

use bytes::Bytes;
use chronik_messages::{Client, ConnectionId, Permissions};
use chronik_model::rights::Operation::{self, ClusterAction};
use chronik_model::{ErrorCode, Now, Principal, mutant};
use chronik_protocol::frame::{seal_frame, start_frame};
use chronik_protocol::{ApiKey, Reader, RequestHeader, TopicRef, WireError, Writer};
use chronik_security::authorizer::Resource;

use super::{CloseReason, Frontend};
use crate::api::Context;

/// The API key of an introduction.
pub(super) const INTRODUCTION: i16 = 10_020;

impl Frontend {
    /// For each topic whether the client is refused it; empty without an authorizer.
    pub(super) fn refused_topics<'a>(
        &mut self,
        (now, id): (Now, ConnectionId),
        (api, operation): (ApiKey, Operation),
        topics: impl Iterator<Item = TopicRef<'a>>,
    ) -> Vec<bool> {
        if self.view.authorizer.is_none() {
            return Vec::new();
        }
        self.with_context((now, id), Some(api), |context| {
            // A Fetch names its topic once for each partition.
            let mut last: Option<(TopicRef<'a>, bool)> = None;
            let verdicts = topics.map(|topic| {
                let known = last.filter(|(before, _)| *before == topic);
                let ask = || context.topic(operation, topic).err();
                let refused = Some(ErrorCode::TopicAuthorizationFailed);
                let verdict = known.unwrap_or_else(|| (topic, ask() == refused));
                last.insert(verdict).1
            });
            verdicts.collect()
        })
    }

    /// Whether the client may do what nodes do.
    pub(super) fn acts_as_node(&mut self, at: (Now, ConnectionId), api: Option<ApiKey>) -> bool {
        let ask = |context: &Context<'_>| context.allows(ClusterAction, Resource::CLUSTER);
        self.view.authorizer.is_none() || self.with_context(at, api, ask)
    }

    pub(super) fn permissions(&mut self, id: ConnectionId) -> Permissions {
        let client = self.client(id);
        Permissions::of(&self.view, &client)
    }

    /// The first frame of a tunnel. There is none where nobody has a name and nobody is checked.
    pub(super) fn introduction(&mut self, id: ConnectionId) -> Option<Bytes> {
        let client = self.client(id);
        let is_nobody = self.view.authorizer.is_none() && client.principal == Principal::ANONYMOUS;
        if is_nobody || mutant!(TunnelNotIntroduced) {
            return None;
        }
        let header = RequestHeader {
            api_key: INTRODUCTION,
            api_version: 0,
            correlation_id: 0,
            client_id: None,
        };
        let mut frame = start_frame(0);
        header.write(&mut frame);
        let mut writer = Writer::new(&mut frame, true);
        writer.string(&client.principal.kind);
        writer.string(&client.principal.name);
        writer.string(&client.host);
        seal_frame(&mut frame, 0).expect("a name is far below 2 GiB");
        Some(frame.freeze())
    }

    /// Takes the connection for that of the client whom another node introduces.
    ///
    /// # Errors
    /// The sender may not do that. No later request of it is served: it would have the sender's rights.
    pub(super) fn take_introduction(
        &mut self,
        (now, id): (Now, ConnectionId),
        body: &Bytes,
    ) -> Result<(), CloseReason> {
        let node = self.client(id);
        let used = self.config.identity.listener(node.listener);
        let is_tunnel = self.config.identity.nodes > 1
            && used.is_some_and(|it| it.listener.eq_ignore_ascii_case(self.tunnel_listener()));
        let client = if !is_tunnel {
            Err("only the listener for brokers takes forwarded requests".to_owned())
        } else if self.acts_as_node((now, id), None) {
            introduced(&node, body).map_err(|error| error.to_string())
        } else {
            let principal = &node.principal;
            Err(format!(
                "{principal} may not forward requests: if it is a node, add it to super.users"
            ))
        };
        let connection = self.connection(id).expect("a request has a connection");
        connection.barrier = client.is_err();
        connection.client = Arc::new(client.map_err(CloseReason::Malformed)?);
        connection.is_introduced = true;
        Ok(())
    }

    pub(super) fn with_context<T>(
        &mut self,
        (now, id): (Now, ConnectionId),
        api: Option<ApiKey>,
        ask: impl FnOnce(&Context<'_>) -> T,
    ) -> T {
        let client = self.client(id);
        ask(&Context {
            departed: &[],
            refusals: &[],
            view: &self.view,
            identity: &self.config.identity,
            loggers: &self.config.loggers,
            client: &client,
            trail: self.audit.trail(api),
            now,
        })
    }
}

fn introduced(node: &Client, body: &Bytes) -> Result<Client, WireError> {
    let mut reader = Reader::new(body, true);
    let mut client = node.clone();
    client.principal = Principal {
        kind: reader.string()?.to_owned().into(),
        name: reader.string()?.to_owned().into(),
    };
    client.host = reader.string()?.into();
    Ok(client)
}
