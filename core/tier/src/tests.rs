//! The machines on a bucket in memory: scenes with one fault each, and searches of schedules with all of them.

mod compactor;
mod decisions;
mod formats;
mod history;
mod holes;
mod log;
mod reading;
mod scenes;
mod search;
mod world;

use chronik_model::{PartitionIndex, TopicId, TopicPartition};

const PARTITION: TopicPartition = TopicPartition {
    topic_id: TopicId([7; 16]),
    partition: PartitionIndex(0),
};
