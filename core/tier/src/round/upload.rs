//! Copying the local log to the bucket, in objects that ignore segments. Each begins where the one before it ends.

use bytes::Bytes;
use chronik_model::tier::Head;
use chronik_model::{Offset, mutant};

use super::{Draft, Turn};
use crate::ask::{Ask, Batches, Reply};
use crate::job::Failure;
use crate::manifest::{AbortedList, Entry, Survey};
use crate::name::Kind;

impl Turn<'_> {
    pub(super) fn wants_upload(&self, head: &Head) -> bool {
        let (local, settings) = (&self.facts.local, &self.facts.settings);
        let is_full = local.waiting_bytes >= settings.limits.object_bytes;
        settings.copies && head.end() < local.stable_end && (is_full || self.uploads_all(head))
    }

    /// Adds the new objects to `draft`.
    pub(super) async fn upload(&mut self, draft: &mut Draft) -> Result<(), Failure> {
        let last = draft.head;
        if !self.wants_upload(&last) {
            return Ok(());
        }
        let result = self.upload_objects(draft).await;
        if self.is_first_of_compacted(&last) {
            // Another leader could add a range in which its own compaction has dropped the tombstones of these values.
            if result.is_ok() {
                draft.head.exclusive_end = draft.head.all.end;
            } else {
                self.memory.writer.has_littered |= !draft.edit.entries.is_empty();
                draft.edit.entries.clear();
                draft.head = last;
            }
        }
        result
    }

    async fn upload_objects(&mut self, draft: &mut Draft) -> Result<(), Failure> {
        let (limits, stable_end) = (self.facts.settings.limits, self.facts.local.stable_end);
        let (is_unlimited, all) = (
            self.is_first_of_compacted(&draft.head),
            self.uploads_all(&draft.head),
        );
        let mut waiting_bytes = self.facts.local.waiting_bytes;
        let mut from = draft.head.end();
        if let Some(small) = self.small_last_object(draft).await? {
            from = small.span.first;
            waiting_bytes += small.span.bytes;
        }
        let mut count = 0;
        while from < stable_end && (all || waiting_bytes >= limits.object_bytes) {
            if count == limits.objects && !is_unlimited {
                self.report.has_more = true;
                return Ok(());
            }
            let Some((batches, survey)) = self.read_local(from, &draft.head).await? else {
                break;
            };
            if survey.span.end <= draft.head.all.end {
                // The next batch does not fit beside the small object, which therefore stays.
                from = draft.head.all.end;
                continue;
            }
            let last = survey.last;
            let entry = self.write_object(batches, survey).await?;
            (from, count) = (entry.span.end, count + 1);
            waiting_bytes = waiting_bytes.saturating_sub(entry.span.bytes);
            draft.head.all.end = from;
            (draft.head.last_epoch, draft.head.last_checksum) = (last.leader_epoch(), last.crc());
            draft.edit.entries.push(entry);
        }
        if count > 0 {
            draft.head.uploaded_ms = self.facts.wall_ms;
        }
        Ok(())
    }

    /// The batches of the next object, checked.
    async fn read_local(
        &self,
        from: Offset,
        head: &Head,
    ) -> Result<Option<(Batches, Survey)>, Failure> {
        let (local, limits) = (&self.facts.local, self.facts.settings.limits);
        let wrong =
            |why: String| Failure::Host(format!("offset {from} can not be uploaded: {why}"));
        if local.start > from {
            return Err(wrong(format!("the local log starts at {}", local.start)));
        }
        let bound = local.stable_end
            + if mutant!(UploadsUnstable) {
                i64::MAX
            } else {
                0
            };
        let read = Ask::Read {
            offsets: from..bound,
            max_bytes: limits.object_bytes,
        };
        let Reply::Batches(batches) = self.io.ask(read).await? else {
            panic!("the host answers with batches");
        };
        if batches.bytes.is_empty() {
            return Ok(None);
        }
        let survey = Survey::of(&batches.bytes, limits.block_bytes, self.facts.wall_ms);
        let mut survey = survey.map_err(wrong)?;
        // Only the log start may lie inside a batch.
        let overlaps = survey.span.first < from && from != head.start;
        if overlaps || survey.first.next_offset() <= from || survey.span.end > bound {
            let (first, end) = (survey.span.first, survey.span.end);
            return Err(wrong(format!("the local log gives {first} to {end}")));
        }
        // It never reaches back into objects that are dropped with this commit.
        let lowest = if head.has_records() {
            from
        } else {
            head.all.end
        };
        survey.span.first = survey.span.first.min(from).max(lowest);
        Ok(Some((batches, survey)))
    }

    /// Writes a `log` object, and the list of its aborted transactions if it has any.
    pub(super) async fn write_object(
        &mut self,
        batches: Batches,
        survey: Survey,
    ) -> Result<Entry, Failure> {
        let (io, writer, first) = (&self.io, &mut self.memory.writer, survey.span.first);
        let bytes: &Bytes = &batches.bytes;
        let id = writer.put(io, Kind::Log, first, bytes).await?;
        self.report.written_bytes += survey.span.bytes;
        let list = AbortedList::within(batches.aborted, bytes);
        let mut aborted = None;
        if !list.0.0.is_empty() {
            aborted = Some(writer.seal(io, Kind::Aborted, first, &list).await?);
        }
        Ok(Entry {
            id,
            span: survey.span,
            blocks: survey.blocks,
            aborted,
        })
    }

    /// The last object, if it is small and the local log has the same batches.
    async fn small_last_object(&self, draft: &mut Draft) -> Result<Option<Entry>, Failure> {
        let head = &draft.head;
        if !head.has_records() || self.memory.compactor.is_at_work() {
            return Ok(None);
        }
        let lowest = (self.facts.local.start)
            .max(head.exclusive_end)
            .max(head.start);
        let small_bytes = u64::from(self.facts.settings.limits.block_bytes);
        let last = draft.tree.find(head.all.end - 1).await?;
        Ok(last.filter(|it| it.span.bytes < small_bytes && it.span.first >= lowest))
    }

    /// Whether records that fill no object go too.
    fn uploads_all(&self, head: &Head) -> bool {
        // A clock that was set back does not hold uploads up.
        let waited_ms = self.facts.wall_ms.abs_diff(head.uploaded_ms);
        self.facts.local.is_urgent
            || waited_ms >= self.facts.settings.upload_ms.unsigned_abs()
            || self.is_first_of_compacted(head)
    }

    const fn is_first_of_compacted(&self, head: &Head) -> bool {
        self.facts.local.is_compacted && head.root.is_none()
    }
}
