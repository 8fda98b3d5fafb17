//! The state of tables, and the changes that wait until a table has the records of its topic.
//!
//! ```text
//! request -> the controller asks for a flush -> the writer commits and answers -> the request is decided again
//! ```
//!
//! A deletion also closes the topic meanwhile, so that the log ends which the writer confirms are the last.

use chronik_model::config::TopicTable;
use chronik_model::table::{Growth, TableChange, TableState};
use chronik_model::{ErrorCode, Form, LeaderEpoch, PartitionIndex, TopicId, TopicPartition};

use crate::controller::{Context, Outcome};
use crate::failover::draft::Draft;
use crate::image::{MetadataImage, TopicImage};
use crate::record::{ConfigSet, ConfigTarget, MetadataRecord, TABLE_CHANGED};
use crate::request::{AlterConfigs, ControllerReply, ControllerRequest, RequestError};

/// How long a request waits for the answer of a writer. Clients wait for 30 s by default.
pub(crate) const FLUSH_WAIT_MS: i64 = 25_000;
/// The newest that a table's state keeps. Without one, a writer stops where it would have needed it.
const MAX_GROWTHS: usize = 16;

/// A flush that a request waits for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Flush {
    pub(crate) topic_id: TopicId,
    number: i64,
    /// Whether the topic is closed for as long as the request waits.
    pub(crate) closes: bool,
}

impl MetadataImage {
    /// Whether the level has records for the state of tables, and so answers to flushes.
    #[must_use]
    pub fn has_table_records(&self) -> bool {
        Form::Record(TABLE_CHANGED, 0).level() <= self.level()
    }

    /// Whether records of the topic are deleted only when its table has them. Another cluster or a backup has those of a copy.
    #[must_use]
    pub fn waits_for_table(&self, topic: &TopicImage) -> bool {
        let is_copy =
            topic.is_mirrored() || topic.is_restoring() || self.attachment(topic.id).is_some();
        let enable = topic.configs.get(TopicTable::ENABLE);
        is_on(enable.map(String::as_str)) && !is_copy && self.has_table_records()
    }

    fn guarded(&self, topic_id: TopicId) -> Option<&TopicImage> {
        let topic = self.topic(topic_id).map(|it| &**it);
        topic.filter(|it| self.waits_for_table(it))
    }
}

impl ControllerRequest {
    /// For how long the controller may keep it beyond the time of a commit.
    #[must_use]
    pub fn longest_wait_ms(&self) -> i64 {
        let may_switch_off = |request: &AlterConfigs| {
            let mut changes = request.resources.iter().flat_map(|it| &it.changes);
            !request.incremental || changes.any(|it| it.key == TopicTable::ENABLE)
        };
        match matches!(self, Self::DeleteTopics(_) | Self::FlushTables(_))
            || matches!(self, Self::AlterConfigs(request) if may_switch_off(request))
        {
            true => FLUSH_WAIT_MS,
            false => 0,
        }
    }
}

impl Flush {
    pub(crate) fn is_over(&self, image: &MetadataImage) -> bool {
        (image.guarded(self.topic_id)).is_none_or(|it| it.table.answered >= self.number)
    }
}

/// Changes the state of one table.
pub(crate) fn change(context: &Context<'_>, topic_id: TopicId, change: &TableChange) -> Outcome {
    let image = context.image;
    let is_of_another =
        matches!(change, TableChange::Answer { topic_id: it, .. } if *it != topic_id);
    let topic = image.topic(topic_id);
    let Some(topic) = topic.filter(|_| image.has_table_records() && !is_of_another) else {
        let error = RequestError::new(ErrorCode::UnknownTopicId, "the topic is gone");
        return Outcome::unchanged(ControllerReply::Partitions(vec![Err(error)]));
    };
    let mut state = topic.table.clone();
    state.apply(change.clone(), context.now.wall_ms);
    let record = (state != topic.table).then_some(MetadataRecord::TableChanged { topic_id, state });
    Outcome {
        records: Vec::from_iter(record),
        reply: ControllerReply::Partitions(vec![Ok(())]),
    }
}

/// The flushes that have to come before these records of a request, each with the record that asks for it.
pub(crate) fn flushes_before(
    image: &MetadataImage,
    request: &ControllerRequest,
    records: &[MetadataRecord],
) -> Option<(Vec<Flush>, Vec<MetadataRecord>)> {
    if request.longest_wait_ms() == 0 {
        return None;
    }
    let mut wanted = Vec::from_iter(records.iter().filter_map(wanted_by));
    if let ControllerRequest::FlushTables(topics) = request {
        wanted.extend(topics.iter().map(|it| (*it, false)));
    }
    let ask = |(topic_id, closes): (TopicId, bool)| {
        let mut state = image.guarded(topic_id)?.table.clone();
        state.apply(TableChange::Flush, 0);
        state.is_closed |= closes;
        let flush = Flush {
            topic_id,
            number: state.asked,
            closes,
        };
        Some((flush, MetadataRecord::TableChanged { topic_id, state }))
    };
    let (flushes, records): (Vec<_>, Vec<_>) = wanted.into_iter().filter_map(ask).unzip();
    (!flushes.is_empty()).then_some((flushes, records))
}

/// The topic whose table a record concerns, and whether it has to be closed.
fn wanted_by(record: &MetadataRecord) -> Option<(TopicId, bool)> {
    if let MetadataRecord::TopicDeleted { topic_id } = record {
        return Some((*topic_id, true));
    }
    let MetadataRecord::ConfigSet(ConfigSet {
        target: ConfigTarget::Topic(topic_id),
        key,
        value,
    }) = record
    else {
        return None;
    };
    (key == TopicTable::ENABLE && !is_on(value.as_deref())).then_some((*topic_id, false))
}

/// Takes out of an outcome what these flushes have not made safe. A table is switched off all the same: that is the way out.
pub(crate) fn withhold(
    image: &MetadataImage,
    request: &ControllerRequest,
    flushes: &[Flush],
    outcome: &mut Outcome,
) {
    let objection = |topic_id| objection(image, topic_id, flushes);
    if let ControllerRequest::FlushTables(topics) = request {
        let results = topics.iter().map(|it| objection(*it).map_or(Ok(()), Err));
        outcome.reply = ControllerReply::Partitions(results.collect());
    }
    let ControllerReply::DeleteTopics(results) = &mut outcome.reply else {
        return;
    };
    for (_, result) in results {
        if let Some(error) = result.as_ref().ok().and_then(|it| objection(it.topic_id)) {
            *result = Err(error);
        }
    }
    outcome.records.retain(|record| {
        !matches!(record, MetadataRecord::TopicDeleted { topic_id } if objection(*topic_id).is_some())
    });
}

fn objection(image: &MetadataImage, topic_id: TopicId, flushes: &[Flush]) -> Option<RequestError> {
    let topic = image.guarded(topic_id)?;
    let flush = flushes.iter().find(|it| it.topic_id == topic_id);
    let why = match flush.is_some_and(|it| it.is_over(image)) {
        true if topic.table.refusal.as_ref()?.is_stopped => "its table is stopped",
        true => "its table lacks records",
        false => "no writer of its table answers",
    };
    let (name, key) = (&topic.name, TopicTable::ENABLE);
    let message = format!(
        "topic {name} stays, as {why}. Try again when `chronik table flush {name}` succeeds. To give up what the table lacks, first set {key}=false"
    );
    Some(RequestError::new(ErrorCode::PolicyViolation, message))
}

/// What comes before the new partitions of a topic in the mode `upsert`: a [`Growth`], and its leader epoch in each log.
pub(crate) fn before_growth(image: &MetadataImage, name: &str) -> Vec<MetadataRecord> {
    let Some(topic) = image.topic_by_name(name).filter(|it| {
        let mode = it.configs.get(TopicTable::MODE);
        mode.is_some_and(|it| it.trim() == "upsert") && image.has_table_records()
    }) else {
        return Vec::new();
    };
    let newest = topic.partitions.iter().map(|it| it.leader_epoch.0).max();
    let growth = Growth {
        partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
        epoch: LeaderEpoch(newest.unwrap_or(0).saturating_add(1)),
    };
    let (mut draft, topic_id) = (Draft::on(image), topic.id);
    for partition in (0..growth.partitions).map(PartitionIndex) {
        let partition = TopicPartition {
            topic_id,
            partition,
        };
        draft.change(partition, |state, _| state.leader_epoch = growth.epoch);
    }
    let mut state = topic.table.clone();
    state.growths.push(growth);
    (state.growths).drain(..state.growths.len().saturating_sub(MAX_GROWTHS));
    draft.add(MetadataRecord::TableChanged { topic_id, state });
    draft.into_records()
}

/// Opens the topic, if it is closed.
pub(crate) fn reopen(topic: &TopicImage) -> Option<MetadataRecord> {
    topic.table.is_closed.then(|| MetadataRecord::TableChanged {
        topic_id: topic.id,
        state: TableState {
            is_closed: false,
            ..topic.table.clone()
        },
    })
}

fn is_on(enable: Option<&str>) -> bool {
    enable.is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
}
