//! Calls of the API Mirror, and a mirror as this node's metadata has it.

use bytes::{Bytes, BytesMut};
use chronik_messages::ClusterView;
use chronik_model::codec::Encode;
use chronik_protocol::api::Api;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::mirror::{Field, MirrorRequest, MirrorResponse, Refusal};
use chronik_protocol::{ApiKey, Writer};

use crate::document::Document;
use crate::runtime::{Cluster, Connection, Failure, Target};

impl Cluster {
    /// Sends a request of the API Mirror once.
    ///
    /// # Errors
    /// Those of the connection, with [`Failure::Unsupported`] from a cluster that is no Chronik; [`Failure::Refused`] if the whole
    /// request has failed.
    pub async fn mirror(
        &self,
        target: &Target,
        request: &MirrorRequest,
    ) -> Result<MirrorResponse, Failure> {
        type Mirror = OwnRequest<{ ApiKey::Mirror.code() }>;
        let call = async |connection: &mut Connection| {
            let version = connection.version_of::<Mirror>(Mirror::VERSIONS)?;
            let api = chronik_client_core::ApiFacts::of::<Mirror>(Mirror::VERSIONS);
            connection.send(api, version, encode(request)).await
        };
        let answer = self.on_connection(target, call).await?;
        let mut answer = MirrorResponse::decode(&answer).map_err(|error| {
            Failure::Malformed(format!("the answer to Mirror is malformed: {error}"))
        })?;
        answer.error.take().map_or(Ok(answer), |it| Err(it.into()))
    }
}

impl From<Refusal> for Failure {
    fn from(Refusal { code, message }: Refusal) -> Self {
        match message.is_empty() {
            true => Self::Refused(code, code.name().to_owned()),
            false => Self::Refused(code, message),
        }
    }
}

/// The version and the document of a mirror; `None` if there is none, or none that can be read.
#[must_use]
pub fn document(view: &ClusterView, name: &str) -> Option<(i64, Document)> {
    let mirror = view.image.mirror(name)?;
    Some((mirror.version, Document::decode(&mirror.document).ok()?))
}

/// Copies each batch once: the buffer does not grow.
fn encode(request: &MirrorRequest) -> Bytes {
    let MirrorRequest::Append(appends) = request else {
        return request.encode();
    };
    let sizes = appends
        .iter()
        .map(|it| it.records.len() + it.progress.len() + APPEND_BYTES);
    let mut body = BytesMut::with_capacity(sizes.sum());
    request.write(&mut Writer::new(&mut body, false));
    body.freeze()
}

/// More than the other fields of an append take.
const APPEND_BYTES: usize = 64;
