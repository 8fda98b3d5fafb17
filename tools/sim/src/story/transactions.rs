//! One sentence for each thing that transactional clients do and see.

use super::telling::{records, values};
use crate::history::{CommittedRead, TxnFact};

pub(super) fn fact(fact: &TxnFact) -> String {
    match fact {
        TxnFact::Begins {
            txn,
            name,
            producer: (id, epoch),
            protocol,
        } => format!("begins {txn} as {name}, producer {id} epoch {epoch}, protocol {protocol}"),
        TxnFact::Wrote {
            part,
            base,
            records,
        } => {
            let values = values(records.iter().map(|record| &record.value));
            format!("has written {values} at {base} of {part}")
        }
        TxnFact::Advances {
            txn, bookmark, to, ..
        } => format!("sets {bookmark} to {to} in {txn}"),
        TxnFact::Commits(txn) => format!("asks to commit {txn}"),
        TxnFact::Ended { txn, committed } => {
            let end = if *committed { "committed" } else { "aborted" };
            format!("{txn} is {end}")
        }
        TxnFact::Read(read) => self::read(read),
        TxnFact::OffsetRead {
            bookmark, found, ..
        } => match found {
            Some((offset, txn)) => format!("{bookmark} is {offset}, by {txn}"),
            None => format!("{bookmark} is not set"),
        },
        TxnFact::Scanned { part, end, .. } => format!("has read the whole of {part}, up to {end}"),
        TxnFact::Hangs(what) => format!("has waited in vain: {what}"),
        TxnFact::Did(deed) => format!("{deed:?}"),
    }
}

fn read(read: &CommittedRead) -> String {
    format!(
        "reads {} from {} to {}: {}, and skips {} (stable up to {} of {})",
        read.part,
        read.position,
        read.next,
        records(&read.visible),
        records(&read.skipped),
        read.stable,
        read.high_watermark
    )
}
