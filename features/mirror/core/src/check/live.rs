//! What only a mirror needs of the source: to know its logs again, and to close them to producers.

use super::{Findings, Survey, Unseen};
use crate::document::is_written_by_brokers;

pub(super) fn copy(survey: &Survey, found: &mut Findings) -> String {
    for topic in survey.source.topics.iter().filter(|it| !it.has_id) {
        found.warning(
            "topics have no ids, so a mirror may not notice that one is created again",
            "Upgrade the source to Kafka 2.8 or later, or delete no topic there while the mirror runs.",
        ).about(&topic.name);
    }
    for (topic, partition) in survey.source.partitions() {
        if partition.sample.as_ref().is_ok_and(|it| it.is_unsteady) {
            found.problem(
                "batches differ between two reads, so a mirror would stop as diverged",
                "Check again, as compaction may have run in between. If it stays so, move these topics by backup.",
            ).about(format!("{} [{}]", topic.name, partition.index));
        }
    }
    "topics have ids, and a second read of a batch gives the same".to_owned()
}

pub(super) fn fence(survey: &Survey, found: &mut Findings) -> String {
    if let Err(Unseen::Failed(why)) = &survey.source.transactional_ids {
        found.problem(
            &format!("a promotion would fail, because the source does not list its transactional ids ({why})"),
            "Bring all its brokers back. If the list is too large, lower transactional.id.expiration.ms there.",
        );
    }
    for topic in &survey.source.topics {
        if is_written_by_brokers(&topic.name) {
            let message = "a promotion would close topics that the source's own brokers write";
            found
                .warning(message, "Do not name them with --topic.")
                .about(&topic.name);
        }
        let (why, advice) = match &topic.fence {
            Ok(()) => continue,
            Err(Unseen::Denied) => (
                "the source's user lacks a permission",
                "Grant it AlterConfigs on the topics, or Alter on the cluster if that is Chronik. The copy needs neither.",
            ),
            Err(Unseen::Failed(why)) => (
                why.as_str(),
                "Cut the producers off from the source yourself, and promote with --fenced.",
            ),
        };
        let message = format!("a promotion may be unable to close topics to producers ({why})");
        found.warning(&message, advice).about(&topic.name);
    }
    "a promotion can close the source's topics to producers".to_owned()
}
