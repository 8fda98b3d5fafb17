//! The reply to ElectLeaders waits until the leaders have handed over: its caller expects the new ones.

use chronik_model::{ErrorCode, TopicPartition};

use super::Controller;
use super::requests::{SPREAD_MS, Waiting};
use crate::image::MetadataImage;
use crate::request::{ControllerReply, ControllerRequest, RequestError};

/// A request for preferred leaders, of which some do not lead yet.
#[derive(Debug)]
pub(super) struct Election {
    pub(super) ticket: u64,
    partitions: Vec<TopicPartition>,
    /// For each partition.
    results: Vec<Result<(), RequestError>>,
}

impl Election {
    /// That of a request which has just been decided, if its reply has to wait.
    pub(super) fn under_way(
        ticket: u64,
        request: &ControllerRequest,
        reply: &ControllerReply,
        image: &MetadataImage,
    ) -> Option<Self> {
        let (ControllerRequest::ElectLeaders(request), ControllerReply::Partitions(results)) =
            (request, reply)
        else {
            return None;
        };
        let election = Self {
            ticket,
            partitions: request.partitions.clone(),
            results: results.clone(),
        };
        (!request.is_unclean && election.is_under_way(image)).then_some(election)
    }

    fn is_under_way(&self, image: &MetadataImage) -> bool {
        let all = self.partitions.iter().zip(&self.results);
        let mut states =
            all.filter_map(|(it, result)| image.partition(*it).filter(|_| result.is_ok()));
        states.any(|state| state.successor.is_some())
    }

    fn into_reply(mut self, image: &MetadataImage) -> ControllerReply {
        for (partition, result) in self.partitions.iter().zip(&mut self.results) {
            let state = image.partition(*partition).filter(|_| result.is_ok());
            if state.is_some_and(|it| it.leader.as_ref() != it.replicas.first()) {
                *result = Err(RequestError::new(
                    ErrorCode::PreferredLeaderNotAvailable,
                    "the preferred replica has failed before it had all records",
                ));
            }
        }
        ControllerReply::Partitions(self.results)
    }
}

impl Controller {
    /// The replies of elections that are decided wait for their entries, like any other.
    pub(super) fn end_elections(&mut self) {
        let Some(active) = &mut self.active else {
            return;
        };
        let image = &active.pending;
        let ended = active
            .elections
            .extract_if(.., |it| !it.is_under_way(image));
        active.waiting.extend(ended.map(|election| Waiting {
            offset: image.offset(),
            spread_until: self.now.plus_ms(SPREAD_MS),
            ticket: election.ticket,
            reply: election.into_reply(image),
        }));
    }
}
