//! Logs in memory for the tests of queries, walks and requests.

mod indexes;
mod misses;
mod queries;
mod registry;
mod requests;
mod walks;

use chronik_model::batch::{Aborted, BatchBuilder, BatchSpec, BatchView};
use chronik_model::{Offset, PartitionIndex, TopicId, TopicName};

use crate::index::{Candidates, Question};
use crate::{Extent, Failure, Health, Logs, Operator, Query, QueryError, Read, Syntax, Topic};

/// 2026-12-24T10:00:00Z.
const NOW_MS: i64 = 1_798_106_400_000;

fn parsed(text: &str, operator: Operator) -> Result<Query, QueryError> {
    let syntax = Syntax {
        operator,
        fields: &["*"],
        now_ms: NOW_MS,
    };
    syntax.parse(text).map(|it| it.0)
}

/// Offset, timestamp and value.
type Entry = (i64, i64, Vec<u8>);

/// The topic `t`.
#[derive(Debug, Default)]
struct Stored {
    partitions: Vec<Log>,
    reads: usize,
}

#[derive(Debug, Default, Clone)]
struct Log {
    start: Offset,
    batches: Vec<Vec<u8>>,
    aborted: Vec<Aborted>,
    is_down: bool,
    is_denied: bool,
    /// Offsets behind the batches that an open transaction hides.
    held_back: i64,
    index: Option<indexes::Index>,
    registry: registry::Registry,
}

impl Stored {
    /// One batch for each value. The timestamp of a record is ten times its offset, plus its partition.
    fn of(partitions: &[&[&str]]) -> Self {
        let log = |(partition, values): (i64, &&[&str])| {
            let mut log = Log::default();
            for (offset, value) in (0..).zip(*values) {
                let entry = (offset, 10 * offset + partition, value.as_bytes().to_vec());
                log.append(BatchSpec::default(), &[entry]);
            }
            log
        };
        Self {
            partitions: (0..).zip(partitions).map(log).collect(),
            reads: 0,
        }
    }

    fn log(&self, partition: PartitionIndex) -> Result<&Log, Failure> {
        let log = &self.partitions[usize::try_from(partition.0).unwrap()];
        (!log.is_down)
            .then_some(log)
            .ok_or_else(|| "down".to_owned().into())
    }
}

impl Log {
    fn append(&mut self, spec: BatchSpec, entries: &[Entry]) {
        let mut builder = BatchBuilder::new(BatchSpec {
            base_offset: Offset(entries[0].0),
            ..spec
        });
        for (offset, ms, value) in entries {
            let appended = builder.append_at(Offset(*offset), *ms, None, Some(value), []);
            appended.unwrap();
        }
        self.batches.push(builder.finish().unwrap());
    }

    fn views(&self) -> impl Iterator<Item = BatchView<'_>> {
        self.batches.iter().map(|it| BatchView::parse(it).unwrap())
    }

    fn end(&self) -> Offset {
        let last = self.views().last();
        last.map_or(self.start, |it| it.header().next_offset())
    }
}

impl Logs for Stored {
    fn topics(&mut self) -> Result<Vec<Topic>, String> {
        Ok(vec![Topic {
            name: TopicName::new("t").unwrap(),
            id: TopicId([7; 16]),
            partitions: self.partitions.len(),
            is_internal: false,
        }])
    }

    fn health(&mut self, _topics: &[Topic]) -> Result<Health, String> {
        let down = self.partitions.iter().filter(|it| it.is_down).count();
        let led = self.partitions.len() - down;
        Ok(Health {
            led,
            leaderless: down,
            replicas: led,
            replicas_missing: down,
            ..Health::default()
        })
    }

    fn extents(
        &mut self,
        partitions: &[(TopicName, PartitionIndex)],
        since_ms: Option<i64>,
    ) -> Vec<Result<Extent, Failure>> {
        let extent = |(_, partition): &(TopicName, PartitionIndex)| {
            let log = self.log(*partition)?;
            let young = log
                .views()
                .find(|it| Some(it.header().max_timestamp()) >= since_ms);
            Ok(Extent {
                log: log.start..log.end(),
                since: young.map_or_else(|| log.end(), |it| it.header().base_offset()),
                written: log.end() + log.held_back,
            })
        };
        partitions.iter().map(extent).collect()
    }

    fn read(
        &mut self,
        _topic: &TopicName,
        partition: PartitionIndex,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Read, Failure> {
        self.reads += 1;
        let log = self.log(partition)?;
        if log.is_denied {
            let why = "denied".to_owned();
            return Err(Failure {
                why,
                is_denied: true,
            });
        }
        if from < log.start || from > log.end() {
            return Ok(Read::StartsAt(log.start));
        }
        let mut bytes = Vec::new();
        let mut first_bytes = 0;
        for batch in log.views().filter(|it| it.header().next_offset() > from) {
            if bytes.len() >= max_bytes {
                break;
            }
            bytes.extend_from_slice(batch.bytes());
            if first_bytes == 0 {
                first_bytes = bytes.len();
            }
        }
        // As Kafka does, the limit cuts a batch off, though not the first.
        bytes.truncate(max_bytes.max(first_bytes));
        let has_ended = |it: &Aborted| {
            let mut markers = log
                .views()
                .map(|it| *it.header())
                .filter(|it| it.is_control());
            markers.any(|marker| (it.first_offset..from).contains(&marker.base_offset()))
        };
        let aborted = log.aborted.iter().filter(|it| !has_ended(it));
        Ok(Read::Batches(bytes.into(), aborted.copied().collect()))
    }

    fn candidates(&mut self, _topic: &TopicName, question: &Question) -> Option<Candidates> {
        let partition = usize::try_from(question.partition().partition.0).unwrap();
        self.partitions[partition].ask(question)
    }
}
