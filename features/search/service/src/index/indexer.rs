//! The thread that builds, merges and removes slices. It works in rounds, in which each log gets one job.
//!
//! It sleeps once every log is indexed. New metadata wakes it, and so does a shard's next step if a topic has an index.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use chronik_model::config::SchemaDecode;
use chronik_model::{IntoBTree, TopicPartition};
use chronik_runtime::log;
use chronik_runtime::sync::lock;
use chronik_search::index::{Log, Schedule, Slice};
use chronik_storage::log::Bookmark;

use super::jobs::{Bench, Job, Setback};
use super::logs::{indexed, with_log};
use super::pace::{DiskShort, Pace};
use super::schemas::Catalog;
use super::{Indexes, LogIndex, files};

/// Between two rounds that have made nothing.
const PAUSE: Duration = Duration::from_millis(250);
/// After the disk was short, it must have room for the index that was removed, a quarter more, and this.
const RETURN_BYTES: u64 = 64 << 20;

/// The state of the thread that keeps the indexes up to date.
#[derive(Debug)]
pub(crate) struct Indexer {
    indexes: Arc<Indexes>,
    data_dir: PathBuf,
    pace: Pace,
    /// Its answers last for one round.
    catalog: Catalog,
    logs: BTreeMap<TopicPartition, Tended>,
    /// `search/` may have folders of logs that are not in `logs`.
    has_strays: bool,
    /// Only while there is work.
    bench: Option<Bench>,
    /// Set while the disk is short: the free bytes that end this.
    wanted_bytes: Option<u64>,
}

/// A log with an index.
#[derive(Debug)]
struct Tended {
    index: Arc<LogIndex>,
    schedule: Schedule,
    bookmark: Option<Bookmark>,
    /// Its last job has failed, and the operator was told.
    has_failed: bool,
    /// The topic's setting in the last round.
    decode: Option<SchemaDecode>,
    /// Some of its facts may no longer hold. Searches stay right meanwhile, and read more.
    is_in_question: bool,
}

/// What a round leaves to do, from least to most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Left {
    Nothing,
    ForLater,
    ForNow,
}

impl Indexer {
    pub(crate) fn new(
        indexes: Arc<Indexes>,
        data_dir: PathBuf,
        cores: usize,
        is_cluster: bool,
    ) -> Self {
        Self {
            catalog: Catalog::new(Arc::clone(&indexes.node), is_cluster),
            pace: Pace::new(Arc::clone(&indexes.node), data_dir.clone(), cores),
            indexes,
            data_dir,
            logs: BTreeMap::new(),
            has_strays: true,
            bench: None,
            wanted_bytes: None,
        }
    }

    /// Runs until the process ends.
    pub(crate) fn run(mut self) -> ! {
        loop {
            let left = self.round().unwrap_or_else(|DiskShort| self.give_way());
            self.catalog.forget();
            if left == Left::ForNow {
                continue;
            }
            self.bench = None;
            // Also without an index: a round looks at all topics, and each change of the metadata is news.
            thread::sleep(PAUSE);
            if left == Left::Nothing {
                self.indexes.await_news();
            }
            self.pace.begin();
        }
    }

    fn round(&mut self) -> Result<Left, DiskShort> {
        let mail = std::mem::take(&mut *lock(&self.indexes.mail));
        // An older view may lack logs, and their indexes must stay.
        let Some(view) = self.indexes.node.view().filter(|view| view.is_current) else {
            return Ok(Left::Nothing);
        };
        let partitions = indexed(&*self.indexes.node, &view);
        // Before the look at the logs: what a shard does behind that look is news.
        if !partitions.is_empty() {
            self.indexes.node.watch_next_step();
        }
        self.follow(&partitions);
        if self.logs.is_empty() {
            return Ok(Left::Nothing);
        }
        self.pace.check_space(self.wanted_bytes.unwrap_or(0))?;
        if self.wanted_bytes.take().is_some() {
            log!(INFO, "space is back: the search index is built again");
        }
        for (partition, slice) in mail.damaged {
            self.discard(partition, &slice);
        }
        let mut left = Left::Nothing;
        for partition in partitions {
            let decode = view.topic_config(partition.topic_id).schema_decode;
            left = left.max(self.review(partition, decode, mail.disputed.contains(&partition)));
            left = left.max(self.tend(partition)?);
            self.pace.step()?;
        }
        Ok(left)
    }

    /// Loads the indexes of these partitions, and removes all others.
    fn follow(&mut self, partitions: &[TopicPartition]) {
        let mut before = std::mem::take(&mut self.logs);
        for partition in partitions.iter().copied() {
            let Some(of) = with_log(&*self.indexes.node, partition, |it| it.name()) else {
                continue;
            };
            let known = before.remove(&partition);
            self.has_strays |= known.as_ref().is_some_and(|it| it.index.of != of);
            let tended = known.filter(|it| it.index.of == of);
            let tended = tended.unwrap_or_else(|| self.load(partition, of));
            self.logs.insert(partition, tended);
        }
        if std::mem::take(&mut self.has_strays) || !before.is_empty() {
            lock(&self.indexes.logs).retain(|it, _| self.logs.contains_key(it));
            let folders = self.logs.values().map(|it| &*it.index.folder);
            files::keep_only(&self.data_dir, &folders.into_btree());
        }
    }

    fn load(&self, partition: TopicPartition, of: Arc<str>) -> Tended {
        let folder = files::folder_of(&self.data_dir, &of);
        let index = Arc::new(LogIndex {
            of,
            shelf: files::load(&folder, partition),
            folder: folder.into(),
        });
        lock(&self.indexes.logs).insert(partition, Arc::clone(&index));
        Tended {
            index,
            schedule: Schedule::default(),
            bookmark: None,
            has_failed: false,
            decode: None,
            is_in_question: false,
        }
    }

    /// Removes the slices for which the registry has other answers now, if there is a sign of that.
    fn review(
        &mut self,
        partition: TopicPartition,
        decode: SchemaDecode,
        is_disputed: bool,
    ) -> Left {
        let Some(tended) = self.logs.get_mut(&partition) else {
            return Left::Nothing;
        };
        let is_changed = tended.decode.replace(decode).is_some_and(|it| it != decode);
        tended.is_in_question |= is_disputed || is_changed;
        if !tended.is_in_question {
            return Left::Nothing;
        }
        let Some((decoding, schemas)) = self.catalog.of(partition.topic_id) else {
            return Left::Nothing;
        };
        let mut refuted = BTreeSet::new();
        for fact in tended.index.shelf.facts() {
            match decoding.confirms(&fact, schemas) {
                Ok(holds) => refuted.extend((!holds).then_some(fact)),
                Err(_) => return Left::ForLater,
            }
        }
        tended.is_in_question = false;
        if !refuted.is_empty() {
            let log = &tended.index.of;
            log!(INFO, %log, "records are decoded otherwise now: their part of the search index is built again");
            // Also a small slice may be built at once.
            tended.schedule = Schedule::default();
            self.change(partition, |index| index.shelf.refute(&refuted));
        }
        Left::Nothing
    }

    /// Does the next job of a log, if one is due.
    fn tend(&mut self, partition: TopicPartition) -> Result<Left, DiskShort> {
        let Some(mut shelf) = self.logs.get(&partition).map(|it| it.index.shelf.clone()) else {
            return Ok(Left::Nothing);
        };
        let seen = with_log(&*self.indexes.node, partition, |log| {
            let void = shelf.prune(log);
            (
                void,
                shelf.gaps(log).next(),
                shelf.unindexed_bytes(log),
                log.committed().end,
            )
        });
        let Some((void, gap, unindexed_bytes, end)) = seen else {
            return Ok(Left::Nothing);
        };
        if !void.is_empty() {
            self.change(partition, |index| {
                index.shelf.clone_from(&shelf);
                void
            });
        }
        let (now, node) = (self.indexes.node.clock().mono(), &*self.indexes.node);
        let tended = self.logs.get_mut(&partition).expect("it was just there");
        let job = Job {
            node,
            data_dir: &self.data_dir,
            partition,
            index: &tended.index,
            pace: &mut self.pace,
        };
        let made = match (shelf.next_merge(), gap) {
            (None, None) => return Ok(Left::Nothing),
            _ if tended.schedule.is_resting(now) => return Ok(Left::ForLater),
            (Some(parts), _) => {
                self.bench = None;
                job.merge(parts)
            }
            // A gap in front of a slice does not grow, so there is nothing to wait for.
            (None, Some(gap))
                if gap.end < end || tended.schedule.take_turn(now, end, unindexed_bytes) =>
            {
                let bench = self.bench.get_or_insert_with(|| Bench::new(node));
                job.build(gap, bench, &mut tended.bookmark, &mut self.catalog)
            }
            (None, Some(_)) => return Ok(Left::ForLater),
        };
        self.conclude(partition, made)
    }

    fn conclude(
        &mut self,
        partition: TopicPartition,
        made: Result<Slice, Setback>,
    ) -> Result<Left, DiskShort> {
        let tended = self.logs.get_mut(&partition).expect("a job is for a log");
        match made {
            Ok(slice) => {
                tended.has_failed = false;
                self.change(partition, |index| index.shelf.insert(slice));
                let tended = self.logs.get_mut(&partition).expect("it was just there");
                tended.is_in_question |= tended.index.shelf.has_contradiction();
            }
            Err(Setback::Damaged(slice)) => self.discard(partition, &slice),
            Err(Setback::NotNow) => return Ok(Left::ForLater),
            Err(Setback::DiskShort) => return Err(DiskShort),
            Err(Setback::NoRegistry(error)) => {
                tended.report(&error);
                let now = self.indexes.node.clock().mono();
                tended.schedule.note_no_registry(now);
                return Ok(Left::ForLater);
            }
            Err(Setback::Failed(error)) => {
                tended.report(&error);
                tended
                    .schedule
                    .note_failure(self.indexes.node.clock().mono());
                return Ok(Left::ForLater);
            }
        }
        Ok(Left::ForNow)
    }

    /// Removes a slice that could not be read, unless it is gone already.
    fn discard(&mut self, partition: TopicPartition, slice: &Slice) {
        self.change(partition, |index| {
            if !index.shelf.remove(slice) {
                return Vec::new();
            }
            let path = index.folder.join(slice.file_name());
            log!(WARN, path = %path.display(), "a file of the search index is damaged or missing: it is built again");
            vec![slice.clone()]
        });
    }

    /// Shows a changed index to the lookups, and then removes the files of the slices that `change` returns.
    fn change(
        &mut self,
        partition: TopicPartition,
        change: impl FnOnce(&mut LogIndex) -> Vec<Slice>,
    ) {
        let Some(Tended { index, .. }) = self.logs.get_mut(&partition) else {
            return;
        };
        let gone = change(Arc::make_mut(index));
        lock(&self.indexes.logs).insert(partition, Arc::clone(index));
        for slice in gone {
            files::remove(&index.folder.join(slice.file_name()));
        }
    }

    /// Removes every slice, so that producers have the space.
    fn give_way(&mut self) -> Left {
        if self.wanted_bytes.is_none() {
            log!(
                WARN,
                "disk almost full: the search index is removed, and searches scan"
            );
            let mut removed_bytes = 0;
            for partition in self.logs.keys().copied().collect::<Vec<_>>() {
                self.change(partition, |index| {
                    let all = std::mem::take(&mut index.shelf).slices().to_vec();
                    removed_bytes += all.iter().map(Slice::file_bytes).sum::<u64>();
                    all
                });
            }
            self.wanted_bytes = Some(removed_bytes + removed_bytes / 4 + RETURN_BYTES);
        }
        Left::ForLater
    }
}

impl Tended {
    /// Tells the operator of the first failure in a row.
    fn report(&mut self, error: &str) {
        if !std::mem::replace(&mut self.has_failed, true) {
            let log = &self.index.of;
            log!(WARN, %log, %error, "the search index stays behind: searches scan the rest");
        }
    }
}
