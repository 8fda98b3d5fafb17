//! The frames on the listener of the quorum. They have Kafka's framing and request header, with API keys of our own.
//!
//! Version 0 of an envelope names its sender. Version 1 is only the content, and has the sender of the last version 0 on its
//! connection. Most frames are pings and heartbeats, which would otherwise be mostly names.

use bytes::{Bytes, BytesMut};
use chronik_controller::{ControllerReply, DirectoryId, Hello, Standing};
use chronik_messages::Levels;
use chronik_model::{Form, Level, NodeId, Offset};
use chronik_protocol::frame::{seal_frame, start_frame};
use chronik_protocol::{Reader, RequestHeader, WireError, Writer};

use super::PeersConfig;
use super::clocks::Reading;

/// The tagged field with the highest level that the sender knows (u8). A version without levels sends none, and skips it.
const KNOWN_TAG: u32 = 0;
/// The one with the level of its cluster, as far as it knows (u8).
const IN_FORCE_TAG: u32 = 1;

/// What an envelope holds, by its API key. Kafka's numbers end far below.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i16)]
pub(super) enum Kind {
    Ping = 10_000,
    Raft = 10_001,
    Request = 10_002,
    Heartbeat = 10_003,
    Status = 10_004,
    Hello = 10_010,
    Staging = 10_022,
}

/// What one node tells another on the listener of the quorum.
#[derive(Debug)]
pub(super) struct Envelope {
    pub(super) kind: Kind,
    pub(super) correlation_id: i32,
    /// `None` in version 1.
    pub(super) sender: Option<Sender>,
    pub(super) content: Bytes,
}

/// What a node says of itself, and whom it takes the receiver for.
#[derive(Debug, Clone)]
pub(super) struct Sender {
    pub(super) cluster_id: String,
    pub(super) standing: Standing,
    pub(super) from: i32,
    pub(super) directory: DirectoryId,
    pub(super) to: i32,
    pub(super) levels: Levels,
}

pub(super) fn envelope(
    config: &PeersConfig,
    kind: Kind,
    (to, correlation_id): (NodeId, i32),
    content: &[u8],
) -> Bytes {
    let mut frame = begin(config, (kind, 0), correlation_id, content);
    let mut writer = Writer::new(&mut frame, true);
    writer.string(&config.cluster_id);
    let (generation, number) = config.standing.to_numbers();
    writer.i32(generation.cast_signed());
    writer.i64(number.cast_signed());
    writer.i32(config.node_id.0);
    writer.uuid(config.directory.0);
    writer.i32(to.0);
    writer.bytes(content);
    write_levels(&mut writer, config.levels);
    seal_frame(&mut frame, 0).expect("metadata is far below 2 GiB");
    frame.freeze()
}

/// The same for a connection on which this node has named itself, if the cluster's level allows that.
pub(super) fn short_envelope(
    config: &PeersConfig,
    kind: Kind,
    correlation_id: i32,
    content: &[u8],
) -> Option<Bytes> {
    (Form::Envelope(kind as i16, 1).level() <= config.levels.in_force).then(|| {
        let mut frame = begin(config, (kind, 1), correlation_id, content);
        frame.extend_from_slice(content);
        seal_frame(&mut frame, 0).expect("metadata is far below 2 GiB");
        frame.freeze()
    })
}

fn begin(
    config: &PeersConfig,
    (kind, api_version): (Kind, i16),
    correlation_id: i32,
    content: &[u8],
) -> BytesMut {
    let mut frame = start_frame(content.len() + 96);
    let header = RequestHeader {
        api_key: kind as i16,
        api_version,
        correlation_id,
        client_id: None,
    };
    Form::Envelope(header.api_key, header.api_version).assert_allowed(config.levels.in_force);
    header.write(&mut frame);
    frame
}

pub(super) fn read_envelope(frame: &Bytes) -> Result<Envelope, String> {
    let (header, body) = RequestHeader::decode(frame).map_err(|error| error.to_string())?;
    let (api_key, version) = (header.api_key, header.api_version);
    let mut kinds = [
        Kind::Ping,
        Kind::Hello,
        Kind::Raft,
        Kind::Request,
        Kind::Heartbeat,
        Kind::Status,
        Kind::Staging,
    ]
    .into_iter();
    let Some(kind) = kinds.find(|kind| *kind as i16 == api_key && matches!(version, 0 | 1)) else {
        return Err(format!(
            "request {api_key} version {version}, and this listener serves other nodes of the cluster only, and tools that describe the controllers"
        ));
    };
    let (sender, content) = match version {
        0 => read_sender(&body)
            .map(|(it, content)| (Some(it), content))
            .map_err(|error| error.to_string())?,
        _ => (None, body),
    };
    Ok(Envelope {
        kind,
        correlation_id: header.correlation_id,
        sender,
        content,
    })
}

fn read_sender(body: &Bytes) -> Result<(Sender, Bytes), WireError> {
    let mut reader = Reader::new(body, true);
    let mut sender = Sender {
        cluster_id: reader.string()?.to_owned(),
        standing: Standing::from_numbers(
            reader.i32()?.cast_unsigned(),
            reader.i64()?.cast_unsigned(),
        ),
        from: reader.i32()?,
        directory: DirectoryId(reader.uuid()?),
        to: reader.i32()?,
        levels: Levels::default(),
    };
    let content = reader.bytes()?;
    sender.levels = read_levels(&mut reader)?;
    Ok((sender, content))
}

pub(super) fn encode_answer(correlation_id: i32, reply: &ControllerReply, offset: Offset) -> Bytes {
    let reply = reply.encode();
    let mut frame = start_frame(reply.len() + 16);
    let mut writer = Writer::new(&mut frame, true);
    writer.i32(correlation_id);
    writer.i64(offset.0);
    writer.bytes(&reply);
    seal_frame(&mut frame, 0).expect("metadata is far below 2 GiB");
    frame.freeze()
}

/// An answer that can not be read is as good as none: the asker does not know what came of its request.
pub(super) fn read_answer(frame: &Bytes) -> Option<(ControllerReply, Offset)> {
    let mut reader = Reader::new(frame, true);
    reader.i32().ok()?;
    let offset = Offset(reader.i64().ok()?);
    let reply = ControllerReply::decode(&reader.bytes().ok()?).ok()?;
    Some((reply, offset))
}

/// The times follow the correlation id: the node's own, and the agreed one or -1.
pub(super) fn encode_pong(correlation_id: i32, reading: Reading) -> Bytes {
    let mut frame = start_frame(size_of::<(i32, i64, i64)>());
    let mut writer = Writer::new(&mut frame, true);
    writer.i32(correlation_id);
    writer.i64(reading.own_ms);
    writer.i64(reading.agreed_ms.unwrap_or(-1));
    seal_frame(&mut frame, 0).expect("three numbers are far below 2 GiB");
    frame.freeze()
}

pub(super) fn read_pong(frame: &Bytes) -> Option<Reading> {
    let mut reader = Reader::new(frame, true);
    reader.i32().ok()?;
    Some(Reading {
        own_ms: reader.i64().ok()?,
        agreed_ms: Some(reader.i64().ok()?).filter(|it| *it >= 0),
    })
}

/// The answer to a greeting. A version without levels neither sends nor reads what follows the greeting.
pub(super) fn encode_hello(correlation_id: i32, hello: &Hello, levels: Levels) -> Bytes {
    let hello = hello.encode();
    let mut frame = start_frame(hello.len() + 16);
    let mut writer = Writer::new(&mut frame, true);
    writer.i32(correlation_id);
    writer.bytes(&hello);
    write_levels(&mut writer, levels);
    seal_frame(&mut frame, 0).expect("a list of members is far below 2 GiB");
    frame.freeze()
}

pub(super) fn read_hello(frame: &Bytes) -> Option<(Hello, Levels)> {
    let mut reader = Reader::new(frame, true);
    reader.i32().ok()?;
    let hello = Hello::decode(&reader.bytes().ok()?).ok()?;
    Some((hello, read_levels(&mut reader).unwrap_or_default()))
}

fn write_levels(writer: &mut Writer<'_>, levels: Levels) {
    writer.tag_count(2);
    for (tag, level) in [(KNOWN_TAG, levels.known), (IN_FORCE_TAG, levels.in_force)] {
        writer.tag(tag, |value| value.i8(level.0.cast_signed()));
    }
}

fn read_levels(reader: &mut Reader<'_>) -> Result<Levels, WireError> {
    let mut levels = Levels::default();
    reader.visit_tags(|tag, mut value| {
        match tag {
            KNOWN_TAG => levels.known = Level(value.i8()?.cast_unsigned()),
            IN_FORCE_TAG => levels.in_force = Level(value.i8()?.cast_unsigned()),
            _ => {}
        }
        Ok(())
    })?;
    Ok(levels)
}
