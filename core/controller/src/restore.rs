//! Topics that come from a backup: they are created closed, filled by their leaders, and opened.

use chronik_model::rng::Rng;
use chronik_model::{ErrorCode, LeaderEpoch, TopicId, fields};

use crate::codec::metadata;
use crate::controller::{Context, Outcome};
use crate::record::MetadataRecord;
use crate::replica_room::ReplicaRoom;
use crate::request::{ControllerReply, CreateTopics, RequestError};
use crate::topics_create::create_topics;

/// Leader epochs of a backup lie below this one, so that those of the topic have room to rise.
const MAX_EPOCH: i32 = i32::MAX / 2;

/// What a topic keeps of its restore, for as long as it exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Restore {
    /// Names the snapshot and the topic in it.
    pub origin: [u8; 16],
    /// Restored batches have this leader epoch or a lower one. All later batches have a higher one.
    pub newest_epoch: LeaderEpoch,
    /// Whether clients may use the topic.
    pub is_finished: bool,
}

fields! { metadata: struct Restore { origin, newest_epoch, is_finished } }

/// Creates topics as CreateTopics does, but with leader epochs above those of the backup.
pub(crate) fn begin(
    context: &Context<'_>,
    rng: &mut Rng,
    request: &CreateTopics,
    restore: Restore,
) -> Outcome {
    if !(-1..MAX_EPOCH).contains(&restore.newest_epoch.0) {
        let message = format!("{} is no leader epoch", restore.newest_epoch.0);
        let error = RequestError::new(ErrorCode::InvalidRequest, message);
        let topics = request.topics.iter();
        let results = topics.map(|topic| (topic.name.clone(), Err(error.clone())));
        return Outcome::unchanged(ControllerReply::CreateTopics(results.collect()));
    }
    let first_epoch = LeaderEpoch(restore.newest_epoch.0 + 1);
    let mut outcome = create_topics(context, rng, request, ReplicaRoom::UNLIMITED);
    let mut more = Vec::new();
    for record in &mut outcome.records {
        if let MetadataRecord::PartitionCreated(partition) = record {
            partition.state.leader_epoch = partition.state.leader_epoch.max(first_epoch);
        } else if let MetadataRecord::TopicCreated { topic_id, .. } = *record {
            more.push(MetadataRecord::TopicRestored { topic_id, restore });
            // Partitions that are added later must not write under a restored epoch either.
            more.push(MetadataRecord::EpochRetired(first_epoch));
        }
    }
    outcome.records.extend(more);
    outcome
}

/// Opens all of the topics, or none if one of them is not of a restore.
pub(crate) fn finish(context: &Context<'_>, topics: &[TopicId]) -> Outcome {
    let restore_of = |topic_id: &TopicId| {
        let topic = context.image.topic(*topic_id);
        topic.and_then(|topic| topic.restore).ok_or_else(|| {
            let message = format!("no restore has made a topic with the id {topic_id}");
            RequestError::new(ErrorCode::UnknownTopicId, message)
        })
    };
    let restores: Vec<_> = topics.iter().map(restore_of).collect();
    let mut records = Vec::new();
    if restores.iter().all(Result::is_ok) {
        for (topic_id, restore) in topics.iter().zip(restores.iter().flatten()) {
            records.extend(
                (!restore.is_finished).then_some(MetadataRecord::TopicRestored {
                    topic_id: *topic_id,
                    restore: Restore {
                        is_finished: true,
                        ..*restore
                    },
                }),
            );
        }
    }
    let results = restores.into_iter().map(|restore| restore.map(drop));
    Outcome {
        records,
        reply: ControllerReply::Partitions(results.collect()),
    }
}
