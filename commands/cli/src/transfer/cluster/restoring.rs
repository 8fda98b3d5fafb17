//! The steps of Chronik's Restore request.

use std::collections::BTreeSet;
use std::fmt::Display;

use bytes::Bytes;
use chronik_client::{ClientError, ClientResult, InFlight, Target, check};
use chronik_model::{ErrorCode, IntoBTree, Offset, TopicId, TopicName, TopicPartition};
use chronik_protocol::ApiKey;
use chronik_protocol::own::restore::{
    BeginRestore, DescribedTopic, RestoreRequest, RestoreResponse,
};
use chronik_protocol::own::{OwnRequest, OwnResponse};

use super::{Cluster, may_pass};

/// A partition that is being restored, with the name of its topic.
pub(crate) type Closed<'a> = (&'a TopicName, TopicPartition);

type Request = OwnRequest<{ ApiKey::Restore.code() }>;

/// A request to the leader of a partition that is being restored. It may be repeated without harm.
#[derive(Debug)]
pub struct FillStep<'a> {
    closed: Closed<'a>,
    request: Request,
    is_trim: bool,
}

impl<'a> FillStep<'a> {
    /// Appends batches if the log ends `at` that offset. Its answer is the end, which is committed. An empty log starts at `begin`.
    #[must_use]
    pub fn append(closed: Closed<'a>, (begin, at): (i64, i64), records: Bytes) -> Self {
        let request = RestoreRequest::Append {
            partition: closed.1,
            begin: Offset(begin),
            at: Offset(at),
            records,
        };
        Self {
            closed,
            request: OwnRequest(request.encode()),
            is_trim: false,
        }
    }

    /// Moves the log start on all replicas in sync. Its answer is `None` if the leader's log ends before that.
    #[must_use]
    pub fn trim(closed: Closed<'a>, start: i64) -> Self {
        let request = RestoreRequest::Trim {
            partition: closed.1,
            start: Offset(start),
        };
        Self {
            closed,
            request: OwnRequest(request.encode()),
            is_trim: true,
        }
    }

    fn outcome(&self, response: ClientResult<OwnResponse>) -> ClientResult<Option<i64>> {
        let answer = decoded(&response?)?;
        if self.is_trim && answer.error_code == ErrorCode::OffsetOutOfRange.code() {
            return Ok(None);
        }
        accepted(&answer, restoring(self.closed)).map(|()| Some(answer.offset.0))
    }
}

impl Cluster {
    /// Whether the cluster is one of Chronik that can restore.
    pub fn can_restore(&mut self) -> ClientResult<bool> {
        let request = describe_request("");
        self.with_retries(None, |it| it.client.serves(Target::Any, &request))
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

    /// The names of those topics that could be created, as far as one round trip tells.
    pub fn known_creatable(&mut self, topics: &[&BeginRestore]) -> BTreeSet<String> {
        let question = |it: &&BeginRestore| -> (Target, Request) {
            let question = RestoreRequest::Begin(BeginRestore {
                validate_only: true,
                ..BeginRestore::clone(it)
            });
            (Target::Any, OwnRequest(question.encode()))
        };
        let calls = Vec::from_iter(topics.iter().map(question));
        let answers = topics
            .iter()
            .zip(self.client.call_all(&calls, InFlight::READS));
        let accepted = answers.filter_map(|(topic, response)| {
            (decoded(&response.ok()?).ok()?.error_code == 0).then(|| topic.topic.clone())
        });
        accepted.into_btree()
    }

    /// [`Self::fill`] goes to the leaders that this topic names, until one refuses.
    pub fn note_closed(&mut self, topic: DescribedTopic) {
        self.hidden_leaders.insert(topic.id, topic.leaders);
    }

    /// The answer to each step. All are under way together, and those of one partition are carried out in their order.
    pub fn fill(&mut self, steps: &[FillStep<'_>]) -> ClientResult<Vec<Option<i64>>> {
        let mut answers = vec![None; steps.len()];
        let mut open = Vec::from_iter(steps.iter().enumerate());
        self.with_retries(None, |it| {
            let calls = open
                .iter()
                .map(|(_, step)| Ok((it.hidden_leader(step.closed)?, step.request.clone())));
            let calls = calls.collect::<ClientResult<Vec<_>>>()?;
            let responses = it.client.call_all(&calls, InFlight::WRITES);
            let (mut failed, mut failure) = (BTreeSet::new(), None);
            for ((at, step), response) in std::mem::take(&mut open).into_iter().zip(responses) {
                match step.outcome(response) {
                    Ok(answer) if !failed.contains(&step.closed.1) => answers[at] = answer,
                    Ok(_) => open.push((at, step)),
                    Err(error) if may_pass(&error) => {
                        failed.insert(step.closed.1);
                        failure.get_or_insert(error);
                        open.push((at, step));
                    }
                    Err(error) => return Err(error),
                }
            }
            failure.map_or(Ok(()), Err)
        })?;
        Ok(answers)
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
        described(
            name,
            &self.client.call(Target::Any, &describe_request(name))?,
        )
    }

    fn hidden_leader(&mut self, closed: Closed<'_>) -> ClientResult<Target> {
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
        Ok(Target::Broker(leader))
    }

    fn ask(&mut self, target: Target, request: &RestoreRequest) -> ClientResult<RestoreResponse> {
        let request: Request = OwnRequest(request.encode());
        decoded(&self.client.call(target, &request)?)
    }
}

pub(super) fn describe_request(name: &str) -> Request {
    OwnRequest(RestoreRequest::Describe(name.to_owned()).encode())
}

pub(super) fn described(
    name: &str,
    response: &OwnResponse,
) -> ClientResult<Option<DescribedTopic>> {
    let answer = decoded(response)?;
    accepted(&answer, format!("find topic {name}"))?;
    Ok(answer.topic)
}

fn decoded(response: &OwnResponse) -> ClientResult<RestoreResponse> {
    let answer = RestoreResponse::decode(&response.0);
    answer.map_err(|error| ClientError::cannot("read the answer to Restore", error))
}

fn restoring((name, partition): Closed<'_>) -> String {
    format!("restore {name} [{}]", partition.partition.0)
}

fn accepted(answer: &RestoreResponse, what: impl Display) -> ClientResult<()> {
    check(answer.error_code, answer.message.as_deref(), what)
}
