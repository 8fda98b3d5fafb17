//! Offsets of topics that the client may not describe: an error where it names them, and left out where it asks for all.

use chronik_coordinator::GroupRequest;
use chronik_messages::Permissions;
use chronik_model::ErrorCode;
use chronik_model::rights::Operation::Describe;
use chronik_security::authorizer::Resource;

use super::{Found, NO_EPOCH, NO_OFFSET, found};
use crate::api::Context;
use crate::api::groups::Question;

/// What the client gets to see of one group.
pub(super) struct Sight {
    permissions: Permissions,
    names_topics: bool,
}

impl Sight {
    /// The audit log hears of named topics here.
    pub(super) fn of(
        context: &Context<'_>,
        permissions: &Permissions,
        question: &Question,
    ) -> Self {
        let Ok(GroupRequest::FetchOffsets(fetch)) = &question.1 else {
            panic!("OffsetFetch asks for offsets");
        };
        for (name, _) in fetch.topics.iter().flatten() {
            context.allows(Describe, Resource::topic(name));
        }
        Self {
            permissions: permissions.clone(),
            names_topics: fetch.topics.is_some(),
        }
    }

    pub(super) fn of_each(context: &Context<'_>, questions: &[Question]) -> Vec<Self> {
        let permissions = context.permissions();
        let sight = |question| Self::of(context, &permissions, question);
        questions.iter().map(sight).collect()
    }

    pub(super) fn found(&self, answer: Result<Found, ErrorCode>) -> Found {
        let (error, mut topics) = found(answer);
        topics.retain_mut(|topic| {
            if self
                .permissions
                .has(Describe, Resource::topic(&topic.topic))
            {
                return true;
            }
            for hidden in &mut topic.partitions {
                (hidden.offset, hidden.leader_epoch) = (NO_OFFSET, NO_EPOCH);
                hidden.metadata.clear();
                hidden.error = ErrorCode::TopicAuthorizationFailed;
            }
            self.names_topics
        });
        (error, topics)
    }
}
