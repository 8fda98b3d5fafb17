//! The guard against changes that destroy records as a side effect. Commands, `apply` and the console all ask here.
//!
//! It looks ahead: a record counts if it goes sooner than it would have, and not only if it goes now. What nobody can tell counts
//! too. The caller skips the guard for somebody who has said `--yes`.

mod defaults;
mod limits;
mod settings;

use std::collections::BTreeMap;

use chronik_client::{Client, ClientError, ClientResult, IfMissing, calls, now_ms, plain};
use chronik_model::{Form, IntoBTree, TopicName, calendar};

use self::limits::Settings;
pub(crate) use self::settings::{is_guarded, of_settings};
use crate::brokers::{Brokers, Leaders, Logs, leaders_of};
use crate::configs::words;
use crate::groups::{self, Unread};
use crate::topics;

/// Most reasons that a text names.
const NAMED_REASONS: usize = 10;
/// Kafka's default of `retention.ms`.
const USUAL_RETENTION_MS: i64 = 7 * 86_400_000;

/// What a change would destroy as a side effect.
#[derive(Debug, Default)]
pub struct Losses {
    /// For people. Empty if the change is harmless.
    pub reasons: Vec<String>,
    /// Stored records that expire sooner than they would have, counted in offsets.
    pub expiring_records: u64,
    /// When the last of them expires, in ms since 1970, if the leaders tell.
    pub expiring_by_ms: Option<i64>,
    /// Who has not read them, or those that a size limit deletes at once.
    pub unread: Unread,
}

/// When the records of a topic expire, for a writer that brings its own timestamps.
#[derive(Debug)]
pub struct Expiry {
    topic: TopicName,
    /// `None` if no timestamp of a writer makes a record expire.
    retention_ms: Option<i64>,
    is_known: bool,
}

impl Losses {
    /// For one reason.
    #[must_use]
    pub fn because(reason: String) -> Self {
        Self {
            reasons: vec![reason],
            ..Self::default()
        }
    }

    /// Of giving topics `count` partitions in all, which moves their keys. A change that the cluster refuses loses nothing.
    ///
    /// # Errors
    /// Those of [`Client::call`].
    pub fn of_partitions(
        client: &mut Client,
        names: &[TopicName],
        count: i32,
    ) -> ClientResult<Self> {
        let totals = Vec::from_iter(names.iter().map(|it| (it.clone(), count)));
        let all = Self::of_growth(client, &totals)?.into_iter();
        Ok(Self {
            reasons: all.flat_map(|it| it.reasons).collect(),
            ..Self::default()
        })
    }

    /// The same for each topic alone, with a total of its own.
    pub fn of_growth(client: &mut Client, totals: &[(TopicName, i32)]) -> ClientResult<Vec<Self>> {
        if totals.is_empty() {
            return Ok(Vec::new());
        }
        let names = Vec::from_iter(totals.iter().map(|it| it.0.clone()));
        let reasons = reasons_against_growth(client, &names)?;
        let doubted = totals.iter().zip(&reasons).filter(|it| !it.1.is_empty());
        let doubted = Vec::from_iter(doubted.map(|it| it.0.clone()));
        let checked = doubted
            .iter()
            .zip(topics::grow_each(client, &doubted, true)?);
        let allowed =
            checked.filter(|it| it.1.as_ref().err().is_none_or(ClientError::is_transient));
        let allowed = Vec::from_iter(allowed.map(|it| &it.0.0));
        client.learn_topics(allowed.iter().copied())?;
        let mut leaders = BTreeMap::new();
        for name in allowed {
            leaders.insert(name, leaders_of([&client.topic(name, IfMissing::Fail)?]));
        }
        let all = leaders.values().flat_map(Clone::clone).into_btree();
        let logs = Brokers::default().logs_with_retries(client, &all);
        let losses = names.iter().zip(reasons).map(|(name, reasons)| {
            let has_records =
                (leaders.get(name)).is_some_and(|it| records_in(it, &logs) != Some(0));
            Self {
                reasons: if has_records { reasons } else { Vec::new() },
                ..Self::default()
            }
        });
        Ok(losses.collect())
    }

    /// Whether the change is harmless.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.reasons.is_empty()
    }

    /// For people: the reasons, and who would miss records.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let (named, more) = self.reasons.split_at(self.reasons.len().min(NAMED_REASONS));
        let mut lines = Vec::from_iter(named.iter().map(|it| plain(it).into_owned()));
        lines.extend((!more.is_empty()).then(|| format!("and {} more", more.len())));
        lines.extend(self.unread.lines());
        lines
    }

    /// Lets only a harmless change pass.
    ///
    /// # Errors
    /// [`ClientError::No`], which says what would be lost.
    pub fn check(&self) -> ClientResult<()> {
        match self.refusal() {
            Some(why) => Err(ClientError::No(format!("nothing was changed: {why}"))),
            None => Ok(()),
        }
    }

    /// What [`Self::check`] says, for a caller that has more to refuse.
    #[must_use]
    pub fn refusal(&self) -> Option<String> {
        (!self.is_empty())
            .then(|| format!("{}. To accept that, add --yes", self.lines().join("; ")))
    }
}

impl Expiry {
    /// A cluster that stores arrivals keeps an expired record for a whole retention. For any other, a client that may not
    /// read the topic's settings goes by Kafka's default.
    ///
    /// # Errors
    /// Those of [`Client::call`].
    pub fn of(client: &mut Client, topic: &TopicName) -> ClientResult<Self> {
        if client.ask_any(&calls::feature_level())? >= Some(Form::File("checkpoint", 7).level()) {
            return Ok(Self {
                topic: topic.clone(),
                retention_ms: None,
                is_known: true,
            });
        }
        let settings = Settings::read(client, std::slice::from_ref(topic))?;
        let settings = settings.into_iter().flatten().next();
        Ok(Self {
            topic: topic.clone(),
            retention_ms: (settings.as_ref()).map_or(Some(USUAL_RETENTION_MS), Settings::expiry_ms),
            is_known: settings.is_some(),
        })
    }

    /// Of writing a record with this timestamp. -1 stands for none.
    #[must_use]
    pub fn losses(&self, timestamp_ms: i64) -> Losses {
        let is_over = |ms: &i64| (0..now_ms().saturating_sub(*ms)).contains(&timestamp_ms);
        let Some(retention_ms) = self.retention_ms.filter(is_over) else {
            return Losses::default();
        };
        let (topic, time) = (&self.topic, calendar::format(timestamp_ms));
        let limit = words::time(retention_ms.unsigned_abs());
        Losses::because(match self.is_known {
            true => format!(
                "a record of {time} is older than retention.ms of {topic} ({limit}), so it may be deleted before anybody reads it"
            ),
            false => format!(
                "a record of {time} is older than the usual retention.ms ({limit}), and you may not read that of {topic}"
            ),
        })
    }
}

/// For each topic, what more partitions would do to it if it had records.
fn reasons_against_growth(
    client: &mut Client,
    names: &[TopicName],
) -> ClientResult<Vec<Vec<String>>> {
    let settings = Settings::read(client, names)?;
    let backlogs = groups::ordered_backlogs(client, names)?;
    // Brokers list all groups only for who may describe the cluster. Apache Kafka has no order by key.
    let may_hide_groups = client.ask_any(&calls::feature_level())?.is_some()
        && !client.ask_any(&calls::may_describe_cluster())?;
    let all = names.iter().zip(settings).zip(backlogs).map(|((name, settings), groups)| {
        let why = match settings.map(|it| it.has_policy("compact")) {
            Some(true) => Some(
                "is compacted, and its keys move to other partitions: their old values stay, and no later value or tombstone removes them",
            ),
            Some(false) => None,
            None => Some("may be compacted, and you may not read its settings"),
        };
        let mut reasons = Vec::from_iter(why.map(|it| format!("{name} {it}")));
        reasons.extend(groups.iter().map(|group| format!(
            "{name} has jobs that are unfinished, waiting or not yet redriven for {group}: keys move to other partitions, where their new jobs pass the old ones"
        )));
        reasons.extend(may_hide_groups.then(|| format!(
            "{name} may have jobs for a group with order by key that is hidden from you, as you lack Describe on the cluster: keys move to other partitions, where their new jobs pass the old ones"
        )));
        reasons
    });
    Ok(all.collect())
}

/// Counted in offsets. `None` unless every leader has told.
fn records_in(leaders: &Leaders, logs: &Logs) -> Option<u64> {
    leaders.keys().try_fold(0_u64, |sum, name| {
        let log = logs.get(name)?;
        Some(sum.saturating_add(log.end.abs_diff(log.start)))
    })
}
