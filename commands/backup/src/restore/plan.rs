//! What a restore will do. Whatever speaks against it is found here, before anything is changed.

use std::collections::{BTreeMap, BTreeSet};

use chronik_cli::CommandError::{self, Usage};
use chronik_cli::report::count;
use chronik_cli::transfer::cluster::{Cluster, Destination, Listed, Overview};
use chronik_cli::transfer::state::{CommittedOffset, Settings, SharePartition};
use chronik_client::{ClientError, ClientResult};
use chronik_mirror::document::matches;
use chronik_model::{IntoBTree, LeaderEpoch, TopicName};
use chronik_protocol::own::restore::{BeginRestore, DescribedTopic, Origin};

use crate::args::RestoreOptions;
use crate::backup::Backup;
use crate::digest::sha256;
use crate::elsewhere::Elsewhere;
use crate::snapshot::{Group, ShareGroup, Snapshot, Topic};

/// The topics and groups of one restore, checked against the cluster.
#[derive(Debug)]
pub(super) struct Plan<'a> {
    pub(super) options: &'a RestoreOptions,
    pub(super) snapshot: &'a Snapshot,
    /// Those that are absent, or that an earlier run has begun.
    pub(super) topics: Vec<Planned<'a>>,
    /// With their offsets in these topics, under the new names.
    pub(super) groups: Vec<Group>,
    /// The same for share groups.
    pub(super) share_groups: Vec<ShareGroup>,
    /// By the names of their groups.
    pub(super) group_settings: Vec<(&'a String, &'a Settings)>,
    pub(super) notes: Vec<String>,
    /// The cluster as it was at the start, in this field and the next two.
    pub(super) overview: Overview,
    pub(super) destination: Destination,
    /// They are not listed for a restore without groups.
    pub(super) existing_groups: BTreeMap<String, Listed>,
}

/// One topic to restore.
#[derive(Debug)]
pub(super) struct Planned<'a> {
    pub(super) source: &'a Topic,
    /// What it will be called.
    pub(super) name: TopicName,
    pub(super) begin: BeginRestore,
    /// Whether no earlier run has begun it.
    pub(super) is_new: bool,
}

impl<'a> Plan<'a> {
    pub(super) fn checked(
        options: &'a RestoreOptions,
        backup: &Backup,
        snapshot: &'a Snapshot,
        elsewhere: &Elsewhere<'_>,
        cluster: &mut Cluster,
    ) -> Result<Self, CommandError> {
        let selected = select(options, snapshot, elsewhere)?;
        let overview = cluster.overview()?;
        if !cluster.can_restore()? {
            let why = "only a cluster of Chronik takes records with their offsets: check --brokers, or upgrade it";
            return Err(Usage(why.to_owned()));
        }
        let name = |it: &&Topic| (options.rename.clone()).unwrap_or_else(|| it.topic_name());
        let names = Vec::from_iter(selected.iter().map(name));
        let destination = cluster.destination(&names)?;
        if let Some(listener) = &destination.hiding_listener {
            return Err(Usage(format!(
                "--brokers leads to the forwarding listener {listener}, which hides the other brokers, and a restore has to reach each. Use a listener that does not forward"
            )));
        }
        let mut plan = Self {
            options,
            snapshot,
            topics: Vec::new(),
            groups: Vec::new(),
            share_groups: Vec::new(),
            group_settings: Vec::new(),
            notes: Vec::new(),
            overview,
            destination,
            existing_groups: BTreeMap::new(),
        };
        plan.add_topics(selected, names, cluster)?;
        let stored = backup.data_files()?;
        for (key, _) in plan.topics.iter().flat_map(|it| it.source.files()) {
            let Some(file) = stored.get(&key) else {
                let why = "is missing. Nothing was restored: choose another --snapshot, or --exclude that topic";
                return Err(backup.damaged(&key, why));
            };
            if file.is_archived {
                backup.check_restored(&key)?;
            }
        }
        plan.add_groups(cluster)?;
        super::rules::check(&plan, cluster)?;
        Ok(plan)
    }

    /// Whether the cluster has no topics but those of this restore.
    pub(super) fn is_alone(&self, cluster: &mut Cluster) -> Result<bool, CommandError> {
        Ok(self.is_alone_among(&cluster.topics()?))
    }

    /// The same at the start.
    pub(super) fn was_alone(&self) -> bool {
        self.is_alone_among(&self.overview.topics)
    }

    fn is_alone_among(&self, topics: &[chronik_client::Topic]) -> bool {
        let ours: BTreeSet<_> = self.topics.iter().map(|it| &it.name).into_btree();
        topics
            .iter()
            .all(|it| it.internal || ours.contains(&it.name))
    }

    fn add_topics(
        &mut self,
        selected: Vec<&'a Topic>,
        names: Vec<TopicName>,
        cluster: &mut Cluster,
    ) -> Result<(), CommandError> {
        let (found, brokers) = (&self.destination.topics, self.destination.brokers);
        let all = selected.into_iter().zip(names).zip(found);
        let topics = Vec::from_iter(all.map(|((source, name), found)| Planned {
            source,
            begin: self.begin(source, &name),
            name,
            is_new: found.is_none(),
        }));
        let new = topics.iter().filter(|it| it.is_new).map(|it| &it.begin);
        let creatable = cluster.known_creatable(&Vec::from_iter(new));
        for (topic, found) in topics.into_iter().zip(found) {
            if topic.is_new {
                check_replicas(&topic.begin, brokers)?;
            }
            if topic.is_new && !creatable.contains(&topic.begin.topic) {
                check_creation(&topic.begin, cluster)?;
            }
            if topic.is_due(found.as_ref())? {
                self.notes.extend(topic.source.missing());
                self.topics.push(topic);
            } else {
                self.notes.push(format!(
                    "topic {} was restored from this snapshot before, and stays as it is",
                    topic.name
                ));
            }
        }
        Ok(())
    }

    fn begin(&self, source: &Topic, name: &TopicName) -> BeginRestore {
        let mut configs = source.settings.clone();
        configs.retain(|key, _| !self.options.unset.contains(key));
        configs.extend(
            self.options
                .set
                .iter()
                .map(|it| (it.key.clone(), it.value.clone())),
        );
        // Clients that have seen the leader of the old cluster believe no lower epoch.
        let epochs = source.partitions.iter().flat_map(|partition| {
            let of_files = partition.files.iter().map(|file| file.last_epoch);
            of_files.chain([partition.leader_epoch])
        });
        let replicas = source.replicas.max(self.destination.default_replicas);
        BeginRestore {
            topic: name.to_string(),
            origin: origin(self.snapshot, source),
            newest_epoch: LeaderEpoch(epochs.fold(0, i32::max)),
            partitions: source.partitions.len().try_into().unwrap_or(i32::MAX),
            replication_factor: self.options.replicas.unwrap_or(replicas),
            configs: configs.into_iter().collect(),
            validate_only: false,
        }
    }

    fn add_groups(&mut self, cluster: &mut Cluster) -> Result<(), CommandError> {
        let patterns = &self.options.groups;
        if *patterns == ["none"] || (patterns.is_empty() && self.options.rename.is_some()) {
            return Ok(());
        }
        let snapshot = self.snapshot;
        let names = (snapshot.groups.iter().map(|it| &it.name))
            .chain(snapshot.share_groups.iter().map(|it| &it.name))
            .chain(snapshot.group_settings.keys());
        let is_idle = |pattern: &&String| !names.clone().any(|name| matches(pattern, name));
        if let Some(pattern) = patterns.iter().find(is_idle) {
            let number = snapshot.number;
            return Err(Usage(format!("snapshot {number} has no group {pattern}")));
        }
        self.choose_groups();
        let existing = cluster.all_groups_after(&self.overview.topics)?;
        super::groups::check(self, &existing, cluster)?;
        let has_members = |it: &&Group| existing.get(&it.name).is_some_and(|it| it.has_members);
        for group in self.groups.iter().filter(has_members) {
            if !lacking(group, cluster)?.is_empty() {
                return Err(Usage(format!(
                    "group {} has members. Stop its consumers first, or choose with --groups NAMES or --groups none",
                    group.name
                )));
            }
        }
        self.existing_groups = existing;
        let missing = self.snapshot.groups_missing.iter();
        self.notes
            .extend(missing.map(|why| format!("some groups may be missing: {why}")));
        Ok(())
    }

    /// Takes the wanted groups, with what they have in the topics of this restore.
    fn choose_groups(&mut self) {
        let (snapshot, patterns) = (self.snapshot, &self.options.groups);
        let is_named = |name: &str| patterns.iter().any(|it| matches(it, name));
        let is_wanted = |name: &str| patterns.is_empty() || is_named(name);
        let names = self.topics.iter().map(|it| (&it.source.name, &it.name));
        let names: BTreeMap<_, _> = names.into_btree();
        for group in snapshot.groups.iter().filter(|it| is_wanted(&it.name)) {
            let offsets = group.offsets.iter().filter_map(|it| {
                let topic = names.get(&it.topic)?.to_string();
                Some(CommittedOffset {
                    topic,
                    ..it.clone()
                })
            });
            let (name, offsets) = (group.name.clone(), offsets.collect());
            self.groups.push(Group { name, offsets });
        }
        for group in snapshot
            .share_groups
            .iter()
            .filter(|it| is_wanted(&it.name))
        {
            let partitions = group.partitions.iter().filter_map(|it| {
                let topic = names.get(&it.topic)?.to_string();
                Some(SharePartition {
                    topic,
                    ..it.clone()
                })
            });
            let (name, partitions) = (group.name.clone(), partitions.collect());
            self.share_groups.push(ShareGroup { name, partitions });
        }
        self.groups.retain(|it| !it.offsets.is_empty());
        self.share_groups.retain(|it| !it.partitions.is_empty());
        // A group may have settings before it has offsets.
        let takes_all = patterns.is_empty() && self.options.topics.is_everything();
        let settings = snapshot.group_settings.iter().filter(|(name, _)| {
            takes_all
                || is_named(name)
                || self.groups.iter().any(|it| it.name == **name)
                || self.share_groups.iter().any(|it| it.name == **name)
        });
        self.group_settings = settings.collect();
    }
}

impl Planned<'_> {
    /// Whether it is absent or begun. It is false if a restore of this snapshot has finished it.
    fn is_due(&self, found: Option<&DescribedTopic>) -> Result<bool, CommandError> {
        let Self {
            source,
            name,
            begin,
            ..
        } = self;
        match found {
            None => Ok(true),
            Some(topic) if topic.origin == Some(begin.origin) => Ok(topic.is_restoring),
            Some(topic) if topic.is_restoring => Err(Usage(format!(
                "topic {name} is being restored from another snapshot. Continue with that --snapshot, or delete the topic"
            ))),
            Some(_) => Err(Usage(format!(
                "topic {name} exists, and a restore overwrites nothing. Give it another name with --topic {} --as NAME, leave it out with --exclude, or delete it",
                source.name
            ))),
        }
    }
}

/// The offsets of a group that the cluster does not have.
pub(super) fn lacking(group: &Group, cluster: &mut Cluster) -> ClientResult<Vec<CommittedOffset>> {
    let present = cluster.committed(&group.name)?;
    let lacking = group
        .offsets
        .iter()
        .filter(|it| present.binary_search(it).is_err());
    Ok(lacking.cloned().collect())
}

fn select<'a>(
    options: &RestoreOptions,
    snapshot: &'a Snapshot,
    elsewhere: &Elsewhere<'_>,
) -> Result<Vec<&'a Topic>, CommandError> {
    let names = snapshot.topics.iter().map(|it| it.name.as_str());
    if let Some(pattern) = options.topics.unmatched(names) {
        let mut said = vec![format!(
            "snapshot {} has no topic {pattern}",
            snapshot.number
        )];
        said.extend(elsewhere.notes());
        return Err(Usage(said.join("; ")));
    }
    let selected: Vec<_> = snapshot
        .topics
        .iter()
        .filter(|it| options.topics.has(&it.name))
        .collect();
    if options.rename.is_some() && selected.len() != 1 {
        let topics = count(selected.len(), "topic");
        return Err(Usage(format!(
            "--as is one name for {topics}: choose one with --topic"
        )));
    }
    Ok(selected)
}

fn check_replicas(begin: &BeginRestore, brokers: usize) -> Result<(), CommandError> {
    let (name, replicas) = (&begin.topic, begin.replication_factor);
    if usize::try_from(replicas).is_ok_and(|replicas| replicas > brokers) {
        return Err(Usage(format!(
            "topic {name} would have {replicas} replicas, and the cluster has {}. Accept fewer with --replicas {brokers}",
            count(brokers, "broker")
        )));
    }
    Ok(())
}

fn check_creation(begin: &BeginRestore, cluster: &mut Cluster) -> Result<(), CommandError> {
    let question = BeginRestore {
        validate_only: true,
        ..begin.clone()
    };
    match cluster.begin(&question) {
        Err(ClientError::Refused { what, why, .. }) if why.contains("INVALID_CONFIG") => {
            Err(Usage(format!(
                "cannot {what}: {why}. Change that setting with --set KEY=VALUE, or leave it out with --unset KEY"
            )))
        }
        answer => Ok(answer.map(drop)?),
    }
}

fn origin(snapshot: &Snapshot, topic: &Topic) -> Origin {
    let Snapshot {
        cluster_id,
        number,
        time_ms,
        ..
    } = snapshot;
    let hash = sha256(
        format!(
            "{cluster_id} {number} {time_ms} {} {}",
            topic.name, topic.id
        )
        .as_bytes(),
    );
    *hash.first_chunk().expect("a hash is longer than an origin")
}
