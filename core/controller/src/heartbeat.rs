//! What a broker tells the controller, twice a second and whenever there is news.
//!
//! A heartbeat has no reply. The broker repeats each wish until the metadata log shows what came of it, so a lost heartbeat
//! or a change of controller needs no handling of its own.
//!
//! The bytes are the format of requests, then the fields in the order of the structs. Empty readings take no bytes, and
//! only a cluster of level 1 has others.

use bytes::Bytes;
use chronik_model::{
    BrokerEpoch, Form, LeaderEpoch, Level, NodeId, Offset, PartitionIndex, TopicPartition,
};

use crate::aside::Readings;
use crate::cause::Cause;
use crate::codec::{DecodeError, Reader, Writer};
use crate::image::PartitionEpoch;
use crate::request_codec::{REQUEST_FORMAT, check_format};

/// One report of a broker to the controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heartbeat {
    /// The broker.
    pub node_id: NodeId,
    /// The epoch of its registration.
    pub broker_epoch: BrokerEpoch,
    /// The broker has acted on the metadata log up to this offset.
    pub applied: Offset,
    /// What the broker wants for itself.
    pub wish: BrokerWish,
    /// What it has to say about partitions.
    pub reports: Vec<PartitionReport>,
    /// What it has measured.
    pub readings: Readings,
}

/// What a broker wants for itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokerWish {
    /// No change.
    Stay,
    /// The broker has seen that it is fenced, and is ready to serve.
    Unfence,
    /// The broker wants others to take over.
    Fence(Cause),
}

/// News about one partition. Any change of the partition outdates it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionReport {
    /// The partition.
    pub partition: TopicPartition,
    /// The state of the partition that the broker has seen.
    pub partition_epoch: PartitionEpoch,
    /// The news.
    pub news: PartitionNews,
}

/// See [`PartitionReport`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PartitionNews {
    /// The leader wants these followers in the ISR, each with the epoch in which it fetched (KIP-497, KIP-903).
    Isr(Vec<(NodeId, BrokerEpoch)>),
    /// The partition has no leader, and the broker has this log.
    Log(LogEnd),
    /// The broker's log is damaged.
    Damaged,
}

/// Where a replica's log ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogEnd {
    /// Epoch of the last record, or [`LeaderEpoch::NONE`].
    pub last_epoch: LeaderEpoch,
    /// Offset behind the last record.
    pub end: Offset,
    /// The log start. It decides between logs with the same end.
    pub start: Offset,
    /// Whether the replica synced records before it confirmed them. If not, a crash may have taken some.
    pub is_journaled: bool,
}

impl Heartbeat {
    /// The bytes from which [`Heartbeat::decode`] makes an equal heartbeat.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        self.write().into_bytes().into()
    }

    /// The level that its receiver must know.
    #[must_use]
    pub fn level(&self) -> Level {
        self.write().level()
    }

    fn write(&self) -> Writer {
        let mut out = Writer::default();
        out.uses(Form::Heartbeat(REQUEST_FORMAT));
        out.u8(REQUEST_FORMAT);
        out.i32(self.node_id.0);
        out.i64(self.broker_epoch.0);
        out.i64(self.applied.0);
        match self.wish {
            BrokerWish::Stay => out.u8(STAY),
            BrokerWish::Unfence => out.u8(UNFENCE),
            BrokerWish::Fence(cause) => {
                out.u8(FENCE);
                cause.encode(&mut out);
            }
        }
        out.list(&self.reports, encode_report);
        if self.readings != Readings::default() {
            out.uses(Form::Field("readings"));
            self.readings.encode(&mut out);
        }
        out
    }

    /// The heartbeat that was encoded.
    ///
    /// # Errors
    /// The bytes are damaged, or of a later version.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        check_format(&mut reader)?;
        let heartbeat = Self {
            node_id: NodeId(reader.i32()?),
            broker_epoch: BrokerEpoch(reader.i64()?),
            applied: Offset(reader.i64()?),
            wish: match reader.u8()? {
                STAY => BrokerWish::Stay,
                UNFENCE => BrokerWish::Unfence,
                FENCE => BrokerWish::Fence(Cause::decode(reader.u8()?)?),
                _ => return Err(DecodeError::Invalid("wish")),
            },
            reports: reader.list(decode_report)?,
            readings: decode_readings(&mut reader)?,
        };
        reader.finish()?;
        Ok(heartbeat)
    }
}

fn encode_report(report: &PartitionReport, out: &mut Writer) {
    out.raw(&report.partition.topic_id.0);
    out.i32(report.partition.partition.0);
    out.i32(report.partition_epoch.0);
    match &report.news {
        PartitionNews::Isr(followers) => {
            out.u8(ISR);
            out.list(followers, |(node_id, epoch), out| {
                out.i32(node_id.0);
                out.i64(epoch.0);
            });
        }
        PartitionNews::Log(log) => {
            out.u8(LOG);
            out.i32(log.last_epoch.0);
            out.i64(log.end.0);
            out.i64(log.start.0);
            out.bool(log.is_journaled);
        }
        PartitionNews::Damaged => out.u8(DAMAGED),
    }
}

fn decode_report(reader: &mut Reader<'_>) -> Result<PartitionReport, DecodeError> {
    Ok(PartitionReport {
        partition: TopicPartition {
            topic_id: reader.topic_id()?,
            partition: PartitionIndex(reader.i32()?),
        },
        partition_epoch: PartitionEpoch(reader.i32()?),
        news: match reader.u8()? {
            ISR => PartitionNews::Isr(reader.list(decode_follower)?),
            LOG => PartitionNews::Log(LogEnd {
                last_epoch: LeaderEpoch(reader.i32()?),
                end: Offset(reader.i64()?),
                start: Offset(reader.i64()?),
                is_journaled: reader.bool("journaled")?,
            }),
            DAMAGED => PartitionNews::Damaged,
            _ => return Err(DecodeError::Invalid("kind of report")),
        },
    })
}

fn decode_follower(reader: &mut Reader<'_>) -> Result<(NodeId, BrokerEpoch), DecodeError> {
    Ok((NodeId(reader.i32()?), BrokerEpoch(reader.i64()?)))
}

/// A heartbeat has one encoding, so empty readings that take bytes are damage.
fn decode_readings(reader: &mut Reader<'_>) -> Result<Readings, DecodeError> {
    if reader.is_empty() {
        return Ok(Readings::default());
    }
    let readings = Readings::decode(reader)?;
    if readings == Readings::default() {
        return Err(DecodeError::Invalid("readings"));
    }
    Ok(readings)
}

const STAY: u8 = 0;
const UNFENCE: u8 = 1;
const FENCE: u8 = 2;

const ISR: u8 = 0;
const LOG: u8 = 1;
const DAMAGED: u8 = 2;
