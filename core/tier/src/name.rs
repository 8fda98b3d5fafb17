//! The names of objects. Numbers have a fixed width, so a listing is in the order of offsets, or has the newest catalog first.

use chronik_model::tier::{ObjectId, Stamp};
use chronik_model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};

/// The folder of the catalogs.
pub const CATALOGS: &str = "catalog/";
/// The folder of the groups' offsets.
pub const GROUPS: &str = "groups/";
/// The folder of the share groups' states.
pub const SHARES: &str = "shares/";

/// What an object of a partition holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The aborted transactions of one `Log`.
    Aborted,
    /// Whole batches, and nothing else.
    Log,
    /// A page of the manifest.
    Page,
    /// A root of the manifest.
    Root,
}

/// The name of an object of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    /// The partition.
    pub partition: TopicPartition,
    /// What the object holds.
    pub kind: Kind,
    /// Which one it is.
    pub id: ObjectId,
}

impl Kind {
    const ALL: [Self; 4] = [Self::Aborted, Self::Log, Self::Page, Self::Root];

    const fn folder(self) -> &'static str {
        match self {
            Self::Aborted => "aborted",
            Self::Log => "log",
            Self::Page => "page",
            Self::Root => "root",
        }
    }

    /// The name of an object of this kind.
    #[must_use]
    pub const fn of(self, partition: TopicPartition, id: ObjectId) -> Name {
        Name {
            partition,
            kind: self,
            id,
        }
    }
}

impl Name {
    /// Reads a name in the folder of `partition`. `None` for one that this version would not have written.
    #[must_use]
    pub fn parse(partition: TopicPartition, text: &str) -> Option<Self> {
        let mut folders = text.rsplit('/');
        let (file, folder) = (folders.next()?, folders.next()?);
        let kind = Kind::ALL.into_iter().find(|it| it.folder() == folder)?;
        let mut parts = file.split('.');
        let id = ObjectId {
            first: Offset(parts.next()?.parse().ok()?),
            stamp: Stamp {
                epoch: LeaderEpoch(parts.next()?.parse().ok()?),
                number: parts.next()?.parse().ok()?,
            },
            incarnation: u64::from_str_radix(parts.next()?, 16).ok()?,
        };
        Some(kind.of(partition, id)).filter(|name| name.to_string() == text)
    }
}

impl std::fmt::Display for Name {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ObjectId { first, stamp, .. } = self.id;
        write!(
            f,
            "{}{}/{:020}.{:010}.{:020}.{:016x}",
            of_partition(self.partition),
            self.kind.folder(),
            first.0,
            stamp.epoch.0,
            stamp.number,
            self.id.incarnation
        )
    }
}

/// The folder of a topic.
#[must_use]
pub fn of_topic(topic: TopicId) -> String {
    format!("{topic}/")
}

/// The folder of a partition.
#[must_use]
pub fn of_partition(partition: TopicPartition) -> String {
    format!("{}/{}/", partition.topic_id, partition.partition.0)
}

/// The name of a catalog.
#[must_use]
pub fn of_catalog(number: u64) -> String {
    format!("{CATALOGS}{:020}", u64::MAX - number)
}

/// The number of the catalog with this name.
#[must_use]
pub fn catalog_number(name: &str) -> Option<u64> {
    let number = u64::MAX - name.strip_prefix(CATALOGS)?.parse::<u64>().ok()?;
    (of_catalog(number) == name).then_some(number)
}

/// The name of what the coordinator of a partition writes in `epoch` to [`GROUPS`] or [`SHARES`].
#[must_use]
pub fn of_groups(folder: &str, partition: PartitionIndex, epoch: LeaderEpoch) -> String {
    format!("{folder}{:010}.{:010}", partition.0, epoch.0)
}

/// The arguments of [`of_groups`] that give this name.
#[must_use]
pub fn groups_writer(folder: &str, name: &str) -> Option<(PartitionIndex, LeaderEpoch)> {
    let (partition, epoch) = name.strip_prefix(folder)?.split_once('.')?;
    let partition = PartitionIndex(partition.parse().ok()?);
    let epoch = LeaderEpoch(epoch.parse().ok()?);
    (of_groups(folder, partition, epoch) == name).then_some((partition, epoch))
}
