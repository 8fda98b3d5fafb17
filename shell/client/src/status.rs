//! The status of a cluster, as one of its nodes makes it.

use std::time::Duration;

use bytes::Bytes;
use chronik_model::ErrorCode;
use chronik_protocol::messages::DescribeClusterRequest;
use chronik_status::{ClusterStatus, STATUS_TAG};

use crate::args::BrokerAddress;
use crate::connection::Connection;
use crate::error::{ClientError, ClientResult};

/// The status that the node at the other end makes; `None` from a broker that has none.
pub fn ask_status(
    connection: &mut Connection,
    address: &BrokerAddress,
    timeout: Duration,
) -> ClientResult<Option<ClusterStatus>> {
    let mut request = DescribeClusterRequest::default();
    request
        .unknown_tagged_fields
        .insert(STATUS_TAG, Bytes::new());
    let answer = match connection.call(&request, timeout) {
        Err(ClientError::Unsupported { .. }) => return Ok(None),
        answer => answer?,
    };
    if answer.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        let what = "read the status, which needs Describe on the cluster";
        return Err(ClientError::refused(what, answer.error_code, None));
    }
    let json = answer.unknown_tagged_fields.get(&STATUS_TAG);
    let status = json.map(|json| serde_json::from_slice(json)).transpose();
    status.map_err(|error| ClientError::Malformed {
        address: address.clone(),
        api: "DescribeCluster",
        reason: error.to_string(),
    })
}
