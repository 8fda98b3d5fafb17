//! A flush: the cluster asks whether the table has all records of its topic, and the writer answers.

use std::ops::Range;
use std::time::{Duration, Instant};

use chronik_client::{Client, ClientResult, LATEST, list_offset};
use chronik_model::table::{FlushRefusal, TableChange, TableState};
use chronik_model::{IntoBTree, PartitionIndex, TopicId, TopicName};
use chronik_status::TableStatus;
use chronik_table::Offsets;

/// For so long the writer tries. The controller waits 5 s longer.
const PATIENCE: Duration = Duration::from_secs(20);
/// Instead, if it has failed several times in a row.
const FAILING_PATIENCE: Duration = Duration::from_secs(5);

/// A flush that waits for its answer.
#[derive(Debug)]
pub struct Flush {
    topic: TopicName,
    topic_id: TopicId,
    partitions: usize,
    number: i64,
    is_closed: bool,
    began: Instant,
    /// By partition, the offsets that the table has to pass. Those of the last partitions may not be known yet.
    logs: Vec<Range<i64>>,
    /// Why they are not.
    failure: Option<String>,
}

impl Flush {
    /// The longest between two steps of a writer that has one.
    pub(crate) const PAUSE: Duration = Duration::from_millis(20);
    /// The same after a failure.
    pub(crate) const LONGEST_PAUSE: Duration = Duration::from_secs(1);

    /// The last one that `state` asks for.
    #[must_use]
    pub fn new(topic: TopicName, topic_id: TopicId, partitions: usize, state: &TableState) -> Self {
        Self {
            topic,
            topic_id,
            partitions,
            number: state.asked,
            is_closed: state.is_closed,
            began: Instant::now(),
            logs: Vec::new(),
            failure: None,
        }
    }

    /// Tells the cluster why the table lacks records, or that it lacks none. Returns whether the cluster has heard it.
    pub fn answer(&self, client: &mut Client, refusal: Option<FlushRefusal>) -> bool {
        let answer = TableChange::Answer {
            topic_id: self.topic_id,
            number: self.number,
            refusal,
        };
        client.change_table(&self.topic, &answer).is_ok()
    }

    /// Its answer is also that to an `earlier` one, whose request has waited longer.
    pub(crate) fn after(self, earlier: Option<&Self>) -> Self {
        let began = earlier.map_or(self.began, |it| it.began);
        Self { began, ..self }
    }

    /// Asks the leaders for the logs that are not known yet, up to the first failure.
    pub(crate) fn find_logs(&mut self, client: &mut Client) {
        let indexes = (0..).map(PartitionIndex).take(self.partitions);
        for index in indexes.skip(self.logs.len()) {
            match self.log(client, index) {
                Ok(log) => self.logs.push(log),
                Err(error) => {
                    self.failure = Some(format!("partition {}: {error}", index.0));
                    return client.forget_topic(&self.topic);
                }
            }
        }
        self.failure = None;
    }

    /// The offsets that the table has to reach, once all are known.
    pub(crate) fn ends(&self) -> Option<Offsets> {
        let ends = (0..).zip(self.logs.iter().map(|it| it.end));
        (self.logs.len() == self.partitions).then(|| ends.into_btree())
    }

    /// Answers for a writer with this status, if more time would not help. Returns whether it has.
    pub(crate) fn refuse(
        &mut self,
        client: &mut Client,
        status: &TableStatus,
        failures: u32,
    ) -> bool {
        let is_stopped = status.trouble.as_ref().is_some_and(|it| it.is_stopped);
        let patience = if failures > 1 {
            FAILING_PATIENCE
        } else {
            PATIENCE
        };
        if !is_stopped && self.began.elapsed() < patience {
            return false;
        }
        if self.is_closed {
            self.find_logs(client);
            // The deletion of an empty topic loses nothing.
            if self.logs.len() == self.partitions && self.logs.iter().all(Range::is_empty) {
                return self.answer(client, None);
            }
        }
        let reason = match (&status.trouble, &self.failure) {
            (Some(it), _) => format!("{}. {:.500}", it.reason, it.advice),
            (None, Some(it)) => format!("{it:.500}"),
            (None, None) if status.unstable_offsets > 0 => {
                "an open transaction hides records from it".to_owned()
            }
            (None, None) => format!("it is {} offsets behind", status.lag_offsets),
        };
        self.answer(client, Some(FlushRefusal { is_stopped, reason }))
    }

    fn log(&self, client: &mut Client, index: PartitionIndex) -> ClientResult<Range<i64>> {
        match self.is_closed {
            true => client.final_log(&self.topic, index, self.number),
            false => Ok(0..list_offset(client, &self.topic, index, LATEST)?.0),
        }
    }
}
