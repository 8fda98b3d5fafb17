//! The rights of connections, where no handler checks them: Produce, Fetch, and tunnels.
//!
//! A tunnel begins with an introduction: the principal, the address and the groups of the client that it is for. From then on the
//! receiving node takes the connection for that client's. Only a principal with ClusterAction may introduce anybody.
//!
//! ```text
//! request header v1 with key 10020, version 0 | principal's type | its name | host | groups | distance | rack
//! ```
//!
//! Its strings are compact, and it has no answer. The groups are an int32 count, which is -1 if they are unknown, and their names.
//! The distance (int8) is the client's from the forwarding node, and the rack is that node's, or empty. A node of 0.4.0 sends
//! and reads nothing behind the host. So the rest is sent at every level: a tunnel that outlasts the raise must have it.

use std::sync::Arc;

use bytes::Bytes;
use chronik_messages::Client;
use chronik_model::rights::Operation::{self, ClusterAction};
use chronik_model::{ErrorCode, Now, Principal, mutant};
use chronik_protocol::frame::{seal_frame, start_frame};
use chronik_protocol::{Reader, RequestHeader, TopicRef, WireError, Writer};
use chronik_security::authorizer::Resource;
use chronik_security::groups::Groups;

use super::{CloseReason, Connection, Environment};
use crate::api::Context;
use crate::racks::{Distance, Origin};

/// The API key of an introduction.
pub(super) const INTRODUCTION: i16 = 10_020;

impl Context<'_> {
    /// For each topic whether the client is refused it.
    pub(super) fn refused_topics<'a>(
        &self,
        operation: Operation,
        topics: impl Iterator<Item = TopicRef<'a>>,
    ) -> Vec<bool> {
        // A Fetch names its topic once for each partition.
        let mut last: Option<(TopicRef<'a>, bool)> = None;
        let verdicts = topics.map(|topic| {
            let known = last.filter(|(before, _)| *before == topic);
            let ask = || self.topic(operation, topic).err();
            let refused = Some(ErrorCode::TopicAuthorizationFailed);
            let verdict = known.unwrap_or_else(|| (topic, ask() == refused));
            last.insert(verdict).1
        });
        verdicts.collect()
    }

    /// Whether the client may do what nodes do.
    pub(super) fn acts_as_node(&self) -> bool {
        self.allows(ClusterAction, Resource::CLUSTER)
    }
}

/// The first frame of a tunnel.
pub(super) fn introduction(env: &Environment, connection: &Connection) -> Option<Bytes> {
    let client = &connection.client;
    if mutant!(TunnelNotIntroduced) {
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
    let names = client.groups.names();
    writer.i32(match client.groups {
        Groups::Unknown => -1,
        Groups::None | Groups::Of(_) => i32::try_from(names.len()).unwrap_or(-1),
    });
    names.iter().for_each(|name| writer.string(name));
    writer.i8(connection.origin.client as i8);
    writer.string(env.view.broker.rack.as_deref().unwrap_or_default());
    seal_frame(&mut frame, 0).expect("a name is far below 2 GiB");
    Some(frame.freeze())
}

/// Takes the connection for that of the client whom another node introduces.
///
/// # Errors
/// The sender may not do that. No later request of it is served: it would have the sender's rights.
pub(super) fn take_introduction(
    now: Now,
    env: &Environment,
    connection: &mut Connection,
    body: &Bytes,
) -> Result<(), CloseReason> {
    let node = &connection.client;
    let used = env.config.identity.listener(node.listener);
    let is_tunnel = env.config.identity.nodes > 1
        && used.is_some_and(|it| it.listener.eq_ignore_ascii_case(env.tunnel_listener()));
    let client = if !is_tunnel {
        Err("only the listener for brokers takes forwarded requests".to_owned())
    } else if env.context(now, node, None).acts_as_node() {
        introduced(env, node, body).map_err(|error| error.to_string())
    } else {
        let principal = &node.principal;
        Err(format!(
            "{principal} may not forward requests: if it is a node, add it to super.users"
        ))
    };
    connection.barrier = client.is_err();
    let (client, origin) = client.map_err(CloseReason::Malformed)?;
    (connection.client, connection.origin) = (Arc::new(client), origin);
    connection.is_introduced = true;
    connection.traffic.exempt();
    Ok(())
}

fn introduced(
    env: &Environment,
    node: &Client,
    body: &Bytes,
) -> Result<(Client, Origin), WireError> {
    let mut reader = Reader::new(body, true);
    let mut client = Client {
        principal: Principal {
            kind: reader.string()?.to_owned().into(),
            name: reader.string()?.to_owned().into(),
        },
        host: reader.string()?.into(),
        groups: Groups::None,
        // A tunnel's requests go where they are sent.
        rack: None,
        ..node.clone()
    };
    if reader.remaining() == 0 {
        return Ok((client, Origin::default()));
    }
    client.groups = match reader.i32()? {
        ..0 => Groups::Unknown,
        0 => Groups::None,
        count => Groups::of(Result::<Vec<_>, _>::from_iter(
            (0..count).map(|_| reader.string()),
        )?),
    };
    let (distance, rack) = (reader.i8()?, reader.string()?);
    let own = env.view.broker.rack.as_deref();
    let origin = Origin {
        client: match distance {
            0 => Distance::Near,
            1 => Distance::Far,
            _ => Distance::Unknown,
        },
        is_far_tunnel: own.is_some_and(|own| !rack.is_empty() && rack != own),
    };
    Ok((client, origin))
}
