//! Writes the copies, and finds out which records the target does not take.

use std::collections::BTreeMap;
use std::time::Instant;

use chronik_client::{
    Client, ClientError, ClientResult, IfMissing, NewRecord, WriteOptions, Writer,
};
use chronik_model::batch::OwnedRecord;
use chronik_model::{ErrorCode, PartitionIndex, TopicName};

/// These say that a record is at fault, and not the topic or the cluster.
const OF_A_RECORD: [ErrorCode; 3] = [
    ErrorCode::InvalidRecord,
    ErrorCode::MessageTooLarge,
    ErrorCode::RecordListTooLarge,
];

/// A record that the relay holds.
pub(super) struct Job {
    pub(super) record: OwnedRecord,
    pub(super) outcome: Outcome,
    /// The user knows of its refusal.
    pub(super) is_told: bool,
}

pub(super) enum Outcome {
    Unwritten,
    Written,
    /// The target does not take this record.
    Refused(ClientError),
    /// It was refused, and is to become a dead letter.
    Rejected,
}

/// Sets the outcome of the jobs that it gets to before `deadline`. A copy has the present time, so that lag and retention in
/// the target count from when it was due.
///
/// # Errors
/// The last failure for which no record is to blame.
pub(super) fn copy(
    client: &mut Client,
    to: &TopicName,
    jobs: &mut [Job],
    deadline: Instant,
) -> ClientResult<()> {
    // The writer would create a topic that was deleted.
    client.topic(to, IfMissing::Fail)?;
    let mut writer = Writer::new(client, to, WriteOptions::default())?;
    let mut by_partition: BTreeMap<PartitionIndex, Vec<&mut Job>> = BTreeMap::new();
    for job in jobs {
        let partition = writer.partition_of(&NewRecord {
            key: job.record.view().key,
            ..NewRecord::default()
        });
        by_partition.entry(partition).or_default().push(job);
    }
    let mut outcome = Ok(());
    for (partition, mut jobs) in by_partition {
        outcome = copy_to(&mut writer, partition, &mut jobs, deadline).and(outcome);
    }
    outcome
}

/// A refusal is one of a whole batch. So the records behind those that are written then go one by one.
fn copy_to(
    writer: &mut Writer<'_>,
    partition: PartitionIndex,
    jobs: &mut [&mut Job],
    deadline: Instant,
) -> ClientResult<()> {
    let is_of_a_record = |it: &ClientError| it.code().is_some_and(|it| OF_A_RECORD.contains(&it));
    if deadline <= Instant::now() {
        return Ok(());
    }
    let mut count = 0;
    let written = write(writer, partition, jobs, &mut count);
    let (done, rest) = jobs.split_at_mut(count);
    for job in done {
        job.outcome = Outcome::Written;
    }
    if !written.as_ref().is_err_and(is_of_a_record) {
        return written;
    }
    for job in rest.iter_mut().take_while(|_| Instant::now() < deadline) {
        job.outcome = match write(writer, partition, std::slice::from_ref(job), &mut 0) {
            Ok(()) => Outcome::Written,
            Err(error) if is_of_a_record(&error) => Outcome::Refused(error),
            Err(error) => return Err(error),
        };
    }
    Ok(())
}

/// Adds the number of written records to `count`, also if it fails. They are the first ones.
fn write(
    writer: &mut Writer<'_>,
    partition: PartitionIndex,
    jobs: &[&mut Job],
    count: &mut usize,
) -> ClientResult<()> {
    for record in jobs.iter().map(|it| it.record.view()) {
        let written = writer.add(&NewRecord {
            key: record.key,
            value: record.value,
            headers: &Vec::from_iter(record.headers),
            timestamp_ms: None,
            partition: Some(partition),
        })?;
        *count += written.map_or(0, |it| it.count.unsigned_abs() as usize);
    }
    let written = writer.send_next()?;
    *count += written.map_or(0, |it| it.count.unsigned_abs() as usize);
    Ok(())
}
