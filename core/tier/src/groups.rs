//! Writing the progress of one coordinator's groups. A reader takes the newest object of each partition that is whole.

use chronik_model::{LeaderEpoch, PartitionIndex};

use crate::catalog::OfCoordinator;
use crate::format::{BODY_AT, MAX_SEALED_BYTES};
use crate::job::{Failure, Job};
use crate::name;
use crate::object::RetryPolicy;

/// Objects of earlier coordinators that one write deletes.
const LISTED_WRITERS: usize = 100;

/// Tells offsets from others, whenever they were collected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint(u32);

/// Writes `offsets` for the coordinator of a partition, and then deletes those of earlier epochs.
/// It makes no request if they are those that this leader has `written` before.
#[must_use]
pub fn write<T: OfCoordinator>(
    (partition, epoch): (PartitionIndex, LeaderEpoch),
    offsets: T,
    written: Option<Fingerprint>,
    retry_policy: RetryPolicy,
) -> Job<Result<Fingerprint, Failure>> {
    Job::new(retry_policy, async move |io| {
        let (own, bytes) = (name::of_groups(T::FOLDER, partition, epoch), offsets.seal());
        drop(offsets);
        let progress = bytes.get(BODY_AT + size_of::<i64>()..bytes.len() - size_of::<u32>());
        let fingerprint = Fingerprint(crc32c::crc32c(progress.unwrap_or_default()));
        if written == Some(fingerprint) {
            return Ok(fingerprint);
        }
        if bytes.len() as u64 > u64::from(MAX_SEALED_BYTES) {
            let why = format!("{own} would have {} bytes, which is too many", bytes.len());
            return Err(Failure::Host(why));
        }
        io.put_and_compare(&own, &bytes).await?;
        if written.is_none() {
            let after = own.split('.').next().unwrap_or_default();
            for object in io.list(T::FOLDER, after, LISTED_WRITERS).await? {
                let writer = name::groups_writer(T::FOLDER, &object.name);
                if writer.is_some_and(|it| it.0 == partition && it.1 < epoch) {
                    io.delete(object.name).await?;
                }
            }
        }
        Ok(fingerprint)
    })
}
