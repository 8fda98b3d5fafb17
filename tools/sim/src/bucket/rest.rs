//! What a bucket holds when all is over: every record of a tiered topic, and nothing else.

use std::collections::BTreeMap;

use chronik_model::config::TopicTiering;
use chronik_node::ClusterView;
use chronik_tier::name;

use super::Bucket;
use crate::history::Place;

impl Bucket {
    /// How many objects it has.
    pub(crate) fn objects(&self) -> usize {
        self.store.objects().len()
    }

    /// What keeps the bucket from having each of these logs up to its end, and nothing else.
    pub(crate) fn lacks(&self, ends: &BTreeMap<Place, i64>) -> Option<String> {
        let view = self.checks.view.as_ref()?;
        if view.image.catalogs().is_stopped {
            let is_wrong = self.last_own.is_none();
            return is_wrong.then(|| "the cluster takes a catalog for foreign".to_owned());
        }
        let mut all = view.partitions();
        let behind = all.find_map(|(topic, partition)| {
            let head = self.checks.published.get(&partition).map(|it| it.head);
            let end = ends.get(&Place::from(partition)).copied();
            let due = end.filter(|_| TopicTiering::is_on(&topic.configs));
            let (name, index) = (&topic.name, partition.partition.0);
            if view.image.leaving(topic.id).is_some() {
                let holdings = view.image.holdings(partition);
                return Some(format!(
                    "{name}-{index} still leaves {head:?}: {holdings:?}"
                ));
            }
            (head.map(|it| it.end().0) != due)
                .then(|| format!("{name}-{index} ends at {end:?}, and the catalog has {head:?}"))
        });
        behind.or_else(|| {
            let mut names = self.store.objects().keys();
            let orphan = names.find(|it| !self.may_stay(view, it))?;
            Some(format!("no head reaches {orphan}"))
        })
    }

    /// A write may arrive late in the folder of a deleted topic. It stays up to the second listing, which comes after an hour.
    /// One that arrives after its topic has left the bucket may miss the last sweep, and stays for good.
    fn may_stay(&self, view: &ClusterView, text: &str) -> bool {
        let Some(name) = self.parse(text) else {
            return [name::CATALOGS, name::GROUPS, name::SHARES]
                .iter()
                .any(|it| text.starts_with(it));
        };
        let (reach, topic) = (
            self.checks.published.get(&name.partition),
            name.partition.topic_id,
        );
        reach.is_some_and(|it| it.names.contains(&name))
            || (reach.is_none() && view.image.topic(topic).is_some() && self.late.contains(text))
            || (self.emptied.contains(&name::of_topic(topic))
                && view.image.deleted_tiered_topics().any(|it| it.0 == topic))
    }
}
