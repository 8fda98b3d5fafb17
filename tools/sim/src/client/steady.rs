//! The client of drills and of the soak. It writes with `acks=all` at a rate that does not depend on the answers, measures
//! how long each record waits, and reads everything back. Its memory does not grow with the length of a run.
//!
//! It is an idempotent producer with one batch under way for each partition. As Kafka's clients do, it asks for leaders only
//! after an error or the loss of a connection.

mod lane;

use std::cell::{Cell, RefCell};

use chronik_executor::JoinSet;
use chronik_model::compression::Decompressor;
use chronik_model::{ErrorCode, Mono};
use chronik_protocol::messages::{FetchResponse, ProduceResponse};

use self::lane::{Broken, Lane};
use super::api::Request;
use super::catalog::Partition;
use super::connection::Channel;
use super::producer::ProducerSession;
use super::requests;
use super::script::{Call, Client};
use super::values::read_records;
use crate::actor::BrokerId;
use crate::checker::{Rule, Violation};

/// `retry.backoff.ms` of Kafka's clients. News of a leader end it.
const BACKOFF_MS: u16 = 100;
/// What requests give the broker. The client waits a second longer.
const TIMEOUT_MS: u16 = 4_000;
const FETCH_BYTES: i32 = 32 << 10;
/// It becomes another producer this often.
const PRODUCER_LIFE_MS: u64 = 600_000;
/// It reads after so many records.
const READ_EVERY: u64 = 300;

/// A topic that it creates and writes to.
#[derive(Debug, Clone)]
pub(crate) struct SteadyTopic {
    pub(crate) name: &'static str,
    pub(crate) partitions: i32,
    pub(crate) configs: Vec<(&'static str, String)>,
}

/// A record that was acknowledged.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wait {
    /// Partitions are counted through all topics.
    pub(crate) lane: u16,
    /// When it was handed to the client.
    pub(crate) from: Mono,
    pub(crate) took_ns: u64,
}

/// What the client shares with whoever runs it.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    /// The mean time between records. With `None` it writes none, and reads what is left.
    pub(crate) gap_ns: Option<u64>,
    /// Lanes whose records it drops.
    pub(crate) muted: Vec<u16>,
    pub(crate) waits: Vec<Wait>,
    pub(crate) acknowledged: u64,
    /// Records that a reader found taken by compaction.
    pub(crate) compacted: u64,
    /// Records that a reader found taken by retention.
    pub(crate) expired: u64,
    /// Whether it can write, and has no record that is not acknowledged and read.
    pub(crate) is_drained: bool,
    pub(crate) violation: Option<Violation>,
}

/// Creates the topics, and then works for ever.
pub(crate) async fn run(client: &mut Client, meter: &RefCell<Meter>, topics: &[SteadyTopic]) {
    client.timeout_ms = u64::from(TIMEOUT_MS) + 1_000;
    client.catalog().subscribe(topics.iter().map(|it| it.name));
    client.catalog().checks_epochs = true;
    let new = |it: &SteadyTopic| requests::new_topic(it.name, it.partitions, &it.configs);
    let request = requests::create_topics(topics.iter().map(new).collect(), TIMEOUT_MS.into());
    while !client.catalog().is_complete() {
        client.exchange(&Call::any(), &request).await;
        client.sleep(BACKOFF_MS.into(), BACKOFF_MS.into()).await;
        client.refresh().await;
    }
    let partitions = topics
        .iter()
        .flat_map(|it| (0..it.partitions).map(move |index| (it, index)));
    let lanes = (0..)
        .zip(partitions)
        .map(|(number, (topic, partition))| Lane {
            number,
            topic: topic.name,
            partition,
            is_compacted: topic.configs.iter().any(|(_, value)| value == "compact"),
            ..Lane::default()
        });
    let steady = Steady {
        meter,
        lanes: lanes.map(RefCell::new).collect(),
        session: RefCell::default(),
        failures: Cell::new(0),
    };
    // Each task sees at once what those before it have changed.
    let mut tasks = JoinSet::default();
    tasks.add(steady.renew_id(client.fork()));
    tasks.add(steady.make_records(client.fork()));
    for lane in &steady.lanes {
        tasks.add(steady.write(client.fork(), lane));
        tasks.add(steady.read(client.fork(), lane));
    }
    for broker in (0..client.terms.brokers).map(BrokerId) {
        tasks.add(steady.watch_leaders(client.fork(), broker));
    }
    tasks
        .beside(client.until(|| {
            meter.borrow_mut().is_drained = steady.is_drained();
            false
        }))
        .await;
}

struct Steady<'a> {
    meter: &'a RefCell<Meter>,
    lanes: Vec<RefCell<Lane>>,
    session: RefCell<ProducerSession>,
    /// Counts errors and lost connections.
    failures: Cell<u64>,
}

impl Steady<'_> {
    fn is_drained(&self) -> bool {
        let mut lanes = self.lanes.iter().map(RefCell::borrow);
        self.session.borrow().id.is_some()
            && lanes.all(|it| it.waiting.is_empty() && it.read >= it.acknowledged)
    }

    async fn renew_id(&self, mut client: Client) {
        let call = Call::any().on(Channel::Second).version(4);
        let request = ProducerSession::default().init(i32::MAX);
        loop {
            if let Ok(reply) = client.call_with_retries(&call, &request).await {
                self.session.borrow_mut().begin(reply.producer_id.0, 0);
                client.sleep(PRODUCER_LIFE_MS, PRODUCER_LIFE_MS).await;
            }
        }
    }

    /// Hands records to their lanes.
    async fn make_records(&self, mut client: Client) {
        let (gap, mut at) = (|| self.meter.borrow().gap_ns, None);
        for records in 1..=u64::MAX {
            let gap_ns = client.executor().until(gap).await;
            let due = at.unwrap_or_else(|| client.now());
            let lane = &self.lanes[client.dice.index(self.lanes.len())];
            if !self.meter.borrow().muted.contains(&lane.borrow().number) {
                lane.borrow_mut().waiting.push_back(due);
            }
            if records.is_multiple_of(READ_EVERY) {
                (self.lanes.iter()).for_each(|it| it.borrow_mut().wants_read = true);
            }
            let next = Mono(due.0 + client.dice.between(0, 2 * gap_ns));
            client.until_or(next, || gap() != Some(gap_ns)).await;
            at = (gap() == Some(gap_ns)).then_some(next);
        }
    }

    /// Keeps both connections to a broker open, and asks it for the leaders after each failure.
    async fn watch_leaders(&self, mut client: Client, broker: BrokerId) {
        let calls = [Channel::Main, Channel::Second].map(|it| Call::broker(broker).on(it));
        loop {
            let (failures, next) = (self.failures.get(), client.now().plus_ms(BACKOFF_MS.into()));
            let main = client.connect(&calls[0]).await;
            if let Some((main, second)) = main.zip(client.connect(&calls[1]).await) {
                client.refresh_on(second).await;
                let is_lost = || !client.is_open(main) || !client.is_open(second);
                let has_failed = || is_lost() || self.failures.get() != failures;
                client.until(has_failed).await;
                self.failures.update(|it| it + u64::from(is_lost()));
                client.executor().wake_all();
            }
            client.executor().sleep_until(next).await;
        }
    }

    async fn write(&self, mut client: Client, lane: &RefCell<Lane>) {
        let to = partition(&client, &lane.borrow());
        loop {
            client.until(|| !lane.borrow().waiting.is_empty()).await;
            let batch = (lane.borrow_mut()).batch(client.wall_ms(), &mut self.session.borrow_mut());
            let request = requests::produce(vec![(to, batch)], TIMEOUT_MS.into());
            loop {
                let epoch = client.catalog().leader_epoch(to);
                let reply = ask_leader(&mut client, to, Channel::Main, &request).await;
                let taken = reply.map(|it| self.written(client.now(), &mut lane.borrow_mut(), &it));
                if self.has_succeeded(&client, taken) {
                    break;
                }
                self.back_off(&client, to, epoch).await;
            }
        }
    }

    async fn read(&self, mut client: Client, lane: &RefCell<Lane>) {
        let from = partition(&client, &lane.borrow());
        let is_due = |it: &Lane| {
            it.wants_read || (self.meter.borrow().gap_ns.is_none() && it.read < it.acknowledged)
        };
        loop {
            client.until(|| is_due(&lane.borrow())).await;
            let Lane {
                read,
                acknowledged,
                log_start,
                ..
            } = *lane.borrow();
            let (mut position, epoch) = (read, client.catalog().leader_epoch(from));
            // When all is read, it looks at an old record, which may have expired meanwhile.
            if read >= acknowledged {
                position -= client.dice.up_to(read - log_start);
                lane.borrow_mut().wants_read = false;
            }
            let request = requests::fetch_all(&[(from, position)], FETCH_BYTES, |_| epoch);
            let reply = ask_leader(&mut client, from, Channel::Second, &request).await;
            let taken = reply.map(|it| self.fetched(&mut lane.borrow_mut(), position, it));
            if !self.has_succeeded(&client, taken) && position == read {
                self.back_off(&client, from, epoch).await;
            }
        }
    }

    /// Keeps the first promise that is broken.
    fn has_succeeded(&self, client: &Client, taken: Option<Result<bool, Broken>>) -> bool {
        taken.unwrap_or(Ok(false)).unwrap_or_else(|(rule, what)| {
            let first = &mut self.meter.borrow_mut().violation;
            first.get_or_insert_with(|| Violation::new(rule, client.now(), what));
            false
        })
    }

    /// A request to the leader of this epoch has failed.
    async fn back_off(&self, client: &Client, partition: Partition, epoch: i32) {
        client.set_trouble(format!("{partition:?} fails in leader epoch {epoch}"));
        self.failures.update(|it| it + 1);
        let end = client.now().plus_ms(BACKOFF_MS.into());
        let has_moved = || client.catalog().leader_epoch(partition) > epoch;
        client.until_or(end, has_moved).await;
    }

    /// Returns whether the batch is acknowledged.
    fn written(&self, now: Mono, lane: &mut Lane, reply: &ProduceResponse) -> Result<bool, Broken> {
        let answer = requests::produced(reply).next();
        let answer = answer.ok_or_else(|| lane.broken(Rule::Protocol, "Produce has no answer"))?;
        if answer.error_code == ErrorCode::OutOfOrderSequenceNumber.code() {
            return Err(lane.broken(Rule::Lost, "the leader lacks the batch before"));
        }
        if answer.error_code != 0 {
            return Ok(false);
        }
        let (meter, number) = (&mut *self.meter.borrow_mut(), lane.number);
        for from in lane.acknowledge(answer.base_offset)? {
            meter.acknowledged += 1;
            meter.waits.push(Wait {
                lane: number,
                from,
                took_ns: now.0 - from.0,
            });
        }
        Ok(true)
    }

    /// Returns whether the answer has no error.
    fn fetched(
        &self,
        lane: &mut Lane,
        position: i64,
        reply: FetchResponse,
    ) -> Result<bool, Broken> {
        let Some(answer) = requests::fetched(reply).filter(|it| it.error_code == 0) else {
            return Ok(false);
        };
        let bytes = answer.records.unwrap_or_default();
        let found = read_records(&bytes, position, &mut Decompressor::new());
        let meter = &mut *self.meter.borrow_mut();
        meter.compacted += lane.take_read(position, &found.map_err(|it| (Rule::Protocol, it))?)?;
        let log_start = answer.log_start_offset.max(lane.log_start);
        meter.expired += log_start.abs_diff(std::mem::replace(&mut lane.log_start, log_start));
        Ok(true)
    }
}

fn partition(client: &Client, lane: &Lane) -> Partition {
    let known = client.catalog().by_name(lane.topic, lane.partition);
    known.expect("its topics are created")
}

/// Sends a Produce or a Fetch. Version 12 of Fetch has the leader epoch.
async fn ask_leader<Q: Request>(
    client: &mut Client,
    of: Partition,
    channel: Channel,
    request: &Q,
) -> Option<Q::Reply> {
    let call = Call::broker(client.catalog().leader(of)?).on(channel);
    client.exchange(&call.version(12), request).await
}
