//! The consumer group whose offsets say which dead letters are [taken](super::taken).

use chronik_client::{
    Client, ClientError, ClientResult, OrRefused, call_coordinator, check, committed_by_id,
};
use chronik_client_core::calls::{self, CommittedOffset, IfMissing, PartitionName};
use chronik_client_core::is_unknown_topic;
use chronik_model::{TopicId, TopicName};

use super::Part;
use crate::groups::TopicSelection;

/// Of one commit, which becomes one batch.
const COMMIT_BYTES: usize = 512 << 10;
/// Of the record for one offset, without its group, topic and metadata.
const OFFSET_BYTES: usize = 64;

/// That of one share group, in one topic of dead letters.
pub(super) struct TakenOffsets {
    group: String,
    topic: TopicName,
    partitions: Vec<(TopicId, PartitionName)>,
}

impl TakenOffsets {
    pub(super) fn of(
        client: &mut Client,
        share_group: &str,
        topic: &TopicName,
    ) -> ClientResult<Self> {
        let id = client.topic(topic, IfMissing::Fail)?.id;
        let names = TopicSelection::resolve(client, &[TopicSelection::whole(topic)])?;
        Ok(Self {
            group: format!("{share_group}.redrive"),
            topic: topic.clone(),
            partitions: Vec::from_iter(names.into_iter().map(|it| (id, it))),
        })
    }

    /// What earlier runs have taken.
    pub(super) fn stored(&self, client: &mut Client) -> ClientResult<Vec<CommittedOffset>> {
        let found = committed_by_id(client, &self.group, &self.partitions)?.committed();
        found.or_refused(format_args!("read the offsets of group {}", self.group))
    }

    /// Commits what is taken of these partitions.
    ///
    /// A commit that does not expire can not name an id, and another topic of the same name has other records at these offsets.
    /// So the topic is checked before the commit and after it, and a commit that came too late is taken back.
    pub(super) fn store(&self, client: &mut Client, parts: &[Part]) -> ClientResult<()> {
        if parts.is_empty() {
            return Ok(());
        }
        let what = &format!("store what is redriven in group {}", self.group);
        let mut offsets = Vec::from_iter(parts.iter().map(|it| CommittedOffset {
            topic: self.topic.to_string(),
            partition: it.index.0,
            offset: it.taken.first_left().0,
            metadata: it.taken.metadata(),
        }));
        if self.has_topic(client, what)? {
            let failed = self.commit(client, &offsets)?;
            if self.has_topic(client, what)? {
                return failed.into_iter().try_for_each(|it| check(it, None, what));
            }
            for it in &mut offsets {
                (it.offset, it.metadata) = (0, String::new());
            }
            self.commit(client, &offsets)?;
        }
        Err(ClientError::cannot(
            what,
            format!("topic {} was deleted", self.topic),
        ))
    }

    /// Whether the coordinator has the topic that was read.
    fn has_topic(&self, client: &mut Client, what: &str) -> ClientResult<bool> {
        let first = self.partitions.get(..1).unwrap_or_default();
        let found = committed_by_id(client, &self.group, first)?;
        (found.codes().into_iter()).try_for_each(|it| check(it, None, what))?;
        Ok(!found.partitions.is_empty())
    }

    /// Returns the error codes.
    fn commit(&self, client: &mut Client, offsets: &[CommittedOffset]) -> ClientResult<Vec<i16>> {
        let longest = offsets
            .iter()
            .map(|it| it.metadata.len())
            .max()
            .unwrap_or(0);
        let each_bytes = OFFSET_BYTES + self.group.len() + self.topic.as_str().len() + longest;
        // It does not wait for the next topic of this name.
        let awaited = |codes: &Vec<i16>| {
            Vec::from_iter(codes.iter().copied().filter(|it| !is_unknown_topic(*it)))
        };
        let mut failed = Vec::new();
        for some in offsets.chunks((COMMIT_BYTES / each_bytes).max(1)) {
            let call = calls::commit_offsets_for_good(&self.group, some);
            failed.extend(call_coordinator(client, &self.group, &call, awaited)?);
        }
        Ok(failed)
    }
}
