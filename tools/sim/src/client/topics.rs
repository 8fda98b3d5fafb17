//! Which topics a run has. All actors know their names and what they are for; which of them exist,
//! and under which id, they learn from Metadata ([`super::catalog`]).

use std::rc::Rc;

use chronik_model::config::StagingSettings;

use super::dice::Dice;
use super::group::FIRST_WITHOUT_MEMBERS;
use crate::history::{Cleanup, JobSettings, Safety};
use crate::run::TierSetup;

/// What a topic is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// Made once and never deleted: requests that can only name it mean this life and no other.
    Lasting,
    /// Deleted and made again, so it is produced to and fetched by id alone.
    Fleeting,
}

/// One topic by convention.
#[derive(Debug, Clone)]
pub(crate) struct TopicPlan {
    /// Its name.
    pub(crate) name: &'static str,
    /// What it is for.
    pub(crate) role: Role,
    /// Partitions that it is made with.
    pub(crate) partitions: i32,
    /// Replicas that it is made with; `None` for what the brokers are set up with.
    pub(crate) replicas: Option<i16>,
    /// How it keeps records.
    pub(crate) safety: Safety,
    /// Whether `flush.messages` is switched on it.
    pub(crate) switches: bool,
    /// Whether its tiering may be switched, so that `configs` are not all that it has.
    pub(crate) is_retiered: bool,
    /// What takes records from it. With compaction each must have a key.
    pub(crate) cleanup: Cleanup,
    /// Whether DeleteRecords is used on it.
    pub(crate) cut: bool,
    /// Whether it gets more partitions.
    pub(crate) grows: bool,
    /// Whether a share group reads it.
    pub(crate) is_queue: bool,
    /// What the share groups that read it have. Its records get timestamps and keys to match.
    pub(crate) jobs: JobSettings,
    /// What it is made with.
    pub(crate) configs: Vec<(&'static str, String)>,
}

/// Every topic of a run; shared by its actors.
#[derive(Debug, Clone, Default)]
pub(crate) struct Topics(Rc<[TopicPlan]>);

impl Topics {
    /// Draws the topics of a run, with segments of about so many bytes.
    pub(crate) fn draw(dice: &mut Dice, segment_bytes: u64) -> Self {
        let lasting = dice.between(2, 5);
        let fleeting = dice.between(0, 2);
        let mut plans = Vec::new();
        for (number, name) in (0..lasting).zip(LASTING) {
            // The first keeps all it gets, so that no run has nothing to lose.
            let purpose = if number == 0 { 0 } else { dice.between(0, 9) };
            plans.push(lasting_topic(name, purpose, segment_bytes, dice));
        }
        for (_, name) in (0..fleeting).zip(["fleeting-0", "fleeting-1"]) {
            let partitions = dice.small(1, 3);
            plans.push(plain(name, Role::Fleeting, partitions, segment_bytes, dice));
        }
        Self(plans.into())
    }

    /// The same topics with fewer partitions, so that each is busy when its leader changes in a short run.
    pub(crate) fn narrowed(&self) -> Self {
        let plans = self.0.iter().cloned().map(|plan| TopicPlan {
            partitions: 1 + plan.partitions / 4,
            ..plan
        });
        Self(plans.collect())
    }

    /// The first three topics, and one of two replicas that elects whichever is there.
    pub(crate) fn with_unclean(&self, dice: &mut Dice) -> Self {
        let mut plan = plain("unclean", Role::Lasting, 2, 1 << 10, dice);
        (plan.replicas, plan.safety) = (Some(2), Safety::Unclean);
        plan.cut = dice.chance(30);
        plan.configs.extend([
            ("min.insync.replicas", "1".to_owned()),
            ("unclean.leader.election.enable", "true".to_owned()),
        ]);
        Self(self.0.iter().take(3).cloned().chain([plan]).collect())
    }

    /// The same topics with these settings of tiering, all but the second.
    pub(crate) fn tiered(&self, tiering: &TierSetup) -> Self {
        let mut plans = self.0.to_vec();
        for (index, plan) in plans.iter_mut().enumerate() {
            plan.is_retiered = tiering.switches.iter().any(|it| it.1 == plan.name);
            if index != 1 {
                plan.configs.extend_from_slice(&tiering.configs);
            }
        }
        Self(plans.into())
    }

    /// The same topics, of which these are staged from their beginning.
    pub(crate) fn staged(&self, names: &[&str]) -> Self {
        let mut plans = self.0.to_vec();
        for plan in plans.iter_mut().filter(|it| names.contains(&it.name)) {
            // Batches that the leader packs anew are not staged. The admin sets a codec now and then.
            plan.configs.retain(|it| it.0 != "compression.type");
            (plan.configs).push((StagingSettings::TOPIC_KEY, "true".to_owned()));
        }
        Self(plans.into())
    }

    /// The same topics, of which these are read by a share group with these settings.
    pub(crate) fn with_jobs(&self, names: &[&str], jobs: JobSettings) -> Self {
        let mut plans = self.0.to_vec();
        for plan in plans.iter_mut().filter(|it| names.contains(&it.name)) {
            plan.is_queue = true;
            plan.jobs.delay_ms = plan.jobs.delay_ms.or(jobs.delay_ms);
            plan.jobs.is_ordered |= jobs.is_ordered;
        }
        Self(plans.into())
    }

    /// The same topics, of which this one gets a short retention if it is an ordinary one.
    pub(crate) fn with_expiry(&self, name: &str, dice: &mut Dice) -> Self {
        let mut plans = self.0.to_vec();
        let is_ordinary =
            |it: &TopicPlan| it.cleanup == Cleanup::Never && it.safety == Safety::Durable;
        if let Some(plan) = (plans.iter_mut()).find(|it| it.name == name && is_ordinary(it)) {
            // One timestamp far ahead would stop its retention for the rest of the run.
            plan.jobs.delay_ms = None;
            (plan.cleanup, plan.cut, plan.grows) = (Cleanup::Retention, false, false);
            (plan.configs).retain(|(key, _)| !["retention.ms", "segment.bytes"].contains(key));
            plan.configs.extend([
                ("retention.ms", dice.pick(&[500, 1_000, 3_000]).to_string()),
                ("segment.bytes", "1024".to_owned()),
                ("file.delete.delay.ms", dice.between(0, 2_000).to_string()),
            ]);
        }
        Self(plans.into())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&TopicPlan> {
        self.0.iter().find(|plan| plan.name == name)
    }

    /// Whether a name means the same topic for the whole run. So it is with all topics outside of the workload.
    pub(crate) fn lasts(&self, name: &str) -> bool {
        self.get(name).is_none_or(|plan| plan.role == Role::Lasting)
    }

    /// The names of those of which this is true.
    pub(crate) fn which(&self, is: impl Fn(&TopicPlan) -> bool) -> Vec<&'static str> {
        let found = self.0.iter().filter(|plan| is(plan));
        found.map(|plan| plan.name).collect()
    }

    /// Those that a group reads. Groups commit by name, so these last.
    pub(crate) fn of_group(&self, group: u16) -> Vec<&'static str> {
        let lasting = (group..).zip(self.which(|plan| plan.role == Role::Lasting));
        let some = lasting.filter(|(number, _)| number % 3 != 0 || group >= FIRST_WITHOUT_MEMBERS);
        some.map(|(_, name)| name).collect()
    }
}

fn plain(
    name: &'static str,
    role: Role,
    partitions: i32,
    segment_bytes: u64,
    dice: &mut Dice,
) -> TopicPlan {
    let bytes = dice.pick(&[1 << 10, segment_bytes, segment_bytes, 1 << 20]);
    let mut configs = vec![("segment.bytes", bytes.to_string())];
    if dice.chance(25) {
        configs.push(("segment.ms", dice.between(300, 5_000).to_string()));
    }
    if dice.chance(25) {
        let codec = dice.pick(&["gzip", "lz4", "snappy", "zstd", "uncompressed"]);
        configs.push(("compression.type", codec.to_owned()));
    }
    if dice.chance(20) {
        configs.push(("message.timestamp.type", "LogAppendTime".to_owned()));
    }
    if dice.chance(30) {
        let bytes = dice.pick(&[0, 64, 512]).to_string();
        configs.push(("index.interval.bytes", bytes));
    }
    // The wall clock leaps, and time alone must not take records of topics that keep them.
    configs.push(("retention.ms", "-1".to_owned()));
    TopicPlan {
        name,
        role,
        partitions,
        replicas: None,
        safety: Safety::Durable,
        switches: false,
        is_retiered: false,
        cleanup: Cleanup::Never,
        cut: false,
        grows: false,
        is_queue: false,
        jobs: JobSettings::default(),
        configs,
    }
}

fn lasting_topic(
    name: &'static str,
    purpose: u64,
    segment_bytes: u64,
    dice: &mut Dice,
) -> TopicPlan {
    let partitions = dice.small(1, 4);
    let mut plan = plain(name, Role::Lasting, partitions, segment_bytes, dice);
    match purpose {
        0..=3 => {
            plan.grows = dice.chance(30);
            plan.cut = dice.chance(30);
        }
        4 => {
            plan.safety = Safety::Lazy;
            let messages = dice.between(2, 100).to_string();
            plan.configs.push(("flush.messages", messages));
            if dice.chance(50) {
                let ms = dice.between(5, 500).to_string();
                plan.configs.push(("flush.ms", ms));
            }
        }
        5 => {
            plan.safety = Safety::Lazy;
            plan.switches = true;
        }
        6 => {
            plan.cleanup = Cleanup::Compaction;
            plan.configs.push(("cleanup.policy", "compact".to_owned()));
            let ratio = ("min.cleanable.dirty.ratio", "0.01".to_owned());
            plan.configs.push(ratio);
        }
        7 => {
            plan.cleanup = Cleanup::Retention;
            let bytes = dice.between(2 << 10, 32 << 10).to_string();
            plan.configs.push(("retention.bytes", bytes));
        }
        8 => {
            plan.cleanup = Cleanup::Retention;
            plan.configs.retain(|(key, _)| *key != "retention.ms");
            let ms = dice.between(500, 10_000).to_string();
            plan.configs.push(("retention.ms", ms));
        }
        _ => plan.cut = true,
    }
    if plan.cleanup != Cleanup::Never {
        let delay = dice.between(0, 2_000).to_string();
        plan.configs.push(("file.delete.delay.ms", delay));
    }
    plan
}

/// Every run has the first two.
pub(crate) const LASTING: [&str; 5] = [
    "lasting-0",
    "lasting-1",
    "lasting-2",
    "lasting-3",
    "lasting-4",
];
