//! Checks of what a Produce request brings for one topic, before it reaches a shard.

use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::TopicImage;
use chronik_messages::{Acks, ClusterView, ProducePart, Ticket, TransactionRef};
use chronik_model::batch::{
    BatchError, BatchHeader, BatchMut, BatchView, ProduceRules, TimestampRule, check_records,
    recompress, validate_produced,
};
use chronik_model::compression::{Codec, DecompressLimits, Decompressor};
use chronik_model::config::{TimestampType, TopicCompression, TopicConfig};
use chronik_model::{ErrorCode, Now, Offset, TopicId, TopicPartition, mutant};
use chronik_protocol::produce::ProducePartition;

use super::Terms;
use super::slot::PartResult;

/// What holds for every batch of one topic.
pub(super) struct TopicChecks<'a> {
    view: &'a ClusterView,
    topic: &'a TopicImage,
    config: &'a TopicConfig,
    rules: ProduceRules,
    transaction: Option<&'a Arc<TransactionRef>>,
}

impl<'a> TopicChecks<'a> {
    pub(super) fn new(
        view: &'a ClusterView,
        topic: &'a TopicImage,
        now: Now,
        terms: &'a Terms,
    ) -> Self {
        let config = view.topic_config(topic.id);
        Self {
            view,
            topic,
            config,
            rules: ProduceRules {
                transactional_allowed: terms.transaction.is_some(),
                ..rules(config, now, terms.version)
            },
            transaction: terms.transaction.as_ref(),
        }
    }

    pub(super) const fn topic_id(&self) -> TopicId {
        self.topic.id
    }

    /// The topic, if it has schema validation.
    pub(super) fn validated(&self) -> Option<&'a TopicImage> {
        self.config.schema_validation.is_on().then_some(self.topic)
    }

    /// The batch as it may be appended, with where the answer goes and what it waits for.
    pub(super) fn check(
        &self,
        ticket: Ticket,
        acks: Acks,
        partition: ProducePartition,
        scratch: &mut Decompressor,
    ) -> Result<ProducePart, PartResult> {
        // Only coordinators write what coordinators read.
        if self.topic.name.is_internal() {
            return Err(PartResult::Failed(ErrorCode::InvalidTopicException));
        }
        if self.topic.partition(partition.index).is_none() {
            return Err(PartResult::Failed(ErrorCode::UnknownTopicOrPartition));
        }
        if !self.view.leads(self.topic, partition.index) {
            return Err(PartResult::Failed(ErrorCode::NotLeaderOrFollower));
        }
        if (self.topic.is_mirrored() || self.topic.is_fenced) && !mutant!(MirroredTakesProduce) {
            return Err(closed(self.topic));
        }
        if self.view.image.attachment(self.topic.id).is_some() {
            return Err(PartResult::ReadOnly);
        }
        let records = partition.records.unwrap_or_default();
        let (batch, header) =
            check_batch(records, &self.rules, self.config, scratch).map_err(refusal)?;
        Ok(ProducePart {
            transaction: self
                .transaction
                .filter(|_| header.is_transactional())
                .cloned(),
            ticket,
            acks,
            partition: TopicPartition {
                topic_id: self.topic.id,
                partition: partition.index,
            },
            batch,
            header,
            append_time: self.config.message_timestamp_type == TimestampType::LogAppendTime,
            staged: None,
        })
    }
}

#[cold]
fn closed(topic: &TopicImage) -> PartResult {
    PartResult::Closed(match topic.is_mirrored() {
        true => {
            &"the topic is mirrored from another cluster, and takes records once it is promoted"
        }
        false => &"the topic has moved to another cluster: send its records there",
    })
}

/// A transactional batch in a request without a transactional id lacks a right, as Kafka sees it.
#[cold]
fn refusal(error: BatchError) -> PartResult {
    if error == BatchError::TransactionalNotAllowed {
        return PartResult::Failed(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    PartResult::Refused(Box::new(error))
}

fn rules(config: &TopicConfig, now: Now, version: i16) -> ProduceRules {
    const ZSTD_VERSION: i16 = 7;
    let timestamps = match config.message_timestamp_type {
        TimestampType::LogAppendTime => TimestampRule::LogAppendTime,
        TimestampType::CreateTime => TimestampRule::CreateTime {
            now_ms: now.wall_ms,
            before_max_ms: config.message_timestamp_before_max_ms,
            // A timestamp that is right by any clock in question is taken (rule S6).
            after_max_ms: (config.message_timestamp_after_max_ms).saturating_add(now.doubt_ms),
        },
    };
    let mut decompress = DecompressLimits::of_topic(config.max_message_bytes);
    if config.cleanup_compact {
        decompress.max_bytes = DecompressLimits::COMPACTION.max_bytes;
    }
    ProduceRules {
        max_message_bytes: config.max_message_bytes,
        zstd_allowed: version >= ZSTD_VERSION,
        transactional_allowed: false,
        keys_required: config.cleanup_compact,
        timestamps,
        decompress,
    }
}

/// Checks a batch with all of its records, and brings it to the codec that its topic asks for. The largest timestamp is
/// what the records say, whatever the producer wrote: retention and searches by time go by it.
fn check_batch(
    records: Bytes,
    rules: &ProduceRules,
    config: &TopicConfig,
    scratch: &mut Decompressor,
) -> Result<(Bytes, BatchHeader), BatchError> {
    let validated = validate_produced(&records, rules)?;
    let (view, header) = (validated.view(), *validated.header());
    let Offset(base_offset) = header.base_offset();
    if base_offset != 0 {
        return Err(BatchError::InvalidBaseOffset { base_offset });
    }
    let (found, repacked) = match other_codec(config, validated.codec()) {
        None => (check_records(view, rules, scratch)?, None),
        Some(wanted) => {
            let (found, repacked) = recompress(view, rules, wanted, scratch)?;
            if config.cleanup_compact {
                check_compactable(&repacked, records.len(), rules, scratch)?;
            }
            (found, Some(repacked))
        }
    };
    let is_timed = matches!(rules.timestamps, TimestampRule::CreateTime { .. });
    let is_wrong = is_timed && found.max_timestamp != header.max_timestamp();
    if repacked.is_none() && !is_wrong {
        return Ok((records, header));
    }
    let mut changed = repacked.unwrap_or_else(|| records.to_vec());
    if is_wrong {
        BatchMut::new(&mut changed)?.correct_max_timestamp(found.max_timestamp);
    }
    let stored = BatchHeader::parse(&changed)?;
    assert_eq!(
        stored.record_count(),
        header.record_count(),
        "a repacked batch keeps its records"
    );
    assert!(
        !is_timed || stored.max_timestamp() == found.max_timestamp,
        "a stored batch has the time of its newest record"
    );
    Ok((changed.into(), stored))
}

/// A large batch may unpack to more than the limit. Once it is packed more tightly, compaction may no longer read it.
fn check_compactable(
    repacked: &[u8],
    sent_bytes: usize,
    rules: &ProduceRules,
    scratch: &mut Decompressor,
) -> Result<(), BatchError> {
    let decompress = DecompressLimits::COMPACTION;
    if decompress.for_input(sent_bytes) > decompress.max_bytes {
        let rules = ProduceRules {
            decompress,
            ..*rules
        };
        check_records(&BatchView::parse(repacked)?, &rules, scratch)?;
    }
    Ok(())
}

/// The codec and the level that a topic asks for, if its batches are to be packed anew.
pub(crate) fn other_codec(config: &TopicConfig, produced: Codec) -> Option<(Codec, Option<i32>)> {
    let wanted = match config.compression {
        TopicCompression::Producer => return None,
        TopicCompression::Uncompressed => (Codec::None, None),
        TopicCompression::Gzip => (Codec::Gzip, Some(config.compression_gzip_level)),
        TopicCompression::Snappy => (Codec::Snappy, None),
        TopicCompression::Lz4 => (Codec::Lz4, None),
        TopicCompression::Zstd => (Codec::Zstd, Some(config.compression_zstd_level)),
    };
    (wanted.0 != produced).then_some(wanted)
}

#[cfg(test)]
mod tests {
    use chronik_model::Mono;
    use chronik_model::batch::{BatchBuilder, BatchSpec};

    use super::*;

    const NOW: Now = Now::new(Mono(0), 10_000);

    /// Sarama before version 1.45.1 stated no time, and KafkaJS states the largest that its user gave.
    #[test]
    fn a_batch_has_the_time_of_its_newest_record_whatever_its_producer_says() {
        let config = TopicConfig::default();
        let rules = rules(&config, NOW, 9);
        for codec in Codec::ALL {
            let sent = batch(codec, &[7_000, 9_000, 8_000]);
            let honest = Bytes::from(sent.clone());
            let check = |sent: Bytes| {
                let checked = check_batch(sent, &rules, &config, &mut Decompressor::new());
                checked.unwrap()
            };
            for stated in [-1, 0, 8_999, i64::MAX] {
                let mut sent = sent.clone();
                let mut change = BatchMut::new(&mut sent).unwrap();
                change.correct_max_timestamp(stated);
                let (stored, header) = check(sent.into());
                assert_eq!(header.max_timestamp(), 9_000);
                assert_eq!(stored, honest, "{codec:?}");
            }
            assert_eq!(check(honest.clone()).0.as_ptr(), honest.as_ptr(), "no copy");
        }
    }

    #[test]
    fn a_producer_does_not_choose_offsets() {
        let config = TopicConfig::default();
        let mut sent = batch(Codec::None, &[9_000]);
        sent[7] = 5;
        let checked = check_batch(
            sent.into(),
            &rules(&config, NOW, 9),
            &config,
            &mut Decompressor::new(),
        );
        let refused = BatchError::InvalidBaseOffset { base_offset: 5 };
        assert_eq!(checked, Err(refused));
    }

    #[test]
    fn a_batch_in_the_codec_of_its_topic_has_the_right_time_and_size() {
        let config = TopicConfig {
            compression: TopicCompression::Uncompressed,
            max_message_bytes: 5_000,
            ..TopicConfig::default()
        };
        let rules = rules(&config, NOW, 9);
        let check = |count: usize| {
            let mut sent = batch(Codec::Zstd, &vec![9_000; count]);
            let mut change = BatchMut::new(&mut sent).unwrap();
            change.correct_max_timestamp(4);
            check_batch(sent.into(), &rules, &config, &mut Decompressor::new())
        };
        let (stored, header) = check(40).unwrap();
        assert_eq!(stored, batch(Codec::None, &[9_000; 40]));
        assert_eq!(header.max_timestamp(), 9_000);
        let limit = config.max_message_bytes;
        assert_eq!(check(50), Err(BatchError::TooLargeRepacked { limit }));
    }

    fn batch(codec: Codec, times: &[i64]) -> Vec<u8> {
        let mut builder = BatchBuilder::new(BatchSpec {
            codec,
            ..BatchSpec::default()
        });
        for time in times {
            builder
                .append(*time, None, Some(&[b'v'; 100]), &[])
                .unwrap();
        }
        builder.finish().unwrap()
    }
}
