//! A new writer of an upsert table reads the keys of the last records again, to know which of them are in order.
//!
//! The table's files would not do: they have nothing of tombstones.

use chronik_client::Client;
use chronik_model::batch::RecordView;
use chronik_table::{Position, Progress, TableError, TableResult};

use crate::source::Consumer;
use crate::{Source, Upserts};

struct Recall<'a, 'b> {
    upserts: &'a mut Upserts<'b>,
    /// The table's.
    committed: &'a Progress,
}

/// Tells `upserts` of the records from [`Progress::unordered`] up to the table's offsets.
pub(crate) fn recall(
    source: &mut Source<'_>,
    upserts: &mut Upserts<'_>,
    committed: &Progress,
    fetch_bytes: usize,
) -> TableResult<()> {
    let mut again = committed.clone();
    let firsts = committed.unordered.iter();
    (again.partitions).extend(firsts.map(|(index, it)| (*index, Position::at(*it))));
    let mut recall = Recall { upserts, committed };
    while let Some(index) = (committed.unordered.keys())
        .find(|it| recall.wants(**it, again.position(**it).offset, &again))
    {
        let before = again.offsets();
        if let Some(trouble) = source.poll(&mut again, fetch_bytes, &mut recall)? {
            return Err(trouble);
        }
        if again.offsets() == before {
            let why = format!("partition {index} does not show the table's last records");
            return Err(match source.lag(&again) {
                0 if source.was_answered() => TableError::Truncated(*index),
                _ => TableError::Cluster(why),
            });
        }
    }
    // They were read in the round before the first of this writer.
    recall.upserts.keys.end_round();
    Ok(())
}

impl Consumer for Recall<'_, '_> {
    fn fetched(&mut self) {
        self.upserts.schemas.refresh();
    }

    fn has_rows(&self) -> bool {
        false
    }

    fn wants(&self, partition: i32, offset: i64, _progress: &Progress) -> bool {
        offset < self.committed.position(partition).offset
    }

    fn take(
        &mut self,
        client: &mut Client,
        partition: i32,
        record: &RecordView<'_>,
        _progress: &Progress,
    ) -> TableResult<()> {
        if let Some(found) = self.upserts.find(client, partition, record, None)? {
            self.upserts.keys.recall(found);
        }
        Ok(())
    }
}
