//! What clients are told while brokers or the controller are away.

use chronik_controller::ControllerReply;
use chronik_model::ErrorCode;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::metadata_request::MetadataRequestTopic;
use chronik_protocol::messages::{MetadataRequest, MetadataResponse};

use super::{Cluster, name};
use crate::error_code::refusal;

fn metadata(cluster: &mut Cluster, version: i16) -> MetadataResponse {
    let topic = MetadataRequestTopic::default().with_name(Some(name("t")));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    cluster.call(ApiKey::Metadata, version, &request)
}

#[test]
fn a_topic_that_can_be_created_later_is_asked_for_again() {
    let check = |replicas, reply: &ControllerReply, expected: ErrorCode| {
        let mut cluster = Cluster::new(&[("default.replication.factor", replicas)]);
        cluster.canned = Some(reply.clone());
        assert_eq!(
            metadata(&mut cluster, 12).topics[0].error_code,
            expected.code()
        );
    };
    let too_few = refusal(ErrorCode::InvalidReplicationFactor, "one broker is live");
    let too_few = ControllerReply::CreateTopics(vec![("t".to_owned(), Err(too_few))]);
    check("2", &too_few, ErrorCode::LeaderNotAvailable);
    check("3", &too_few, ErrorCode::InvalidReplicationFactor);
    check(
        "2",
        &ControllerReply::NotController { leader: None },
        ErrorCode::LeaderNotAvailable,
    );
}
