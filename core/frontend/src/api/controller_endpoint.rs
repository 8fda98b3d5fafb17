//! What the listener of the quorum answers to Kafka's tools with `--bootstrap-controller` (KIP-919). It only describes.
//!
//! The host has checked that the caller has ClusterAction. Only ApiVersions may come before a login.

use bytes::Bytes;
use chronik_controller::{LogPosition, Roles};
use chronik_messages::ClusterView;
use chronik_model::{ErrorCode, Now};
use chronik_protocol::messages::api_versions_response::ApiVersion;
use chronik_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use chronik_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};
use chronik_protocol::unsupported::unsupported_version_response;
use chronik_protocol::{ApiKey, ApiVersionRange, RequestHeader};

use super::describe_cluster::{BROKERS, CONTROLLERS, refuse};
use super::support::{OPERATIONS_NOT_ASKED, ReplyTo, decode, text};
use super::{HandlerError, Request, api_versions, describe_quorum};

/// The last two are the login's to answer.
const SERVED: [ApiVersionRange; 5] = [
    up_to(ApiKey::ApiVersions, 4),
    up_to(ApiKey::DescribeQuorum, 2),
    up_to(ApiKey::DescribeCluster, 2),
    up_to(ApiKey::SaslHandshake, 1),
    up_to(ApiKey::SaslAuthenticate, 2),
];
/// Largest request of a tool. None of them has more than a few names in it.
const MAX_REQUEST_BYTES: usize = 4 << 10;

/// Whether a frame, without its length prefix, is a request of a tool and not of another node.
#[must_use]
pub fn is_asked(frame: &[u8]) -> bool {
    let is_of = |it: &ApiVersionRange| frame.starts_with(&it.api_key.code().to_be_bytes());
    frame.len() <= MAX_REQUEST_BYTES && SERVED.iter().any(is_of)
}

/// The whole reply frame. `positions` are those that this node's controller knows.
///
/// # Errors
/// Why the connection is to be closed.
pub fn answer(
    view: &ClusterView,
    now: Now,
    positions: &[LogPosition],
    frame: &Bytes,
) -> Result<Bytes, String> {
    let (header, body) = RequestHeader::decode(frame).map_err(|error| error.to_string())?;
    let (key, version) = (header.api_key, header.api_version);
    let mut served = SERVED.iter();
    let Some(range) = served.find(|it| it.api_key.code() == key && it.contains(version)) else {
        let refusal = unsupported_version_response(&header, &SERVED)
            .ok()
            .flatten();
        return refusal.ok_or_else(|| format!("request {key} has no version {version} here"));
    };
    let request = Request {
        api_key: range.api_key,
        version,
        correlation_id: header.correlation_id,
        client_id: header.client_id,
        body: &body,
    };
    let reply = ReplyTo::new(&request);
    let answered = if request.api_key == ApiKey::ApiVersions {
        let versions = SERVED.iter().map(told).collect();
        reply.encode(&api_versions::with_features(view, version, versions))
    } else if request.api_key == ApiKey::DescribeCluster {
        decode(&request).and_then(|body| reply.encode(&controllers(view, version, &body)))
    } else if request.api_key == ApiKey::DescribeQuorum {
        decode(&request)
            .and_then(|body| describe_quorum::answer((view, now), reply, body, positions))
    } else {
        return Err("no authentication is expected here: check security.protocol".to_owned());
    };
    answered.map_err(|error: HandlerError| error.to_string())
}

fn controllers(
    view: &ClusterView,
    version: i16,
    body: &DescribeClusterRequest,
) -> DescribeClusterResponse {
    if body.endpoint_type != CONTROLLERS {
        let error = match body.endpoint_type {
            _ if version == 0 => ErrorCode::InvalidRequest,
            BROKERS => ErrorCode::MismatchedEndpointType,
            _ => ErrorCode::UnsupportedEndpointType,
        };
        return refuse(error, "this is an endpoint of a controller".to_owned());
    }
    let members = view.image.members().into_iter().flat_map(|it| &it.nodes);
    let controllers = members.filter(|it| it.roles != Roles::Broker).map(|it| {
        DescribeClusterBroker::default()
            .with_broker_id(BrokerId(it.node_id.0))
            .with_host(text(it.quorum.host.as_str()))
            .with_port(it.quorum.port.into())
            .with_rack(None)
    });
    DescribeClusterResponse::default()
        .with_error_message(None)
        .with_endpoint_type(CONTROLLERS)
        .with_cluster_id(text(view.image.cluster_id().unwrap_or_default()))
        .with_controller_id(BrokerId(view.controller.map_or(-1, |id| id.0)))
        .with_brokers(controllers.collect())
        .with_cluster_authorized_operations(OPERATIONS_NOT_ASKED)
}

fn told(range: &ApiVersionRange) -> ApiVersion {
    ApiVersion::default()
        .with_api_key(range.api_key.code())
        .with_min_version(range.min_version)
        .with_max_version(range.max_version)
}

const fn up_to(api_key: ApiKey, max_version: i16) -> ApiVersionRange {
    ApiVersionRange {
        api_key,
        min_version: 0,
        max_version,
    }
}
