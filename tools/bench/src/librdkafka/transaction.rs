//! Transactions as librdkafka makes them, in protocol 1.

use std::time::{Duration, Instant};

use rdkafka::error::KafkaError;
use rdkafka::producer::Producer as _;

use super::native_calls::{NotSent, Producer, Report};
use super::{POLL_MS, producer_config, with_properties};
use crate::driver::Setup;
use crate::failure::Failure;
use crate::run::Job;
use crate::stats::Problem;
use crate::transaction::{self, TIMEOUT_MS, Transactor, Values};

pub(super) fn jobs(setup: &Setup) -> Result<Vec<Job>, Failure> {
    let (args, timeout) = (&setup.plan.args, setup.plan.args.timeout);
    transaction::jobs(setup, |_, transactional_id| {
        // The library refuses a record that may wait longer than its transaction.
        let record_ms = timeout.as_millis().min(TIMEOUT_MS.unsigned_abs().into());
        let mut config = producer_config(args, args.transaction_size());
        config
            .set("enable.idempotence", "true")
            .set("transactional.id", transactional_id)
            .set("transaction.timeout.ms", TIMEOUT_MS.to_string())
            .set("message.timeout.ms", record_ms.to_string());
        let producer = Producer::open(&with_properties(config, args), args.topic.as_str())?;
        let client = producer.client();
        client.init_transactions(timeout).map_err(failed)?;
        Ok(Transactional { producer, timeout })
    })
}

struct Transactional {
    producer: Producer,
    timeout: Duration,
}

impl Transactor for Transactional {
    fn transact(&mut self, records: u64, values: &mut Values) -> Result<(), Failure> {
        let client = self.producer.client();
        client.begin_transaction().map_err(failed)?;
        for _ in 0..records {
            let sent = self.producer.send(values.take(), 0);
            sent.map_err(|reason| match reason {
                NotSent::Full => Failure::Library("its queue is too small".to_owned()),
                NotSent::Refused(reason) => Failure::Library(reason),
            })?;
        }
        self.wait_for(records)?;
        client.commit_transaction(self.timeout).map_err(failed)
    }
}

impl Transactional {
    /// The wrapper's commit would look for the reports in steps of 100 ms.
    fn wait_for(&self, mut records: u64) -> Result<(), Failure> {
        let (began, mut problem) = (Instant::now(), None);
        while records > 0 && problem.is_none() && began.elapsed() < self.timeout {
            self.producer.poll(POLL_MS, |report| match report {
                Report::Delivery(_, Ok(())) => records -= 1,
                Report::Delivery(_, Err(failed)) => problem = Some(failed),
                // The library tries again.
                Report::Error(_) => {}
            });
        }
        match problem.unwrap_or_else(Problem::silence) {
            _ if records == 0 => Ok(()),
            Problem::Refused(reason) => Err(Failure::Library(reason)),
            Problem::Unanswered(reason) => Err(Failure::Unreachable(format!(
                "a transaction could not be written: {reason}"
            ))),
        }
    }
}

fn failed(error: KafkaError) -> Failure {
    Failure::Library(error.to_string())
}
