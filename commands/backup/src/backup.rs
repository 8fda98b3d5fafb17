//! The snapshots and data files in one store. Whatever is read here is checked.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_cli::CommandError;
use chronik_model::IntoBTree;
use chronik_model::calendar;
use chronik_objects::{Archived, Store, Stored};

use crate::args::Which;
use crate::data_file::DataFile;
use crate::snapshot::Snapshot;

const SNAPSHOTS: &str = "snapshots";
const DATA: &str = "data";
/// Has an empty file whose name is the highest number that `prune` has removed behind a snapshot that stays.
const PRUNED: &str = "pruned";

/// One backup: the snapshots and data files of a store.
#[derive(Debug)]
pub(crate) struct Backup {
    /// As it was given, without a slash at the end.
    pub(crate) place: String,
    store: Box<dyn Store>,
}

impl Backup {
    /// Nothing is read or written yet. `timeout` is how long S3 may be silent.
    pub(crate) fn at(place: &str, timeout: Duration) -> Result<Self, CommandError> {
        Ok(Self {
            store: chronik_objects::of_backup(place, timeout).map_err(CommandError::Usage)?,
            place: place.trim_end_matches('/').to_owned(),
        })
    }

    /// The numbers of all snapshots, in order.
    pub(crate) fn numbers(&self) -> Result<Vec<u64>, CommandError> {
        let keys = self.list(SNAPSHOTS)?.into_keys();
        let number = |key: String| {
            let name = key.rsplit('/').next()?;
            let number = name.strip_suffix(".json")?.parse().ok()?;
            (snapshot_key(number) == key && number < u64::MAX).then_some(number)
        };
        Ok(keys.filter_map(number).collect())
    }

    /// The same, for a command that has nothing to do without any.
    pub(crate) fn existing_numbers(&self) -> Result<Vec<u64>, CommandError> {
        let (numbers, place) = (self.numbers()?, &self.place);
        if numbers.is_empty() {
            let advice = format!("{place} has no snapshot. Write one with: backup create {place}");
            return Err(CommandError::Usage(advice));
        }
        Ok(numbers)
    }

    pub(crate) fn snapshot(&self, number: u64) -> Result<Snapshot, CommandError> {
        let key = snapshot_key(number);
        let snapshot = Snapshot::decode(&self.get(&key)?).map_err(|why| self.damaged(&key, why))?;
        if snapshot.number != number {
            return Err(self.damaged(&key, format!("is a copy of snapshot {}", snapshot.number)));
        }
        Ok(snapshot)
    }

    /// The snapshot that the command line means. A damaged one is never passed over: it may be the one.
    pub(crate) fn choose(&self, which: Which) -> Result<Snapshot, CommandError> {
        let numbers = self.existing_numbers()?.into_iter().rev();
        for number in numbers.filter(|it| which.number.is_none_or(|wanted| *it == wanted)) {
            let snapshot = self.snapshot(number).map_err(|error| {
                CommandError::Failed(format!("{error}. Choose another snapshot with --snapshot"))
            })?;
            if which.at_ms.is_none_or(|at_ms| snapshot.time_ms <= at_ms) {
                return Ok(snapshot);
            }
        }
        let wanted = which.at_ms.map_or_else(
            || "with that number".to_owned(),
            |at_ms| format!("from before {}", calendar::format(at_ms)),
        );
        let place = &self.place;
        let advice =
            format!("{place} has no snapshot {wanted}. See them with: backup list {place}");
        Err(CommandError::Usage(advice))
    }

    /// Stores a snapshot, unless another run has taken its number.
    pub(crate) fn publish(&self, snapshot: &Snapshot) -> Result<(), CommandError> {
        let key = snapshot_key(snapshot.number);
        // The other run's snapshot may be pruned already.
        let is_newest = self.numbers()?.last() <= Some(&snapshot.number);
        let stored = is_newest.then(|| self.store.put_new(&key, &snapshot.encode()));
        if stored.transpose().map_err(self.failure("write", &key))? == Some(true) {
            return Ok(());
        }
        Err(CommandError::Failed(format!(
            "another run has written snapshot {} to {} meanwhile, so this one writes none. Let one run at a time",
            snapshot.number, self.place
        )))
    }

    pub(crate) fn remove_snapshot(&self, number: u64) -> Result<(), CommandError> {
        self.remove(&snapshot_key(number))
    }

    /// Up to this number, a snapshot that is not there is no loss.
    pub(crate) fn pruned_up_to(&self) -> Result<u64, CommandError> {
        Ok(self.prune_marks()?.into_keys().max().unwrap_or(0))
    }

    /// Raises [`Self::pruned_up_to`].
    pub(crate) fn mark_pruned(&self, number: u64) -> Result<(), CommandError> {
        self.write(&format!("{PRUNED}/{number:010}"), &[])?;
        let marks = self.prune_marks()?;
        let mut lower = marks.range(..number);
        lower.try_for_each(|(_, key)| self.remove(key))
    }

    /// See [`Store::keeps_versions`].
    pub(crate) fn keeps_versions(&self) -> bool {
        self.store.keeps_versions()
    }

    /// See [`Store::refuses_keys`].
    pub(crate) fn refuses_keys(&self) -> bool {
        self.store.refuses_keys()
    }

    /// All data files by their keys, those of unfinished runs included.
    pub(crate) fn data_files(&self) -> Result<BTreeMap<String, Stored>, CommandError> {
        self.list(DATA)
    }

    /// Keys and sizes of the data files that a restore could read now.
    pub(crate) fn readable_files(&self) -> Result<BTreeMap<String, u64>, CommandError> {
        let readable = self
            .data_files()?
            .into_iter()
            .filter(|it| !it.1.is_archived);
        Ok(readable.map(|(key, it)| (key, it.bytes)).into_btree())
    }

    /// The bytes of a data file, if they are what the snapshot says.
    pub(crate) fn read(&self, key: &str, file: &DataFile) -> Result<Vec<u8>, CommandError> {
        let bytes = self.get(key)?;
        match DataFile::of(&bytes, file.snapshot) {
            Ok(found) if found == *file => Ok(bytes),
            Ok(_) => Err(self.damaged(key, "is damaged: its checksum does not match")),
            Err(why) => Err(self.damaged(key, format!("is damaged: {why}"))),
        }
    }

    /// Fails if a file that is listed as archived was not restored in its bucket. It keeps its class either way.
    pub(crate) fn check_restored(&self, key: &str) -> Result<(), CommandError> {
        let first_byte = self.store.get_range(key, 0..1);
        first_byte.map(drop).map_err(self.unread(key))
    }

    /// Stores a data file for good.
    pub(crate) fn write(&self, key: &str, bytes: &[u8]) -> Result<(), CommandError> {
        self.store
            .put(key, bytes)
            .map_err(self.failure("write", key))
    }

    pub(crate) fn remove(&self, key: &str) -> Result<(), CommandError> {
        self.store.remove(key).map_err(self.failure("remove", key))
    }

    pub(crate) fn damaged(&self, key: &str, why: impl Into<String>) -> CommandError {
        CommandError::Damaged {
            file: format!("{}/{key}", self.place),
            why: why.into(),
        }
    }

    fn prune_marks(&self) -> Result<BTreeMap<u64, String>, CommandError> {
        let numbered = |key: String| Some((key.rsplit('/').next()?.parse().ok()?, key));
        Ok(self
            .list(PRUNED)?
            .into_keys()
            .filter_map(numbered)
            .into_btree())
    }

    fn get(&self, key: &str) -> Result<Vec<u8>, CommandError> {
        let found = self.store.get(key).map_err(self.unread(key))?;
        found.ok_or_else(|| self.damaged(key, "is missing"))
    }

    fn list(&self, directory: &str) -> Result<BTreeMap<String, Stored>, CommandError> {
        self.store
            .list(directory)
            .map_err(self.failure("list", directory))
    }

    fn unread(&self, key: &str) -> impl FnOnce(std::io::Error) -> CommandError {
        move |error| match error.downcast::<Archived>() {
            Ok(archived) => self.damaged(key, archived.to_string()),
            Err(error) => self.failure("read", key)(error),
        }
    }

    fn failure(&self, verb: &str, key: &str) -> impl FnOnce(std::io::Error) -> CommandError {
        move |error| CommandError::Storage {
            what: format!("{verb} {}/{key}", self.place),
            why: error.to_string(),
        }
    }
}

fn snapshot_key(number: u64) -> String {
    format!("{SNAPSHOTS}/{number:010}.json")
}
