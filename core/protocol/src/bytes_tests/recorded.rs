//! Holds codecs to recorded bytes. The controller and the coordinator include this file in their tests, too.
//!
//! A line of a crate's `testdata/bytes.txt` has five words:
//!
//! 1. the decoder;
//! 2. a sample, in hex;
//! 3. `written` if its value encodes to the same bytes, and otherwise `read`;
//! 4. how many of its truncations and mutations are accepted;
//! 5. a digest of which those are, of their values, and of the bytes that these encode to.
//!
//! To add a sample, write the first two words. The failing test prints the whole line.

use std::fmt::Debug;

use bytes::Bytes;
use chronik_model::rng::Rng;

/// What a decoder has accepted.
pub(crate) struct Accepted {
    value: String,
    encoded: Vec<u8>,
}

impl Accepted {
    /// The names of structs and fields are left out of `value`, so they are free to change.
    pub(crate) fn new(value: &dyn Debug, encoded: &[u8]) -> Self {
        let text = format!("{value:?}").replace(" {", ":");
        let parts = text.split(':');
        let parts = parts.map(|it| it.trim_end_matches(|c: char| c.is_alphanumeric() || c == '_'));
        Self {
            value: parts.collect(),
            encoded: encoded.to_vec(),
        }
    }
}

/// `decode` gets the first word of a line, and bytes.
pub(crate) fn check(recorded: &str, decode: fn(&str, &Bytes) -> Option<Accepted>) {
    let samples = recorded.lines().filter(|line| !line.starts_with('#'));
    let changed = samples.filter_map(|line| Some(observe(line, decode)).filter(|it| it != line));
    let changed: Vec<String> = changed.collect();
    assert!(changed.is_empty(), "now:\n{}", changed.join("\n"));
}

fn observe(line: &str, decode: fn(&str, &Bytes) -> Option<Accepted>) -> String {
    let mut words = line.split(' ');
    let (decoder, hex) = (words.next().unwrap(), words.next().unwrap());
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    let sample: Bytes = (0..hex.len()).step_by(2).map(byte).collect();
    let verdict = match decode(decoder, &sample) {
        Some(it) if it.encoded == sample => "written",
        Some(_) => "read",
        None => "refused",
    };
    let (mut count, mut digest) = (0, 0xcbf2_9ce4_8422_2325);
    for bytes in variations(&sample) {
        digest = fnv(digest, b"\n");
        if let Some(it) = decode(decoder, &bytes.into()) {
            count += 1;
            digest = fnv(fnv(digest, it.value.as_bytes()), &it.encoded);
        }
    }
    format!("{decoder} {hex} {verdict} {count} {digest:016x}")
}

/// The sample itself, with a byte more, cut at each byte, and with other values in each byte.
fn variations(sample: &[u8]) -> Vec<Vec<u8>> {
    let mut rng = Rng::new(1);
    let mut all = vec![sample.to_vec(), [sample, &[0]].concat()];
    for (at, &old) in sample.iter().enumerate() {
        all.push(sample[..at].to_vec());
        let (below, above) = (old.wrapping_sub(1), old.wrapping_add(1));
        for new in [0, below, above, 0xff, rng.bytes16()[0]] {
            all.push([&sample[..at], &[new], &sample[at + 1..]].concat());
        }
    }
    all.sort();
    all.dedup();
    all
}

fn fnv(mut digest: u64, bytes: &[u8]) -> u64 {
    for byte in bytes {
        digest = (digest ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    }
    digest
}
