//! The schemas that a recovery brings back, and the gap that it leaves behind their ids.

use std::cell::RefCell;
use std::rc::Rc;

use chronik_registry::Image;
use chronik_tier::catalog::Catalog;
use chronik_tier::{Failure, inspect};

use super::Tiered;
use super::bucket::Bucket;
use crate::error::CommandError;
use crate::transfer::cluster::Cluster;
use crate::transfer::schema_ids;

/// The cluster has the settings of the catalog by now, and with them any earlier gap. Returns a note.
pub(super) fn leave_gap(
    bucket: &Bucket,
    catalog: &Catalog,
    cluster: &mut Cluster,
) -> Result<Option<String>, CommandError> {
    let name = cluster.registry_topic();
    let topic = catalog.contents.topics.0.iter().find(|it| it.name == name);
    let known = match topic.and_then(|it| Tiered::all_of(it).next()) {
        Some(tiered) => Some(highest_id(bucket, &tiered)?),
        None => topic.map(|_| 0),
    };
    Ok(schema_ids::leave_gap(cluster, known)?)
}

/// The schemas behind an object that is missing or damaged count as lost.
fn highest_id(bucket: &Bucket, tiered: &Tiered) -> Result<i32, CommandError> {
    let image = Rc::new(RefCell::new(Image::default()));
    let (filled, head) = (Rc::clone(&image), tiered.head);
    let walked = bucket.run(|patience| {
        inspect::walk(
            (tiered.partition, head),
            head.start,
            patience,
            move |entry, object| {
                let mut image = filled.borrow_mut();
                image
                    .replay_batches(&object.bytes, entry.span.first)
                    .map(drop)
            },
        )
    });
    match walked {
        Ok(()) | Err(Failure::Host(_)) => {}
        Err(failure) => drop(bucket.fault(&failure)?),
    }
    Ok(image.take().highest_id_of_all())
}
