//! The partitions of any Kafka cluster for a search, read as a `read_committed` consumer reads them.

mod schemas;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_client::{
    Client, ClientError, ClientResult, EARLIEST, Fetched, IfMissing, Isolation, LATEST, LogMark,
    Reader, Retry, Target, is_transient,
};
use chronik_model::{ErrorCode, IntoBTree, NodeId, Offset, PartitionIndex, TopicName};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::MetadataRequest;
use chronik_protocol::own::OwnRequest;
use chronik_registry_client::{Decode, Decoder, Registry};
use chronik_search::index::{Answer, Candidates, Question};
use chronik_search::{Extent, Failure, Health, Logs, Read, Topic};

/// How long a search waits for new leaders: a broker's session, and the election of a controller.
const PATIENCE: Duration = Duration::from_secs(6);
/// A new leader may lack the high watermark for a moment.
const FETCH_WAIT: Duration = Duration::from_millis(100);
/// Most partitions of one ListOffsets.
const PARTITIONS_AT_ONCE: usize = 1_000;

/// Where requests for a partition go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// To its leader, at the address that the cluster gives out.
    Leader,
    /// To the bootstrap address. A single server may advertise an address that it can not reach itself.
    Bootstrap,
}

/// The [`Logs`] that one search reads through a client.
#[derive(Debug)]
pub struct ClusterLogs<'a> {
    client: &'a mut Client,
    route: Route,
    leaders: BTreeMap<TopicName, Vec<Option<NodeId>>>,
    /// The attempts of the request that is under way.
    retry: Option<Retry>,
    /// Patience has run out once. Each later request gets one more attempt, without a pause.
    is_impatient: bool,
    /// That attempt is under way.
    is_last_attempt: bool,
    /// Nodes that have not answered such an attempt. They are not asked again.
    silent: BTreeMap<NodeId, String>,
    /// Nodes that have no index of a topic, or do not know the request for it.
    unindexed: BTreeSet<(NodeId, TopicName)>,
    /// See [`Self::after`].
    after: BTreeMap<PartitionIndex, Offset>,
    /// See [`Self::decoding`].
    registry: Registry,
    decode: Decode,
    decoders: BTreeMap<TopicName, Decoder>,
    registry_failure: Option<String>,
}

/// Why a leader has not answered as it should.
#[derive(Debug, Clone)]
enum Trouble {
    /// New metadata or time may help.
    Passing(String),
    Lasting(String),
    /// The caller may not read the topic.
    Denied(String),
}

impl<'a> ClusterLogs<'a> {
    /// The logs of the client's cluster, for one search.
    pub fn new(client: &'a mut Client, route: Route) -> Self {
        Self {
            client,
            route,
            leaders: BTreeMap::new(),
            retry: None,
            is_impatient: false,
            is_last_attempt: false,
            silent: BTreeMap::new(),
            unindexed: BTreeSet::new(),
            after: BTreeMap::new(),
            registry: Registry::default(),
            decode: Decode::Auto,
            decoders: BTreeMap::new(),
            registry_failure: None,
        }
    }

    /// The same logs for a search in one topic, to which nothing before these offsets is of interest.
    #[must_use]
    pub fn after(self, after: BTreeMap<PartitionIndex, Offset>) -> Self {
        Self { after, ..self }
    }

    /// Every topic; their leaders are noted.
    pub fn learn_topics(&mut self) -> ClientResult<Vec<Topic>> {
        let topics = self.client.all_topics()?;
        Ok(topics.into_iter().map(|it| self.learn_topic(it)).collect())
    }

    /// Notes the leaders of a topic, for a search that needs no other.
    pub fn learn_topic(&mut self, topic: chronik_client::Topic) -> Topic {
        self.learn_leaders(&topic);
        Topic {
            partitions: topic.partitions.len(),
            name: topic.name,
            id: topic.id,
            is_internal: topic.internal,
        }
    }

    fn learn_leaders(&mut self, topic: &chronik_client::Topic) {
        let leaders = topic.partitions.iter().map(|it| it.leader);
        self.leaders.insert(topic.name.clone(), leaders.collect());
    }

    fn leader(&self, topic: &TopicName, partition: PartitionIndex) -> Option<NodeId> {
        let index = usize::try_from(partition.0).ok()?;
        *self.leaders.get(topic)?.get(index)?
    }

    const fn target(&self, leader: NodeId) -> Target {
        match self.route {
            Route::Leader => Target::Broker(leader),
            Route::Bootstrap => Target::Any,
        }
    }

    fn call<T>(
        &mut self,
        leader: Option<NodeId>,
        ask: impl FnOnce(&mut Client, Target) -> ClientResult<T>,
    ) -> Result<T, Trouble> {
        let leader = leader.ok_or_else(|| Trouble::Passing("it has no leader".to_owned()))?;
        if let Some(why) = self.silent.get(&leader) {
            return Err(Trouble::Lasting(why.clone()));
        }
        let target = self.target(leader);
        ask(self.client, target).map_err(|error| {
            let why = format!("its leader, node {}, does not answer: {error}", leader.0);
            if self.is_last_attempt {
                self.silent.insert(leader, why.clone());
            }
            Trouble::Passing(why)
        })
    }

    const fn begin_attempts(&mut self) {
        (self.retry, self.is_last_attempt) = (None, false);
    }

    /// Pauses and asks for the leaders anew. `false` when patience has run out.
    fn again(&mut self, topic: &TopicName) -> bool {
        let retry = self.retry.get_or_insert_with(|| Retry::within(PATIENCE));
        if self.is_last_attempt {
            return false;
        }
        self.is_impatient = self.is_impatient || !retry.again();
        self.is_last_attempt = self.is_impatient;
        self.client.forget_topic(topic);
        // Without an answer the old leaders are tried again.
        if let Ok(topic) = self.client.topic(topic, IfMissing::Fail) {
            self.learn_leaders(&topic);
        }
        true
    }

    /// The offset of the mark in each of the partitions.
    fn offsets(
        &mut self,
        topic: &TopicName,
        partitions: &[PartitionIndex],
        mark: LogMark,
    ) -> Vec<Result<Offset, Failure>> {
        let unanswered = Err(Trouble::Passing("its leader has left it out".to_owned()));
        let mut found: BTreeMap<_, _> = partitions
            .iter()
            .map(|it| (*it, unanswered.clone()))
            .into_btree();
        let is_open = |it: &Result<Offset, Trouble>| matches!(it, Err(Trouble::Passing(_)));
        self.begin_attempts();
        loop {
            let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for (index, _) in found.iter().filter(|it| is_open(it.1)) {
                by_leader
                    .entry(self.leader(topic, *index))
                    .or_default()
                    .push(*index);
            }
            for (leader, indexes) in by_leader {
                for indexes in indexes.chunks(PARTITIONS_AT_ONCE) {
                    found.extend(self.ask_offsets(leader, topic, indexes, mark));
                }
            }
            if !found.values().any(is_open) || !self.again(topic) {
                break;
            }
        }
        let told = |index| found.get(index).unwrap_or(&unanswered).clone();
        let told = partitions.iter().map(told);
        told.map(|it| it.map_err(Failure::from)).collect()
    }

    fn ask_offsets(
        &mut self,
        leader: Option<NodeId>,
        topic: &TopicName,
        indexes: &[PartitionIndex],
        mark: LogMark,
    ) -> Vec<(PartitionIndex, Result<Offset, Trouble>)> {
        let ask = |client: &mut Client, target| mark.ask(client, target, topic, indexes);
        let read = |(index, offset): (_, Result<_, _>)| (index, offset.map_err(refusal));
        match self.call(leader, ask) {
            Ok(told) => told.into_iter().map(read).collect(),
            Err(why) => indexes.iter().map(|it| (*it, Err(why.clone()))).collect(),
        }
    }

    /// `None` if the offset is out of range.
    fn fetch(
        &mut self,
        topic: &TopicName,
        from: (PartitionIndex, Offset),
        max_bytes: usize,
    ) -> Result<Option<Read>, Trouble> {
        let reader = Reader {
            isolation: Isolation::ReadCommitted,
            max_bytes: i32::try_from(max_bytes).unwrap_or(i32::MAX),
            wait: FETCH_WAIT,
        };
        let leader = self.leader(topic, from.0);
        match self.call(leader, |client, target| {
            reader.read(client, target, topic, from)
        })? {
            Some(Fetched::Batches { bytes, aborted, .. }) if !bytes.is_empty() => {
                Ok(Some(Read::Batches(bytes, aborted)))
            }
            Some(Fetched::OutOfRange) => Ok(None),
            Some(Fetched::Refused(code)) => Err(refusal(code)),
            Some(Fetched::Batches { .. }) | None => Err(Trouble::Passing(format!(
                "its leader has no records at offset {}, or waits for object storage",
                from.1
            ))),
        }
    }
}

impl Logs for ClusterLogs<'_> {
    fn topics(&mut self) -> Result<Vec<Topic>, String> {
        let learned = Retry::within(PATIENCE).run(|_| true, |_| self.learn_topics());
        learned.map_err(|error| error.to_string())
    }

    fn health(&mut self, topics: &[Topic]) -> Result<Health, String> {
        let mut request = MetadataRequest::default();
        (request.topics, request.allow_auto_topic_creation) = (None, false);
        let answer = self.client.ask_any(&request).map_err(|it| it.to_string())?;
        let mut health = Health {
            cluster_id: answer.cluster_id.as_deref().unwrap_or_default().to_owned(),
            nodes: answer.brokers.len(),
            ..Health::default()
        };
        let names: BTreeSet<_> = topics.iter().map(|it| it.name.as_str()).into_btree();
        let meant = (answer.topics.iter()).filter(|it| {
            it.name
                .as_ref()
                .is_some_and(|it| names.contains(it.as_str()))
        });
        for partition in meant.flat_map(|it| &it.partitions) {
            let is_led = partition.leader_id.0 >= 0;
            let in_sync = if is_led { partition.isr_nodes.len() } else { 0 };
            health.led += usize::from(is_led);
            health.leaderless += usize::from(!is_led);
            health.replicas += in_sync;
            health.replicas_missing += partition.replica_nodes.len().saturating_sub(in_sync);
        }
        Ok(health)
    }

    fn extents(
        &mut self,
        topic: &TopicName,
        partitions: &[PartitionIndex],
        since_ms: Option<i64>,
    ) -> Vec<Result<Extent, Failure>> {
        let mut ask = |mark| self.offsets(topic, partitions, mark);
        let starts = ask(LogMark::committed(EARLIEST));
        // Asked before the stable ends, so that only an open transaction puts a high watermark behind one.
        let written = ask(LogMark::uncommitted(LATEST));
        let ends = ask(LogMark::committed(LATEST));
        // Asked last: if no record is that young now, none before the end was.
        let since = since_ms.map_or_else(|| starts.clone(), |ms| ask(LogMark::committed(ms)));
        let answers = starts.into_iter().zip(ends).zip(since).zip(written);
        let extents = answers.zip(partitions).map(|(answer, index)| {
            let (((start, end), since), written) = answer;
            let (start, written, end, since) = (start?, written?, end?, since?);
            let since = if since < Offset::ZERO { end } else { since };
            Ok(Extent {
                log: start..end,
                since: self.after.get(index).map_or(since, |it| since.max(*it)),
                written,
            })
        });
        extents.collect()
    }

    fn read(
        &mut self,
        topic: &TopicName,
        partition: PartitionIndex,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Read, Failure> {
        self.begin_attempts();
        loop {
            match self.fetch(topic, (partition, from), max_bytes) {
                Ok(Some(read)) => return Ok(read),
                Ok(None) => {
                    let start = self
                        .offsets(topic, &[partition], LogMark::committed(EARLIEST))
                        .pop();
                    return start
                        .expect("one partition was asked for")
                        .map(Read::StartsAt);
                }
                Err(Trouble::Passing(_)) if self.again(topic) => {}
                Err(trouble) => return Err(trouble.into()),
            }
        }
    }

    fn candidates(&mut self, topic: &TopicName, question: &Question) -> Option<Candidates> {
        let leader = self.leader(topic, question.partition().partition)?;
        let asked = (leader, topic.clone());
        if self.silent.contains_key(&leader) || self.unindexed.contains(&asked) {
            return None;
        }
        let request = OwnRequest::<{ ApiKey::Search.code() }>(question.encode().into());
        let target = self.target(leader);
        // The read that follows finds out what is wrong with a leader. A call that fails would end the connection.
        let answer = match self.client.serves(target.clone(), &request).ok()? {
            true => Answer::decode(&self.client.call(target, &request).ok()?.0),
            false => Answer::NoIndex,
        };
        match answer {
            Answer::Candidates(candidates) => return Some(candidates),
            Answer::Later => {}
            Answer::NoIndex | Answer::Setting(_) => drop(self.unindexed.insert(asked)),
        }
        None
    }
}

impl From<Trouble> for Failure {
    fn from(trouble: Trouble) -> Self {
        let is_denied = matches!(trouble, Trouble::Denied(_));
        let (Trouble::Passing(why) | Trouble::Lasting(why) | Trouble::Denied(why)) = trouble;
        Self { why, is_denied }
    }
}

fn refusal(code: i16) -> Trouble {
    let why = ClientError::refused("read it", code, None).to_string();
    match is_transient(code) {
        true => Trouble::Passing(why),
        false if code == ErrorCode::TopicAuthorizationFailed.code() => Trouble::Denied(why),
        false => Trouble::Lasting(why),
    }
}
