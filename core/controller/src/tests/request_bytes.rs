//! Bytes of requests and replies between nodes.

use chronik_model::{BrokerEpoch, ErrorCode, NodeId, PartitionIndex, ProducerId, TopicId};

use super::{register, topic};
use crate::{
    AllocateProducerIds, AlterConfigs, ConfigChange, ConfigOp, ConfigResource, ControllerReply,
    ControllerRequest, CreatePartitions, CreateTopics, CreatedTopic, DecodeError, DeleteTopics,
    DeletedTopic, DirectoryId, Endpoint, IncarnationId, NewPartitions, NewTopic, ProducerIdBlock,
    RegisterBroker, RequestError, ResourceChanges, TopicRef,
};

fn requests() -> Vec<ControllerRequest> {
    let endpoint = |port| Endpoint {
        listener: "L".into(),
        host: "h".into(),
        port,
    };
    let assigned = NewTopic {
        assignments: vec![
            (PartitionIndex(0), vec![NodeId(1), NodeId(2)]),
            (PartitionIndex(1), vec![]),
        ],
        configs: vec![("k".into(), Some("v".into())), ("k2".into(), None)],
        ..topic("b", -1, -1)
    };
    let more = |assignments| NewPartitions {
        name: "t".into(),
        new_total: 5,
        assignments,
    };
    vec![
        register(3, 4),
        ControllerRequest::RegisterBroker(RegisterBroker {
            node_id: NodeId(1),
            cluster_id: "c".into(),
            incarnation: IncarnationId([2; 16]),
            endpoints: vec![endpoint(1), endpoint(u16::MAX)],
            rack: Some("r".into()),
            directory: Some(DirectoryId([3; 16])),
            stopped_epoch: Some(BrokerEpoch(5)),
        }),
        ControllerRequest::CreateTopics(CreateTopics {
            topics: vec![topic("a", 3, 2), assigned],
            validate_only: true,
        }),
        ControllerRequest::DeleteTopics(DeleteTopics {
            topics: vec![TopicRef::Name("t".into()), TopicRef::Id(TopicId([7; 16]))],
        }),
        ControllerRequest::CreatePartitions(CreatePartitions {
            topics: vec![
                more(None),
                more(Some(vec![])),
                more(Some(vec![vec![NodeId(1)], vec![]])),
            ],
            validate_only: true,
        }),
        alter_configs(true, false),
        alter_configs(false, true),
        ControllerRequest::AllocateProducerIds(AllocateProducerIds {
            node_id: NodeId(1),
            count: 1000,
        }),
    ]
}

fn alter_configs(incremental: bool, validate_only: bool) -> ControllerRequest {
    let change = |op, value: Option<&str>| ConfigChange {
        key: "k".into(),
        op,
        value: value.map(Into::into),
    };
    let changes = vec![
        change(ConfigOp::Set, Some("v")),
        change(ConfigOp::Delete, None),
        change(ConfigOp::Append, Some("")),
        change(ConfigOp::Subtract, Some("w")),
    ];
    let resources = resources().into_iter().map(|resource| ResourceChanges {
        resource,
        changes: changes.clone(),
    });
    ControllerRequest::AlterConfigs(AlterConfigs {
        origin: crate::ChangeOrigin {
            user: incremental.then(|| "User:anna".into()),
            reverts: incremental.then_some(7),
        },
        resources: resources.collect(),
        incremental,
        validate_only,
    })
}

fn resources() -> [ConfigResource; 4] {
    [
        ConfigResource::Topic("t".into()),
        ConfigResource::Broker(Some(NodeId(-1))),
        ConfigResource::Broker(None),
        ConfigResource::Group("g".into()),
    ]
}

fn replies() -> Vec<ControllerReply> {
    let error = || RequestError::new(ErrorCode::UnknownServerError, "why");
    let topic_id = TopicId([7; 16]);
    let created = CreatedTopic {
        topic_id,
        partitions: 3,
        replication_factor: 2,
    };
    let deleted = DeletedTopic {
        name: "t".into(),
        topic_id,
    };
    let block = ProducerIdBlock {
        first: ProducerId(1 << 40),
        count: 1000,
    };
    let configs = resources().map(|resource| (resource, Ok(())));
    vec![
        ControllerReply::RegisterBroker(Ok(BrokerEpoch(1 << 40))),
        ControllerReply::RegisterBroker(Err(error())),
        ControllerReply::CreateTopics(vec![("t".into(), Ok(created)), ("".into(), Err(error()))]),
        ControllerReply::DeleteTopics(vec![
            (TopicRef::Name("t".into()), Ok(deleted)),
            (TopicRef::Id(topic_id), Err(error())),
        ]),
        ControllerReply::CreatePartitions(vec![("t".into(), Ok(())), ("u".into(), Err(error()))]),
        ControllerReply::AlterConfigs(configs.into()),
        ControllerReply::AlterConfigs(vec![(ConfigResource::Broker(None), Err(error()))]),
        ControllerReply::AllocateProducerIds(Ok(block)),
        ControllerReply::AllocateProducerIds(Err(error())),
        ControllerReply::NotController { leader: None },
        ControllerReply::NotController {
            leader: Some(NodeId(2)),
        },
        ControllerReply::Overloaded,
        ControllerReply::TooLarge,
    ]
}

/// Only all of the bytes, and nothing behind them, are the value.
fn check<T: PartialEq + std::fmt::Debug>(
    value: &T,
    bytes: &[u8],
    decode: impl Fn(&[u8]) -> Result<T, DecodeError>,
) {
    assert_eq!(decode(bytes).as_ref(), Ok(value));
    for end in 0..bytes.len() {
        let cut = decode(&bytes[..end]);
        assert_eq!(cut, Err(DecodeError::Truncated), "{end} bytes of {value:?}");
    }
    let longer = [bytes, &[0]].concat();
    assert_eq!(decode(&longer), Err(DecodeError::TrailingBytes(1)));
}

#[test]
fn requests_survive_their_bytes() {
    for request in requests() {
        check(&request, &request.encode(), ControllerRequest::decode);
    }
}

#[test]
fn replies_survive_their_bytes() {
    for reply in replies() {
        check(&reply, &reply.encode(), ControllerReply::decode);
    }
}

#[test]
fn the_bytes_of_requests_and_replies_stay_as_they_are() {
    let request = ControllerRequest::AllocateProducerIds(AllocateProducerIds {
        node_id: NodeId(2),
        count: 1000,
    });
    assert_eq!(&request.encode()[..], [1, 6, 2, 0, 0, 0, 0xE8, 3, 0, 0]);
    let error = RequestError::new(ErrorCode::TopicAlreadyExists, "x");
    let reply = ControllerReply::CreatePartitions(vec![("t".into(), Err(error))]);
    let expected = [
        1, 4, 1, 0, 0, 0, 1, 0, 0, 0, b't', 1, 36, 0, 1, 0, 0, 0, b'x',
    ];
    assert_eq!(&reply.encode()[..], expected);
}

#[test]
fn unknown_numbers_are_refused() {
    let request = |bytes: &[u8], expected| {
        assert_eq!(ControllerRequest::decode(bytes), Err(expected), "{bytes:?}");
    };
    let reply = |bytes: &[u8], expected| {
        assert_eq!(ControllerReply::decode(bytes), Err(expected), "{bytes:?}");
    };
    let invalid = DecodeError::Invalid;
    request(&[2, 6], DecodeError::UnknownRequestFormat(2));
    request(&[1, 0], invalid("ControllerRequest"));
    request(&[1, 3, 1, 0, 0, 0, 9], invalid("TopicRef"));
    request(&[1, 5, 1, 0, 0, 0, 9], invalid("ConfigResource"));
    let change = [1, 5, 1, 0, 0, 0, 2, 1, 0, 0, 0, 0, 0, 0, 0, 9];
    request(&change, invalid("ConfigOp"));
    request(&[1, 2, 0, 0, 0, 0, 2], invalid("validate_only"));
    reply(&[2, 6], DecodeError::UnknownRequestFormat(2));
    reply(&[1, 0], invalid("ControllerReply"));
    reply(&[1, 1, 2], invalid("result"));
    reply(&[1, 1, 1, 0xFF, 0x7F], invalid("error code"));
    reply(&[1, 0x80, 2], invalid("leader"));
}

#[test]
fn a_count_beyond_the_bytes_is_refused() {
    let bytes = [1, 2, 255, 255, 255, 255, 0];
    assert_eq!(
        ControllerRequest::decode(&bytes),
        Err(DecodeError::Truncated)
    );
    assert_eq!(ControllerReply::decode(&bytes), Err(DecodeError::Truncated));
}
