//! A snapshot: what a cluster had at one time, and the data files that hold its records.
//!
//! Snapshots have numbers, not times, so that two concurrent runs collide and a loss shows as a
//! gap.

use std::collections::BTreeMap;

use chronik_cli::report::count;
use chronik_cli::transfer::state::{Acl, CommittedOffset, Quota, Settings, SharePartition};
use chronik_model::TopicName;
use serde::{Deserialize, Serialize};

use crate::data_file::DataFile;
use crate::digest::{SHA256_CHARACTERS, sha256_hex};

/// Newest version of a backup's files. Every later version of Chronik reads it.
const BACKUP_FORMAT_VERSION: u32 = 3;

/// The stored file is these three around the hash and the snapshot, so the hash covers bytes that need no parser.
const ENVELOPE: [&str; 3] = ["{\"sha256\":\"", "\",\"snapshot\":", "}\n"];
/// Characters of a topic's name in the name of its directory, which may have 255.
const NAME_CHARACTERS: usize = 180;

/// The topics, groups and settings of a cluster at one time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pub(crate) format: u32,
    /// Counts the snapshots of a backup from 1.
    pub(crate) number: u64,
    /// When the ends of the partitions were read, in ms since 1970.
    pub(crate) time_ms: i64,
    pub(crate) cluster_id: String,
    /// What was set at run time for all brokers.
    pub(crate) cluster_settings: Settings,
    /// By name.
    pub(crate) topics: Vec<Topic>,
    /// By name.
    pub(crate) groups: Vec<Group>,
    /// Topics of the cluster that were not selected.
    pub(crate) unselected: Vec<String>,
    /// Why some groups may be absent, if so.
    pub(crate) groups_missing: Option<String>,
    /// In order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) acls: Vec<Acl>,
    /// By entity.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) quotas: Vec<Quota>,
    /// The settings of each team, by its name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) teams: BTreeMap<String, Settings>,
    /// What else it lacks, such as ACLs or transactional ids, one line each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) rules_missing: Vec<String>,
    /// The cluster's `registry.topic`, unless that is `_schemas`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) registry_topic: Option<String>,
    /// By name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) share_groups: Vec<ShareGroup>,
    /// What was set on groups of any type, by their names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) group_settings: BTreeMap<String, Settings>,
    /// See [`crate::transactional_ids`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) transactional_ids: Vec<DataFile>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Topic {
    pub(crate) name: String,
    /// In Kafka's form.
    pub(crate) id: String,
    pub(crate) replicas: i16,
    /// What was set on the topic.
    pub(crate) settings: Settings,
    /// Values from its brokers, for the keys that decide which records a topic takes and keeps.
    pub(crate) inherited: Settings,
    /// By index.
    pub(crate) partitions: Vec<Partition>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Partition {
    /// The log start. It may lie inside the first file.
    pub(crate) start: i64,
    /// The offset behind the last one. Before format 3 it is always the last stable offset.
    pub(crate) end: i64,
    /// The last stable offset, if it lies below the end. The files from there on lack the transactions that were open, so no other
    /// snapshot shares them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stable_end: Option<i64>,
    /// Where the next record was to come, if an earlier loss had left a gap behind the end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) gap_end: Option<i64>,
    /// Offsets that open transactions have kept out of the snapshot.
    pub(crate) held_back: i64,
    pub(crate) leader_epoch: i32,
    /// Bytes of the files after the last time that it was copied from its start.
    pub(crate) full_copy_bytes: u64,
    /// When its end was last read, in ms since 1970.
    pub(crate) read_ms: i64,
    /// Why it could not be read this time. The other fields are those of the snapshot before.
    pub(crate) missing: Option<String>,
    /// Offsets that the cluster could not read, each the first one and the end. The files have all others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) holes: Vec<(i64, i64)>,
    /// By offset.
    pub(crate) files: Vec<DataFile>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) name: String,
    pub(crate) offsets: Vec<CommittedOffset>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShareGroup {
    pub(crate) name: String,
    /// By topic and index.
    pub(crate) partitions: Vec<SharePartition>,
}

impl Snapshot {
    /// The oldest format that says all of it. A reader of format 1 would overlook holes, and prune the last whole snapshot. One of
    /// format 2 would build on the files behind a stable end, and never copy the transactions that they lack.
    pub(crate) fn needed_format(&self) -> u32 {
        if self.partitions().any(|it| it.stable_end.is_some()) {
            BACKUP_FORMAT_VERSION
        } else if self.partitions().any(|it| !it.holes.is_empty()) {
            2
        } else {
            1
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let body = serde_json::to_string(self).expect("all keys are strings");
        let [open, between, close] = ENVELOPE;
        format!(
            "{open}{}{between}{body}{close}",
            sha256_hex(body.as_bytes())
        )
        .into_bytes()
    }

    /// # Errors
    /// What is wrong with the file, as the end of a sentence that begins with its name.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Version {
            format: u32,
        }
        let body = unwrap(bytes).ok_or("is damaged: its checksum does not match")?;
        let unreadable = |error| format!("is no snapshot: {error}");
        let Version { format } = serde_json::from_slice(body).map_err(unreadable)?;
        if !(1..=BACKUP_FORMAT_VERSION).contains(&format) {
            return Err(format!(
                "has the format {format}: use a newer chronik-server"
            ));
        }
        let snapshot: Self = serde_json::from_slice(body).map_err(unreadable)?;
        if !snapshot.transactional_ids.iter().all(DataFile::is_possible) {
            return Err("is no snapshot: a file of transactional ids is impossible".to_owned());
        }
        match snapshot.topics.iter().find(|topic| !topic.is_possible()) {
            Some(topic) => Err(format!(
                "is no snapshot: topic {:?} is impossible",
                topic.name
            )),
            None => Ok(snapshot),
        }
    }

    /// Every data file with its key in the store.
    pub(crate) fn files(&self) -> impl Iterator<Item = (String, &DataFile)> {
        let of_ids = self
            .transactional_ids
            .iter()
            .map(|it| (it.key_of_ids(), it));
        self.topics.iter().flat_map(Topic::files).chain(of_ids)
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.topics.iter().flat_map(|topic| &topic.partitions)
    }

    /// How many groups of all types it has.
    pub(crate) const fn group_count(&self) -> usize {
        self.groups.len() + self.share_groups.len()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.partitions().map(Partition::bytes).sum()
    }

    /// Bytes of the files that were written for this snapshot.
    pub(crate) fn new_bytes(&self) -> u64 {
        let files = self.partitions().flat_map(|it| &it.files);
        files
            .filter(|it| it.snapshot == self.number)
            .map(|it| it.bytes)
            .sum()
    }

    /// One line about the records of open transactions, if there are any.
    pub(crate) fn held_back(&self) -> Option<String> {
        let named = self
            .topics
            .iter()
            .flat_map(|topic| topic.indexed().map(|it| (&topic.name, it)));
        let held: Vec<_> = named.filter(|(_, (_, it))| it.held_back > 0).collect();
        let (name, (index, most)) = held.iter().max_by_key(|(_, (_, it))| it.held_back)?;
        Some(format!(
            "open transactions keep records of {} out; {name} [{index}] lacks most, {} from offset {} on",
            count(held.len(), "partition"),
            most.held_back,
            most.stable_end.unwrap_or(most.end)
        ))
    }

    /// What the snapshot should have and has not, one line each.
    pub(crate) fn missing(&self) -> Vec<String> {
        let groups = self.groups_missing.iter();
        let groups = groups.map(|why| format!("some groups may be missing: {why}"));
        let partitions = self.topics.iter().flat_map(Topic::missing);
        let rules = self.rules_missing.iter().cloned();
        partitions.chain(groups).chain(rules).collect()
    }
}

impl Topic {
    pub(crate) fn topic_name(&self) -> TopicName {
        TopicName::new(&self.name).expect("names are checked when a snapshot is read")
    }

    /// The key of a partition's directory in the store.
    pub(crate) fn directory(&self, index: i32) -> String {
        format!("{}{}/{index}", Self::directory_start(&self.name), self.id)
    }

    /// How the keys of all files of topics with this name begin.
    pub(crate) fn directory_start(name: &str) -> String {
        format!("data/{name:.NAME_CHARACTERS$}-")
    }

    pub(crate) fn indexed(&self) -> impl Iterator<Item = (i32, &Partition)> {
        (0..).zip(&self.partitions)
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = (String, &DataFile)> {
        self.indexed().flat_map(|(index, partition)| {
            let directory = self.directory(index);
            let files = partition.files.iter();
            files.map(move |file| (file.key(&directory), file))
        })
    }

    /// The value that counted for a key of its own settings or the inherited ones.
    pub(crate) fn effective(&self, key: &str) -> Option<&str> {
        let own = self.settings.get(key);
        own.or_else(|| self.inherited.get(key)).map(String::as_str)
    }

    pub(crate) fn missing(&self) -> impl Iterator<Item = String> {
        self.indexed().flat_map(|(index, partition)| {
            let (name, end) = (&self.name, partition.end);
            let holes = partition.holes.iter().map(move |(first, end)| {
                let last = end.saturating_sub(1);
                format!("{name} [{index}] lacks the offsets {first} to {last}, which the cluster could not read")
            });
            let rest = partition.missing.iter();
            holes.chain(rest.map(move |why| format!("{name} [{index}] is missing from offset {end} on: {why}")))
        })
    }

    /// Whether a partition has holes, or could not be read and the snapshot before had no files of it to hand on.
    pub(crate) fn lacks_a_partition(&self) -> bool {
        let is_lacking =
            |it: &Partition| !it.holes.is_empty() || (it.missing.is_some() && it.files.is_empty());
        self.partitions.iter().any(is_lacking)
    }

    /// Whether its names make keys inside the backup, and its numbers are in order.
    fn is_possible(&self) -> bool {
        let is_of_id = |it: u8| it.is_ascii_alphanumeric() || matches!(it, b'-' | b'_');
        TopicName::new(&self.name).is_ok()
            && self.id.bytes().all(is_of_id)
            && self.partitions.iter().all(Partition::is_possible)
    }
}

impl Partition {
    pub(crate) fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }

    fn is_possible(&self) -> bool {
        let follows = |end: i64, file: &DataFile| {
            (file.is_possible() && end <= file.first && self.start < file.end).then_some(file.end)
        };
        let files_end = self.files.iter().try_fold(0, follows);
        (0..=self.end).contains(&self.start) && files_end.is_some_and(|end| end <= self.end)
    }
}

/// The snapshot inside a stored file, if the hash is its own.
fn unwrap(bytes: &[u8]) -> Option<&[u8]> {
    let [open, between, close] = ENVELOPE.map(str::as_bytes);
    let (hash, rest) = bytes
        .strip_prefix(open)?
        .split_at_checked(SHA256_CHARACTERS)?;
    let body = rest.strip_prefix(between)?.strip_suffix(close)?;
    (sha256_hex(body).as_bytes() == hash).then_some(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As version 1 writes it.
    const STORED: &str = concat!(
        r#"{"format":1,"number":2,"time_ms":1798106400000,"cluster_id":"c","cluster_settings":{},"#,
        r#""topics":[{"name":"orders","id":"AQEBAQEBAQEBAQEBAQEBAQ","replicas":3,"settings":{"retention.ms":"-1"},"#,
        r#""inherited":{"cleanup.policy":"delete"},"partitions":[{"start":3,"end":9,"held_back":0,"leader_epoch":4,"#,
        r#""full_copy_bytes":200,"read_ms":1798106400000,"missing":null,"files":[{"first":0,"end":9,"bytes":200,"#,
        r#""records":9,"oldest_ms":5,"last_epoch":4,"snapshot":1,"#,
        r#""sha256":"e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"}]}]}],"#,
        r#""groups":[{"name":"g","offsets":[{"topic":"orders","partition":0,"offset":7,"metadata":""}]}],"#,
        r#""unselected":[],"groups_missing":null}"#
    );

    fn stored(body: &str) -> Vec<u8> {
        let hash = sha256_hex(body.as_bytes());
        format!("{{\"sha256\":\"{hash}\",\"snapshot\":{body}}}\n").into_bytes()
    }

    #[test]
    fn the_format_is_that_of_version_1() {
        let snapshot = Snapshot::decode(&stored(STORED)).unwrap();
        assert_eq!(snapshot.encode(), stored(STORED));
        assert_eq!(
            snapshot.files().next().unwrap().0,
            "data/orders-AQEBAQEBAQEBAQEBAQEBAQ/0/00000000000000000000.00000000000000000009.1.e3b0c44298fc1c14.log"
        );
    }

    #[test]
    fn every_changed_or_lost_byte_is_noticed() {
        let whole = stored(STORED);
        for at in 0..whole.len() {
            let mut changed = whole.clone();
            changed[at] ^= 1;
            assert!(Snapshot::decode(&changed).is_err(), "byte {at}");
            assert!(Snapshot::decode(&whole[..at]).is_err(), "{at} bytes");
        }
    }

    #[test]
    fn a_snapshot_with_a_right_checksum_is_still_not_believed() {
        for (old, new, why) in [
            (r#""format":1"#, r#""format":4"#, "use a newer"),
            (r#""name":"orders""#, r#""name":"../x""#, "impossible"),
            (r#""id":"AQ"#, r#""id":"/../AQ"#, "impossible"),
            (r#""sha256":"e3"#, r#""sha256":"/."#, "impossible"),
            (r#""start":3,"end":9"#, r#""start":3,"end":8"#, "impossible"),
            (r#""start":3"#, r#""start":-3"#, "impossible"),
        ] {
            let error = Snapshot::decode(&stored(&STORED.replace(old, new))).unwrap_err();
            assert!(error.contains(why), "{new}: {error}");
        }
    }
}
