//! What must hold of a bucket, whatever has happened.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use chronik_model::Offset;
use chronik_model::tier::Head;

use super::{Cluster, Who, World};
use crate::format::Sealed;
use crate::manifest::{Node, Root};
use crate::memory_bucket::MemoryBucket;
use crate::name::{self, Kind};
use crate::tests::PARTITION;
use crate::tests::log::{Log, Stored, split};
use crate::{RetryPolicy, inspect};

/// All batches that a head gives back from its log start on. Each aborted one with records has to be in its object's list.
pub(in crate::tests) fn contents(bucket: &MemoryBucket<Who>, head: &Head) -> Vec<Stored> {
    let found = Rc::new(RefCell::new(Vec::new()));
    let inner = Rc::clone(&found);
    let job = inspect::walk(
        (PARTITION, *head),
        head.start,
        RetryPolicy::default(),
        move |_, object| {
            let batches = split(&object.bytes);
            let listed = |batch: &Stored| {
                let has_records = batch.header.record_count() > 0;
                (batch.aborted()).filter(|it| has_records || object.aborted.contains(it))
            };
            let aborted: Vec<_> = batches.iter().filter_map(listed).collect();
            assert_eq!(
                aborted, object.aborted,
                "the aborted transactions of an object"
            );
            inner.borrow_mut().extend(batches);
            Ok(())
        },
    );
    if let Err(failure) = bucket.inspect(job) {
        panic!("the bucket does not give back {head:?}: {failure}");
    }
    let mut found = found.take();
    found.retain(|it| it.header.next_offset() > head.start);
    found
}

impl World {
    /// The newest catalog gives back all that it names, and so does the newest head of the cluster that owns the bucket.
    pub(super) fn check_if_changed(&mut self) {
        let counts = self.buckets[0].counts();
        let objects = self.buckets[0].objects();
        let overwritten = counts
            .written
            .wrapping_sub(counts.deleted + objects.len() as u64);
        let catalog = objects.range(name::CATALOGS.to_owned()..).next();
        let state = (counts.deleted, overwritten, catalog.map(|it| it.0.clone()));
        if self.checked == state {
            return;
        }
        self.checked = state;
        let newest = self.newest_head();
        if let Some(head) = &newest {
            contents(&self.buckets[0], head);
        }
        for cluster in self.clusters.iter().filter(|it| self.owns_bucket(it)) {
            if let Some(heads) = cluster
                .metadata
                .heads
                .filter(|it| Some(it.committed) != newest)
            {
                contents(&self.buckets[0], &heads.committed);
            }
        }
    }

    /// The committed head has the leader's records.
    pub(in crate::tests) fn check_committed(&mut self, index: usize) {
        let metadata = &self.clusters[index].metadata;
        let state = metadata.heads.map(|it| (it.committed, metadata.epoch));
        if state.is_none_or(|it| self.compared.insert(index, it) == state) {
            return;
        }
        let cluster = &self.clusters[index];
        let Some(heads) = cluster.metadata.heads.filter(|_| self.owns_bucket(cluster)) else {
            return;
        };
        let (head, log) = (heads.committed, &cluster.nodes[cluster.metadata.leader].log);
        self.compare(&head, log, head.start, head.all.end);
        let deletes = self.settings.retention != crate::round::Retention::default();
        assert!(
            deletes || head.start == Offset::ZERO,
            "the log start has moved by itself"
        );
    }

    /// What a node has just evicted is deleted, or the newest catalog gives it back.
    pub(super) fn check_eviction(&self, index: usize, node: usize, from: Offset) {
        let cluster = &self.clusters[index];
        let log = &cluster.nodes[node].log;
        let from = from.max(cluster.metadata.heads.unwrap().committed.start);
        if from < log.local_start && self.owns_bucket(cluster) {
            let head = self.newest_head().expect("a catalog has what is evicted");
            assert!(
                head.all.end >= log.local_start,
                "no catalog has evicted records"
            );
            if cluster
                .metadata
                .heads
                .is_some_and(|it| it.committed.start >= head.start)
            {
                self.compare(&head, log, from, log.local_start);
            }
        }
    }

    /// The partition's folder has the objects of the head, and no others.
    pub(in crate::tests) fn orphans(&self, head: &Head) -> Vec<String> {
        let objects = self.buckets[0].objects();
        let (mut reached, mut nodes) = (BTreeSet::new(), Vec::new());
        let mut reach = |kind: Kind, id| {
            let name = kind.of(PARTITION, id).to_string();
            reached.insert(name.clone());
            &objects[&name]
        };
        if let Some(link) = head.root {
            nodes = Root::open(reach(Kind::Root, link.id)).unwrap().nodes;
        }
        while let Some(node) = nodes.pop() {
            match node {
                Node::Page(it) => nodes.extend(it.open(reach(Kind::Page, it.link.id)).unwrap()),
                Node::Object(it) => {
                    reach(Kind::Log, it.id);
                    it.aborted.map(|link| reach(Kind::Aborted, link.id));
                }
            }
        }
        let folder = name::of_partition(PARTITION);
        let all = objects.keys().filter(|it| it.starts_with(&folder));
        all.filter(|it| !reached.contains(*it)).cloned().collect()
    }

    fn newest_head(&self) -> Option<Head> {
        let newest = self.buckets[0].inspect(inspect::newest_catalog(RetryPolicy::default()));
        newest.ok()?.0.contents.topics.0[0].partitions[0].1
    }

    /// Whether the newest catalog is one that this cluster has written, or there is none.
    pub(in crate::tests) fn owns_bucket(&self, cluster: &Cluster) -> bool {
        let newest = self.buckets[0].inspect(inspect::newest_catalog(RetryPolicy::default()));
        let catalogs = &cluster.metadata.catalogs;
        let attempts = catalogs.attempts.iter().map(|it| it.0);
        let mut tokens = attempts.chain(catalogs.published.map(|it| it.1));
        newest.map_or(true, |(newest, _)| tokens.any(|it| it == newest.token))
    }

    fn compare(&self, head: &Head, log: &Log, from: Offset, end: Offset) {
        let is_inside =
            |it: &Stored| it.header.next_offset() > from && it.header.base_offset() < end;
        let mut found = contents(&self.buckets[0], head);
        let mut expected = log.from(from).to_vec();
        expected.retain(|it| from < end && is_inside(it));
        if self.settings.compaction.is_none() {
            found.retain(|it| from < end && is_inside(it));
            assert!(
                found == expected,
                "each offset from {from} to {end} keeps its bytes"
            );
        } else if end == head.all.end {
            assert_eq!(
                latest(&found, from),
                latest(&expected, from),
                "each key keeps its value"
            );
        }
    }
}

/// What a consumer knows that reads from an offset on.
fn latest(batches: &[Stored], from: Offset) -> BTreeMap<Vec<u8>, (Offset, Vec<u8>)> {
    let committed = batches.iter().filter(|it| it.aborted().is_none());
    let mut values = BTreeMap::new();
    for record in committed
        .flat_map(Stored::records)
        .filter(|it| it.offset >= from)
    {
        match record.value {
            Some(value) => values.insert(record.key, (record.offset, value)),
            None => values.remove(&record.key),
        };
    }
    values
}
