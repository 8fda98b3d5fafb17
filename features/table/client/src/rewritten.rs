//! Finds a rollback that no snapshot shows any more, as another engine has rewritten the files and expired the rest.
//!
//! ```text
//!            highest offset in the files        the table's offset
//!   ------------------|---------------------------------|------------>
//!                      markers and deletions, or else
//!                      records that the table has lost
//! ```

use std::collections::BTreeSet;

use chronik_client::Client;
use chronik_model::batch::RecordView;
use chronik_table::{Offsets, Position, Progress, Rollback, Shredder, TableError, TableResult};

use crate::Source;
use crate::source::Consumer;
use crate::stored::Stored;
use crate::upserts::Upserts;

const FETCH_BYTES: usize = 1 << 20;
/// With more keys whose deletion is still to come, the table counts as rolled back. It loses nothing by reading them again.
const MAX_OPEN_KEYS: usize = 100_000;

/// Reads the records between the files and the table's offsets.
struct Tail<'a, 'b> {
    offsets: Offsets,
    upserts: Option<&'a mut Upserts<'b>>,
    /// The keys whose last record so far has left no mark on the table.
    open_keys: BTreeSet<Vec<u8>>,
    is_lost: bool,
}

/// What the files have, if that is less than the table's offsets say and no snapshot can show it.
pub(crate) fn hidden_rollback(
    stored: Stored<'_>,
    shredder: &Shredder,
    source: &mut Source<'_>,
    upserts: Option<&mut Upserts<'_>>,
) -> TableResult<Option<Rollback>> {
    if stored.table.has_own_snapshot() {
        return Ok(None);
    }
    let told = stored.table.progress();
    let (filed, starts) = (ends_of_files(stored, shredder)?, source.starts()?);
    let (mut read, mut ends, mut is_lost) = (told.clone(), Offsets::new(), false);
    for (index, offset) in told.offsets() {
        let start = starts.get(&index).map_or(0, |it| it.offset).min(offset);
        let end = filed.get(&index).map_or(start, |it| offset.min(*it));
        // Records that the topic has dropped can not be looked at. One offset may have been a marker.
        let is_known_gap = (told.gaps.iter()).any(|it| it.partition == index && it.end > end);
        is_lost |= !told.upsert && start.saturating_sub(end) > 1 && !is_known_gap;
        read.partitions.insert(index, Position::at(end.max(start)));
        ends.insert(index, end);
    }
    let mut tail = Tail {
        offsets: told.offsets(),
        upserts,
        open_keys: BTreeSet::new(),
        is_lost,
    };
    tail.read(source, &mut read)?;
    let is_lost = tail.is_lost || !tail.open_keys.is_empty();
    Ok(is_lost.then_some(Rollback::To(ends, told.complete_at_ms)))
}

/// By partition, the offset behind the highest in any data file.
fn ends_of_files(stored: Stored<'_>, shredder: &Shredder) -> TableResult<Offsets> {
    let ([_, partition, _], offset) = (shredder.key_columns(), shredder.offset_column());
    let mut ends = Offsets::new();
    for file in stored.table.files().filter(|it| it.is_data()) {
        let reader = stored.get_columns(file, &[partition, offset])?;
        let numbers = |group, id| {
            (reader.numbers(group, id)).map_err(|why| TableError::unusable(&file.file_path, why))
        };
        for group in 0..reader.groups() {
            let rows = numbers(group, partition)?.into_iter();
            for (index, offset) in rows.zip(numbers(group, offset)?) {
                let end = ends.entry(index.try_into().unwrap_or(-1)).or_insert(0);
                *end = offset.saturating_add(1).max(*end);
            }
        }
    }
    Ok(ends)
}

impl Tail<'_, '_> {
    fn read(&mut self, source: &mut Source<'_>, read: &mut Progress) -> TableResult<()> {
        loop {
            let is_wanted = |it: &i32| self.wants(*it, read.position(*it).offset, read);
            if !self.offsets.keys().any(is_wanted) {
                return Ok(());
            }
            let before = read.offsets();
            let trouble = source.poll(read, FETCH_BYTES, self)?;
            if !self.is_lost && read.offsets() == before {
                // A log that ends before the table does is for the session to find.
                let unread = || TableError::Cluster("a leader has sent no records".to_owned());
                return match source.lag(read) == 0 && source.was_answered() {
                    true => Ok(()),
                    false => Err(trouble.unwrap_or_else(unread)),
                };
            }
        }
    }
}

impl Consumer for Tail<'_, '_> {
    fn fetched(&mut self) {
        if let Some(upserts) = &mut self.upserts {
            upserts.schemas.refresh();
        }
    }

    fn has_rows(&self) -> bool {
        false
    }

    fn wants(&self, partition: i32, offset: i64, _progress: &Progress) -> bool {
        !self.is_lost && (self.offsets.get(&partition)).is_some_and(|end| offset < *end)
    }

    fn take(
        &mut self,
        client: &mut Client,
        partition: i32,
        record: &RecordView<'_>,
        _progress: &Progress,
    ) -> TableResult<()> {
        let found = match &mut self.upserts {
            Some(it) => it.find(client, partition, record, None)?,
            None => None,
        };
        let Some((key, found)) = record.key.zip(found) else {
            self.is_lost = true;
            return Ok(());
        };
        // A row from another partition may be the newer one.
        match found.has_moved() || (record.value.is_none() && !found.has_row()) {
            true => self.open_keys.remove(key),
            false => self.open_keys.insert(key.to_vec()),
        };
        self.is_lost |= self.open_keys.len() > MAX_OPEN_KEYS;
        Ok(())
    }
}
