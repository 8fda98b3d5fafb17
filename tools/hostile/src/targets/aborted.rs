//! A segment's file of aborted transactions.

use chronik_model::rng::Rng;
use chronik_model::{Offset, ProducerId};
use chronik_storage::log::SegmentId;
use chronik_storage::log::transactions::{AbortedList, AbortedTransaction};

use crate::chance::one_in;
use crate::mutate::mutate;
use crate::seal;
use crate::target::{CONSTANT_BYTES, Failure, Handled, Target, four_times, handled};

const SEGMENT: SegmentId = SegmentId::appended(Offset(100));
const SEGMENT_BYTES: u64 = 4_096;

/// An input is the file.
#[derive(Debug)]
pub(super) struct Aborted;

impl Target for Aborted {
    fn name(&self) -> &'static str {
        "aborted"
    }

    fn generate(&mut self, rng: &mut Rng) -> Vec<u8> {
        let transaction = |number: i64| AbortedTransaction {
            producer_id: ProducerId(number % 3),
            first_offset: Offset(90 + 2 * number),
            marker_offset: Offset(100 + 3 * number),
        };
        let list: AbortedList = (0..10).map(transaction).collect();
        let file = list.encode(SEGMENT, SEGMENT_BYTES).to_vec();
        let mut bytes = file.clone();
        if !one_in(rng, 8) {
            mutate(rng, &mut bytes, &file);
        }
        if !one_in(rng, 3) {
            seal::last_four(&mut bytes);
        }
        bytes
    }

    fn seal(&self, bytes: &mut [u8]) {
        seal::last_four(bytes);
    }

    fn run(&mut self, input: &[u8]) -> Result<Handled, Failure> {
        handled(
            || match AbortedList::decode(input, SEGMENT, SEGMENT_BYTES) {
                Some(list) if list.encode(SEGMENT, SEGMENT_BYTES) != input => {
                    Err("a list is written otherwise than it was read".to_owned())
                }
                list => Ok(list.is_some()),
            },
        )
    }

    fn allowance(&self, length: usize) -> u64 {
        four_times(length) + CONSTANT_BYTES
    }
}
