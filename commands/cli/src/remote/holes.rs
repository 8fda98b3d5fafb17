//! Objects that are missing or damaged, as the commands find and name them.

use chronik_tier::holes::{Hole, Inventory, inventory};

use super::Tiered;
use super::bucket::Bucket;
use crate::error::CommandError;
use crate::transfer::work::Work;

/// Compares each partition with a listing of its folder. No record is downloaded.
pub(super) fn inventories(
    bucket: &Bucket,
    partitions: &[Tiered],
) -> Result<Vec<Inventory>, CommandError> {
    let each = |(): &mut (), it: &Tiered| {
        let found = bucket.run(|patience| inventory((it.partition, it.head), patience));
        found.map_err(|failure| bucket.failed(&failure))
    };
    Work::new(("listed", "partitions"), None).run(partitions, || (), each)
}

/// A line for each hole in the [`inventories`] of these partitions.
pub(super) fn lines(
    bucket: &Bucket,
    partitions: &[Tiered],
    found: &[Inventory],
) -> Result<Vec<String>, CommandError> {
    let all = partitions.iter().zip(found);
    all.flat_map(|(tiered, it)| it.holes.iter().map(move |hole| line(bucket, tiered, hole)))
        .collect()
}

/// Names the partition, the first and the last offset, and the object.
pub(super) fn line(bucket: &Bucket, tiered: &Tiered, hole: &Hole) -> Result<String, CommandError> {
    let (first, last) = (hole.offsets.start, hole.offsets.end - 1);
    let fault = bucket.fault(&hole.failure)?;
    Ok(format!("{tiered} from offset {first} to {last}: {fault}"))
}
