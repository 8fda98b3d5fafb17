//! A cluster as backup and restore use it. Each request is repeated while leaders move and nodes restart.

mod ahead;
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
    BrokerAddress, Client, ClientError, ClientResult, IfMissing, InFlight, Login, Retry, Target,
    Topic, calls,
};
use chronik_model::{ErrorCode, NodeId, TopicId, TopicName};

pub use ahead::SharedReads;
pub use groups::{KnownGroups, Listed, coordinator_epochs};
pub use logs::Read;
pub(crate) use remote::heads_in;
pub use restoring::FillStep;
pub use settings::Owner;

/// Where a cluster keeps its groups.
const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The client of the cluster that is backed up or restored.
#[derive(Debug)]
pub struct Cluster {
    client: Client,
    bootstrap: Vec<BrokerAddress>,
    /// The leaders of topics that are being restored.
    hidden_leaders: BTreeMap<TopicId, Vec<Option<NodeId>>>,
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
        Self {
            client: Client::for_brokers(bootstrap.clone(), timeout)
                .with_login(login)
                .sharing_first_connection(),
            bootstrap,
            hidden_leaders: BTreeMap::new(),
        }
    }

    /// Makes more clients of the cluster, one for each thread. They also know the brokers that this one was told of.
    pub fn others(&mut self) -> ClientResult<impl Fn() -> Self + Sync + use<>> {
        let mut told = self.client.known_brokers();
        if told.is_empty() {
            told = self.with_retries(None, |it| it.client.brokers())?;
        }
        let told = told.into_values().filter(|it| !self.bootstrap.contains(it));
        let addresses: Vec<_> = self.bootstrap.iter().cloned().chain(told).collect();
        let (login, timeout) = (self.client.login().clone(), self.client.timeout());
        Ok(move || Self::new(addresses.clone(), login.clone(), timeout))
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
        let log = [TopicName::new("__transaction_state").expect("it is a valid name")];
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
                topic.inspect(|it| self.client.forget_topic(it));
            }
            attempt(self)
        })
    }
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
