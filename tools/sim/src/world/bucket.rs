//! The bucket among the brokers.

use std::collections::BTreeMap;

use super::World;
use crate::bucket::Bucket;

impl World {
    /// Something in the bucket may be due.
    pub(super) fn step_bucket(&mut self) {
        let stage = &mut self.stage;
        let Some(bucket) = &mut stage.bucket else {
            return;
        };
        let stepped = bucket.step(stage.now, &mut stage.counters);
        bucket.arm(&mut stage.schedule);
        match stepped {
            Ok(Some(((broker, life), done))) => {
                self.hosts[usize::from(broker.0)].hear_bucket(stage, life, done);
            }
            verdict => stage.judge(verdict.map(drop)),
        }
    }

    /// How many objects the bucket has.
    pub(crate) fn bucket_objects(&self) -> usize {
        self.stage.bucket.as_ref().map_or(0, Bucket::objects)
    }

    /// What keeps the bucket from having all records and nothing else, in words.
    pub(crate) fn bucket_lacks(&self) -> Option<String> {
        let bucket = self.stage.bucket.as_ref()?;
        let mut ends = BTreeMap::new();
        for (place, (span, _)) in self.hosts.iter().flat_map(|host| host.logs()) {
            let end = ends.entry(place).or_insert(span.log_end);
            *end = span.log_end.max(*end);
        }
        bucket.lacks(&ends)
    }
}
