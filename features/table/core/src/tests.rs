//! Writers that race on one table, in a store that loses answers and carries out writes late.
//!
//! A writer is paused by running others inside one of its calls to the store. A data file holds only the range of its offsets.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;

use chronik_model::killed_by;
use chronik_model::rng::Rng;

use crate::iceberg::{DataFile, Metadata, Partition};
use crate::{
    Catalog, Change, Cleanup, FolderCatalog, Origin, Position, Progress, Rollback, Storage, Table,
    TableError, TableResult,
};

const LOCATION: &str = "s3://lake/t";

#[derive(Debug)]
struct World {
    files: RefCell<BTreeMap<String, Vec<u8>>>,
    /// Conditional writes whose callers have given up.
    late: RefCell<Vec<(String, Vec<u8>)>>,
    rng: RefCell<Rng>,
    now_ms: Cell<i64>,
    /// How many more faults there may be.
    faults: Cell<u32>,
    /// The highest offset whose commit was confirmed.
    confirmed: Cell<i64>,
    /// What happens before the next conditional write.
    pause: Cell<Option<fn(&Self)>>,
}

#[test]
fn racing_writers_and_lost_answers_leave_each_offset_once() {
    for seed in 0..5 {
        let world = World::new(seed);
        world.faults.set(8);
        while world.faults.get() > 0 {
            world.any_writer();
        }
        world.append().unwrap();
        world.check(seed);
    }
}
killed_by!(
    TableCommitIgnoresOffsets,
    racing_writers_and_lost_answers_leave_each_offset_once
);

#[test]
fn a_writer_that_was_paused_beyond_a_cleanup_commits_nothing() {
    let world = World::new(0);
    world.pause.set(Some(|it| it.clean_up().unwrap()));
    assert_eq!(
        world.append(),
        Err(TableError::Outdated(
            "a cleanup may have deleted the new files"
        ))
    );
    // The clock of the next writer is behind.
    world.now_ms.set(0);
    world.append().unwrap();
    world.check(0);
}
killed_by!(
    TableCommitIgnoresCleanup,
    a_writer_that_was_paused_beyond_a_cleanup_commits_nothing
);

#[test]
fn a_version_that_was_deleted_is_not_taken_for_the_next() {
    let world = World::new(0);
    world.pause.set(Some(|world| {
        let version = |number| format!("{LOCATION}/metadata/v{number}.metadata.json");
        let first = world.get_named(&version(1)).unwrap();
        for number in 2..=Metadata::KEPT_VERSIONS + 2 {
            world.put(&version(number), &first).unwrap();
        }
        world.append().unwrap();
        assert_eq!(world.get(&version(2)), Ok(None));
    }));
    assert_eq!(
        world.append(),
        Err(TableError::Outdated(
            "another writer has moved the table's offsets"
        ))
    );
    world.check(0);
}

#[test]
fn a_paused_writer_does_not_bring_a_dropped_table_back() {
    let world = World::new(0);
    world.pause.set(Some(|it| it.catalog().remove().unwrap()));
    assert_eq!(
        world.append(),
        Err(TableError::Outdated("the table was dropped or lost"))
    );
    assert!(world.catalog().load().unwrap().is_none());
}

#[test]
fn a_paused_writer_does_not_replace_the_table_that_followed_its_own() {
    let world = World::new(0);
    world.pause.set(Some(|it| {
        it.files.take();
        it.create();
    }));
    assert_eq!(
        world.append(),
        Err(TableError::Outdated("the table was dropped or lost"))
    );
    world.append().unwrap();
    world.check(0);
}

#[test]
fn a_cleanup_spares_the_files_of_another_table_in_its_folder() {
    let world = World::new(0);
    world.append().unwrap();
    world.catalog().remove().unwrap();
    world.create();
    world.clean_up().unwrap();
    assert_eq!(world.list(&format!("{LOCATION}/data")).unwrap().len(), 2);
}

#[test]
fn a_rollback_to_no_snapshot_is_noticed_and_a_new_table_is_none() {
    let world = World::new(0);
    let catalog = world.catalog();
    let rollback = || Table::open(&world, &catalog).unwrap().unwrap().rollback();
    assert_eq!(rollback(), None);
    world.append().unwrap();
    assert_eq!(rollback(), None);
    let version = catalog.load().unwrap().unwrap();
    let mut json = serde_json::json!(version.metadata);
    (json["current-snapshot-id"], json["refs"]) = ((-1).into(), serde_json::json!({}));
    world
        .put(&version.metadata_location, json.to_string().as_bytes())
        .unwrap();
    assert_eq!(rollback(), Some(Rollback::Unknown));
    let progress = Progress::of(&version.metadata).unwrap();
    let commit = |progress| {
        let change = Change {
            progress,
            ..Change::default()
        };
        world.with_table(|it| it.commit(&change)).unwrap();
    };
    commit(None);
    assert_eq!(rollback(), Some(Rollback::Unknown));
    // As `table continue --from table` does.
    commit(Some(&progress));
    assert_eq!(rollback(), None);
}

impl World {
    /// With an empty table.
    fn new(seed: u64) -> Self {
        let world = Self {
            files: RefCell::default(),
            late: RefCell::default(),
            rng: Rng::new(seed).into(),
            now_ms: Cell::default(),
            faults: Cell::default(),
            confirmed: Cell::default(),
            pause: Cell::default(),
        };
        world.create();
        world
    }

    fn create(&self) {
        let [cluster_id, topic, topic_id] = ["c", "t", "id"].map(str::to_owned);
        let progress = Progress::new(
            Origin {
                cluster_id,
                topic,
                topic_id,
            },
            false,
            BTreeMap::new(),
            0,
        );
        Table::create(&self.catalog(), &progress, None).unwrap();
    }

    fn catalog(&self) -> FolderCatalog<'_> {
        FolderCatalog::new(self, LOCATION.to_owned())
    }

    fn with_table(&self, act: impl FnOnce(&mut Table<'_>) -> TableResult<()>) -> TableResult<()> {
        act(&mut Table::open(self, &self.catalog())?.unwrap())
    }

    fn any_writer(&self) {
        let outcome = match self.random() % 5 {
            0 => self.clean_up(),
            1 => self.merge(),
            _ => self.append(),
        };
        assert!(
            !outcome.as_ref().is_err_and(TableError::needs_operator),
            "{outcome:?}"
        );
    }

    /// Commits twice, and goes by its own offset as long as it gets no error.
    fn append(&self) -> TableResult<()> {
        self.with_table(|table| {
            let mut progress = table.progress().clone();
            for _ in 0..2 {
                let start = progress.position(0).offset;
                let end = start + 1 + (self.random() % 3).cast_signed();
                progress.partitions.insert(0, Position::at(end));
                let added = vec![self.store(table, start..end)?];
                table.commit(&Change {
                    added,
                    progress: Some(&progress),
                    ..Change::default()
                })?;
                self.confirmed.update(|it| it.max(end));
            }
            Ok(())
        })
    }

    fn merge(&self) -> TableResult<()> {
        self.with_table(|table| {
            let removed = table.files().map(|it| it.file_path.clone()).collect();
            let added = vec![self.store(table, 0..table.progress().position(0).offset)?];
            table.commit(&Change {
                added,
                removed,
                ..Change::default()
            })
        })
    }

    /// Lists the unused files, and deletes them without any delay.
    fn clean_up(&self) -> TableResult<()> {
        self.with_table(|table| {
            for mut cleanup in [Cleanup::default(), Cleanup::default()] {
                while table.clean_up(&mut cleanup, 0)? {}
            }
            Ok(())
        })
    }

    fn store(&self, table: &Table<'_>, offsets: Range<i64>) -> TableResult<DataFile> {
        let location = table.new_data_location(0, 0, None);
        self.put(&location, &serde_json::to_vec(&offsets).unwrap())?;
        Ok(DataFile::new(
            location,
            Partition::default(),
            offsets.count() as u64,
            1,
        ))
    }

    fn check(&self, seed: u64) {
        let catalog = self.catalog();
        let table = Table::open(self, &catalog).unwrap().unwrap();
        let read = |it: &DataFile| {
            serde_json::from_slice::<Range<i64>>(&self.get_named(&it.file_path).unwrap()).unwrap()
        };
        let mut offsets = Vec::from_iter(table.files().flat_map(read));
        offsets.sort_unstable();
        let end = table.progress().position(0).offset;
        assert_eq!(offsets, Vec::from_iter(0..end), "seed {seed}");
        assert!(end >= self.confirmed.get(), "seed {seed}");
    }

    /// Whether a fault happens, of which one call in so many has one.
    fn has_fault(&self, calls: u64) -> bool {
        let happens = self.faults.get() > 0 && self.random().is_multiple_of(calls);
        self.faults.update(|it| it - u32::from(happens));
        happens
    }

    /// One call: others may come first, and its answer may be lost.
    fn call<T>(
        &self,
        calls: u64,
        act: impl FnOnce(&mut BTreeMap<String, Vec<u8>>) -> T,
    ) -> TableResult<T> {
        if self.has_fault(calls) {
            self.any_writer();
        }
        let mut files = self.files.borrow_mut();
        if let Some((location, bytes)) = self
            .late
            .borrow_mut()
            .pop_if(|_| self.random().is_multiple_of(6))
        {
            files.entry(location).or_insert(bytes);
        }
        let done = act(&mut files);
        (!self.has_fault(2 * calls))
            .then_some(done)
            .ok_or_else(no_answer)
    }
}

impl Storage for World {
    fn get(&self, location: &str) -> TableResult<Option<Vec<u8>>> {
        self.call(40, |files| files.get(location).cloned())
    }

    fn put(&self, location: &str, bytes: &[u8]) -> TableResult<()> {
        self.call(20, |files| {
            drop(files.insert(location.to_owned(), bytes.to_vec()))
        })
    }

    fn put_new(&self, location: &str, bytes: &[u8]) -> TableResult<bool> {
        self.pause.take().inspect(|it| it(self));
        if self.has_fault(5) {
            self.late
                .borrow_mut()
                .push((location.to_owned(), bytes.to_vec()));
            return Err(no_answer());
        }
        self.call(3, |files| {
            files
                .entry(location.to_owned())
                .or_insert_with(|| bytes.to_vec())
                == bytes
        })
    }

    fn list(&self, folder: &str) -> TableResult<Vec<String>> {
        let relative = |it: &String| Some(it.strip_prefix(folder)?.strip_prefix('/')?.to_owned());
        self.call(20, |files| files.keys().filter_map(relative).collect())
    }

    fn remove(&self, location: &str) -> TableResult<()> {
        self.call(20, |files| drop(files.remove(location)))
    }

    fn now_ms(&self) -> i64 {
        self.now_ms.replace(self.now_ms.get() + 1)
    }

    fn random(&self) -> u64 {
        self.rng.borrow_mut().next_u64()
    }
}

fn no_answer() -> TableError {
    TableError::Storage("no answer".to_owned())
}
