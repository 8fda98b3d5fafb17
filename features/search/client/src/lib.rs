//! The partitions of any Kafka cluster for a search, read as a `read_committed` consumer reads them.

mod indexes;
mod schemas;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronik_client::calls::PartitionName;
use chronik_client::{
    AheadLimits, Client, ClientError, ClientResult, EARLIEST, Fetched, IfMissing, Isolation,
    LATEST, LogMark, ReadAhead, Reader, Retry, Target, Unanswered, is_transient, offsets_at_once,
};
use chronik_model::{ErrorCode, IntoBTree, NodeId, Offset, PartitionIndex, TopicName};
use chronik_protocol::messages::MetadataRequest;
use chronik_registry_client::{Decode, Decoder, Registry};
use chronik_search::index::{Candidates, Question};
use chronik_search::{Extent, Failure, HITS_BYTES, Health, Logs, Read, Topic, Upcoming};

/// How long a search waits for new leaders: a broker's session, and the election of a controller.
const PATIENCE: Duration = Duration::from_secs(6);
/// A new leader may lack the high watermark for a moment.
const FETCH_WAIT: Duration = Duration::from_millis(100);
/// [`Logs::hits_bytes`] of a command.
const COMMAND_HITS_BYTES: usize = 32 << 20;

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
    leaders: Leaders,
    ahead: ReadAhead,
    hits_bytes: usize,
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

/// By topic and partition.
type Leaders = BTreeMap<TopicName, Vec<Option<NodeId>>>;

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
            ahead: ReadAhead::new(AheadLimits::SERVICE),
            hits_bytes: HITS_BYTES,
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

    /// The same logs with the memory of a process of their own. Unless it `reads_all`, the search may end after a few hits.
    #[must_use]
    pub fn for_command(self, reads_all: bool) -> Self {
        let limits = AheadLimits {
            reads_all,
            ..AheadLimits::MERGE
        };
        Self {
            ahead: ReadAhead::new(limits),
            hits_bytes: COMMAND_HITS_BYTES,
            ..self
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
        self.client.keep_to(&topic);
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
        leader_in(&self.leaders, topic, partition)
    }

    /// The leader of a partition, if it is worth asking.
    fn asked_node(&self, topic: &TopicName, partition: PartitionIndex) -> Result<NodeId, Trouble> {
        let leader = self.leader(topic, partition);
        let leader = leader.ok_or_else(|| Trouble::Passing("it has no leader".to_owned()))?;
        match self.silent.get(&leader) {
            Some(why) => Err(Trouble::Lasting(why.clone())),
            None => Ok(leader),
        }
    }

    fn unanswered(&mut self, leader: NodeId, error: &ClientError) -> Trouble {
        let why = format!("its leader, node {}, does not answer: {error}", leader.0);
        if self.is_last_attempt {
            self.silent.insert(leader, why.clone());
        }
        Trouble::Passing(why)
    }

    const fn begin_attempts(&mut self) {
        (self.retry, self.is_last_attempt) = (None, false);
    }

    /// Pauses and asks for the leaders anew. `false` when patience has run out.
    fn again(&mut self, topics: &[&TopicName]) -> bool {
        let retry = self.retry.get_or_insert_with(|| Retry::within(PATIENCE));
        if self.is_last_attempt {
            return false;
        }
        self.is_impatient = self.is_impatient || !retry.again();
        self.is_last_attempt = self.is_impatient;
        topics.iter().for_each(|it| self.client.forget_topic(it));
        // Without an answer the old leaders are tried again.
        if self.client.learn_topics(topics.iter().copied()).is_err() {
            return true;
        }
        for topic in topics {
            match self.client.topic(topic, IfMissing::Fail) {
                Ok(topic) => self.learn_leaders(&topic),
                Err(ClientError::Refused { .. }) => {}
                Err(_) => break,
            }
        }
        true
    }

    /// The offsets of the marks in each of the partitions, looked up in the order of the marks.
    fn offsets(
        &mut self,
        partitions: &[PartitionName],
        marks: &[LogMark],
    ) -> Vec<Result<Vec<Offset>, Failure>> {
        let mut found = vec![Err(Trouble::Passing(String::new())); partitions.len()];
        let is_open = |it: &Result<Vec<Offset>, Trouble>| matches!(it, Err(Trouble::Passing(_)));
        self.begin_attempts();
        loop {
            let mut asked = Vec::new();
            for (name, place) in partitions.iter().zip(&mut found).filter(|it| is_open(it.1)) {
                match self.asked_node(&name.0, name.1) {
                    Ok(leader) => asked.push((leader, (name, place))),
                    Err(trouble) => *place = Err(trouble),
                }
            }
            for group in self.route.groups(asked) {
                let routed = group
                    .iter()
                    .map(|(leader, it)| (it.0.clone(), self.route.target(*leader)));
                let answers = offsets_at_once(self.client, &Vec::from_iter(routed), marks);
                for ((leader, (_, place)), answer) in group.into_iter().zip(answers) {
                    *place = answer.map_err(|it| self.trouble(leader, &it));
                }
            }
            let open = partitions.iter().zip(&found).filter(|it| is_open(it.1));
            let mut topics = Vec::from_iter(open.map(|(name, _)| &name.0));
            topics.dedup();
            if topics.is_empty() || !self.again(&topics) {
                return Vec::from_iter(found.into_iter().map(|it| it.map_err(Failure::from)));
            }
        }
    }

    fn trouble(&mut self, leader: NodeId, unanswered: &Unanswered) -> Trouble {
        match unanswered {
            Unanswered::Refused(code) => refusal(*code),
            Unanswered::Failed(error) => self.unanswered(leader, error),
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
        let leader = self.asked_node(topic, from.0)?;
        let fetched = reader.read(self.client, self.route.target(leader), topic, from);
        match fetched.map_err(|error| self.unanswered(leader, &error))? {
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
        partitions: &[PartitionName],
        since_ms: Option<i64>,
    ) -> Vec<Result<Extent, Failure>> {
        let mut marks = vec![
            LogMark::committed(EARLIEST),
            // Asked before the stable end, so that only an open transaction puts a high watermark behind it.
            LogMark::uncommitted(LATEST),
            LogMark::committed(LATEST),
        ];
        // Asked last: if no record is that young now, none before the end was.
        marks.extend(since_ms.map(LogMark::committed));
        let answers = self.offsets(partitions, &marks).into_iter();
        let extents = answers.zip(partitions).map(|(offsets, (_, index))| {
            let offsets = offsets?;
            let &[start, written, end] = offsets.first_chunk().expect("each mark has an offset");
            let since = offsets.get(3).copied().unwrap_or(start);
            let since = if since < Offset::ZERO { end } else { since };
            Ok(Extent {
                log: start..end,
                since: self.after.get(index).map_or(since, |it| since.max(*it)),
                written,
            })
        });
        extents.collect()
    }

    fn hits_bytes(&self) -> usize {
        self.hits_bytes
    }

    fn read_ahead(
        &mut self,
        (topic, partition, from): (&TopicName, PartitionIndex, Offset),
        upcoming: &dyn Fn() -> Vec<Upcoming>,
    ) {
        let lacks = self.ahead.lacks(&(topic.clone(), partition), from);
        let Some(first) = self.asked_node(topic, partition).ok().filter(|_| lacks) else {
            return;
        };
        let target_of = |_: &Client, it: &PartitionName| {
            let leader = leader_in(&self.leaders, &it.0, it.1)?;
            let is_asked = !self.silent.contains_key(&leader)
                && self.route.group_of(leader) == self.route.group_of(first);
            is_asked.then(|| self.route.target(leader))
        };
        let upcoming = upcoming().into_iter().map(|it| chronik_client::Upcoming {
            partition: it.partition,
            ranges: it.ranges,
            later: it.later,
            is_backwards: it.is_backwards,
            step_offsets: it.step_offsets,
        });
        let (upcoming, ahead) = (Vec::from_iter(upcoming), &mut self.ahead);
        Reader::read_ahead(
            Isolation::ReadCommitted,
            self.client,
            ahead,
            (&upcoming, from),
            &target_of,
        );
    }

    fn read(
        &mut self,
        topic: &TopicName,
        partition: PartitionIndex,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Read, Failure> {
        let name = (topic.clone(), partition);
        if let Some((bytes, aborted)) = self.ahead.get(&name, from) {
            return Ok(Read::Batches(bytes, aborted));
        }
        self.begin_attempts();
        loop {
            match self.fetch(topic, (partition, from), max_bytes) {
                Ok(Some(read)) => {
                    self.ahead.resume(&name);
                    return Ok(read);
                }
                Ok(None) => {
                    let start = self.offsets(&[name], &[LogMark::committed(EARLIEST)]).pop();
                    let start = start.expect("one partition was asked for")?.pop();
                    return Ok(Read::StartsAt(start.expect("one mark was asked for")));
                }
                Err(Trouble::Passing(_)) if self.again(&[topic]) => {}
                Err(trouble) => return Err(trouble.into()),
            }
        }
    }

    fn candidates(&mut self, topic: &TopicName, question: &Question) -> Option<Candidates> {
        self.ask_indexes(&[(topic, question)]).pop().flatten()
    }

    fn all_candidates(&mut self, questions: &[(&TopicName, Question)]) -> Vec<Option<Candidates>> {
        self.ask_indexes(&Vec::from_iter(questions.iter().map(|it| (it.0, &it.1))))
    }
}

impl Route {
    const fn target(self, leader: NodeId) -> Target {
        match self {
            Self::Leader => Target::Broker(leader),
            Self::Bootstrap => Target::Any,
        }
    }

    /// The leaders of one group are asked together. On one connection, a leader that hangs would hold up the others.
    fn group_of(self, leader: NodeId) -> Option<NodeId> {
        (self == Self::Bootstrap).then_some(leader)
    }

    fn groups<T>(self, items: Vec<(NodeId, T)>) -> Vec<Vec<(NodeId, T)>> {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for item in items {
            groups.entry(self.group_of(item.0)).or_default().push(item);
        }
        groups.into_values().collect()
    }
}

impl From<Trouble> for Failure {
    fn from(trouble: Trouble) -> Self {
        let is_denied = matches!(trouble, Trouble::Denied(_));
        let (Trouble::Passing(why) | Trouble::Lasting(why) | Trouble::Denied(why)) = trouble;
        Self { why, is_denied }
    }
}

fn leader_in(leaders: &Leaders, topic: &TopicName, partition: PartitionIndex) -> Option<NodeId> {
    let index = usize::try_from(partition.0).ok()?;
    *leaders.get(topic)?.get(index)?
}

fn refusal(code: i16) -> Trouble {
    let why = ClientError::refused("read it", code, None).to_string();
    match is_transient(code) {
        // Or the node has not heard of it yet.
        _ if code == ErrorCode::UnknownTopicId.code() => {
            Trouble::Passing("its topic was deleted meanwhile".to_owned())
        }
        true => Trouble::Passing(why),
        false if code == ErrorCode::TopicAuthorizationFailed.code() => Trouble::Denied(why),
        false => Trouble::Lasting(why),
    }
}
