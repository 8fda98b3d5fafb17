//! A cluster as backup and restore use it. Each request is repeated while leaders move and nodes restart.

mod ahead;
mod destination;
mod groups;
mod logs;
mod remote;
mod restoring;
mod returning;
mod rules;
mod settings;
mod shares;
mod survey;
mod transactional_ids;
mod transactions;

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_client::{
    BrokerAddress, Call, Client, ClientError, ClientResult, IfMissing, InFlight, Login, Retry,
    Target, Topic, calls,
};
use chronik_model::{ErrorCode, Level, NodeId, TopicId, TopicName};

pub use ahead::SharedReads;
pub use destination::Destination;
pub use groups::{KnownGroups, Listed, coordinator_epochs};
pub use logs::Read;
pub(crate) use remote::heads_in;
pub use restoring::FillStep;
pub use settings::Owner;
pub use shares::{Positions, ShareReading};
pub use transactions::TransactionLog;

/// Where a cluster keeps its groups.
const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Where it keeps its transactions.
const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The client of the cluster that is backed up or restored.
#[derive(Debug)]
pub struct Cluster {
    client: Client,
    bootstrap: Vec<BrokerAddress>,
    /// The leaders of topics that are being restored.
    hidden_leaders: BTreeMap<TopicId, Vec<Option<NodeId>>>,
    /// The feature version that the cluster has told last. It never falls.
    level: Option<Level>,
}

/// What one round trip tells of a cluster.
#[derive(Debug)]
pub struct Overview {
    /// Its id.
    pub cluster_id: String,
    /// Those that the client may describe.
    pub topics: Vec<Topic>,
    /// Whether it says that it has no `__transaction_state`.
    pub lacks_transactions: bool,
}

impl Cluster {
    /// `timeout` is for one request. An operation is repeated for three times as long.
    pub fn new(bootstrap: Vec<BrokerAddress>, login: Login, timeout: Duration) -> Self {
        let mut client = Client::for_brokers(bootstrap.clone(), timeout).with_login(login);
        client.save_round_trips();
        Self {
            client,
            bootstrap,
            hidden_leaders: BTreeMap::new(),
            level: None,
        }
    }

    /// Makes more clients of the cluster, one for each thread. They know the brokers, the feature version and the leaders of
    /// closed topics that this one was told of.
    pub fn others(&mut self) -> ClientResult<impl Fn() -> Self + Sync + use<>> {
        let mut brokers = self.client.known_brokers();
        if brokers.is_empty() {
            brokers = self.with_retries(None, |it| it.client.brokers())?;
        }
        let told = brokers.values().filter(|it| !self.bootstrap.contains(it));
        let addresses: Vec<_> = self.bootstrap.iter().chain(told).cloned().collect();
        let (login, timeout) = (self.client.login().clone(), self.client.timeout());
        let (leaders, level) = (self.hidden_leaders.clone(), self.level);
        Ok(move || {
            let mut other = Self::new(addresses.clone(), login.clone(), timeout);
            other.client.note_brokers(brokers.clone());
            (other.hidden_leaders, other.level) = (leaders.clone(), level);
            other
        })
    }

    /// See [`Client::connect_all`].
    pub fn connect_all(&mut self) {
        self.client.connect_all();
    }

    /// The cluster's id, and how many brokers serve. It is asked once only: a wrong address should fail at once.
    pub fn introduce(&mut self) -> ClientResult<(String, usize)> {
        let call = calls::metadata(Some(&[]), IfMissing::Fail);
        let metadata = self.client.call(Target::Any, &call)?;
        let brokers = metadata.brokers.len();
        self.client.note_brokers(metadata.brokers);
        Ok((metadata.cluster_id, brokers))
    }

    /// It is asked once only, as [`Self::introduce`] is.
    pub fn overview(&mut self) -> ClientResult<Overview> {
        let log = [transactions_topic()];
        let ask = |topics| (Target::Any, calls::metadata(topics, IfMissing::Fail));
        let mut told =
            (self.client).call_all(&[ask(Some(log.as_slice())), ask(None)], InFlight::READS);
        let all = told.pop().expect("each call has an outcome")?;
        let log = told.pop().expect("each call has an outcome")?;
        self.client.note_brokers(all.brokers);
        self.client.note_topics(&all.topics);
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        Ok(Overview {
            cluster_id: all.cluster_id,
            topics: all.topics,
            lacks_transactions: log.topics.iter().any(|it| it.error_code == unknown),
        })
    }

    /// Later reads go to the leaders that these topics name, until one refuses.
    pub fn note_topics(&mut self, topics: &[Topic]) {
        self.client.note_topics(topics);
    }

    /// Every topic, by name.
    pub fn topics(&mut self) -> ClientResult<Vec<Topic>> {
        self.with_retries(None, |it| it.client.all_topics())
    }

    /// The patience of one operation.
    pub fn retry(&self) -> Retry {
        Retry::within(3 * self.client.timeout())
    }

    /// Asks each broker that the last Metadata has named, in one round trip.
    fn call_brokers<C: Call>(
        &mut self,
        call: impl Fn() -> C,
    ) -> Vec<(NodeId, ClientResult<C::Answer>)> {
        let nodes = Vec::from_iter(self.client.known_brokers().into_keys());
        let calls = Vec::from_iter(nodes.iter().map(|it| (Target::Broker(*it), call())));
        let answers = self.client.call_all(&calls, InFlight::READS);
        nodes.into_iter().zip(answers).collect()
    }

    /// Repeats `attempt` while its error may pass, each time with new leaders of `topic`.
    fn with_retries<T>(
        &mut self,
        topic: Option<&TopicName>,
        mut attempt: impl FnMut(&mut Self) -> ClientResult<T>,
    ) -> ClientResult<T> {
        self.retry().run(may_pass, |is_repeat| {
            if is_repeat {
                self.hidden_leaders.clear();
                self.client.forget_controller();
                self.client.forget_coordinators();
                topic.inspect(|it| self.client.forget_topic(it));
            }
            attempt(self)
        })
    }
}

fn transactions_topic() -> TopicName {
    TopicName::new(TRANSACTIONS_TOPIC).expect("it is a valid name")
}

/// Asks for the topics that are not in memory, and waits for none.
fn learn_leaders<'a>(
    client: &mut Client,
    mut topics: impl Iterator<Item = &'a TopicName> + Clone,
) -> ClientResult<()> {
    client.learn_topics(topics.clone())?;
    topics
        .next()
        .map_or(Ok(()), |first| client.lacks_topic(first).map(drop))
}

/// Whether time or new metadata may help. A refusal without a code is about a leader or an answer that is missing.
fn may_pass(error: &ClientError) -> bool {
    if let ClientError::Refused { code: Some(_), .. } = error {
        return error.is_retriable();
    }
    !matches!(
        error,
        ClientError::Login { .. } | ClientError::Unsupported { .. } | ClientError::Malformed { .. }
    )
}
