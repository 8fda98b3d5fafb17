//! Writes the copies of a redrive or a relay, and finds out which records the target does not take.
//!
//! A copy has the present time, so that lag and retention in the target count from then. With the time of its original,
//! retention could delete it at once.

use std::collections::BTreeMap;
use std::time::Instant;

use chronik_client::{
    Client, ClientError, ClientResult, CompressionArg, IfMissing, NewRecord, WriteOptions, Writer,
};
use chronik_model::batch::{Header, OwnedRecord};
use chronik_model::{ErrorCode, PartitionIndex, TopicName};

/// A record that is too large may have fitted its own topic because it was compressed.
const CODECS: [CompressionArg; 3] = [
    CompressionArg::None,
    CompressionArg::Gzip,
    CompressionArg::Zstd,
];

/// Records by their partitions in the target.
type ByPartition<'a> = BTreeMap<PartitionIndex, Vec<&'a mut RecordCopy>>;

/// Copies records of one partition to one topic.
#[derive(Debug)]
pub struct Copier<'a> {
    /// The topic and the partition of the originals.
    pub from: (&'a TopicName, PartitionIndex),
    /// The target.
    pub to: &'a TopicName,
    /// Which headers a copy has.
    pub keeps: fn(&Header<'_>) -> bool,
    /// No write begins after this.
    pub deadline: Option<Instant>,
}

/// A record that is to be copied.
#[derive(Debug)]
pub struct RecordCopy {
    /// The original.
    pub record: OwnedRecord,
    /// What has come of the last attempt.
    pub outcome: CopyOutcome,
}

/// What has become of a [`RecordCopy`].
#[derive(Debug)]
pub enum CopyOutcome {
    /// Nothing yet, or a failure for which it is not to blame.
    Unwritten,
    /// The target has it.
    Written,
    /// The target does not take this record.
    Refused(ClientError),
}

impl From<OwnedRecord> for RecordCopy {
    fn from(record: OwnedRecord) -> Self {
        let outcome = CopyOutcome::Unwritten;
        Self { record, outcome }
    }
}

impl Copier<'_> {
    /// Sets the outcome of the records that it gets to.
    ///
    /// # Errors
    /// The last failure for which no record is to blame.
    pub fn copy(&self, client: &mut Client, records: Vec<&mut RecordCopy>) -> ClientResult<()> {
        let mut by_partition = ByPartition::new();
        self.assign(client, records, &mut by_partition)?;
        self.copy_each(client, by_partition)
    }

    /// [`Self::copy`] for copiers that differ only in their originals. All partitions of the target share their requests.
    pub(super) fn copy_together(
        client: &mut Client,
        all: Vec<(Self, Vec<&mut RecordCopy>)>,
    ) -> ClientResult<()> {
        let (mut by_partition, mut last) = (ByPartition::new(), None);
        for (copier, records) in all {
            copier.assign(client, records, &mut by_partition)?;
            last = Some(copier);
        }
        let Some(copier) = last else {
            return Ok(());
        };
        let mut writer = Writer::new(client, copier.to, WriteOptions::default())?;
        let added = by_partition
            .iter()
            .try_for_each(|(partition, records)| copier.add(&mut writer, *partition, records));
        let flushed = added.and_then(|()| writer.flush());
        for batch in writer.take_written() {
            let records = by_partition.get_mut(&PartitionIndex(batch.partition));
            let records = records.expect("the batch was made of its records");
            for it in records.drain(..batch.count.unsigned_abs() as usize) {
                it.outcome = CopyOutcome::Written;
            }
        }
        match flushed {
            Err(error) if is_of_a_record(&error) => copier.copy_each(client, by_partition),
            flushed => flushed,
        }
    }

    /// Adds each record to its partition of the target.
    fn assign<'a>(
        &self,
        client: &mut Client,
        records: Vec<&'a mut RecordCopy>,
        by_partition: &mut ByPartition<'a>,
    ) -> ClientResult<()> {
        let options = WriteOptions {
            partition: self.kept_partition(client)?,
            ..WriteOptions::default()
        };
        let writer = Writer::new(client, self.to, options)?;
        for it in records {
            let partition = writer.partition_of(&NewRecord {
                key: it.record.view().key,
                ..NewRecord::default()
            });
            by_partition.entry(partition).or_default().push(it);
        }
        Ok(())
    }

    fn copy_each(&self, client: &mut Client, by_partition: ByPartition<'_>) -> ClientResult<()> {
        let mut outcome = Ok(());
        for (partition, mut records) in by_partition {
            outcome = self.copy_to(client, partition, &mut records).and(outcome);
        }
        outcome
    }

    fn add(
        &self,
        writer: &mut Writer<'_>,
        partition: PartitionIndex,
        records: &[&mut RecordCopy],
    ) -> ClientResult<()> {
        records
            .iter()
            .map(|it| it.record.view())
            .try_for_each(|record| {
                writer.add(&NewRecord {
                    key: record.key,
                    value: record.value,
                    headers: &Vec::from_iter(record.headers.filter(|it| (self.keeps)(it))),
                    partition: Some(partition),
                    ..NewRecord::default()
                })
            })
    }

    /// Producers differ in their hashes, and all take the remainder by the number of partitions. So the partition of an
    /// original tells that of its key in a target with as many, or with a whole fraction of them.
    fn kept_partition(&self, client: &mut Client) -> ClientResult<Option<PartitionIndex>> {
        // The writer would create a topic that was deleted.
        let width = client.topic(self.to, IfMissing::Fail)?.partitions.len();
        let (from, index) = self.from;
        let own_width = match client.topic(from, IfMissing::Fail) {
            Ok(topic) => topic.partitions.len(),
            // A dead letter outlives its topic, and may name one that the user does not see.
            Err(error) if !error.may_pass() && !error.is_nobody() => return Ok(None),
            Err(error) => return Err(error),
        };
        let is_kept = own_width.checked_rem(width) == Some(0);
        let width = i32::try_from(width).ok().filter(|_| is_kept);
        Ok(width.map(|it| PartitionIndex(index.0.rem_euclid(it))))
    }

    /// A refusal is one of a whole batch. So the records behind those that are written then go one by one.
    fn copy_to(
        &self,
        client: &mut Client,
        partition: PartitionIndex,
        records: &mut [&mut RecordCopy],
    ) -> ClientResult<()> {
        let has_time = || self.deadline.is_none_or(|it| Instant::now() < it);
        if !has_time() {
            return Ok(());
        }
        let mut count = 0;
        let written = self.write(
            client,
            (partition, CompressionArg::None),
            records,
            &mut count,
        );
        let (done, rest) = records.split_at_mut(count);
        for it in done {
            it.outcome = CopyOutcome::Written;
        }
        if !written.as_ref().is_err_and(is_of_a_record) {
            return written;
        }
        for it in rest.iter_mut().take_while(|_| has_time()) {
            it.outcome = match self.write_alone(client, partition, std::slice::from_ref(it)) {
                Ok(()) => CopyOutcome::Written,
                Err(error) if is_of_a_record(&error) => CopyOutcome::Refused(error),
                Err(error) => return Err(error),
            };
        }
        Ok(())
    }

    fn write_alone(
        &self,
        client: &mut Client,
        partition: PartitionIndex,
        record: &[&mut RecordCopy],
    ) -> ClientResult<()> {
        let mut written = Ok(());
        for codec in CODECS {
            written = self.write(client, (partition, codec), record, &mut 0);
            if !written.as_ref().is_err_and(ClientError::is_too_large) {
                break;
            }
        }
        written
    }

    /// Adds the number of written records to `count`, also if it fails. They are the first ones.
    fn write(
        &self,
        client: &mut Client,
        (partition, compression): (PartitionIndex, CompressionArg),
        records: &[&mut RecordCopy],
        count: &mut usize,
    ) -> ClientResult<()> {
        let options = WriteOptions {
            compression,
            partition: Some(partition),
            ..WriteOptions::default()
        };
        let mut writer = Writer::new(client, self.to, options)?;
        let added = self.add(&mut writer, partition, records);
        let flushed = added.and_then(|()| writer.flush());
        let written = writer.take_written().into_iter();
        *count += written
            .map(|it| it.count.unsigned_abs() as usize)
            .sum::<usize>();
        flushed
    }
}

/// Whether a record is at fault, and not the topic or the cluster.
fn is_of_a_record(error: &ClientError) -> bool {
    error.is_too_large() || error.code() == Some(ErrorCode::InvalidRecord)
}
