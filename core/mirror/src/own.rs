//! Calls of the API Mirror, and a mirror as this node's metadata has it.

use chronik_messages::ClusterView;
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::mirror::{Field, MirrorRequest, MirrorResponse, Refusal};

use crate::document::Document;
use crate::runtime::{Cluster, Failure, Target};

impl Cluster {
    /// Sends a request of the API Mirror once.
    ///
    /// # Errors
    /// Those of [`Self::call`], with [`Failure::Unsupported`] from a cluster that is no Chronik; [`Failure::Refused`] if the whole
    /// request has failed.
    pub async fn mirror(
        &self,
        target: &Target,
        request: &MirrorRequest,
    ) -> Result<MirrorResponse, Failure> {
        let body = OwnRequest::<{ ApiKey::Mirror.code() }>(request.encode());
        let answer = self.call(target, &body).await?;
        let mut answer = MirrorResponse::decode(&answer.0).map_err(|error| {
            Failure::Lost(format!("the answer to Mirror is malformed: {error}"))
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
