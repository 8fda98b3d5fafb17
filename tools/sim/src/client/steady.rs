//! The client of drills and of the soak. It writes with `acks=all` at a rate that does not depend on the answers, measures
//! how long each record waits, and reads everything back. Its memory does not grow with the length of a run.
//!
//! It is an idempotent producer with one batch under way for each partition. As Kafka's clients do, it asks for leaders only
//! after an error or the loss of a connection.

mod lane;
mod requests;

use std::cell::RefCell;
use std::rc::Rc;

use chronik_model::compression::Decompressor;
use chronik_model::{ErrorCode, Mono};
use chronik_protocol::messages::{
    FetchResponse, InitProducerIdResponse, MetadataResponse, ProduceResponse,
};

use self::lane::{Broken, Lane};
use super::connection::{Connection, Event, Habits, Reply};
use super::dice::{Dice, MS};
use super::values::read_records;
use crate::actor::{Actor, ActorInput, ActorOutputs, BrokerId, Listener};
use crate::checker::{Rule, Violation};

/// `retry.backoff.ms` of Kafka's clients. News of a leader end it.
const BACKOFF_NS: u64 = 100 * MS;
const REQUEST_TIMEOUT_NS: u64 = 5_000 * MS;
/// It becomes another producer this often.
const PRODUCER_LIFE_NS: u64 = 600_000 * MS;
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
    pub(crate) violation: Option<Violation>,
}

#[derive(Debug, Clone, Copy)]
enum About {
    Create,
    Metadata,
    ProducerId,
    Write(usize),
    Read(usize, i64),
}

/// A client that writes at a fixed rate, measures each wait, and reads everything back.
#[derive(Debug)]
pub(crate) struct Steady {
    meter: Rc<RefCell<Meter>>,
    topics: Vec<SteadyTopic>,
    lanes: Vec<Lane>,
    /// Two for each broker: one for Produce, and one for the rest.
    lines: Vec<Connection<About>>,
    dice: Dice,
    scratch: Decompressor,
    producer_id: Option<i64>,
    renew_at: Mono,
    lacks_topics: bool,
    wants_leaders: bool,
    /// It runs no errand before this time.
    errand_at: Mono,
    records: u64,
    /// The gap by which the next record was drawn, and its time.
    next: Option<(u64, Mono)>,
    look_at: Option<Mono>,
}

impl Steady {
    pub(crate) fn new(
        meter: Rc<RefCell<Meter>>,
        topics: Vec<SteadyTopic>,
        brokers: u16,
        dice: Dice,
    ) -> Self {
        let line = |index: u16| {
            let mut line = Connection::new(Habits {
                index: index.into(),
                of: 2 * u32::from(brokers),
                broker: BrokerId(index / 2),
                listener: Listener::Plain,
                timeout: REQUEST_TIMEOUT_NS,
            });
            line.open_at(Mono(0));
            line
        };
        let mut lanes = Vec::new();
        for topic in &topics {
            for partition in 0..topic.partitions {
                let mut lane = Lane::default();
                lane.number = u16::try_from(lanes.len()).unwrap_or(u16::MAX);
                (lane.topic, lane.partition) = (topic.name, partition);
                lane.is_compacted = topic.configs.iter().any(|(_, value)| value == "compact");
                lanes.push(lane);
            }
        }
        Self {
            meter,
            topics,
            lanes,
            lines: (0..2 * brokers).map(line).collect(),
            dice,
            scratch: Decompressor::new(),
            producer_id: None,
            renew_at: Mono(0),
            lacks_topics: true,
            wants_leaders: true,
            errand_at: Mono(0),
            records: 0,
            next: None,
            look_at: None,
        }
    }

    /// Hands the records that are due to their lanes.
    fn make_records(&mut self, now: Mono) {
        let gap_ns = self.meter.borrow().gap_ns;
        if self.next.map(|(gap_ns, _)| gap_ns) != gap_ns {
            self.next = gap_ns.map(|gap_ns| (gap_ns, now));
        }
        while let Some((gap_ns, at)) = self.next.filter(|(_, at)| *at <= now) {
            let lane = self.dice.index(self.lanes.len());
            let lane = &mut self.lanes[lane];
            if !self.meter.borrow().muted.contains(&lane.number) {
                lane.waiting.push_back(at);
            }
            self.next = Some((gap_ns, Mono(at.0 + self.dice.between(0, 2 * gap_ns))));
            self.records += 1;
            if self.records.is_multiple_of(READ_EVERY) {
                self.lanes.iter_mut().for_each(|it| it.wants_read = true);
            }
        }
    }

    /// Sends what a lane has to send. False if some of it has to wait.
    fn serve(&mut self, now: Mono, index: usize, out: &mut ActorOutputs) -> bool {
        let lane = &mut self.lanes[index];
        let writes = !lane.waiting.is_empty() && !lane.is_writing;
        let is_behind = self.next.is_none() && lane.read < lane.acknowledged;
        let reads = (lane.wants_read || is_behind) && !lane.is_reading;
        if !writes && !reads {
            return true;
        }
        let first = lane.leader.map(|leader| 2 * usize::from(leader.0));
        let lines = first.map(|first| &mut self.lines[first..first + 2]);
        let lines = lines.filter(|lines| lines.iter().all(Connection::is_open));
        let (Some([writing, reading]), Some(producer_id)) = (lines, self.producer_id) else {
            self.wants_leaders = true;
            return false;
        };
        if now < lane.retry_at {
            return false;
        }
        if writes {
            let batch = lane.batch(now, producer_id);
            let request = requests::produce(lane, batch);
            writing.send(now, requests::PRODUCE, &request, About::Write(index), out);
            lane.is_writing = true;
        }
        if reads {
            // When all is read, it looks at an old record.
            let mut position = lane.read;
            if position >= lane.acknowledged {
                let kept = position.abs_diff(lane.log_start.min(position));
                position -= i64::try_from(self.dice.between(0, kept)).unwrap_or(0);
                lane.wants_read = false;
            }
            let (request, about) = (
                requests::fetch(lane, position),
                About::Read(index, position),
            );
            reading.send(now, requests::FETCH, &request, about, out);
            lane.is_reading = true;
        }
        true
    }

    /// Asks every broker that owes no answer for the leaders, and one of them for what else it lacks.
    fn run_errands(&mut self, now: Mono, out: &mut ActorOutputs) {
        if now < self.errand_at || !(self.wants_leaders || self.renew_at <= now) {
            return;
        }
        let lines = self.lines.iter_mut().skip(1).step_by(2);
        let mut idle: Vec<_> = lines
            .filter(|line| line.is_open() && line.in_flight() == 0)
            .collect();
        if idle.is_empty() {
            return;
        }
        self.errand_at = Mono(now.0 + BACKOFF_NS);
        self.wants_leaders = self.lacks_topics;
        let chosen = self.dice.index(idle.len());
        if self.lacks_topics {
            let request = requests::create(&self.topics);
            idle[chosen].send(now, requests::CREATE, &request, About::Create, out);
        } else if self.renew_at <= now {
            let request = requests::producer_id();
            idle[chosen].send(now, requests::PRODUCER_ID, &request, About::ProducerId, out);
        }
        let request = requests::metadata(&self.topics);
        for line in idle {
            line.send(now, requests::METADATA, &request, About::Metadata, out);
        }
    }

    fn hear(&mut self, now: Mono, event: Event<About>) -> Result<(), Broken> {
        match event {
            Event::Opened => Ok(()),
            Event::Broken(what) => Err(protocol(what)),
            Event::Reply(reply) => self.take(now, &reply),
            Event::Lost(abouts) => {
                for about in abouts {
                    match about {
                        About::Write(lane) => self.lanes[lane].is_writing = false,
                        About::Read(lane, _) => self.lanes[lane].is_reading = false,
                        About::Create | About::Metadata | About::ProducerId => {}
                    }
                }
                self.wants_leaders = true;
                Ok(())
            }
        }
    }

    fn take(&mut self, now: Mono, reply: &Reply<About>) -> Result<(), Broken> {
        match reply.about {
            About::Create => {}
            About::Metadata => self.learn(&reply.decode().map_err(protocol)?),
            About::ProducerId => {
                let response: InitProducerIdResponse = reply.decode().map_err(protocol)?;
                if response.error_code == 0 {
                    self.producer_id = Some(response.producer_id.0);
                    self.renew_at = Mono(now.0 + PRODUCER_LIFE_NS);
                }
            }
            About::Write(lane) => self.written(now, lane, &reply.decode().map_err(protocol)?)?,
            About::Read(lane, position) => {
                self.fetched(now, (lane, position), &reply.decode().map_err(protocol)?)?;
            }
        }
        Ok(())
    }

    fn learn(&mut self, response: &MetadataResponse) {
        self.lacks_topics &= response.topics.iter().any(|it| it.error_code != 0);
        for topic in &response.topics {
            let name = topic.name.as_ref().map_or("", |name| name);
            for told in &topic.partitions {
                let place = (name, told.partition_index);
                let mut lanes = self.lanes.iter_mut();
                let lane = lanes.find(|it| (it.topic, it.partition) == place);
                let Some(lane) = lane.filter(|it| it.leader_epoch <= told.leader_epoch) else {
                    continue;
                };
                if lane.leader_epoch < told.leader_epoch {
                    lane.retry_at = Mono(0);
                }
                lane.leader = BrokerId::of_node(told.leader_id.0);
                lane.leader_epoch = told.leader_epoch;
            }
        }
    }

    fn written(&mut self, now: Mono, index: usize, reply: &ProduceResponse) -> Result<(), Broken> {
        let lane = &mut self.lanes[index];
        lane.is_writing = false;
        let mut answers = reply
            .responses
            .iter()
            .flat_map(|it| &it.partition_responses);
        let answer = answers.next();
        let answer = answer.ok_or_else(|| lane.broken(Rule::Protocol, "Produce has no answer"))?;
        if answer.error_code == ErrorCode::OutOfOrderSequenceNumber.code() {
            return Err(lane.broken(Rule::Lost, "the leader lacks the batch before"));
        }
        if answer.error_code != 0 {
            lane.retry_at = Mono(now.0 + BACKOFF_NS);
            self.wants_leaders = true;
            return Ok(());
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
        Ok(())
    }

    fn fetched(
        &mut self,
        now: Mono,
        (index, position): (usize, i64),
        reply: &FetchResponse,
    ) -> Result<(), Broken> {
        let lane = &mut self.lanes[index];
        lane.is_reading = false;
        let answer = reply.responses.iter().flat_map(|it| &it.partitions).next();
        let Some(answer) = answer.filter(|it| it.error_code == 0) else {
            // An old record may have expired meanwhile.
            if position == lane.read {
                lane.retry_at = Mono(now.0 + BACKOFF_NS);
                self.wants_leaders = true;
            }
            return Ok(());
        };
        let bytes = answer.records.as_deref().unwrap_or_default();
        let found = read_records(bytes, position, &mut self.scratch).map_err(protocol)?;
        let meter = &mut *self.meter.borrow_mut();
        meter.compacted += lane.take_read(position, &found)?;
        let log_start = answer.log_start_offset.max(lane.log_start);
        meter.expired += log_start.abs_diff(std::mem::replace(&mut lane.log_start, log_start));
        Ok(())
    }
}

impl Actor for Steady {
    fn step(&mut self, now: Mono, input: ActorInput, out: &mut ActorOutputs) {
        for line in 0..self.lines.len() {
            for event in self.lines[line].step((now, &mut self.dice), &input, out) {
                if let Err((rule, what)) = self.hear(now, event) {
                    let first = &mut self.meter.borrow_mut().violation;
                    first.get_or_insert_with(|| Violation::new(rule, now, what));
                }
            }
        }
        self.make_records(now);
        let mut is_served = true;
        for lane in 0..self.lanes.len() {
            is_served &= self.serve(now, lane, out);
        }
        self.run_errands(now, out);
        let has_more = !is_served || self.wants_leaders || self.producer_id.is_none();
        self.look_at = has_more.then(|| now.plus_ms(10));
    }

    fn deadline(&self) -> Option<Mono> {
        let lines = self.lines.iter().filter_map(Connection::deadline);
        let next = self.next.map(|(_, at)| at);
        lines.chain(next).chain(self.look_at).min()
    }

    fn is_done(&self) -> bool {
        let is_done = |lane: &Lane| {
            lane.leader.is_some() && lane.waiting.is_empty() && lane.read >= lane.acknowledged
        };
        self.producer_id.is_some() && self.lanes.iter().all(is_done)
    }

    fn state(&self) -> String {
        let told = |it: &Lane| (it.leader, it.waiting.len(), it.acknowledged, it.read);
        let lanes: Vec<_> = self.lanes.iter().map(told).collect();
        format!("leader and records waiting, acknowledged and read: {lanes:?}")
    }
}

const fn protocol(what: String) -> Broken {
    (Rule::Protocol, what)
}
