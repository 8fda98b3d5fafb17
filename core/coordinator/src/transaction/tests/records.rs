//! The bytes of records.

use bytes::Bytes;

use super::*;

fn bytes(hex: &str) -> Bytes {
    let digits = hex.replace(' ', "");
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    (0..digits.len()).step_by(2).map(byte).collect()
}

fn record(value: &str) -> Record {
    Record {
        key: bytes("0000 0001 74"),
        value: Some(bytes(value)),
    }
}

#[test]
fn records_have_the_fields_of_kafkas_schema() {
    let mut bench = Bench::with(TransactionConfig::default(), 32_766);
    let owner = bench.open();
    bench.end(2, owner, COMMIT).unwrap();
    bench.write_markers();
    let (orders, time) = (
        "02 07 6f7264657273 03 00000000 00000001 00",
        "00000000000f4240",
    );
    let expected = [
        format!("0001 0000000000000064 7ffe 0000ea60 00 00 {time} ffffffffffffffff 00"),
        format!("0001 0000000000000064 7ffe 0000ea60 01 {orders} {time} {time} 00"),
        format!(
            "0001 0000000000000064 7fff 0000ea60 02 {orders} {time} {time} 03 0108 0000000000000065 0202 0002 0402 7ffe"
        ),
        format!(
            "0001 0000000000000065 0000 0000ea60 04 01 {time} {time} 03 0008 0000000000000064 0202 0002 0402 7ffe"
        ),
    ];
    assert_eq!(bench.log, expected.map(|value| record(&value)));
}

#[test]
fn a_value_of_version_0_is_read() {
    let mut bench = Bench::new();
    bench.log.push(record(
        "0000 0000000000000007 0003 0000ea60 02 00000001 0006 6f7264657273 00000001 00000005 0000000000000009 0000000000000008",
    ));
    bench.fail_over();
    let markers = &bench.markers[0];
    assert_eq!((markers.producer, markers.commit), (producer(7, 3), true));
    assert_eq!(markers.partitions, partitions(&[5]));
}

#[test]
fn damaged_records_are_refused_or_harmless() {
    let mut bench = Bench::with(TransactionConfig::default(), 32_766);
    let owner = bench.open();
    bench.end(2, owner, COMMIT).unwrap();
    for whole in bench.log {
        let value = whole.value.clone().unwrap();
        for at in 0..value.len() {
            let mut bench = Bench::new();
            let mut damaged = whole.clone();
            damaged.value = Some(value.slice(..at));
            assert!(bench.machine.replay(&damaged, 0).is_err(), "cut at {at}");
            for byte in [0, 1, 4, 0x7f, 0xff] {
                let mut changed = value.to_vec();
                changed[at] = byte;
                damaged.value = Some(changed.into());
                if bench.machine.replay(&damaged, 0).is_ok() {
                    bench.log = vec![damaged.clone()];
                    bench.fail_over();
                    bench.send(init(ID, None));
                    bench.write_markers();
                    bench.pass(1 << 40);
                }
            }
        }
    }
}
