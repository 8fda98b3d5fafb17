//! The recorded bytes of records. A sample is the length of the key (u8), the key, and the value if there is one.

#[path = "../../protocol/src/bytes_tests/recorded.rs"]
mod recorded;

use bytes::Bytes;

use self::recorded::Accepted;
use crate::Record;
use crate::group::CoordinatorRecord;

#[test]
fn recorded_bytes_are_read_written_and_refused_as_ever() {
    recorded::check(include_str!("../testdata/bytes.txt"), decode);
}

fn decode(_decoder: &str, bytes: &Bytes) -> Option<Accepted> {
    let (length, rest) = bytes.split_first()?;
    let (key, value) = rest.split_at_checked(usize::from(*length))?;
    let record = Record {
        key: bytes.slice_ref(key),
        value: (!value.is_empty()).then(|| bytes.slice_ref(value)),
    };
    let read = CoordinatorRecord::decode(&record).ok()?;
    let Record { key, value } = read.encode();
    let length = [u8::try_from(key.len()).unwrap()];
    let encoded = [&length[..], &key, &value.unwrap_or_default()].concat();
    Some(Accepted::new(&read, &encoded))
}
