//! The commands' side of the API Remote.

use chronik_admin::topics::{Log, logs};
use chronik_client::{ClientError, ClientResult, Target, Topic, calls};
use chronik_model::gap::Gap;
use chronik_model::tier::{Attach, Heads, Recovery};
use chronik_model::{Form, TopicPartition};
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::remote::{Field, RemoteRequest, RemoteResponse};

use super::Cluster;
use crate::tiers::RemoteNodes;

/// Gaps of one step, so that it fits into an entry of the metadata log.
const GAPS_AT_ONCE: usize = 1_000;

impl Cluster {
    /// Whether the cluster's feature version has this form.
    pub fn has_form(&mut self, form: Form<'_>) -> ClientResult<bool> {
        if self.level < Some(form.level()) {
            let call = calls::feature_level();
            self.level = self.with_retries(None, |it| it.client.call(Target::Any, &call))?;
        }
        Ok(self.level >= Some(form.level()))
    }

    /// Has leaders leave these gaps before their first new records. That needs Alter on the cluster.
    pub fn plan_gaps(&mut self, gaps: &[(TopicPartition, Gap)]) -> ClientResult<()> {
        let mut steps = gaps
            .chunks(GAPS_AT_ONCE)
            .map(|it| Recovery::Gaps(it.to_vec()));
        steps.try_for_each(|step| self.recover(step, "leave a gap in the offsets"))
    }

    /// The catalogs and heads in the metadata of one broker.
    pub(crate) fn tiers(&mut self) -> ClientResult<RemoteResponse> {
        self.ask_remote(&RemoteRequest::Describe, "describe tiered storage")
    }

    /// Takes one step of a recovery. A refusal says "cannot `what`".
    pub(crate) fn recover(&mut self, step: Recovery, what: &str) -> ClientResult<()> {
        self.ask_remote(&RemoteRequest::Recover(step), what)
            .map(drop)
    }

    /// What each node says of tiered storage.
    pub(crate) fn remote_nodes(&mut self) -> ClientResult<RemoteNodes> {
        self.with_retries(None, |it| RemoteNodes::ask(&mut it.client))
    }

    /// Makes an attached topic, unless it is there.
    pub(crate) fn attach(&mut self, attach: Attach) -> ClientResult<()> {
        let what = format!("attach topic {}", attach.name);
        self.ask_remote(&RemoteRequest::Attach(attach), &what)
            .map(drop)
    }

    /// Start, end and size of each partition on its leader.
    pub(crate) fn logs(&mut self, topic: &Topic) -> ClientResult<Vec<Log>> {
        Ok(logs(&mut self.client, std::slice::from_ref(topic))?.concat())
    }

    pub(super) fn ask_remote(
        &mut self,
        request: &RemoteRequest,
        what: &str,
    ) -> ClientResult<RemoteResponse> {
        let body = OwnRequest::<{ ApiKey::Remote.code() }>(request.encode());
        let answer = self.with_retries(None, |it| {
            let answer = it.client.call(Target::Any, &body)?;
            let answer = RemoteResponse::decode(&answer.0);
            let answer = answer.map_err(|error| ClientError::cannot(what, error))?;
            match &answer.error {
                Some(refusal) => {
                    let message = Some(refusal.message.as_str()).filter(|it| !it.is_empty());
                    Err(ClientError::refused(what, refusal.code.code(), message))
                }
                None => Ok(answer),
            }
        });
        match answer {
            Err(ClientError::Unsupported { address, .. }) => Err(ClientError::Usage(format!(
                "{address} has no tiered storage of Chronik: check --brokers, and upgrade the cluster if it is old"
            ))),
            answer => answer,
        }
    }
}

/// The heads of a partition in an answer of [`Cluster::tiers`].
pub(crate) fn heads_in(tiers: &RemoteResponse, partition: TopicPartition) -> Option<Heads> {
    let topic = tiers.topics.iter().find(|it| it.id == partition.topic_id)?;
    *topic
        .partitions
        .get(usize::try_from(partition.partition.0).ok()?)?
}
