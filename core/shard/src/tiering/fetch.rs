//! Fetch over both tiers: which of them has an offset for this reader.

use chronik_messages::{ConnectionId, FetchPart, FetchedPart, FrontendId, Message, TierNews};
use chronik_model::{ErrorCode, Offset};
use chronik_tier::replica::{Source, source};

use super::Tiering;
use crate::ShardOutputs;
use crate::features::TierContext;
use crate::reads::{Round, client_of};
use crate::replicas::Replicas;

impl Tiering {
    /// Reads a partition of a tiered topic. `fetched` and `bound` are what the local log says.
    pub(crate) fn read(
        &mut self,
        round: &mut Round<'_>,
        part: &FetchPart,
        mut fetched: FetchedPart,
        bound: Offset,
        cx: &mut TierContext<'_>,
    ) {
        let (replicas, fetch) = (&*cx.replicas, round.fetch);
        let found = replicas.readable(part.partition);
        if let Some(((slot, epoch), heads)) = found.zip(replicas.heads(part.partition)) {
            let (log, head) = (replicas.held_log(slot), heads.committed);
            let led = replicas.partition_of(slot).zip(fetch.replica);
            if led.is_some_and(|(led, (node_id, _))| led.replica.is_followed_by(node_id)) {
                self.offer_base(replicas, log, heads, part, &mut fetched);
            } else if fetched.error.is_none() && fetched.diverging.is_none() {
                // This log may not know yet what is committed, or lack a marker that an unclean election has lost.
                let is_undecided = (bound..head.all.end).contains(&part.offset);
                fetched.high_watermark = fetched.high_watermark.max(head.end());
                fetched.last_stable = fetched.last_stable.max(head.end());
                match source(&head, log.local_start, part.offset) {
                    _ if fetched.preferred_replica.is_some() => {}
                    Source::Deleted => {
                        fetched.error = ErrorCode::OffsetOutOfRange;
                        fetched.log_start = head.start;
                    }
                    Source::Local if !is_undecided => {}
                    // The offset is in neither tier.
                    Source::Bucket if part.offset >= head.all.end => {
                        fetched.error = ErrorCode::KafkaStorageError;
                    }
                    Source::Bucket if !replicas.has_bucket() => {
                        fetched.error = ErrorCode::KafkaStorageError;
                        self.warn(round.now, &super::no_bucket(), cx.out);
                    }
                    Source::Local if !replicas.has_bucket() => {}
                    Source::Bucket | Source::Local => {
                        return round.read_bucket(cx.config.id, (head, epoch), part, fetched);
                    }
                }
            }
        } else if let Some((slot, _)) = found.filter(|_| fetched.error.is_none()) {
            // A disk may have evicted records under heads that are gone. The first new head deletes them.
            if part.offset < replicas.held_log(slot).local_start && fetched.diverging.is_none() {
                fetched.error = ErrorCode::KafkaStorageError;
            }
        }
        cx.reads.read(cx.replicas, round, part, fetched, bound);
    }

    /// A connection is closed, for which the remote machine may keep blocks.
    pub(crate) fn end_session(
        &self,
        replicas: &Replicas,
        frontend: FrontendId,
        connection: ConnectionId,
        out: &mut ShardOutputs,
    ) {
        let view = replicas.try_view();
        if !self.partitions.is_empty() || view.is_some_and(|it| it.image.has_attachments()) {
            let news = TierNews::Forget(client_of(frontend, connection));
            out.messages.push(Message::Tier(news));
        }
    }
}
