//! The topics of coordinators, as Kafka makes them. In a cluster of fewer nodes than replicas wanted they are on all nodes. The
//! controller adds replicas when more brokers have registered.

use bytes::Bytes;
use chronik_controller::{ControllerReply, ControllerRequest, CreateTopics, NewTopic};
use chronik_model::Form;

use super::support::results;
use super::{Context, HandlerError, Outcome};
use crate::shard::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use crate::view::ClusterView;

/// `__consumer_offsets`.
pub(super) fn of_groups(context: &Context<'_>) -> NewTopic {
    let settings = &context.view.broker.groups;
    let layout = (
        settings.offsets_topic_num_partitions,
        settings.offsets_topic_replication_factor,
    );
    let segment_bytes = settings.offsets_topic_segment_bytes.to_string();
    let configs = [
        ("compression.type", "producer"),
        ("segment.bytes", &segment_bytes),
    ];
    let brokers = context.view.nodes(context.identity);
    compacted(context.view, brokers, OFFSETS_TOPIC, layout, &configs)
}

/// `__transaction_state`. An unclean election could take a decision back, whatever the broker's default allows.
pub(crate) fn of_transactions(view: &ClusterView, brokers: usize) -> NewTopic {
    let settings = &view.broker.transactions;
    let layout = (
        settings.topic_num_partitions,
        settings.topic_replication_factor,
    );
    let segment_bytes = settings.topic_segment_bytes.to_string();
    let min_isr = settings.topic_min_isr.to_string();
    let configs = [
        ("compression.type", "uncompressed"),
        ("min.insync.replicas", &min_isr),
        ("segment.bytes", &segment_bytes),
        ("unclean.leader.election.enable", "false"),
    ];
    compacted(view, brokers, TRANSACTIONS_TOPIC, layout, &configs)
}

/// Has the topic created. `finish` sees in the view whether it was created now, by somebody else, or not at all.
pub(super) fn create(
    topic: NewTopic,
    finish: impl FnOnce(&Context<'_>) -> Result<Bytes, HandlerError> + Send + 'static,
) -> Outcome {
    let name = topic.name.clone();
    let create = ControllerRequest::CreateTopics(CreateTopics {
        topics: vec![topic],
        validate_only: false,
    });
    let finish = move |context: &Context<'_>, reply: ControllerReply| {
        results(reply, [name], |reply| {
            if let ControllerReply::CreateTopics(results) = reply {
                Some(results)
            } else {
                None
            }
        })?;
        finish(context)
    };
    Outcome::Controller(create, Box::new(finish))
}

fn compacted(
    view: &ClusterView,
    brokers: usize,
    name: &str,
    (partitions, replicas): (i32, i16),
    configs: &[(&str, &str)],
) -> NewTopic {
    Form::InternalTopic(name).assert_allowed(view.image.level());
    let brokers = i16::try_from(brokers).unwrap_or(i16::MAX);
    let configs = [("cleanup.policy", "compact")].iter().chain(configs);
    let owned = configs.map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned())));
    NewTopic {
        name: name.to_owned(),
        partitions,
        replication_factor: replicas.min(brokers),
        assignments: Vec::new(),
        configs: owned.collect(),
    }
}
