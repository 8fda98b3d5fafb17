//! Translates the metadata for the status.

use chronik_controller::{
    BrokerImage, Cause, Demotion, Member, Members, MetadataImage, Office, Roles, TopicImage,
};
use chronik_model::config::{Team, topic_value};
use chronik_model::ids::base64_url;
use chronik_model::{IntoBTree, Level, NodeId};
use chronik_status::{
    DemotionStatus, Election, Layout, NodeLayout, PartitionLayout, Partitions, RestartLockStatus,
    TeamStatus,
};

use crate::ClusterView;

impl ClusterView {
    /// What a status needs of this view. It copies every partition.
    #[must_use]
    pub fn layout(&self) -> Layout {
        let image = &*self.image;
        let members = image.members().into_iter().flat_map(|it| &it.nodes);
        let members = members.map(|it| (it.node_id.0, unregistered(it)));
        let registered = image.brokers().map(|it| (it.node_id.0, node(image, it)));
        Layout {
            cluster_id: image.cluster_id().map(str::to_owned),
            offset: image.offset().0.unsigned_abs(),
            level: image.level().0,
            dormant_settings: (image.dormant_settings(Level::NEWEST).iter())
                .map(ToString::to_string)
                .collect(),
            removed_directories: (image.members().into_iter().flat_map(|it| &it.removed))
                .map(|it| base64_url(&it.0))
                .collect(),
            nodes: members.chain(registered).into_btree(),
            voters: ids(&self.voters),
            voters_wanted: image.members().map_or(1, Members::voters_wanted),
            partitions: image
                .topics()
                .flat_map(|it| partitions(image, it))
                .collect(),
            elections: image.history().elections().map(election).collect(),
            controller: image.history().controller().map(election),
            restart_lock: image.restart_lock().map(|it| RestartLockStatus {
                node: it.node_id.0,
                since_ms: it.since_ms,
            }),
            teams: image.teams().iter().map(|it| self.team(it)).collect(),
        }
    }

    fn team(&self, team: &Team) -> TeamStatus {
        const NAMED_TOPICS: usize = 3;
        let layers = self.layers();
        let outside = self.image.topics_of(team).filter_map(|topic| {
            let value_of = |key: &str| match key {
                "partitions" => Some(topic.partitions.len().to_string()),
                "replicas" => Some(topic.partitions.first()?.target().len().to_string()),
                _ => topic_value(key, &topic.configs, &layers),
            };
            let why = team.check_bounds(topic.name.as_str(), value_of).err()?;
            Some(format!("topic {}: {why}", topic.name))
        });
        let outside = outside.take(NAMED_TOPICS).collect();
        TeamStatus::of(team, self.image.partitions_of(team), outside)
    }
}

fn unregistered(member: &Member) -> NodeLayout {
    NodeLayout {
        address: Some(member.quorum.to_string()),
        rack: member.rack.clone(),
        is_controller_only: member.roles == Roles::Controller,
        ..NodeLayout::default()
    }
}

fn node(image: &MetadataImage, broker: &BrokerImage) -> NodeLayout {
    NodeLayout {
        address: broker
            .endpoints
            .first()
            .map(|it| format!("{}:{}", it.host, it.port)),
        rack: broker.rack.clone(),
        is_controller_only: false,
        epoch: Some(broker.epoch.0),
        fenced: broker.fenced.map(Cause::name),
        since_ms: image.history().since_ms(broker.node_id),
        cordoned: image.is_cordoned(broker.node_id),
        demotion: image.demotion(broker.node_id).map(demotion),
    }
}

fn demotion(demotion: &Demotion) -> DemotionStatus {
    DemotionStatus {
        sickness: demotion.sickness.name().to_owned(),
        since_ms: demotion.since_ms,
        own_us: demotion.own_us.into(),
        others_us: demotion.others_us.into(),
        probation_ms: demotion.probation().as_secs() * 1_000,
        one_copy_less: Partitions::default(),
    }
}

fn partitions(image: &MetadataImage, topic: &TopicImage) -> impl Iterator<Item = PartitionLayout> {
    (0..)
        .zip(&topic.partitions)
        .map(|(index, state)| PartitionLayout {
            topic: topic.name.clone(),
            index,
            leader: state.leader.map(|id| id.0),
            replicas: ids(&state.replicas),
            isr: ids(&state.isr),
            elr: ids(&state.elr),
            min_isr: image.min_isr(topic, state),
            adding: state.adding().map(|id| id.0).collect(),
            removing: state.removing().map(|id| id.0).collect(),
            moving_since_ms: state.moving.as_ref().map(|it| it.since_ms),
        })
}

fn election(election: &chronik_controller::Election) -> Election {
    let (term, partitions) = match &election.office {
        Office::Controller(term) => (Some(*term), None),
        Office::Partitions(count, topic, index) => {
            let (count, first) = (u64::from(*count), vec![format!("{topic}-{}", index.0)]);
            (None, Some(Partitions { count, first }))
        }
    };
    Election {
        at_ms: election.at_ms,
        term,
        partitions,
        from: election.from.map(|id| id.0),
        to: election.to.map(|id| id.0),
        cause: election.cause.name().to_owned(),
    }
}

fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|id| id.0).collect()
}
