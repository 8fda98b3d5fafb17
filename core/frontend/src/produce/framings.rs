//! The framings that have passed schema validation a moment ago. At the level `id`, a batch with no others passes at once.
//!
//! A framing is not parsed here. No framing is the beginning of another, so it is enough to compare bytes.
//! Each is trusted for a second. Then the next batch goes to the registry again, so an idle node asks nothing.

use std::collections::BTreeMap;

use chronik_model::batch::{BatchView, RecordView, each_record};
use chronik_model::compression::{DecompressLimits, Decompressor};
use chronik_model::config::{SchemaValidation, TopicConfig, ValidationLevel};
use chronik_model::{Mono, TopicId, mutant};

const TRUSTED_MS: i64 = 1_000;
/// Of the keys of one topic, and of its values. Each record is compared with them in turn.
const MOST_FRAMINGS: usize = 64;
/// A larger compressed record is not put together on an event loop.
const MOST_RECORD_BYTES: usize = 1 << 20;
/// The last header with this name has the framing of the key, or of the value.
const HEADERS: [&[u8]; 2] = [b"__key_schema_id", b"__value_schema_id"];

/// What one frontend trusts.
#[derive(Debug, Default)]
pub(super) struct Framings {
    topics: BTreeMap<TopicId, Trusted>,
    swept: Mono,
}

#[derive(Debug)]
struct Trusted {
    /// Under other rules they count for nothing.
    rules: SchemaValidation,
    /// Of keys, and of values.
    framings: [Vec<Framing>; 2],
}

#[derive(Debug)]
struct Framing {
    /// Most have no more: a zero and an id.
    head: [u8; 5],
    tail: Box<[u8]>,
    until: Mono,
}

impl Framings {
    /// Whether the topic checks only ids, and every record of this sound batch has a trusted framing.
    pub(super) fn pass(
        &mut self,
        now: Mono,
        (topic_id, config): (TopicId, &TopicConfig),
        batch: &[u8],
        scratch: &mut Decompressor,
    ) -> bool {
        let rules = config.schema_validation;
        let trusted = self.topics.get_mut(&topic_id);
        let trusted = trusted.filter(|it| it.rules == rules);
        let (Some(trusted), Ok(batch)) = (trusted, BatchView::parse(batch)) else {
            return false;
        };
        trusted.expire(now);
        let [keys, values] = &trusted.framings;
        let limits = DecompressLimits::of_topic(config.max_message_bytes);
        let mut passes = true;
        let walked = each_record(&batch, scratch, (limits, MOST_RECORD_BYTES), |_, it| {
            passes = (!rules.keys || is_among(keys, it, it.key, HEADERS[0]))
                && (!rules.values || is_among(values, it, it.value, HEADERS[1]));
            passes
        });
        passes && walked.is_ok()
    }

    /// These framings of keys and of values have passed a check that began at `asked`.
    pub(super) fn learn(
        &mut self,
        asked: Mono,
        (topic_id, rules): (TopicId, SchemaValidation),
        passed: [Vec<Box<[u8]>>; 2],
    ) {
        if rules.level != ValidationLevel::Id {
            return;
        }
        if self.swept.plus_ms(TRUSTED_MS) <= asked {
            self.swept = asked;
            self.topics.retain(|_, it| it.expire(asked));
        }
        let none = || Trusted {
            rules,
            framings: Default::default(),
        };
        let trusted = self.topics.entry(topic_id).or_insert_with(none);
        if trusted.rules != rules {
            *trusted = none();
        }
        let until = asked.plus_ms(TRUSTED_MS);
        for (known, passed) in trusted.framings.iter_mut().zip(passed) {
            for (head, tail) in passed.iter().filter_map(|it| it.split_first_chunk()) {
                let (head, tail) = (*head, Box::from(tail));
                known.retain(|it| it.head != head || it.tail != tail);
                if known.len() < MOST_FRAMINGS {
                    known.push(Framing { head, tail, until });
                }
            }
        }
    }
}

impl Trusted {
    /// Returns whether any are left.
    fn expire(&mut self, now: Mono) -> bool {
        for known in &mut self.framings {
            known.retain(|it| now < it.until || mutant!(DeletedVersionPasses));
        }
        self.framings.iter().any(|it| !it.is_empty())
    }
}

/// `data` is the key or the value of `record`. A null passes.
#[inline]
fn is_among(known: &[Framing], record: &RecordView<'_>, data: Option<&[u8]>, name: &[u8]) -> bool {
    let Some(mut framed) = data else {
        return true;
    };
    if record.headers.len() > 0 {
        let header = record.headers.filter(|it| it.key == name).last();
        framed = header.and_then(|it| it.value).unwrap_or(framed);
    }
    framed.split_first_chunk().is_some_and(|(head, rest)| {
        let mut known = known.iter();
        known.any(|it| it.head == *head && (it.tail.is_empty() || rest.starts_with(&it.tail)))
    })
}
