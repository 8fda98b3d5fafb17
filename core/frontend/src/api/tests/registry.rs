//! The topic of the schema registry.

use std::sync::Arc;

use bytes::Bytes;
use chronik_model::batch::{BatchBuilder, BatchSpec};
use chronik_model::{ErrorCode, LeaderEpoch, Offset};
use chronik_protocol::ApiKey;
use chronik_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use chronik_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use chronik_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, CreatePartitionsRequest, CreatePartitionsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, TopicName,
    alter_configs_request,
};
use chronik_protocol::own::registry::{Append, End, EndAnswer, Field, RegistryRequest};

use super::{Cluster, Outcome, handle};

const REFUSED: i16 = ErrorCode::PolicyViolation.code();
const COMPACT: &[(&str, &str)] = &[("cleanup.policy", "compact")];

fn alter(
    cluster: &mut Cluster,
    topic: &'static str,
    change: (i8, &'static str, &'static str),
) -> i16 {
    let config = AlterableConfig::default()
        .with_config_operation(change.0)
        .with_name(change.1.into())
        .with_value(Some(change.2.into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(topic.into())
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let answer: IncrementalAlterConfigsResponse =
        cluster.call(ApiKey::IncrementalAlterConfigs, 1, &request);
    answer.responses[0].error_code
}

#[test]
fn the_topic_keeps_its_compaction_and_its_one_partition() {
    let mut cluster = Cluster::new(&[]);
    cluster.create("_schemas", &[1], COMPACT);
    cluster.create("other", &[1], COMPACT);
    for (change, code) in [
        ((0, "cleanup.policy", "delete"), REFUSED),
        ((0, "cleanup.policy", "compact,delete"), REFUSED),
        ((1, "cleanup.policy", ""), REFUSED),
        ((2, "cleanup.policy", "delete"), REFUSED),
        ((3, "cleanup.policy", "compact"), REFUSED),
        ((0, "cleanup.policy", "compact"), 0),
        ((0, "segment.ms", "1000"), 0),
    ] {
        assert_eq!(alter(&mut cluster, "_schemas", change), code, "{change:?}");
    }
    assert_eq!(
        alter(&mut cluster, "other", (0, "cleanup.policy", "delete")),
        0
    );

    let nothing = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name("_schemas".into());
    let request = AlterConfigsRequest::default().with_resources(vec![nothing]);
    let answer: AlterConfigsResponse = cluster.call(ApiKey::AlterConfigs, 2, &request);
    assert_eq!(answer.responses[0].error_code, REFUSED);

    let more = CreatePartitionsTopic::default()
        .with_name(TopicName("_schemas".into()))
        .with_count(2)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![more]);
    let answer: CreatePartitionsResponse = cluster.call(ApiKey::CreatePartitions, 3, &request);
    assert_eq!(answer.results[0].error_code, REFUSED);
}

#[test]
fn only_a_sound_batch_reaches_the_log() {
    let mut cluster = Cluster::new(&[]);
    let at = End {
        topic_id: cluster.create("_schemas", &[1], COMPACT),
        leader_epoch: LeaderEpoch(0),
        offset: Offset::ZERO,
    };
    let refusal = |batch: &[u8]| {
        let batch = Bytes::copy_from_slice(batch);
        let body = RegistryRequest::Append(Append { at, batch }).encode();
        let outcome = handle(&cluster.view, &cluster.identity, ApiKey::Registry, 0, &body);
        let Outcome::Reply(frame) = outcome else {
            return None;
        };
        EndAnswer::decode(&frame.slice(8..)).unwrap().err()
    };
    let batch = |key| {
        let mut builder = BatchBuilder::new(BatchSpec::default());
        builder.append(1, key, None, &[]).unwrap();
        builder.finish().unwrap()
    };
    let sound = batch(Some(b"key"));
    assert_eq!(refusal(&sound), None);
    for wrong in [&[], &sound[..65], &sound.repeat(2), &batch(None)[..]] {
        assert_eq!(refusal(wrong), Some(ErrorCode::InvalidRecord));
    }
    assert_eq!(refusal(&vec![0; 2 << 20]), Some(ErrorCode::MessageTooLarge));
}

chronik_model::killed_by!(
    AbsenceNotConfirmed,
    a_node_whose_metadata_lags_does_not_say_that_there_is_no_topic
);

#[test]
fn a_node_whose_metadata_lags_does_not_say_that_there_is_no_topic() {
    let mut cluster = Cluster::new(&[]);
    let old = Arc::clone(&cluster.view);
    let end = |cluster: &mut Cluster| {
        let body = RegistryRequest::End.encode();
        let outcome = handle(&old, &cluster.identity, ApiKey::Registry, 0, &body);
        EndAnswer::decode(&cluster.finish(outcome).unwrap().slice(8..)).unwrap()
    };
    assert_eq!(end(&mut cluster), Err(ErrorCode::UnknownTopicOrPartition));
    cluster.create("_schemas", &[2], COMPACT);
    assert_eq!(end(&mut cluster), Err(ErrorCode::LeaderNotAvailable));
}
