//! The topics and schemas that a session has just written with, so that a post of one record is one Produce.
//!
//! The node has told them to this caller, with its rights. They hold only while it would tell the same: any new metadata drops
//! all, as it has the partitions and the ACLs, and any record in the registry's topic drops the schemas. Refusals are not kept.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_client::{IfMissing, Topic};
use chronik_http::Node;
use chronik_model::{Offset, TopicName};
use chronik_node::ShardId;
use chronik_registry_client::Part;

use crate::Call;
use crate::refusal::Done;
use crate::schemas::{Choice, Chosen};

/// A node that is cut off learns late that it is no longer in sync.
const KEPT_FOR: Duration = Duration::from_secs(1);
/// Of all topics of a session. One that has more is kept alone.
const MAX_PARTITIONS: usize = 2_000;
/// Of all its schemas. One that has more is not kept.
const MAX_TEXT_BYTES: usize = 64 << 10;

/// What one session knows.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    /// [`Node::views`] and the time, before the first of them was asked for.
    since: Option<(u64, Instant)>,
    topics: BTreeMap<TopicName, Arc<Topic>>,
    /// [`registry_end`] before the first schema was asked for.
    registry_end: Option<Offset>,
    schemas: BTreeMap<(TopicName, Part, Choice), Arc<Chosen>>,
}

impl Call<'_> {
    /// The topic as it is now. Brokers may create it.
    pub(crate) fn topic_to_write(&mut self, name: &TopicName) -> Done<Arc<Topic>> {
        self.recent.renew(&*self.rest.node);
        if let Some(topic) = self.recent.topics.get(name) {
            return Ok(Arc::clone(topic));
        }
        let topic = Arc::new(self.topic(name, IfMissing::Create)?);
        let topics = &mut self.recent.topics;
        let kept: usize = topics.values().map(|it| it.partitions.len()).sum();
        if kept + topic.partitions.len() > MAX_PARTITIONS {
            topics.clear();
        }
        topics.insert(name.clone(), Arc::clone(&topic));
        Ok(topic)
    }

    /// The version that the registry has for this choice now.
    pub(crate) fn schema_to_write(
        &mut self,
        (topic, part): (&TopicName, Part),
        choice: Choice,
    ) -> Done<Arc<Chosen>> {
        let (recent, node) = (&mut *self.recent, &*self.rest.node);
        recent.renew(node);
        let end = registry_end(node);
        if std::mem::replace(&mut recent.registry_end, end) != end {
            recent.schemas.clear();
        }
        let key = (topic.clone(), part, choice);
        if let Some(chosen) = recent.schemas.get(&key) {
            return Ok(Arc::clone(chosen));
        }
        let chosen = Arc::new(key.2.find(self.client, topic, part)?);
        let kept: usize = recent.schemas.values().map(|it| it.text_bytes).sum();
        if end.is_some() && kept + chosen.text_bytes <= MAX_TEXT_BYTES {
            recent.schemas.insert(key, Arc::clone(&chosen));
        }
        Ok(chosen)
    }
}

impl Recent {
    /// An event loop has at least so many views when it reads a later request.
    fn renew(&mut self, node: &dyn Node) {
        let views = node.views();
        if (self.since).is_none_or(|it| it.0 != views || it.1.elapsed() > KEPT_FOR) {
            *self = Self {
                since: Some((views, Instant::now())),
                ..Self::default()
            };
        }
    }
}

/// A number that changes before any change of the registry is answered: the end of its topic, on a replica in sync.
///
/// `None` on another node, with an outside registry, and while a record waits to be committed, which moves no end.
fn registry_end(node: &dyn Node) -> Option<Offset> {
    let view = node.view()?;
    let url = view.static_broker.get("registry.url");
    let is_own = url.is_none_or(|it| it.trim().is_empty());
    let topic = view.image.topic_by_name(view.registry_topic())?;
    let (partition, state) = topic.identities().zip(&topic.partitions).next()?;
    if !is_own || !state.isr.contains(&node.id()) {
        return None;
    }
    let shard = node.shard(ShardId::of(partition, node.shard_count()).0)?;
    let (log, high_watermark) = shard.committed_log(partition)?;
    (high_watermark == log.log_end).then_some(high_watermark)
}
