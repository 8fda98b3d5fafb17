//! The requests that fill a [`Layout`].

use std::collections::BTreeMap;

use chronik_client::calls::{self, PartitionName};
use chronik_client::{Client, ClientResult, IfMissing, OrRefused, Target};
use chronik_model::load::{AllRates, Disk};
use chronik_model::{IntoBTree, NodeId, TopicPartition};
use chronik_status::{ClusterStatus, NodeStatus};

use super::{Layout, Node, Place, Placed};

/// What a broker keeps from producers at least, for one that does not tell.
const LEAST_RESERVE_BYTES: u64 = 64 << 20;

impl Layout {
    /// The partitions as the broker `to` knows them, on these nodes.
    ///
    /// Metadata does not tell which replicas come and go. The moves are listed before and after it, so that none is missed which
    /// ends or begins in between.
    ///
    /// # Errors
    /// Those of [`Client::call`], and refusals.
    pub fn read(
        client: &mut Client,
        to: &Target,
        nodes: BTreeMap<NodeId, Node>,
    ) -> ClientResult<Self> {
        let list = |client: &mut Client| {
            let moves = client.call(to.clone(), &calls::list_reassignments())?;
            moves.or_refused("list the moves")
        };
        let before = list(client)?;
        let metadata = client.call(to.clone(), &calls::metadata(None, IfMissing::Fail))?;
        let mut partitions = BTreeMap::new();
        for topic in metadata.topics {
            for partition in topic.partitions {
                let placed = Placed {
                    id: Some(TopicPartition {
                        topic_id: topic.id,
                        partition: partition.index,
                    }),
                    leader: partition.leader,
                    replicas: partition.replicas,
                    isr: partition.isr,
                    ..Placed::default()
                };
                partitions.insert(Place::from((topic.name.clone(), partition.index)), placed);
            }
        }
        for (name, moving) in before.into_iter().chain(list(client)?) {
            if let Some(placed) = partitions.get_mut(&name.into()) {
                placed.replicas = moving.replicas;
                placed.adding = moving.adding;
                placed.removing = moving.removing;
            }
        }
        Ok(Self { nodes, partitions })
    }

    /// The same on the brokers of a status, which asks no node that is away.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn of_status(client: &mut Client, status: &ClusterStatus) -> ClientResult<Self> {
        let brokers = status.nodes.iter().filter(|it| it.epoch.is_some());
        let nodes = brokers.map(|it| {
            let is_live = it.cause.is_none() && it.report.is_some();
            let node = Node {
                rack: it.rack.clone(),
                is_live,
                is_cordoned: is_live.then_some(it.cordoned),
                ..Node::default()
            };
            (NodeId(it.id), node)
        });
        Self::read(client, &Target::Any, nodes.into_btree())
    }

    /// Adds sizes, disks and demotions, as far as the nodes tell them at the first attempt.
    pub fn weigh(&mut self, client: &mut Client, status: Option<&ClusterStatus>) {
        let call = calls::describe_log_dirs(None);
        for (id, node) in self.nodes.iter_mut().filter(|it| it.1.is_live) {
            let known = status.and_then(|it| it.node(id.0));
            node.is_demoted = known.is_some_and(|it| it.demotion.is_some());
            let Ok(Ok(directories)) = client.call(Target::Broker(*id), &call) else {
                continue;
            };
            node.disk = known.and_then(disk_of).or_else(|| match &directories[..] {
                [only] => Some(Disk {
                    total_bytes: only.total_bytes?,
                    room_bytes: only.free_bytes?.checked_signed_diff(LEAST_RESERVE_BYTES)?,
                }),
                _ => None,
            });
            for (name, bytes) in directories.into_iter().flat_map(|it| it.sizes) {
                if let Some(placed) = self.partitions.get_mut(&name.into()) {
                    placed.sizes.push((*id, bytes));
                }
            }
        }
    }

    /// Adds the traffic.
    pub fn set_rates(&mut self, rates: AllRates) {
        let rates: BTreeMap<_, _> = rates.0.into_iter().into_btree();
        for placed in self.partitions.values_mut() {
            let known = placed.id.and_then(|it| rates.get(&it));
            placed.rates = known.copied().unwrap_or_default();
        }
    }
}

/// The disk that a node has reported.
pub(crate) fn disk_of(node: &NodeStatus) -> Option<Disk> {
    let vitals = node.report.as_ref()?.vitals;
    Some(Disk {
        total_bytes: vitals.disk_bytes,
        room_bytes: vitals.disk_room_bytes?,
    })
}

impl From<PartitionName> for Place {
    fn from((topic, index): PartitionName) -> Self {
        Self {
            topic: topic.to_string(),
            index: index.0,
        }
    }
}
