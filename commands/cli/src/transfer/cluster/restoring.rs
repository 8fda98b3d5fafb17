//! The steps of Chronik's Restore request.

use std::fmt::Display;

use bytes::Bytes;
use chronik_client::{ClientError, ClientResult, Target, check};
use chronik_model::{ErrorCode, Offset, TopicId, TopicName, TopicPartition};
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::restore::{
    BeginRestore, DescribedTopic, RestoreRequest, RestoreResponse,
};

use super::{Cluster, OFFSETS_TOPIC};

/// A partition that is being restored, with the name of its topic.
pub(crate) type Closed<'a> = (&'a TopicName, TopicPartition);

impl Cluster {
    /// Whether the cluster is one of Chronik that can restore.
    pub fn can_restore(&mut self) -> ClientResult<bool> {
        match self.describe(OFFSETS_TOPIC) {
            Err(ClientError::Unsupported { .. }) => Ok(false),
            answer => answer.map(|_| true),
        }
    }

    /// The topic with this name, if there is one.
    pub fn describe(&mut self, name: &str) -> ClientResult<Option<DescribedTopic>> {
        self.with_retries(None, |it| it.describe_once(name))
    }

    /// Creates a topic for a restore, or only asks whether that could be done. Returns it unless the request only asks.
    pub fn begin(&mut self, begin: &BeginRestore) -> ClientResult<Option<DescribedTopic>> {
        let what = &format!("restore topic {}", begin.topic);
        let request = RestoreRequest::Begin(begin.clone());
        self.with_retries(None, |it| {
            let answer = it.ask(Target::Any, &request)?;
            if answer.error_code == ErrorCode::TopicAlreadyExists.code() {
                // An attempt whose answer was lost may have made it.
                match it.describe_once(&begin.topic)? {
                    Some(topic) if topic.origin == Some(begin.origin) => return Ok(Some(topic)),
                    Some(_) => {}
                    None => return Err(ClientError::cannot(what, "it comes and goes")),
                }
            }
            accepted(&answer, what)?;
            Ok(answer.topic)
        })
    }

    /// Appends batches if the log ends `at` that offset. Returns its end, which is committed. An empty log starts at `begin`.
    pub fn append(
        &mut self,
        closed: Closed<'_>,
        (begin, at): (i64, i64),
        records: Bytes,
    ) -> ClientResult<i64> {
        let request = RestoreRequest::Append {
            partition: closed.1,
            begin: Offset(begin),
            at: Offset(at),
            records,
        };
        self.with_retries(None, |it| {
            let answer = it.ask_leader(closed, &request)?;
            accepted(&answer, restoring(closed))?;
            Ok(answer.offset.0)
        })
    }

    /// Moves the log start on all replicas in sync. `false` if the leader's log ends before that.
    pub fn trim(&mut self, closed: Closed<'_>, start: i64) -> ClientResult<bool> {
        let request = RestoreRequest::Trim {
            partition: closed.1,
            start: Offset(start),
        };
        self.with_retries(None, |it| {
            let answer = it.ask_leader(closed, &request)?;
            if answer.error_code == ErrorCode::OffsetOutOfRange.code() {
                return Ok(false);
            }
            accepted(&answer, restoring(closed)).map(|()| true)
        })
    }

    /// Opens the topics to clients.
    pub fn finish(&mut self, topics: Vec<TopicId>) -> ClientResult<()> {
        let request = RestoreRequest::Finish(topics);
        self.with_retries(None, |it| {
            let answer = it.ask(Target::Any, &request)?;
            accepted(&answer, "open the restored topics")
        })
    }

    fn describe_once(&mut self, name: &str) -> ClientResult<Option<DescribedTopic>> {
        let answer = self.ask(Target::Any, &RestoreRequest::Describe(name.to_owned()))?;
        accepted(&answer, format!("find topic {name}"))?;
        Ok(answer.topic)
    }

    fn ask_leader(
        &mut self,
        closed: Closed<'_>,
        request: &RestoreRequest,
    ) -> ClientResult<RestoreResponse> {
        let (
            name,
            TopicPartition {
                topic_id,
                partition,
            },
        ) = closed;
        if !self.hidden_leaders.contains_key(&topic_id) {
            let topic = self
                .describe_once(name.as_str())?
                .filter(|it| it.id == topic_id);
            let topic =
                topic.ok_or_else(|| ClientError::cannot(restoring(closed), "its topic is gone"))?;
            self.hidden_leaders.insert(topic_id, topic.leaders);
        }
        let leaders = self
            .hidden_leaders
            .get(&topic_id)
            .zip(usize::try_from(partition.0).ok());
        let leader = leaders.and_then(|(leaders, index)| *leaders.get(index)?);
        let leader =
            leader.ok_or_else(|| ClientError::cannot(restoring(closed), "it has no leader"))?;
        self.ask(Target::Broker(leader), request)
    }

    fn ask(&mut self, target: Target, request: &RestoreRequest) -> ClientResult<RestoreResponse> {
        let request = OwnRequest::<{ ApiKey::Restore.code() }>(request.encode());
        let answer = RestoreResponse::decode(&self.client.call(target, &request)?.0);
        answer.map_err(|error| ClientError::cannot("read the answer to Restore", error))
    }
}

fn restoring((name, partition): Closed<'_>) -> String {
    format!("restore {name} [{}]", partition.partition.0)
}

fn accepted(answer: &RestoreResponse, what: impl Display) -> ClientResult<()> {
    check(answer.error_code, answer.message.as_deref(), what)
}
