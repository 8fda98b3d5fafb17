//! One sentence for each thing that can happen.

use std::collections::BTreeSet;

use super::{Clock, NAMED, Names};
use crate::history::{Cleanup, End, Fact, Happening, Place, Reader, Safety, Value};
use crate::plan::{Fault, FaultKind};

pub(super) fn happening(names: &Names, happening: &Happening) -> String {
    match happening {
        Happening::Fault(fault) => self::fault(fault),
        Happening::Died { power: false } => "the broker's process dies".to_owned(),
        Happening::Died { power: true } => {
            "the power fails: what was not synced may be gone".to_owned()
        }
        Happening::Serves { life } => format!("the broker serves, in its life {life}"),
        Happening::Damaged(place, offsets) => {
            format!(
                "the offsets {offsets:?} of {} are damaged",
                names.place(*place)
            )
        }
        Happening::Forgets(place, broker, end) => format!(
            "broker {} may forget that the high watermark of {} was {end}",
            broker.0,
            names.place(*place)
        ),
        Happening::Offline(place, end) => {
            format!("{} stays offline, intact up to {end}", names.place(*place))
        }
        Happening::Rebuilt => {
            "the checkpoints are damaged: deleted records may be there again".to_owned()
        }
        Happening::Forgotten => "what was not synced may be forgotten".to_owned(),
        Happening::Wiped => "the disk is replaced by an empty one".to_owned(),
        Happening::Leads {
            place,
            broker,
            epoch,
            ..
        } => format!(
            "broker {} leads {} in epoch {epoch}",
            broker.0,
            names.place(*place)
        ),
        Happening::Resigns(place, epoch) => format!(
            "the leader of {} in epoch {epoch} resigns",
            names.place(*place)
        ),
        Happening::HandedOver(place, epoch) => {
            format!("{} is handed over for epoch {epoch}", names.place(*place))
        }
        Happening::Shortened(place) => format!(
            "{} has lost records that were not synced",
            names.place(*place)
        ),
        Happening::BeganAnew(place, broker, start) => format!(
            "broker {} begins anew at offset {start} of {}",
            broker.0,
            names.place(*place)
        ),
        Happening::MetadataLost(broker) => format!(
            "broker {} is elected without a committed entry that a rollback took; nothing more is promised",
            broker.0
        ),
        Happening::EndForgotten(place) => format!(
            "no file tells the end of {}; nothing more is promised",
            names.place(*place)
        ),
        Happening::Healed => "all is healed; what is left has to come to its end".to_owned(),
    }
}

fn fault(fault: &Fault) -> String {
    let millis = fault.lasts_ns / 1_000_000;
    let broker = fault.broker.0;
    let what = match fault.kind {
        FaultKind::Crash => "the process is to die",
        FaultKind::Power => "the power is to fail",
        FaultKind::Torn => "it is to die in the middle of a write",
        FaultKind::Fsync => "a sync of a segment is to fail",
        FaultKind::Journal => "a write of the journal is to fail",
        FaultKind::Io => "an operation on a segment is to fail",
        FaultKind::Full => "the disk is full",
        FaultKind::Slow => "the disk is slow",
        FaultKind::Rot => "a byte of a sealed segment turns over",
        FaultKind::Checkpoint => "a checkpoint is damaged, or is not to be written",
        FaultKind::Misdirect => "a read is to return what lies elsewhere",
        FaultKind::Reset => "connections are reset",
        FaultKind::Clog => "bytes on the network stand still",
        FaultKind::HalfOpen => "a connection dies unheard",
        FaultKind::Pause => "it stands still",
        FaultKind::Clock => "its wall clock leaps",
        FaultKind::Restart => "it is stopped in good order",
        FaultKind::Wipe => "its disk is to be replaced",
        FaultKind::Cut => "it is cut off from other brokers",
        FaultKind::Stall => "its frontends and shards stand still",
        FaultKind::Hang => "its disk hangs",
        FaultKind::WrongClock => "its wall clock is off by 30 days",
        FaultKind::Blackout => "it is to die together with others",
        FaultKind::Rollback => "its disk is to be replaced by an older copy",
        FaultKind::SlowDisk => "its disk turns slow",
        FaultKind::SlowLink => "its links turn slow",
        FaultKind::Stutter => "it begins to stutter",
        FaultKind::FullDisk => "its disk fills up",
        FaultKind::Silence => "its host falls silent",
        FaultKind::FlappingDisk => "its disk begins to flap",
        FaultKind::ClosedPort => "records stop passing between it and other brokers",
    };
    format!(
        "fault {}: broker {broker}, {what} (for {millis} ms)",
        fault.kind
    )
}

pub(super) fn fact(names: &Names, fact: &Fact) -> String {
    match fact {
        Fact::Created { .. }
        | Fact::Grown { .. }
        | Fact::Deleting(_)
        | Fact::Deleted(_)
        | Fact::DeletingRecords { .. }
        | Fact::DeletedRecords { .. }
        | Fact::Protocol(_) => admin(names, fact),
        Fact::ProducerId { .. }
        | Fact::Sent { .. }
        | Fact::SendEnded { .. }
        | Fact::OutOfOrder(_)
        | Fact::Read { .. }
        | Fact::OutOfRange { .. }
        | Fact::EndRead { .. }
        | Fact::Scanned { .. } => record(names, fact),
        Fact::Owns { .. }
        | Fact::GivesUp { .. }
        | Fact::Committing { .. }
        | Fact::CommitEnded { .. }
        | Fact::CommitsRead { .. } => group(names, fact),
        Fact::Transactional(fact) => super::transactions::fact(fact),
        Fact::Share(fact) => super::shares::fact(names, fact),
        Fact::Streams(it) => format!("runs {:?}, with standbys {:?}", it.active, it.standby),
        Fact::Access(fact) => super::access::fact(fact),
        Fact::Restore(fact) => super::access::restore(names, fact),
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "`fact` gives it these only")]
fn admin(names: &Names, fact: &Fact) -> String {
    match fact {
        Fact::Created {
            topic,
            partitions,
            safety,
            cleanup,
            ..
        } => {
            let safety = match safety {
                Safety::Durable => "durable",
                Safety::Unclean => "with unclean elections",
                Safety::Lazy => "flushed now and then",
            };
            let kept = match cleanup {
                Cleanup::Never => "",
                Cleanup::Retention => ", with retention",
                Cleanup::Compaction => ", compacted",
            };
            let name = names.topic(*topic);
            format!("knows topic {name}: {partitions} partitions, {safety}{kept}")
        }
        Fact::Grown { topic, partitions } => {
            format!("topic {} has {partitions} partitions", names.topic(*topic))
        }
        Fact::Deleting(topic) => format!("asks for the removal of {}", names.topic(*topic)),
        Fact::Deleted(topic) => format!("topic {} is removed", names.topic(*topic)),
        Fact::DeletingRecords { place, before } => {
            format!(
                "asks for the removal of all before {before} in {}",
                names.place(*place)
            )
        }
        Fact::DeletedRecords {
            place, log_start, ..
        } => {
            format!("{} now starts at {log_start}", names.place(*place))
        }
        Fact::Protocol(what) => format!("can make nothing of a reply: {what}"),
        other => format!("{other:?}"),
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "`fact` gives it these only")]
fn record(names: &Names, fact: &Fact) -> String {
    match fact {
        Fact::ProducerId { id, .. } => format!("is producer {id}"),
        Fact::Sent {
            op,
            place,
            values,
            acks,
            sequence,
            ..
        } => {
            let how = sequence.map_or_else(String::new, |(producer, epoch, base)| {
                format!(", producer {producer} epoch {epoch} sequence {base}")
            });
            format!(
                "sends {} to {}, acks={acks}{how} (#{})",
                self::values(values.iter()),
                names.place(*place),
                op.0
            )
        }
        Fact::SendEnded { op, end } => match end {
            End::Done(-1) => format!("#{} is acknowledged, without an offset", op.0),
            End::Done(base) => format!("#{} is acknowledged at offset {base}", op.0),
            End::Refused(code) => format!("#{} is refused with error {code}", op.0),
            End::Unknown => format!("#{} ends, nobody knows how", op.0),
        },
        Fact::OutOfOrder(op) => format!("#{} was the next in sequence", op.0),
        Fact::Read {
            reader,
            place,
            position,
            records,
            high_watermark,
            log_start,
            ..
        } => format!(
            "reads {} from {position}: {} ({}; {log_start} to {high_watermark})",
            names.place(*place),
            self::records(records),
            self::reader(*reader)
        ),
        Fact::OutOfRange {
            place, position, ..
        } => format!("{} has no offset {position}", names.place(*place)),
        Fact::EndRead { place, asked, end } => {
            let asked = Clock(*asked).to_string();
            format!(
                "{} ends at {end}, asked at {}",
                names.place(*place),
                asked.trim_start()
            )
        }
        Fact::Scanned {
            place,
            log_start,
            high_watermark,
            records,
        } => format!(
            "has read the whole of {}, {log_start} to {high_watermark}: {} records",
            names.place(*place),
            records.len()
        ),
        other => format!("{other:?}"),
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "`fact` gives it these only")]
fn group(names: &Names, fact: &Fact) -> String {
    match fact {
        Fact::Owns {
            group,
            member,
            epoch,
            places,
        } => format!(
            "is member {} of group {group} at epoch {epoch}, with {}",
            short(member),
            self::places(names, places)
        ),
        Fact::GivesUp {
            group,
            member,
            places,
        } => {
            let what = places
                .as_ref()
                .map_or_else(|| "everything".to_owned(), |them| self::places(names, them));
            format!(
                "as member {} of group {group} gives up {what}",
                short(member)
            )
        }
        Fact::Committing {
            op,
            group,
            epoch,
            offsets,
            ..
        } => format!(
            "commits {} for group {group} at epoch {epoch} (#{})",
            self::offsets(names, offsets),
            op.0
        ),
        Fact::CommitEnded { op, end } => match end {
            End::Done(()) => format!("#{} is committed", op.0),
            End::Refused(code) => format!("#{} is refused with error {code}", op.0),
            End::Unknown => format!("#{} ends, nobody knows how", op.0),
        },
        Fact::CommitsRead { group, offsets, .. } => {
            format!("group {group} has {}", self::offsets(names, offsets))
        }
        other => format!("{other:?}"),
    }
}

fn reader(reader: Reader) -> String {
    match reader {
        Reader::Assigned { seek } => format!("seek {seek}"),
        Reader::Member { group, epoch } => format!("group {group}, epoch {epoch}"),
    }
}

fn places(names: &Names, places: &[Place]) -> String {
    if places.is_empty() {
        return "nothing".to_owned();
    }
    let places: BTreeSet<_> = places.iter().map(|place| names.place(*place)).collect();
    let places: Vec<_> = places.into_iter().collect();
    places.join(", ")
}

fn offsets(names: &Names, offsets: &[(Place, i64)]) -> String {
    let each = offsets
        .iter()
        .map(|(place, offset)| format!("{}={offset}", names.place(*place)));
    each.collect::<Vec<_>>().join(", ")
}

pub(super) fn records(records: &[(i64, Value)]) -> String {
    match (records.first(), records.last()) {
        (Some((first, value)), Some((last, _))) if first == last => {
            format!("{first}={}", self::value(*value))
        }
        (Some((first, _)), Some((last, _))) => {
            let values = values(records.iter().map(|(_, value)| value));
            format!("{first}..{last} = {values}")
        }
        (None, _) | (_, None) => "nothing".to_owned(),
    }
}

pub(super) fn values<'a>(values: impl ExactSizeIterator<Item = &'a Value>) -> String {
    let count = values.len();
    let mut named: Vec<_> = values.take(NAMED).map(|it| value(*it)).collect();
    if count > NAMED {
        named.push(format!("{} more", count - NAMED));
    }
    named.join(" ")
}

fn value(value: Value) -> String {
    format!("{}.{}", value.actor.0, value.number)
}

/// Brokers give members long names.
fn short(member: &str) -> &str {
    const ENOUGH: usize = 12;
    match member.char_indices().nth(ENOUGH) {
        Some((end, _)) => &member[..end],
        None => member,
    }
}
