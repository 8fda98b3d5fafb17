//! Attached topics. The controller's node lists the catalogs of each of their buckets once in a task interval, reads a new one,
//! and asks the controller for what differs from the metadata. It keeps no other state, so a request may be lost.

use std::collections::BTreeMap;

use chronik_controller::{Follow, MetadataImage, TierRequest};
use chronik_messages::ClusterView;
use chronik_model::config::TopicTiering;
use chronik_model::ids::base_url_decode_16;
use chronik_model::tier::{Attachment, Head};
use chronik_model::{
    IntoBTree, LeaderEpoch, Mono, Offset, PartitionIndex, TopicId, TopicPartition,
};
use chronik_tier::catalog::Catalog;
use chronik_tier::{Failure, Input, Job, inspect, name};

use super::context::{Context, Owner};

/// Heads in one request, and so in one entry of the metadata log.
const HEADS_AT_ONCE: usize = 1000;
/// A catalog may be deleted between its listing and its reading, so one failure is not worth a word.
const QUIET_FAILURES: u32 = 1;

/// A catalog, and the names of newer ones that are damaged.
type Found = Option<(Catalog, Vec<String>)>;

/// By the place of a bucket in this node's list.
#[derive(Debug, Default)]
pub(super) struct Followers(BTreeMap<usize, Follower>);

#[derive(Debug)]
struct Follower {
    url: String,
    topics: Vec<TopicId>,
    job: Option<Job<Result<Found, Failure>>>,
    due: Mono,
    /// The catalog that was last read, and whether the metadata agreed with it.
    seen: Option<(u64, bool)>,
    failures: u32,
    failure: Option<String>,
}

impl Followers {
    pub(super) fn see_view(&mut self, cx: &mut Context<'_>) {
        let view = cx.view;
        let mut wanted = BTreeMap::<usize, (&str, Vec<TopicId>)>::new();
        let is_controller = view.controller == Some(view.node_id);
        for (topic_id, it) in view.image.attachments().filter(|_| is_controller) {
            if let Some(place) = it.source.place_in(&view.static_broker) {
                let bucket = wanted.entry(place).or_insert((&it.source.url, Vec::new()));
                bucket.1.push(topic_id);
            }
        }
        let is_same = |place, it: &Follower| wanted.get(&place).is_some_and(|w| w.1 == it.topics);
        for (place, _) in self.0.extract_if(.., |place, it| !is_same(*place, it)) {
            cx.disown(Owner::Follower(place));
        }
        for (place, (url, topics)) in wanted {
            self.0.entry(place).or_insert_with(|| Follower {
                url: url.to_owned(),
                topics,
                job: None,
                due: cx.now.mono,
                seen: None,
                failures: 0,
                failure: None,
            });
        }
    }

    pub(super) fn tick(&mut self, cx: &mut Context<'_>) {
        for (place, follower) in &mut self.0 {
            if follower.job.is_none() && follower.due <= cx.now.mono {
                let known = follower.seen.filter(|it| it.1).map(|it| it.0);
                let retry_policy = cx.shared.config.retry_policy;
                follower.job = Some(inspect::other_catalog(known, retry_policy));
            }
            follower.step(*place, Input::Time, cx);
        }
    }

    pub(super) fn step(&mut self, place: usize, input: Input, cx: &mut Context<'_>) {
        if let Some(follower) = self.0.get_mut(&place) {
            follower.step(place, input, cx);
        }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        let of = |it: &Follower| it.job.as_ref().and_then(Job::deadline).unwrap_or(it.due);
        self.0.values().map(of).min()
    }

    pub(super) fn failure(&self) -> Option<String> {
        self.0.values().find_map(|it| it.failure.clone())
    }
}

impl Follower {
    fn step(&mut self, place: usize, input: Input, cx: &mut Context<'_>) {
        let Some(job) = &mut self.job else { return };
        let result = job.step(cx.now, input, &mut cx.shared.outbox);
        cx.post(Owner::Follower(place));
        let Some(result) = result else { return };
        self.job = None;
        cx.disown(Owner::Follower(place));
        let why = match result {
            Ok(found) => found.and_then(|it| self.take(&it.0, it.1.is_empty(), cx)),
            Err(Failure::NoCatalog) => Some("it has no catalog that can be read".to_owned()),
            Err(failure) => Some(failure.to_string()),
        };
        let Some(why) = why else {
            (self.failures, self.failure) = (0, None);
            return self.due = cx.spread(cx.interval());
        };
        self.failures = self.failures.saturating_add(1);
        self.due = cx.retry_at(self.failures);
        if self.failures > QUIET_FAILURES {
            let line = format!("the topics attached to {} stand still: {why}", self.url);
            cx.warn(&line);
            self.failure = Some(line);
        }
    }

    /// The result says what is wrong.
    fn take(&mut self, catalog: &Catalog, is_newest: bool, cx: &mut Context<'_>) -> Option<String> {
        let view = cx.view;
        let of_topic = |id: &TopicId| changes(view, *id, catalog, is_newest);
        let requests = Vec::from_iter(self.topics.iter().flat_map(of_topic));
        let agrees = requests.is_empty();
        let before = self.seen.replace((catalog.number, agrees && is_newest));
        for request in requests {
            cx.ask_controller(None, TierRequest::Follow(request));
        }
        if !is_newest {
            return Some("its newest catalog is damaged".to_owned());
        }
        let is_refused = !agrees && before.is_some_and(|it| it.0 == catalog.number);
        is_refused.then(|| "the controller does not take their heads or partitions".to_owned())
    }
}

/// The requests that bring an attached topic to `catalog`. One that is not the newest may be older than the metadata, so it
/// only gives first heads.
fn changes(view: &ClusterView, id: TopicId, catalog: &Catalog, is_newest: bool) -> Vec<Follow> {
    let image = &view.image;
    let Some((topic, attachment)) = image.topic(id).zip(image.attachment(id)) else {
        return Vec::new();
    };
    let mut topics = catalog.contents.topics.0.iter();
    let source = topics.find(|it| it.id == attachment.source.topic_id);
    let source = source.filter(|it| TopicTiering::is_on(&it.configs.iter().cloned().into_btree()));
    let theirs = source.map_or(&[][..], |it| &it.partitions);
    let count = theirs.len().max(topic.partitions.len());
    let heads = (0..count).zip(0..).filter_map(|(at, index)| {
        let partition = PartitionIndex(index);
        let known = image.attached_head(TopicPartition {
            topic_id: id,
            partition,
        });
        // Without a head in the catalog a partition is empty, and keeps its end.
        let end = known.map_or(Offset::ZERO, |it| it.end());
        let head = theirs.get(at).and_then(|it| it.1);
        let head = head.unwrap_or_else(|| Head::first(end, LeaderEpoch(0), 0));
        (known.is_none_or(|it| is_newest && it != head)).then_some((partition, head))
    });
    let heads = Vec::from_iter(heads);
    let is_gone = if is_newest {
        source.is_none()
    } else {
        attachment.is_gone
    };
    let without_heads = (heads.is_empty() && is_gone != attachment.is_gone).then_some(&[][..]);
    let chunks = heads.chunks(HEADS_AT_ONCE).chain(without_heads);
    Vec::from_iter(chunks.map(|heads| Follow {
        node_id: view.node_id,
        topic_id: id,
        is_gone,
        heads: heads.to_vec(),
    }))
}

/// Readers name an object by the id of their own topic. If that is attached: its attachment, and the name in that bucket.
pub(super) fn at_source<'a>(
    image: &'a MetadataImage,
    own_name: &str,
) -> Option<(&'a Attachment, String)> {
    let (folder, rest) = own_name.split_once('/')?;
    let attachment = image.attachment(TopicId(base_url_decode_16(folder)?))?;
    Some((
        attachment,
        name::of_topic(attachment.source.topic_id) + rest,
    ))
}

/// Gives the object of a failure the name under which an operator finds it.
pub(super) fn name_at_source(image: &MetadataImage, failure: &mut Failure) {
    if let Failure::Store(name, _) | Failure::Damaged(name, _) = failure
        && let Some((attachment, theirs)) = at_source(image, name)
    {
        *name = format!("{}/{theirs}", attachment.source.url);
    }
}

/// Why this node can not serve an attached topic, if its settings are the reason.
#[must_use]
pub fn unlisted_source(view: &ClusterView) -> Option<String> {
    let mut sources = view.image.attachments().map(|(_, it)| &it.source);
    let source = sources.find(|it| it.place_in(&view.static_broker).is_none())?;
    Some(format!(
        "an attached topic is not read here: {}",
        source.unlisted()
    ))
}

#[cfg(test)]
mod tests {
    use chronik_controller::ControllerRequest;
    use chronik_model::tier::{Attach, CatalogToken, CatalogTopic, Source};
    use chronik_test_cluster::Cluster;
    use chronik_tier::catalog::Contents;
    use chronik_tier::format::Many;

    use super::*;

    const THEIRS: TopicId = TopicId([5; 16]);

    /// With a partition for each of `ends`, and without the topic if there are none.
    fn catalog(ends: &[i64]) -> Catalog {
        let partition = |end: &i64| {
            let mut head = Head::first(Offset::ZERO, LeaderEpoch(0), 0);
            head.all.end = Offset(*end);
            (LeaderEpoch(0), Some(head))
        };
        let topic = (!ends.is_empty()).then(|| CatalogTopic {
            name: "theirs".to_owned(),
            id: THEIRS,
            replication_factor: 1,
            configs: vec![(TopicTiering::KEY.to_owned(), "true".to_owned())],
            partitions: ends.iter().map(partition).collect(),
        });
        Catalog {
            token: CatalogToken([0; 16]),
            number: 1,
            written_ms: 0,
            contents: Contents {
                topics: Many(Vec::from_iter(topic)),
                ..Contents::default()
            },
        }
    }

    #[test]
    fn a_topic_follows_the_newest_catalog_and_an_older_one_takes_nothing_back() {
        let mut cluster = Cluster::new(&[]);
        cluster.ask(ControllerRequest::Tier(TierRequest::Attach(Attach {
            name: "view".to_owned(),
            source: Source::from_text(&format!("{THEIRS} theirs /bucket")).unwrap(),
            partitions: 1,
            replication_factor: 1,
            configs: Vec::new(),
        })));
        let id = cluster.view.image.topic_by_name("view").unwrap().id;
        let own_name = format!("{id}/0/log/x");
        let (_, name) = at_source(&cluster.view.image, &own_name).unwrap();
        assert_eq!(name, format!("{THEIRS}/0/log/x"));
        let mut check = |ends: &[i64], is_newest, expected: &[(i64, i64)], is_gone| {
            let catalog = catalog(ends);
            for request in changes(&cluster.view, id, &catalog, is_newest) {
                cluster.ask(ControllerRequest::Tier(TierRequest::Follow(request)));
            }
            assert_eq!(changes(&cluster.view, id, &catalog, is_newest), []);
            let image = &cluster.view.image;
            let heads = image.topic(id).unwrap().identities();
            let heads = heads.map(|it| image.attached_head(it).unwrap());
            let found = Vec::from_iter(heads.map(|it| (it.start.0, it.end().0)));
            assert_eq!(found, expected);
            assert_eq!(image.attachment(id).unwrap().is_gone, is_gone);
        };
        check(&[3], false, &[(0, 3)], false);
        check(&[9, 4], true, &[(0, 9), (0, 4)], false);
        check(&[3], false, &[(0, 9), (0, 4)], false);
        check(&[], false, &[(0, 9), (0, 4)], false);
        check(&[], true, &[(9, 9), (4, 4)], true);
        check(&[9; 1001], true, &[(0, 9); 1001], false);
    }
}
