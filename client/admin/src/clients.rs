//! The clients that the nodes know from their requests for client metrics (KIP-714).

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_client::{Client, ClientError, ClientResult, OrRefused, described};
use chronik_client_core::{Target, calls};
use chronik_model::ids::base64_url;
use chronik_model::{ErrorCode, NodeId};
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::clients::{ClientInstance, ClientsRequest, ClientsResponse, Field};
use serde::Serialize;

use super::configs::ConfigResource;

/// A node answers from memory. One that takes longer is left out.
const PATIENCE: Duration = Duration::from_secs(3);
const WHAT: &str = "list the clients";

described! {
    /// One producer, consumer or admin client.
    #[derive(Debug, Serialize)]
    pub struct KnownClient {
        /// Its client instance id.
        pub instance: String,
        /// Its client.id.
        pub client_id: String,
        /// The name of its library.
        pub software: String,
        /// The version of that library.
        pub version: String,
        /// As User:name.
        pub principal: String,
        /// Its address.
        pub host: String,
        /// The node that it reports to.
        pub node: i32,
        /// Whether it is still connected there.
        pub connected: bool,
        /// The time since its last push.
        pub pushed_ago_ms: Option<i64>,
        /// Its mean time for a request to the slowest node.
        pub latency_ms: Option<f64>,
        /// Records, authentications and rebalances that failed since its start.
        pub errors: Option<f64>,
        /// Its series with their values, if it alone was asked for.
        #[serde(skip)]
        pub series: Vec<(String, f64)>,
    }
}

/// All clients or one instance, by `client.id`, and the nodes that have not answered.
///
/// # Errors
/// Those of [`Client::nodes`], and [`ClientError::Refused`] without Describe on the cluster.
pub fn list(
    client: &mut Client,
    instance: Option<[u8; 16]>,
) -> ClientResult<(Vec<KnownClient>, Vec<i32>)> {
    let (mut all, mut silent) = (Vec::new(), Vec::new());
    for node in client.nodes()? {
        match ask(client, &ClientsRequest { node, instance }) {
            Ok(told) => all.extend(told.into_iter().map(|it| known(it, node))),
            Err(error @ ClientError::Unsupported { .. }) => return Err(error),
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                return Err(error);
            }
            Err(_) => silent.push(node.0),
        }
    }
    // A client that has gone over to another node is known to both for a while. The newer word counts.
    all.sort_by_key(|it| std::cmp::Reverse((!it.connected, it.pushed_ago_ms.unwrap_or(i64::MAX))));
    let newest = all
        .into_iter()
        .map(|it| ((it.client_id.clone(), it.instance.clone()), it));
    let mut by_name = BTreeMap::new();
    by_name.extend(newest);
    Ok((by_name.into_values().collect(), silent))
}

/// The names of the subscriptions to client metrics.
///
/// # Errors
/// Those of [`Client::call`], and [`ClientError::Refused`] without DescribeConfigs on the cluster.
pub fn subscriptions(client: &mut Client) -> ClientResult<Vec<String>> {
    let call = calls::list_config_resources(ConfigResource::Subscription);
    client.ask_any(&call)?.or_refused("list the subscriptions")
}

fn ask(client: &mut Client, request: &ClientsRequest) -> ClientResult<Vec<ClientInstance>> {
    let body = OwnRequest::<{ ApiKey::Clients.code() }>(request.encode());
    let answer = client.call_within(
        Target::Broker(request.node),
        &body,
        PATIENCE.min(client.timeout()),
    )?;
    let told =
        ClientsResponse::decode(&answer.0).map_err(|error| ClientError::cannot(WHAT, error))?;
    told.map_err(|code| ClientError::refused(WHAT, code.code(), None))
}

fn known(told: ClientInstance, node: NodeId) -> KnownClient {
    let series = told.series.into_iter();
    KnownClient {
        instance: base64_url(&told.instance),
        client_id: told.client_id,
        software: told.software.0,
        version: told.software.1,
        principal: told.principal,
        host: told.host,
        node: node.0,
        connected: told.is_connected,
        pushed_ago_ms: told.pushed_ago_ms,
        latency_ms: told.latency_ms.map(f64::from_bits),
        errors: told.errors.map(f64::from_bits),
        series: series
            .map(|(name, bits)| (name, f64::from_bits(bits)))
            .collect(),
    }
}
