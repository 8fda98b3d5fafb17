//! The machine of staging, and two promises: no request is held for too long, and a stub finds its records.

use std::sync::Arc;

use bytes::Bytes;
use chronik_memory::Memory;
use chronik_model::batch::HEADER_BYTES;
use chronik_model::staging::Reference;
use chronik_model::{Mono, TopicPartition};
use chronik_node::{FrontendInput, Message, Staging, StagingInput, StagingOutput, Ticket};
use chronik_protocol::produce::ProduceRequest;
use chronik_protocol::staging::{Stub, join_stubs};
use chronik_protocol::stream::decode_push;
use chronik_protocol::{ApiKey, RequestHeader, TopicRef};
use chronik_tier::{ObjectDone, ObjectOp};

use super::mail::{Class, Mail};
use super::node::{From, Moment, Node};
use super::steps::follow;
use super::{Host, HostEvent, Machine, State};
use crate::checker::{Rule, Violation};
use crate::world::Stage;

const SWEEP_INTERVAL_MS: i64 = 2_000;

/// The machine, and what is on its way to it or waits there.
#[derive(Debug)]
pub(super) struct HostedStaging {
    machine: Staging,
    /// One line for all senders, as in the server. So a view arrives before the requests of a frontend that has it.
    mail: Mail<StagingInput>,
    /// The held requests, oldest first, each with the time at which its timeout ends.
    held: Vec<(Ticket, Mono)>,
}

impl HostedStaging {
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.machine.deadline()
    }

    /// A process that stands still releases nothing. So the promise is that the machine wants its next step in time.
    fn overdue(&mut self, now: Mono, messages: &[Message]) -> Option<Ticket> {
        for message in messages {
            if let Message::Frontend(_, FrontendInput::Released(released)) = message {
                (self.held).retain(|it| released.requests.iter().all(|gone| gone.0 != it.0));
            }
        }
        let (ticket, end) = *self.held.first()?;
        (end <= now || self.deadline().is_none_or(|it| it > end)).then_some(ticket)
    }
}

impl Host {
    /// The machine of a new process.
    pub(super) fn new_staging(&mut self, memory: &Arc<Memory>) -> Option<HostedStaging> {
        let divisor = self.setup.staging.as_ref()?.divisor;
        let machine = Staging::new(self.product_rng.next_u64(), Arc::clone(memory));
        Some(HostedStaging {
            machine: machine.shrunk(divisor, SWEEP_INTERVAL_MS),
            mail: Mail::new(1, 1),
            held: Vec::new(),
        })
    }

    /// The bucket answers one of its lives.
    pub(crate) fn hear_staging_bucket(&mut self, stage: &mut Stage, life: u32, done: ObjectDone) {
        let moment = self.moment(stage);
        if let State::Up(node) = &mut self.state
            && life == self.life
        {
            node.tell_staging(stage, &moment, StagingInput::Object(done));
        }
    }

    /// What staging has of the memory budget.
    pub(crate) fn staging_bytes(&self) -> u64 {
        match &self.state {
            State::Up(node) => node.memory.staging(),
            State::Dark | State::Idle => 0,
        }
    }
}

impl Node {
    pub(super) fn tell_staging(&mut self, stage: &mut Stage, moment: &Moment, input: StagingInput) {
        if let Some(staging) = &mut self.staging {
            let at = self.delays.message(stage.now, Class::Main);
            let (_, at) = staging.mail.put(0, 0, input, at);
            moment.at(stage, at, HostEvent::Staging);
        }
    }

    pub(super) fn serve_staging(&mut self, stage: &mut Stage, moment: &Moment) {
        if let Some((_, input)) = self.staging.as_mut().and_then(|it| it.mail.take(0)) {
            self.step_staging(stage, moment, input);
        }
    }

    pub(super) fn step_staging(&mut self, stage: &mut Stage, moment: &Moment, input: StagingInput) {
        follow(stage, moment, "staging", &input);
        let (Some(staging), Some(bucket)) = (&mut self.staging, &mut stage.staging) else {
            return;
        };
        let (now, counters) = (moment.now.mono, &mut stage.counters);
        if let StagingInput::Hold(request) = &input {
            counters.add("staging-holds", 1);
            (staging.held).push((request.ticket, now + bucket.setup.timeout));
        }
        let mut out = StagingOutput::default();
        let had_outage = staging.machine.health(now).outage.is_some();
        staging.machine.step(now, input, &mut out);
        let has_outage = staging.machine.health(now).outage.is_some();
        counters.add("staging-outages", (has_outage && !had_outage).into());
        for request in out.objects {
            match request.op {
                ObjectOp::Put { .. } | ObjectOp::PutNew { .. } => counters.add("staging-writes", 1),
                ObjectOp::Get { .. } => counters.add("staging-reads", 1),
                ObjectOp::List { .. } => counters.add("staging-sweeps", 1),
                ObjectOp::Delete { .. } => {}
            }
            bucket.submit(stage.now, (moment.broker, moment.life), request);
        }
        bucket.arm(&mut stage.schedule);
        if let Some(ticket) = staging.overdue(now, &out.messages) {
            let broker = moment.broker.0;
            let what = format!("broker {broker} holds {ticket:?} beyond the timeout");
            stage.judge(Err(Violation::new(Rule::Staging, stage.now, what)));
        }
        let deadline = staging.deadline();
        self.deliver(stage, moment, From::Remote, out.messages);
        self.arm(stage, moment, Machine::Staging, deadline);
    }

    /// A push reaches its shard.
    pub(super) fn check_pushed_stubs(&self, stage: &mut Stage, moment: &Moment, frame: &Bytes) {
        let decoded = self.staging.as_ref().and_then(|_| decode_push(frame).ok());
        for entry in decoded.into_iter().flat_map(|it| it.0) {
            drop(join_stubs(&entry.records, |reference| {
                stage.count("staging-stubs-pushed");
                self.check_stub(stage, moment, reference, entry.partition);
                Some(Bytes::new())
            }));
        }
    }

    /// A request reaches its frontend. It may be a Produce of an entry node.
    pub(super) fn check_forwarded_stubs(&self, stage: &mut Stage, moment: &Moment, frame: &Bytes) {
        let Some(view) = self.view.as_ref().filter(|_| self.staging.is_some()) else {
            return;
        };
        let request = RequestHeader::decode(frame).ok();
        let Some((header, body)) = request.filter(|it| it.0.api_key == ApiKey::Produce.code())
        else {
            return;
        };
        let Ok(produce) = ProduceRequest::decode(&body, header.api_version) else {
            return;
        };
        for asked in produce.topics {
            let topic = match asked.topic {
                TopicRef::Name(name) => view.image.topic_by_name(name),
                TopicRef::Id(id) => view.image.topic(id),
            };
            for part in asked.partitions {
                let stub = part.records.as_ref().and_then(Stub::decode);
                let stub = stub.filter(|it| it.batch.len() == HEADER_BYTES);
                if let Some((stub, topic)) = stub.zip(topic) {
                    let partition = TopicPartition {
                        topic_id: topic.id,
                        partition: part.index,
                    };
                    stage.count("staging-stubs-forwarded");
                    self.check_stub(stage, moment, stub.reference, partition);
                }
            }
        }
    }

    /// No fault of the bucket excuses a stub whose records are missing. A fault of a node or the network does.
    fn check_stub(
        &self,
        stage: &mut Stage,
        moment: &Moment,
        reference: Reference,
        partition: TopicPartition,
    ) {
        let loaded = self.memory.loaded();
        if let Some(records) = loaded.take(reference, partition) {
            loaded.insert(reference, partition, records);
        } else if !stage.has_seen_fault {
            let broker = moment.broker.0;
            let what = format!("broker {broker} is sent a stub, and lacks {reference:?}");
            stage.judge(Err(Violation::new(Rule::Staging, stage.now, what)));
        }
    }
}
