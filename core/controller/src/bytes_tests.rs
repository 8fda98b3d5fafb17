//! The recorded bytes of records and messages, with the level that each needs.

#[path = "../../protocol/src/bytes_tests/recorded.rs"]
mod recorded;

use bytes::Bytes;

use self::recorded::Accepted;
use crate::record::{level_of, members_of_entry};
use crate::{
    ControllerReply, ControllerRequest, Heartbeat, Hello, PeerMessage, decode_batch, encode_batch,
};

#[test]
fn recorded_bytes_are_read_written_and_refused_as_ever() {
    recorded::check(include_str!("../testdata/bytes.txt"), decode);
}

fn decode(decoder: &str, bytes: &Bytes) -> Option<Accepted> {
    let accepted = match decoder {
        "entry" => decode_batch(bytes).map(|it| {
            Accepted::new(
                &(&it, level_of(&it), members_of_entry(bytes)),
                &encode_batch(&it),
            )
        }),
        "request" => ControllerRequest::decode(bytes)
            .map(|it| Accepted::new(&(&it, it.level()), &it.encode())),
        "reply" => {
            ControllerReply::decode(bytes).map(|it| Accepted::new(&(&it, it.level()), &it.encode()))
        }
        "heartbeat" => {
            Heartbeat::decode(bytes).map(|it| Accepted::new(&(&it, it.level()), &it.encode()))
        }
        "hello" => Hello::decode(bytes).map(|it| Accepted::new(&it, &it.encode())),
        "raft" => PeerMessage::decode(bytes).map(|it| Accepted::new(&it, &it.encode())),
        _ => panic!("no decoder {decoder}"),
    };
    accepted.ok()
}
