//! The way on which a batch has come: from which rack, and whether other nodes have its records already.

use bytes::Bytes;
use chronik_messages::{Acks, ProducePart, Ticket};
use chronik_model::batch::{BatchHeader, HEADER_BYTES};
use chronik_model::compression::Decompressor;
use chronik_model::staging::{RackBytes, Staged};
use chronik_model::{ErrorCode, Mono, TopicPartition};
use chronik_protocol::produce::ProducePartition;
use chronik_protocol::staging::Stub;

use super::check::TopicChecks;
use super::slot::PartResult;
use crate::racks::Racks;
use crate::staging::StagedParts;
use crate::{Connection, Environment};

/// The request in hand, as far as that goes.
pub(super) struct Source<'a> {
    pub(super) now: Mono,
    pub(super) env: &'a Environment,
    pub(super) connection: &'a Connection,
    pub(super) staged: &'a StagedParts,
    pub(super) racks: &'a mut Racks,
}

impl Source<'_> {
    /// [`TopicChecks::check`] for the batch, which is joined first if a tunnel has brought a stub (rule Z9).
    #[inline]
    pub(super) fn check(
        &mut self,
        checks: &TopicChecks<'_>,
        (ticket, acks): (Ticket, Acks),
        asked: ProducePartition,
        scratch: &mut Decompressor,
    ) -> Result<ProducePart, PartResult> {
        if self.connection.is_introduced || self.staged.get(ticket.part as usize).is_some() {
            return self.check_staged(checks, (ticket, acks), asked, scratch);
        }
        let bytes = asked.records.as_ref().map_or(0, Bytes::len);
        self.count(checks, (bytes, bytes));
        checks.check(ticket, acks, asked, scratch)
    }

    #[inline]
    fn count(&mut self, checks: &TopicChecks<'_>, bytes: (usize, usize)) {
        let kind = (checks.topic_id(), RackBytes::Produced);
        (self.racks).count_batch(self.now, self.connection.origin, kind, bytes);
    }

    #[cold]
    fn check_staged(
        &mut self,
        checks: &TopicChecks<'_>,
        (ticket, acks): (Ticket, Acks),
        mut asked: ProducePartition,
        scratch: &mut Decompressor,
    ) -> Result<ProducePart, PartResult> {
        let topic_id = checks.topic_id();
        let records = asked.records.get_or_insert_default();
        let sent_bytes = records.len();
        let mut staged = self.staged.get(ticket.part as usize).cloned();
        if self.connection.is_introduced && Stub::begins(records) {
            let partition = asked.index;
            let joined = self.join(
                TopicPartition {
                    topic_id,
                    partition,
                },
                records,
            );
            staged = Some(joined.map_err(PartResult::Failed)?);
        }
        self.count(checks, (records.len(), sent_bytes));
        let Some(staged) = staged else {
            return checks.check(ticket, acks, asked, scratch);
        };
        let codec = BatchHeader::parse(records)
            .ok()
            .and_then(|it| it.compression().ok());
        let mut part = checks.check(ticket, acks, asked, scratch)?;
        // The topic may have got another codec since the request was held.
        part.staged = (part.header.compression().ok() == codec).then(|| Box::new(staged));
        Ok(part)
    }

    /// Makes a whole batch of a stub.
    ///
    /// # Errors
    /// This node lacks the records. The code promises that nothing was appended, so the producer sends them again.
    fn join(&self, partition: TopicPartition, bytes: &mut Bytes) -> Result<Staged, ErrorCode> {
        let stub = Stub::decode(bytes).ok_or(ErrorCode::CorruptMessage)?;
        *bytes = stub.batch;
        if bytes.len() == HEADER_BYTES {
            let records = (self.env.config.memory.loaded()).take(stub.reference, partition);
            let records = records.ok_or(ErrorCode::NotEnoughReplicas)?;
            *bytes = [&bytes[..], &records].concat().into();
        }
        Ok(Staged {
            reference: stub.reference,
            holders: stub.holders,
            until: self.now.plus_ms(Staged::USABLE_MS),
        })
    }
}
