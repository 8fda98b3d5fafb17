//! Which partitions would stop with one rack.

use std::collections::{BTreeMap, BTreeSet};

use chronik_client::calls::{self, ConfigResource};
use chronik_client::{Client, plain};
use chronik_model::{IntoBTree, NodeId, TopicName};

use super::{Layout, Place, name_places};

const MIN_ISR: &str = "min.insync.replicas";
/// For a topic whose settings the client may not read.
const USUAL_MIN_ISR: usize = 2;
const TOPICS_PER_REQUEST: usize = 500;

impl Layout {
    /// A sentence for each rack without which some of these partitions would refuse `acks=all`, or have no replica. A partition
    /// that needs all its replicas is not among the first, as racks do not help it. A cluster in one rack has none.
    pub fn rack_risks<'a>(
        &self,
        client: &mut Client,
        partitions: impl Iterator<Item = (&'a Place, &'a Vec<NodeId>)>,
    ) -> Vec<String> {
        let rack = |node: &NodeId| self.nodes.get(node).and_then(|it| it.rack.as_deref());
        let racks: BTreeSet<_> = self.nodes.keys().map(rack).into_btree();
        if racks.len() < 2 {
            return Vec::new();
        }
        let crowded = Vec::from_iter(partitions.filter_map(|(place, replicas)| {
            let count = |name| replicas.iter().filter(|it| rack(it) == Some(name)).count();
            let (count, name) =
                (replicas.iter().filter_map(rack).map(|it| (count(it), it))).max()?;
            (count > 1).then_some((place, name, replicas.len(), replicas.len() - count))
        }));
        let minima = min_isrs(client, crowded.iter().map(|it| &*it.0.topic).into_btree());
        let mut exposed = BTreeMap::<&str, Vec<Place>>::new();
        for (place, name, all, left) in crowded {
            let needed = minima.get(&place.topic).copied().unwrap_or(USUAL_MIN_ISR);
            if left == 0 || (left < needed && needed < all) {
                exposed.entry(name).or_default().push(place.clone());
            }
        }
        let sentence = |(name, places): (&str, Vec<Place>)| {
            let (name, places) = (plain(name), name_places(&places));
            format!(
                "the loss of rack {name} would leave {places} with fewer replicas than {MIN_ISR}"
            )
        };
        exposed.into_iter().map(sentence).collect()
    }
}

fn min_isrs(client: &mut Client, topics: BTreeSet<&str>) -> BTreeMap<String, usize> {
    let names = topics.into_iter().filter_map(|it| TopicName::new(it).ok());
    let resources = Vec::from_iter(names.map(ConfigResource::Topic));
    let mut minima = BTreeMap::new();
    for some in resources.chunks(TOPICS_PER_REQUEST) {
        let answers = client.ask_any(&calls::describe_configs(some, &[MIN_ISR.to_owned()]));
        minima.extend(answers.into_iter().flatten().filter_map(|(topic, values)| {
            let values = values.ok()?;
            let value = values
                .own
                .get(MIN_ISR)
                .or_else(|| values.inherited.get(MIN_ISR));
            Some((topic, value?.trim().parse::<usize>().ok()?))
        }));
    }
    minima
}
