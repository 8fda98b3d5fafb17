//! SaslHandshake and SaslAuthenticate as bytes. They are read by hand, so that nothing is allocated for a stranger.

use bytes::{Bytes, BytesMut};
use chronik_model::ErrorCode;
use chronik_protocol::frame::{seal_frame, start_frame};
use chronik_protocol::header::{response_header_version, write_response_header};
use chronik_protocol::{ApiKey, Reader, RequestHeader, WireError, Writer};

pub(super) const HANDSHAKE: i16 = ApiKey::SaslHandshake.code();
pub(super) const AUTHENTICATE: i16 = ApiKey::SaslAuthenticate.code();

/// The answer to SaslAuthenticate.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Answer<'a> {
    pub(crate) error: Option<(ErrorCode, &'a str)>,
    pub(crate) bytes: &'a [u8],
    /// 0 for a session without an end.
    pub(crate) lifetime_ms: i64,
}

/// The answer to SaslHandshake, in both versions.
pub(crate) fn handshake_reply(correlation_id: i32, error: ErrorCode, names: &[&str]) -> Bytes {
    framed(|frame| {
        let mut writer = Writer::new(frame, false);
        writer.i32(correlation_id);
        writer.i16(error.code());
        writer.long_length(names.len());
        names.iter().for_each(|name| writer.string(name));
    })
}

pub(crate) fn authenticate_reply(
    (correlation_id, version): (i32, i16),
    answer: Answer<'_>,
) -> Bytes {
    framed(|frame| {
        let header_version = response_header_version(AUTHENTICATE, version);
        write_response_header(frame, header_version, correlation_id);
        let mut writer = Writer::new(frame, version >= 2);
        writer.i16(answer.error.map_or(0, |(code, _)| code.code()));
        writer.nullable_string(answer.error.map(|(_, words)| words));
        writer.bytes(answer.bytes);
        if version >= 1 {
            writer.i64(answer.lifetime_ms);
        }
        writer.tag_count(0);
    })
}

/// A message of the mechanism as a frame of its own, which is how they travel after SaslHandshake v0.
pub(super) fn bare(message: &[u8]) -> Bytes {
    framed(|frame| frame.extend_from_slice(message))
}

/// The message in the body of SaslAuthenticate.
pub(super) fn message(body: &Bytes, version: i16) -> Result<Bytes, WireError> {
    Reader::new(body, version >= 2).bytes()
}

/// A request of version 1.
pub(super) fn request(
    (api_key, correlation_id): (i16, i32),
    body: impl FnOnce(&mut Writer<'_>),
) -> Bytes {
    let header = RequestHeader {
        api_key,
        api_version: 1,
        correlation_id,
        client_id: None,
    };
    framed(|frame| {
        header.write(frame);
        body(&mut Writer::new(frame, false));
    })
}

fn framed(write: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut frame = start_frame(128);
    write(&mut frame);
    seal_frame(&mut frame, 0).expect("a login is far below 2 GiB");
    frame.freeze()
}
