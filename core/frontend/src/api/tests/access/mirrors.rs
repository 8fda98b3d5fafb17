//! The steps of Mirror, Handover and Remote: their bytes, and the right that each needs.

use chronik_model::codec::field::Field;
use chronik_model::rights::Operation::{Alter, Describe};
use chronik_model::{Offset, ProducerEpoch, ProducerId};
use chronik_protocol::own::handover::*;
use chronik_protocol::own::mirror::{MirrorChange, MirrorRequest};
use chronik_protocol::own::remote::RemoteRequest;

use super::*;

const WRITER: Warrant = Warrant {
    version: 7,
    replaces: true,
};

fn handover(step: HandoverStep) -> HandoverRequest {
    let mirror = "m".to_owned();
    HandoverRequest { mirror, step }
}

fn groups() -> HandoverRequest {
    let offset = CopiedOffset {
        topic: "t".to_owned(),
        partition: 1,
        offset: Offset(9),
        metadata: "x".to_owned(),
    };
    handover(HandoverStep::Groups {
        writer: WRITER,
        topics: vec!["t".to_owned()],
        groups: vec![GroupCopy {
            group_id: "g".to_owned(),
            action: GroupAction::Open,
            offsets: vec![offset],
            as_of_ms: 5,
            note: "n".to_owned(),
        }],
    })
}

fn producers() -> HandoverRequest {
    handover(HandoverStep::Producers {
        writer: WRITER,
        producers: vec![ProducerCopy {
            transactional_id: "p".to_owned(),
            producer_id: ProducerId(3),
            epoch: ProducerEpoch(4),
            timeout_ms: 6,
            committed: Some(false),
            started_ms: 8,
        }],
    })
}

#[test]
fn reading_needs_describe_on_the_cluster_and_writing_needs_alter() {
    let mut cluster = cluster();
    allow(&mut cluster, "reader", Describe, CLUSTER_NAME);
    allow(&mut cluster, "admin", Alter, CLUSTER_NAME);
    allow(&mut cluster, "writer", Write, "t");
    let of_mirror = |step: MirrorRequest| (ApiKey::Mirror, step.encode());
    let of_handover = |step: HandoverRequest| (ApiKey::Handover, step.encode());
    let change = MirrorRequest::Change(MirrorChange::default());
    let recovery = RemoteRequest::Recover(chronik_model::tier::Recovery::Begin);
    let giving_up = RemoteRequest::Return {
        topic_id: chronik_model::TopicId::ZERO,
        step: chronik_model::tier::ReturnStep::Abandon,
    };
    let attach = RemoteRequest::Attach(chronik_model::tier::Attach {
        name: "t".to_owned(),
        source: chronik_model::tier::Source::from_text("AAAAAAAAAAAAAAAAAAAAAQ t /b").unwrap(),
        partitions: 1,
        replication_factor: 1,
        configs: Vec::new(),
    });
    for ((key, body), only_reads) in [
        (of_mirror(MirrorRequest::Describe(Vec::new())), true),
        (of_mirror(MirrorRequest::Ends(Vec::new())), true),
        (of_mirror(MirrorRequest::Append(Vec::new())), false),
        (of_mirror(change), false),
        (of_handover(handover(HandoverStep::List)), true),
        (of_handover(groups()), false),
        (of_handover(producers()), false),
        (
            of_handover(handover(HandoverStep::Pause { duration_ms: 1 })),
            false,
        ),
        ((ApiKey::Remote, RemoteRequest::Describe.encode()), true),
        ((ApiKey::Remote, recovery.encode()), false),
        ((ApiKey::Remote, giving_up.encode()), false),
        ((ApiKey::Remote, attach.encode()), false),
    ] {
        let request = samples::raw(crate::api::find(key.code()).unwrap(), &body);
        // A user of that name is not the node's own principal.
        let users = [("admin", true), ("reader", only_reads)];
        for (user, may) in users
            .into_iter()
            .chain([("writer", false), ("mirror", false)])
        {
            let request = FrontendInput::Frame(CONNECTION, request.clone());
            let outputs = step(&mut frontend(&cluster, user, BROKERS), 0, request);
            assert_eq!(is_refused(&outputs), !may, "{user}: {body:?}");
            let is_harmless =
                |it| matches!(it, FrontendOutput::Send(..) | FrontendOutput::Audit(_));
            assert!(may || outputs.into_iter().all(is_harmless), "{user}");
        }
    }
}

/// Nodes of different versions send these to each other.
#[test]
fn a_handover_has_these_bytes_and_no_part_of_them_is_read() {
    fn check<T: Field + PartialEq + std::fmt::Debug>(value: &T, parts: &[&[u8]]) {
        let bytes = Bytes::from(parts.concat());
        assert_eq!(value.encode(), bytes);
        assert_eq!(&T::decode(&bytes).unwrap(), value);
        assert!((0..bytes.len()).all(|end| T::decode(&bytes.slice(..end)).is_err()));
        assert!(T::decode(&[&bytes[..], &[0]].concat().into()).is_err());
    }
    let long = |value: i64| value.to_be_bytes();
    let (one, writer) = (&1_i32.to_be_bytes(), &[&long(7)[..], &[1]].concat());
    check(&handover(HandoverStep::List), &[b"\0\x01m\0"]);
    let pause = handover(HandoverStep::Pause { duration_ms: 1 });
    check(&pause, &[b"\0\x01m\x03", one]);
    let offset = [b"\0\x01t", &one[..], &long(9), b"\0\x01x"].concat();
    let group = [b"\0\x01g\x02", &one[..], &offset, &long(5), b"\0\x01n"].concat();
    check(
        &groups(),
        &[b"\0\x01m\x01", writer, one, b"\0\x01t", one, &group],
    );
    let producer = [
        b"\0\x01p",
        &long(3)[..],
        b"\0\x04\0\0\0\x06\x01\0",
        &long(8),
    ]
    .concat();
    check(&producers(), &[b"\0\x01m\x02", writer, one, &producer]);
    let answer = HandoverResponse {
        error: Some(ErrorCode::NotCoordinator),
        entries: vec![HandoverEntry {
            name: "g".to_owned(),
            standing: Ok(Standing::Wanted),
            as_of_ms: 5,
            note: String::new(),
        }],
    };
    check(
        &answer,
        &[b"\x01\0\x10", one, b"\0\x01g\x01\x02", &long(5), b"\0\0"],
    );
}
