//! Whether the source's records can be copied.

use super::{Findings, Survey, Unseen};

/// Kafka's default of `transaction.max.timeout.ms`.
const MAX_TIMEOUT_MS: i64 = 900_000;

pub(super) fn records(survey: &Survey, found: &mut Findings) -> String {
    let here = found.seen(&survey.target.broker, "the size of batches");
    let limit = here.map_or(usize::MAX, |it| it.request_bytes());
    let too_large =
        format!("a request to this cluster has at most {limit} bytes, and batches may be larger");
    let raise = "Raise socket.request.max.bytes here, and chronik.memory.bytes if you have set it.";
    for topic in &survey.source.topics {
        let allowed = topic
            .settings
            .iter()
            .filter_map(|it| it.get("max.message.bytes")?.parse().ok());
        let samples = topic.partitions.iter().flat_map(|it| &it.sample);
        if allowed
            .chain(samples.map(|it| it.largest_bytes))
            .any(|bytes| bytes > limit)
        {
            let other = survey.words(
                "lower max.message.bytes at the source",
                "restore with --set max.message.bytes=BYTES",
            );
            let advice = format!("{raise} If no batch is so large, {other}.");
            found.problem(&too_large, &advice).about(&topic.name);
        }
    }
    for (topic, partition) in survey.source.partitions() {
        let name = format!("{} [{}]", topic.name, partition.index);
        match &partition.sample {
            Ok(sample) if sample.is_old => found.problem(
                "records have a format from before Kafka 0.11, which Chronik does not store",
                "Let retention or `chronik topic delete-records` remove them, or produce them anew to another topic.",
            ).about(name),
            Ok(sample) if let Some(why) = &sample.damage => found.problem(
                "the source has damaged batches",
                "Make a replica with intact batches the leader, or remove them with `chronik topic delete-records`.",
            ).about(format!("{name} ({why})")),
            Ok(_) => {}
            Err(Unseen::Failed(why)) => found.problem(
                "partitions can not be read",
                survey.words("Bring their leaders back. A mirror waits for them.", "Bring their leaders back, or back up with --allow-missing and do without their records."),
            ).about(format!("{name} ({why})")),
            Err(why @ Unseen::Denied) => found.unseen(why, "the records of some topics"),
        }
    }
    "the oldest batches of each partition have a format and a size that this cluster takes"
        .to_owned()
}

/// The age of a transaction is only that of its records, which producers choose. So its coordinator has the last word.
pub(super) fn transactions(survey: &Survey, found: &mut Findings) -> String {
    let broker = survey.source.broker.as_ref().ok();
    let timeout_ms = broker.and_then(|it| it.get("transaction.max.timeout.ms").parse().ok());
    let oldest_ms = survey
        .now_ms
        .saturating_sub(timeout_ms.unwrap_or(MAX_TIMEOUT_MS));
    let lacks = "a Flink job with an exactly-once sink can not resume from its savepoint here";
    match &survey.source.transactional_ids {
        Ok(false) => {
            found.warning(
                &format!("the source is too old to list its transactional ids, so {lacks}"),
                "Upgrade it to Kafka 3.0 or later. Other producers only need a restart.",
            );
        }
        Err(Unseen::Failed(why)) if survey.is_by_backup => {
            found.warning(
                &format!("the source does not list its transactional ids ({why}), so {lacks}"),
                "Bring all its brokers back, and check again.",
            );
        }
        Ok(true) | Err(_) => {}
    }
    let mut open = 0;
    for (topic, partition) in survey.source.partitions() {
        let seen = found.seen(
            &partition.transactions,
            "the transactions of some partitions",
        );
        for transaction in seen.into_iter().flatten() {
            let place = format!(
                "{} [{}] at offset {}",
                topic.name, partition.index, transaction.start_offset
            );
            match (transaction.is_coordinated, transaction.last_ms < oldest_ms) {
                (true, _) => open += 1,
                (false, true) => found.problem(
                    survey.words("transactions hang, and hold back the offsets of all groups and a promotion", "transactions hang, and a backup ends before them"),
                    "Confirm that on the source with `chronik transaction find-hanging`. End each with: chronik transaction abort --topic TOPIC --partition INDEX --start-offset OFFSET",
                ).about(place),
                (false, false) => found.warning(
                    "open transactions have no coordinator that this user sees, so they may hang",
                    "Check again, as a user with Describe on all transactional ids.",
                ).about(place),
            }
        }
    }
    format!("none hangs; open now: {open}")
}
