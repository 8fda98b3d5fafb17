//! Transactions, as their coordinators and their partitions know them (KIP-664).

use std::collections::{BTreeMap, BTreeSet};
use std::slice;

use chronik_client::{
    Client, ClientError, ClientResult, InFlight, OrRefused, Retry, check, described, now_ms,
    parse_offset, parse_partition, parse_topic,
};
use chronik_client_core::calls::{self, PartitionName, TransactionState};
use chronik_client_core::{BrokerError, Target};
use chronik_model::{
    ErrorCode, IntoBTree, Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicName, calendar,
};
use clap::Args;
use serde::Serialize;

use super::groups::TopicSelection;
use super::words::{Word, Words};

/// Kafka's states of a transactional id.
pub const STATES: Words = Words {
    first: 0,
    names: &[
        "Empty",
        "Ongoing",
        "PrepareCommit",
        "PrepareAbort",
        "CompleteCommit",
        "CompleteAbort",
        "Dead",
        "PrepareEpochFence",
    ],
};
/// The default of `transaction.max.timeout.ms`. A younger transaction may have a coordinator that the client may not see.
const MAX_TIMEOUT_MS: i64 = 900_000;
/// Most transactional ids of one request.
const AT_ONCE: usize = 1_000;
/// So many partitions are asked for their producers at once. Each may have 100,000, for which its broker needs 15 MB.
const PARTITIONS_AT_ONCE: usize = 4;
/// More partitions of a topic are, if by those so far they have no more producers than this.
const PRODUCERS_AT_ONCE: usize = 40_000;

described! {
    /// A transactional id, and its newest transaction.
    #[derive(Debug, Serialize)]
    pub struct Transaction {
        /// The producer's transactional.id.
        pub transactional_id: String,
        /// As Kafka's tools write it.
        pub state: String,
        /// The id that its batches have.
        pub producer_id: i64,
        /// Earlier epochs are fenced.
        pub producer_epoch: i16,
        /// The coordinator aborts a transaction that is open for longer.
        pub timeout_ms: i32,
        /// Null before the first transaction.
        pub started: Option<String>,
        /// Where it is open, as TOPIC:PARTITION.
        pub partitions: Vec<String>,
    }
}

described! {
    /// An idempotent or transactional producer, as one partition knows it.
    #[derive(Debug, Serialize)]
    pub struct Producer {
        /// The topic.
        pub topic: String,
        /// The partition.
        pub partition: i32,
        /// The id that its batches have.
        pub producer_id: i64,
        /// Earlier epochs are fenced.
        pub producer_epoch: i32,
        /// Of its last marker; -1 without one.
        pub coordinator_epoch: i32,
        /// Of its last record.
        pub last_sequence: i32,
        /// Likewise.
        pub last_timestamp: Option<String>,
        /// The same in ms since 1970, or -1.
        #[serde(skip)]
        pub last_ms: i64,
        /// Of its open transaction; null without one.
        pub start_offset: Option<i64>,
    }
}

/// Which transaction is to be aborted without its coordinator.
#[derive(Debug, Clone, Args)]
pub struct AbortTarget {
    /// Its topic.
    #[arg(long, value_parser = parse_topic)]
    topic: TopicName,
    /// Its partition.
    #[arg(long, value_parser = parse_partition)]
    partition: PartitionIndex,
    /// Its first offset.
    #[arg(long, value_name = "OFFSET", value_parser = parse_offset)]
    start_offset: Offset,
    /// Also if a coordinator knows it, or its last record is under 15 minutes old. It may then commit in other partitions.
    #[arg(long)]
    force: bool,
}

impl AbortTarget {
    /// The producer whose transaction is meant.
    ///
    /// # Errors
    /// Those of [`producers`]; [`ClientError::Usage`] if there is no such transaction, or it may still end by itself.
    pub fn find(&self, client: &mut Client) -> ClientResult<Producer> {
        let (topic, start) = (&self.topic, self.start_offset.0);
        let name = [(topic.clone(), self.partition)];
        // A forced abort must work while coordinators are away.
        let all = match self.force {
            true => Vec::from_iter(producers(client, &name)?.into_iter().map(|it| (it, None))),
            false => open(client, &name)?,
        };
        let why = match all.into_iter().find(|it| it.0.start_offset == Some(start)) {
            None => format!("no open transaction starts at offset {start}. See them with: transaction producers {topic}"),
            Some((_, Some(id))) => format!("this transaction does not hang, and may still commit. Abort it in all its partitions with: transaction terminate {}", chronik_client::quoted(&id)),
            Some((it, None)) if self.force || it.is_idle_for(MAX_TIMEOUT_MS) => return Ok(it),
            Some(_) => "this transaction is recent, and may have a coordinator that you may not see. If you have Describe on all transactional ids, add --force".to_owned(),
        };
        Err(ClientError::Usage(why))
    }

    /// Writes the abort marker.
    ///
    /// # Errors
    /// Those of [`Self::find`], and [`ClientError::Refused`] without Alter on the cluster.
    pub fn execute(&self, client: &mut Client) -> ClientResult<()> {
        // A marker names no offset, and would abort the producer's next transaction too. So it follows a new look at once, and
        // is not repeated if it may have been written.
        let found = self.find(client)?;
        let epoch = ProducerEpoch(found.producer_epoch.try_into().unwrap_or(-1));
        let (name, producer) = (
            (self.topic.clone(), self.partition),
            (ProducerId(found.producer_id), epoch),
        );
        let call =
            |_: &_, _: &_| calls::abort_transaction(&name, producer, found.coordinator_epoch);
        let (what, may_pass) = ("abort the transaction in", ClientError::nothing_was_sent);
        client.ask_leaders(slice::from_ref(&name), what, may_pass, call)?;
        Ok(())
    }
}

impl Producer {
    fn is_idle_for(&self, time_ms: i64) -> bool {
        now_ms().saturating_sub(self.last_ms).max(0) >= time_ms
    }
}

/// The transactional ids that the client may describe, in order, as [`calls::list_transactions`] selects them.
///
/// # Errors
/// Those of [`Client::call`], and [`ClientError::Refused`] by any broker.
pub fn list(
    client: &mut Client,
    producers: &[i64],
    wanted: &[Word],
) -> ClientResult<Vec<Transaction>> {
    let list = |node| {
        (
            Target::Broker(node),
            calls::list_transactions(producers, wanted),
        )
    };
    let mut all = Retry::within(client.timeout()).run(ClientError::may_pass, |_| {
        let (lists, mut describes) = (
            Vec::from_iter(client.nodes()?.into_iter().map(list)),
            Vec::new(),
        );
        for ((broker, _), listed) in lists.iter().zip(client.call_all(&lists, InFlight::READS)) {
            let ids = listed?.or_refused("list the transactions")?;
            describes.extend(ids.chunks(AT_ONCE).map(|it| (broker.clone(), it.to_vec())));
        }
        describe_each(client, &describes)
    })?;
    // An id may change its state between the two requests.
    all.retain(|it| wanted.is_empty() || wanted.contains(&&*it.state));
    all.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
    all.dedup_by(|a, b| a.transactional_id == b.transactional_id);
    Ok(all)
}

/// Those of the ids that a broker has listed, and still has.
///
/// # Errors
/// Those of [`Client::call`], and [`ClientError::Refused`] for any id.
pub fn describe_at(
    client: &mut Client,
    broker: Target,
    ids: &[String],
) -> ClientResult<Vec<Transaction>> {
    let chunks = ids.chunks(AT_ONCE).map(|it| (broker.clone(), it.to_vec()));
    describe_each(client, &Vec::from_iter(chunks))
}

/// Each list of ids is one request, and all are under way together.
fn describe_each(
    client: &mut Client,
    ids: &[(Target, Vec<String>)],
) -> ClientResult<Vec<Transaction>> {
    let calls = ids
        .iter()
        .map(|it| (it.0.clone(), calls::describe_transactions(&it.1)));
    let mut states = Vec::<TransactionState>::new();
    for answer in client.call_all(&Vec::from_iter(calls), InFlight::READS) {
        states.extend(answer?);
    }
    states.retain(|it| it.error_code != ErrorCode::TransactionalIdNotFound.code());
    states.iter().map(transaction_of).collect()
}

/// One transactional id.
///
/// # Errors
/// Those of [`Client::call`], and [`ClientError::Refused`] for an id that is not there.
pub fn describe(client: &mut Client, id: &str) -> ClientResult<Transaction> {
    let call = calls::describe_transactions(&[id.to_owned()]);
    let mut states = client.call_with_retries(
        Target::Transaction(id.to_owned()),
        &call,
        |outcome| match outcome {
            Ok(states) => states
                .iter()
                .any(|it| chronik_client::is_transient(it.error_code)),
            Err(error) => error.may_pass(),
        },
    )?;
    let state = states.pop().ok_or(BrokerError::LEFT_OUT);
    transaction_of(&state.or_refused("describe the transaction")?)
}

/// Fences the producer of an id, and waits until the coordinator has ended its open transaction.
///
/// # Errors
/// Those of [`Client::call`], and [`ClientError::Refused`] without Write on the id.
pub fn terminate(client: &mut Client, id: &str) -> ClientResult<()> {
    // Nobody uses the new epoch, so any timeout that brokers accept will do.
    let call = calls::fence_producer(id, 1);
    let answer = client.call_with_retries(
        Target::Transaction(id.to_owned()),
        &call,
        |outcome| match outcome {
            Ok(Ok(())) => false,
            Ok(Err(it)) => {
                it.is(ErrorCode::ConcurrentTransactions) || chronik_client::is_transient(it.code)
            }
            Err(error) => error.may_pass(),
        },
    )?;
    answer.or_refused(format_args!("terminate the transaction of {id:?}"))
}

/// The producers that the leaders of these partitions remember.
///
/// # Errors
/// Those of [`Client::leader`] and [`Client::call`], and [`ClientError::Refused`] without Read on a topic.
pub fn producers(client: &mut Client, partitions: &[PartitionName]) -> ClientResult<Vec<Producer>> {
    read_producers(client, partitions, false, &mut BTreeMap::new())
}

/// `most` has, by topic, the most producers that were seen in one partition.
fn read_producers(
    client: &mut Client,
    partitions: &[PartitionName],
    only_open: bool,
    most: &mut BTreeMap<TopicName, usize>,
) -> ClientResult<Vec<Producer>> {
    let (what, may_pass) = ("read the producers of", ClientError::may_pass);
    let (mut answers, mut left) = (BTreeMap::new(), partitions);
    while let Some((topic, _)) = left.first() {
        let fitting = most.get(topic).map_or(0, |it| PRODUCERS_AT_ONCE / (it + 1));
        let alike = left.iter().take(fitting).take_while(|it| it.0 == *topic);
        let some;
        (some, left) = left.split_at(alike.count().max(PARTITIONS_AT_ONCE).min(left.len()));
        for (name, mut states) in
            client.ask_leaders(some, what, may_pass, |_, it| calls::describe_producers(it))?
        {
            let seen = most.entry(name.0.clone()).or_default();
            *seen = states.len().max(*seen);
            states.retain(|it| !only_open || it.current_txn_start_offset >= 0);
            states.shrink_to_fit();
            answers.insert(name, states);
        }
    }
    let mut all = Vec::new();
    for ((topic, index), mut states) in answers {
        states.sort_unstable_by_key(|it| it.producer_id.0);
        all.extend(states.iter().map(|it| Producer {
            topic: topic.to_string(),
            partition: index.0,
            producer_id: it.producer_id.0,
            producer_epoch: it.producer_epoch,
            coordinator_epoch: it.coordinator_epoch,
            last_sequence: it.last_sequence,
            last_timestamp: time(it.last_timestamp),
            last_ms: it.last_timestamp,
            start_offset: Some(it.current_txn_start_offset).filter(|it| *it >= 0),
        }));
    }
    Ok(all)
}

/// The producers with an open transaction, each with its transactional id if the client is shown a coordinator that knows the
/// transaction in that partition.
///
/// # Errors
/// Those of [`producers`] and [`list`].
pub fn open(
    client: &mut Client,
    partitions: &[PartitionName],
) -> ClientResult<Vec<(Producer, Option<String>)>> {
    let key = |it: &Producer| {
        Some((
            it.producer_id,
            format!("{}:{}", it.topic, it.partition),
            it.start_offset?,
        ))
    };
    let most = &mut BTreeMap::new();
    let before = read_producers(client, partitions, true, most)?;
    let before: BTreeSet<_> = before.iter().filter_map(key).into_btree();
    if before.is_empty() {
        return Ok(Vec::new());
    }
    let known = list(client, &Vec::from_iter(before.iter().map(|it| it.0)), &[])?;
    // One that has ended meanwhile has lost its coordinator too, so the partitions are asked again.
    let open = read_producers(client, partitions, true, most)?
        .into_iter()
        .filter_map(|producer| {
            let (id, partition, _) = before.get(&key(&producer)?)?;
            let mut own = known.iter().filter(|it| it.producer_id == *id);
            let own = own.find(|it| it.partitions.contains(partition));
            Some((producer, own.map(|it| it.transactional_id.clone())))
        });
    Ok(open.collect())
}

/// The open transactions in these topics, or in all, that no coordinator knows and whose last record is at least `idle_ms` old.
///
/// # Errors
/// Those of [`open`].
pub fn hanging(
    client: &mut Client,
    topics: &[TopicSelection],
    idle_ms: i64,
) -> ClientResult<Vec<Producer>> {
    let mut topics = topics.to_vec();
    if topics.is_empty() {
        let all = client.all_topics()?;
        topics.extend(all.iter().map(|it| TopicSelection::whole(&it.name)));
    }
    let partitions = TopicSelection::resolve(client, &topics)?;
    let mut open = open(client, &partitions)?;
    open.retain(|(it, id)| id.is_none() && it.is_idle_for(idle_ms));
    Ok(open.into_iter().map(|it| it.0).collect())
}

fn transaction_of(state: &TransactionState) -> ClientResult<Transaction> {
    let id = state.transactional_id.to_string();
    check(
        state.error_code,
        None,
        format_args!("describe transactional id {id:?}"),
    )?;
    let partitions = state.topics.iter().flat_map(|it| {
        let topic = it.topic.as_str();
        it.partitions
            .iter()
            .map(move |index| format!("{topic}:{index}"))
    });
    Ok(Transaction {
        transactional_id: id,
        state: state.transaction_state.to_string(),
        producer_id: state.producer_id.0,
        producer_epoch: state.producer_epoch,
        timeout_ms: state.transaction_timeout_ms,
        started: time(state.transaction_start_time_ms),
        partitions: partitions.collect(),
    })
}

fn time(ms: i64) -> Option<String> {
    (ms >= 0).then(|| calendar::format(ms))
}
