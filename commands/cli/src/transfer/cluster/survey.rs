//! What `mirror check` and a backup ask about the whole cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_admin::{configs, users};
use chronik_client::calls::{self, ConfigResource, LogDir};
use chronik_client::{
    ClientError, ClientResult, EARLIEST, Fetched, IfMissing, Isolation, OrRefused, Reader, Target,
    Topic, check,
};
use chronik_mirror::check::{Broker, Sample, User};
use chronik_model::{ErrorCode, IntoBTree, Offset, PartitionIndex, TopicId, TopicName};
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::mirror::{
    Field, MirrorChange, MirrorRequest, MirrorResponse, TopicChange,
};

use super::Cluster;
use super::logs::Named;

const SAMPLER: Reader = Reader {
    isolation: Isolation::ReadUncommitted,
    max_bytes: 64 << 10,
    wait: Duration::ZERO,
};

impl Cluster {
    /// [`Self::sample`] of partitions of a topic, each by its index and its start.
    pub(crate) fn samples(
        &mut self,
        topic: &TopicName,
        starts: &[(i32, i64)],
    ) -> BTreeMap<i32, ClientResult<Sample>> {
        drop(self.client.lacks_topic(topic));
        let place = |it: &(i32, i64)| ((topic.clone(), PartitionIndex(it.0)), Offset(it.1));
        let places = Vec::from_iter(starts.iter().map(place));
        let told = SAMPLER.sample_each(&mut self.client, &places, Sample::of);
        let all = starts.iter().zip(told).map(|(&(index, start), told)| {
            (
                index,
                told.map_or_else(|| self.sample((topic, index), start), Ok),
            )
        });
        all.into_btree()
    }

    /// Of the batches from the log's start on, which was at `start`.
    fn sample(&mut self, named: Named<'_>, mut start: i64) -> ClientResult<Sample> {
        let (topic, index) = named;
        self.with_retries(Some(topic), |it| {
            let (leader, from) = (it.leader(named)?, (PartitionIndex(index), Offset(start)));
            match SAMPLER.read(&mut it.client, leader, topic, from)? {
                Some(Fetched::Batches { bytes, .. }) => Ok(Sample::of(&bytes)),
                Some(Fetched::Refused(code)) => Err(ClientError::refused("read it", code, None)),
                Some(Fetched::OutOfRange) => {
                    start = it.offset(named, EARLIEST)?;
                    Err(ClientError::cannot("read it", "its start keeps moving"))
                }
                None => Err(ClientError::cannot("read it", "its leader leaves it out")),
            }
        })
    }

    /// Whether a promotion could fence this topic: by a limit that only markers fit, or as Chronik does. It changes nothing.
    pub(crate) fn try_fence(&mut self, topic: &TopicName) -> ClientResult<()> {
        let limit = vec![("max.message.bytes".to_owned(), Some("78".to_owned()))];
        let call = calls::alter_configs(&[(ConfigResource::Topic(topic.clone()), limit)], true);
        let tried = self.with_retries(None, |it| {
            let answers = it.client.call(Target::Any, &call)?.into_values();
            let mut errors = answers.filter_map(Result::err);
            errors.try_for_each(|it| check(it.code, None, "limit the size of batches"))
        });
        tried.or_else(|error| {
            if self.has_own_fence() {
                Ok(())
            } else {
                Err(error)
            }
        })
    }

    /// Chronik checks the right before it finds that no topic has this id.
    fn has_own_fence(&mut self) -> bool {
        let change = MirrorRequest::Change(MirrorChange {
            mirror: "check".to_owned(),
            topics: vec![TopicChange::Unfence(TopicId::ZERO)],
            ..MirrorChange::default()
        });
        let request = OwnRequest::<{ ApiKey::Mirror.code() }>(change.encode());
        let answer = self.client.call(Target::Any, &request).ok();
        let refusal = answer.and_then(|it| MirrorResponse::decode(&it.0).ok()?.error);
        refusal.is_some_and(|it| it.code == ErrorCode::UnknownTopicId)
    }

    /// The bytes of the largest replica of each partition. Brokers also name those that the client may not describe.
    pub(crate) fn sizes(&mut self) -> ClientResult<BTreeMap<(String, i32), u64>> {
        let mut sizes = BTreeMap::new();
        let directories = self.directories(None)?.into_iter();
        for ((topic, index), bytes) in directories.flat_map(|it| it.sizes) {
            let size: &mut u64 = sizes.entry((topic.to_string(), index.0)).or_default();
            *size = bytes.max(*size);
        }
        Ok(sizes)
    }

    /// The topics that the client may not describe. Only the brokers' disks name them, which needs Describe on the cluster.
    pub fn hidden_topics(&mut self) -> ClientResult<Vec<TopicName>> {
        let directories = match self.directories(None) {
            Err(ClientError::Unsupported { .. }) => return Ok(Vec::new()),
            directories => directories?,
        };
        let stored = directories.into_iter().flat_map(|it| it.sizes);
        let mut names: BTreeSet<_> = stored.map(|((topic, _), _)| topic).into_btree();
        for topic in self.topics()? {
            names.remove(&topic.name);
        }
        names.retain(|it| !it.is_internal() && it.as_str() != "__cluster_metadata");
        if names.is_empty() {
            return Ok(Vec::new());
        }
        // Others are being deleted or restored.
        let call = calls::metadata(Some(&Vec::from_iter(names)), IfMissing::Fail);
        let mut topics = self
            .with_retries(None, |it| it.client.ask_any(&call))?
            .topics;
        topics.retain(|it| it.error_code == ErrorCode::TopicAuthorizationFailed.code());
        Ok(topics.into_iter().map(|it| it.name).collect())
    }

    /// The free bytes of each broker of Chronik, which has one directory.
    pub(crate) fn free_bytes(&mut self) -> ClientResult<Vec<u64>> {
        let directories = self.directories(Some(&[]))?;
        let free: Option<_> = directories.iter().map(|it| it.free_bytes).collect();
        free.ok_or_else(|| ClientError::cannot("read it", "a broker does not tell"))
    }

    /// The settings of the broker with the lowest id.
    pub(crate) fn broker_settings(&mut self) -> ClientResult<Broker> {
        let entries = self.with_retries(None, |it| {
            let node = it.client.nodes()?.into_iter().next();
            let node = node.ok_or_else(|| ClientError::cannot("read them", "no broker serves"))?;
            configs::entries(&mut it.client, &ConfigResource::Broker(node), &[])
        })?;
        let mut broker = Broker::default();
        for entry in entries.into_iter().filter(|it| !it.sensitive) {
            broker
                .changed
                .extend(entry.is_changed().then(|| entry.key.clone()));
            broker
                .values
                .extend(entry.value.map(|value| (entry.key, value)));
        }
        Ok(broker)
    }

    /// The users of SCRAM.
    pub(crate) fn users(&mut self) -> ClientResult<BTreeSet<User>> {
        let listed = self.with_retries(None, |it| users::list(&mut it.client))?;
        Ok(listed
            .into_iter()
            .map(|it| (it.user, it.mechanism))
            .into_btree())
    }

    /// How many delegation tokens this client is shown. Most clusters have them turned off, and refuse the question.
    pub(crate) fn tokens(&mut self) -> usize {
        let shown = self.client.ask_any(&calls::describe_tokens());
        shown.map_or(0, |it| it.map_or(0, |all| all.len()))
    }

    /// Those of all brokers that the last Metadata has named.
    fn directories(&mut self, topics: Option<&[&Topic]>) -> ClientResult<Vec<LogDir>> {
        let mut is_stale = self.client.known_brokers().is_empty();
        self.with_retries(None, |it| {
            let mut all = Vec::new();
            if std::mem::replace(&mut is_stale, true) {
                it.client.nodes()?;
            }
            for (node, answer) in it.call_brokers(|| calls::describe_log_dirs(topics)) {
                let what = &format!("read the disks of broker {}", node.0);
                let directories = answer?.or_refused(what)?;
                // Before version 3 a refusal is an answer without directories.
                if directories.is_empty() {
                    check(ErrorCode::ClusterAuthorizationFailed.code(), None, what)?;
                }
                all.extend(directories);
            }
            Ok(all)
        })
    }
}
