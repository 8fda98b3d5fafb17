//! Catalogs, while this node is the controller: what they hold, and when the next one is written.
//!
//! A head or a deletion that waits gets one at once. Other changes of the metadata wait for the task interval.

use std::collections::BTreeMap;

use chronik_controller::{TierRequest, TopicImage};
use chronik_messages::ClusterView;
use chronik_model::config::{Layers, TopicConfig, TopicTiering};
use chronik_model::tier::{CatalogToken, CatalogTopic, Refusal, Source};
use chronik_model::{Mono, Offset};
use chronik_tier::ask::{Ask, Reply};
use chronik_tier::catalog::Contents;
use chronik_tier::format::Many;
use chronik_tier::publisher::{Facts, Publisher};
use chronik_tier::{Failure, Input};

use super::context::{Context, Owner};

#[derive(Debug, Default)]
pub(super) struct Publishing {
    publisher: Option<Publisher>,
    /// What the last attempt holds, with its token. An earlier attempt at the same number may have come first.
    offered: Option<(CatalogToken, Contents)>,
    /// What the last catalog of this controller holds. A new controller begins with one.
    published: Option<Contents>,
    /// The image that was last found to hold the same.
    compared: Option<Offset>,
    compare_at: Mono,
    retry_at: Mono,
    failures: u32,
    failure: Option<String>,
}

impl Publishing {
    pub(super) fn see_view(&mut self, cx: &mut Context<'_>) {
        if !is_wanted(cx.view) && self.publisher.is_some() {
            *self = Self::default();
            cx.disown(Owner::Publisher);
        }
    }

    /// Begins a turn if there is a reason for one.
    pub(super) fn look(&mut self, cx: &mut Context<'_>) {
        let (image, now) = (&*cx.view.image, cx.now.mono);
        if !is_wanted(cx.view) || self.deadline().is_some() {
            return;
        }
        if now < self.retry_at {
            return cx.look_again(self.retry_at);
        }
        let deleted = image.deleted_tiered_topics();
        let facts = Facts {
            catalogs: image.catalogs().clone(),
            has_news: self.has_news(cx),
            deleted: deleted.filter(|it| it.1).map(|it| it.0).collect(),
        };
        if !facts.has_news && facts.deleted.is_empty() {
            (self.failures, self.failure) = (0, None);
            return;
        }
        let shared = &mut *cx.shared;
        let new = || Publisher::new(shared.rng.next_u64(), shared.config.retry_policy);
        let publisher = self.publisher.get_or_insert_with(new);
        let result = publisher.begin(cx.now, facts, &mut cx.shared.outbox);
        self.stepped(result, cx);
    }

    pub(super) fn step(&mut self, input: Input, cx: &mut Context<'_>) {
        if let Some(publisher) = &mut self.publisher {
            let result = publisher.step(cx.now, input, &mut cx.shared.outbox);
            self.stepped(result, cx);
        }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.publisher.as_ref()?.deadline()
    }

    pub(super) fn failure(&self) -> Option<String> {
        self.failure.clone()
    }

    pub(super) fn store_overwrites(&self) -> bool {
        self.publisher
            .as_ref()
            .is_some_and(Publisher::store_overwrites)
    }

    fn has_news(&mut self, cx: &mut Context<'_>) -> bool {
        let image = &*cx.view.image;
        let waits = image.is_recovering()
            || image.all_heads().any(|(_, heads)| !heads.is_published())
            || image.deleted_tiered_topics().any(|it| !it.1);
        if waits || self.published.is_none() || image.catalogs().has_only_claim() {
            return true;
        }
        if self.compared == Some(image.offset()) {
            return false;
        }
        if cx.now.mono < self.compare_at {
            cx.look_again(self.compare_at);
            return false;
        }
        let differs = self.published != Some(contents(cx.view, &cx.shared.config.cluster_id));
        if !differs {
            self.compared = Some(image.offset());
            self.compare_at = cx.now.mono + cx.interval();
        }
        differs
    }

    fn stepped(&mut self, result: Option<Result<(), Failure>>, cx: &mut Context<'_>) {
        if let Some(result) = result {
            return self.ended(result, cx);
        }
        let Some((token, ask)) = cx.post(Owner::Publisher) else {
            return;
        };
        if let Ask::Catalog(change) = ask {
            let node_id = cx.view.node_id;
            cx.ask_controller(Some(token), TierRequest::Catalog { node_id, change });
        } else if let Ask::Purged(topic_id) = ask {
            cx.ask_controller(Some(token), TierRequest::Purged(topic_id));
        } else {
            assert_eq!(ask, Ask::Contents, "the publisher asks nothing of logs");
            // The view shows the attempt, and so all that was committed before it.
            let image = &*cx.view.image;
            let contents = contents(cx.view, &cx.shared.config.cluster_id);
            let attempt = image.catalogs().attempts.last();
            self.offered = attempt.map(|(token, _)| (*token, contents.clone()));
            self.step(Input::Reply(token, Reply::Contents(contents)), cx);
        }
    }

    fn ended(&mut self, result: Result<(), Failure>, cx: &mut Context<'_>) {
        cx.disown(Owner::Publisher);
        let published = cx.view.image.catalogs().published.map(|it| it.1);
        if let Some((_, contents)) = self.offered.take_if(|it| Some(it.0) == published) {
            (self.published, self.compared) = (Some(contents), None);
            self.compare_at = cx.now.mono + cx.interval();
        } else if result.is_ok() && self.offered.take().is_some() {
            self.published = None;
        }
        match result {
            Ok(()) => (self.failures, self.failure) = (0, None),
            // The next view says what has happened.
            Err(Failure::Refused(Refusal::Overtaken | Refusal::Foreign)) => {}
            Err(failure) => {
                cx.shared.doubts_bucket = true;
                self.failures = self.failures.saturating_add(1);
                self.retry_at = cx.retry_at(self.failures);
                let line = format!("the bucket's catalog can not be kept up: {failure}");
                cx.warn(&line);
                self.failure = Some(line);
            }
        }
        cx.look_again(cx.now.mono);
    }
}

fn is_wanted(view: &ClusterView) -> bool {
    let image = &view.image;
    view.controller == Some(view.node_id) && image.uses_bucket() && !image.catalogs().is_stopped
}

fn contents(view: &ClusterView, own_cluster_id: &str) -> Contents {
    let image = &*view.image;
    Contents {
        cluster_id: image.cluster_id().unwrap_or(own_cluster_id).to_owned(),
        topics: Many(image.topics().map(|it| topic(view, it)).collect()),
        deleted: Many(image.deleted_tiered_topics().map(|it| it.0).collect()),
        records: Many(image.catalog_entries().collect()),
    }
}

fn topic(view: &ClusterView, topic: &TopicImage) -> CatalogTopic {
    let (image, states) = (&*view.image, topic.partitions.iter());
    // A partition that moves has more replicas for a while.
    let replicas = states.clone().map(|it| it.original().len()).max();
    let heads = (topic.identities()).map(|it| image.heads(it).map(|heads| heads.committed));
    let mut configs = topic.configs.clone();
    configs.extend(topic.table.recovered_settings(image.is_tiered(topic)));
    if image.is_tiered(topic) {
        add_retention_of_node(view, topic, &mut configs);
    }
    // Until a topic has left the bucket, a recovery brings it back with its objects.
    if image.leaving(topic.id).is_some() {
        configs.insert(TopicTiering::KEY.to_owned(), "true".to_owned());
    }
    if let Some(attachment) = image.attachment(topic.id) {
        configs.insert(Source::CATALOG_KEY.to_owned(), attachment.source.to_text());
    }
    CatalogTopic {
        name: topic.name.to_string(),
        id: topic.id,
        replication_factor: i16::try_from(replicas.unwrap_or(1)).unwrap_or(i16::MAX),
        configs: configs.into_iter().collect(),
        partitions: states.map(|it| it.leader_epoch).zip(heads).collect(),
    }
}

/// No catalog has a node's own settings. Without them a recovered cluster would delete by the defaults what this one keeps.
fn add_retention_of_node(
    view: &ClusterView,
    topic: &TopicImage,
    configs: &mut BTreeMap<String, String>,
) {
    let of_cluster = Layers::of_static(view.layers().dynamic_default);
    let recovered = retention(&TopicConfig::resolve(&topic.configs, &of_cluster));
    // A mirror suspends retention, and a recovery brings the topic back without its mirror.
    let mut present = Vec::from(match topic.is_mirrored() {
        true => retention(&TopicConfig::resolve(&topic.configs, &view.layers())),
        false => retention(view.topic_config(topic.id)),
    });
    present.retain(|it| !recovered.contains(it));
    configs.extend((present.into_iter()).map(|(key, value)| (key.to_owned(), value)));
}

/// The keys that say which records are deleted.
fn retention(config: &TopicConfig) -> [(&'static str, String); 3] {
    let policy = match (config.cleanup_compact, config.cleanup_delete) {
        (true, true) => "compact,delete",
        (true, false) => "compact",
        (false, true) => "delete",
        (false, false) => "",
    };
    let bytes = config.retention_bytes.map_or(-1, i128::from);
    [
        ("cleanup.policy", policy.to_owned()),
        ("retention.bytes", bytes.to_string()),
        (
            "retention.ms",
            config.retention_ms.unwrap_or(-1).to_string(),
        ),
    ]
}
