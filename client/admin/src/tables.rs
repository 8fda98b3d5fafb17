//! The tables that nodes write of topics: having one commit, also before a change that would cost it rows.

use chronik_client::{
    Client, ClientError, ClientResult, Isolation, OrRefused, list_offset_as, plain, system,
};
use chronik_client_core::calls::{self, ConfigResource, EARLIEST, IfMissing, LATEST};
use chronik_model::config::{Layers, TopicConfig, TopicHold, TopicTable};
use chronik_model::{Form, TopicName};
use chronik_status::{MOST_TABLE_OFFSETS, TableStatus, TableTrouble};
use std::collections::BTreeMap;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The longest wait for a regular commit. The console and the REST proxy keep a request open meanwhile.
const MAX_COMMIT_WAIT: Duration = Duration::from_secs(300);
const START: (i64, Isolation) = (EARLIEST, Isolation::ReadCommitted);
const STABLE_END: (i64, Isolation) = (LATEST, Isolation::ReadCommitted);
const END: (i64, Isolation) = (LATEST, Isolation::ReadUncommitted);
const KEYS: [&str; 4] = [
    "chronik.table.enable",
    "chronik.table.lag.ms",
    "chronik.table.mode",
    TopicHold::OFFSETS,
];
/// How the reasons end for which a node starts no writer. A status of version 0.3 has no other sign of that.
const NO_WRITER: [&str; 2] = ["being mirrored or restored", "has no chronik.table.url"];

/// A topic whose table is enabled.
#[derive(Debug)]
pub struct EnabledTable {
    topic: TopicName,
    is_upsert: bool,
    commit_interval: Duration,
    /// What it has committed, by partition. Empty if no writer has told the cluster.
    held: Vec<i64>,
}

impl EnabledTable {
    /// Those of these topics. A topic whose settings the caller may not see counts as one without a table.
    ///
    /// # Errors
    /// Here and below: those of [`Client::call`].
    pub fn all_of(client: &mut Client, names: &[TopicName]) -> ClientResult<Vec<Self>> {
        let resources = Vec::from_iter(names.iter().cloned().map(ConfigResource::Topic));
        let mut answers = client.ask_any(&calls::describe_configs(
            &resources,
            &KEYS.map(str::to_owned),
        ))?;
        let enabled = |topic: &TopicName| {
            let own = answers.remove(topic.as_str())?.ok()?.own;
            let config = TopicConfig::resolve(&own, &Layers::of_static(&BTreeMap::new()));
            config.table.is_enabled.then(|| Self {
                topic: topic.clone(),
                is_upsert: config.table.is_upsert,
                commit_interval: Duration::from_millis(config.table.lag_ms),
                held: config.hold.offsets,
            })
        };
        Ok(names.iter().filter_map(enabled).collect())
    }

    /// Its topic.
    #[must_use]
    pub const fn topic(&self) -> &TopicName {
        &self.topic
    }

    /// Whether it has a row for each key.
    #[must_use]
    pub const fn is_upsert(&self) -> bool {
        self.is_upsert
    }

    /// The offsets that it lacks now, also those that an open transaction hides.
    pub fn lag(&self, client: &mut Client) -> ClientResult<u64> {
        let ends = self.offsets(client, END)?;
        Ok(self.lacks(&ends, system::now_ms(), self.status(client).as_ref()))
    }

    /// Why its writer has stopped, if the caller may see that.
    pub fn stop_reason(&self, client: &mut Client) -> Option<String> {
        stop_of(self.status(client).as_ref()).map(|it| plain(&it.reason).into_owned())
    }

    /// Has the writer commit, and waits for up to the client's timeout until the table has all that the topic has now.
    pub fn flush(&mut self, client: &mut Client) -> ClientResult<()> {
        self.flush_within(client, client.timeout())
    }

    fn flush_within(&mut self, client: &mut Client, timeout: Duration) -> ClientResult<()> {
        let (began, ends) = (system::now(), self.offsets(client, END)?);
        let (what, mut refusal) = (format!("flush the table of {}", self.topic), None);
        // Committed records may lie behind an open transaction, where no writer can read them.
        while (self.offsets(client, STABLE_END)?.iter().zip(&ends))
            .any(|(stable, end)| stable < end)
        {
            if system::since(began) >= timeout {
                return Err(ClientError::cannot(
                    what,
                    "an open transaction hides records from it",
                ));
            }
            system::sleep(POLL_INTERVAL);
        }
        let began_ms = system::now_ms();
        loop {
            let status = self.status(client);
            if let Some(stop) = stop_of(status.as_ref()) {
                if self.offsets(client, START)? == ends {
                    return Ok(());
                }
                let why = format!("it is stopped: {}", plain(&stop.reason));
                return Err(ClientError::cannot(what, why));
            }
            let lacks = self.lacks(&ends, began_ms, status.as_ref());
            if lacks == 0 {
                return Ok(());
            }
            // The next regular commit may come in time, also if the caller may not ask for one.
            let refusal = refusal.get_or_insert_with(|| self.ask_for_commit(client).err());
            if system::since(began) >= timeout {
                let unseen =
                    "no node tells of it: its writer is down, or you lack Describe on the cluster";
                // At a feature version without holds, each request for a commit is refused.
                let refusal = refusal
                    .as_ref()
                    .filter(|_| status.is_some() || !self.held.is_empty());
                let trouble = status.as_ref().and_then(|it| it.trouble.as_ref());
                let why = match (trouble, refusal) {
                    (Some(it), _) => plain(&it.reason).into_owned(),
                    (None, Some(it)) => it.to_string(),
                    (None, None) if status.is_none() => unseen.to_owned(),
                    (None, None) => "--timeout is over".to_owned(),
                };
                return Err(ClientError::cannot(
                    what,
                    format!("it lacks {lacks} offsets, and {why}"),
                ));
            }
            system::sleep(POLL_INTERVAL);
            let found = Self::all_of(client, std::slice::from_ref(&self.topic))?.pop();
            self.held = found.map(|it| it.held).unwrap_or_default();
        }
    }

    fn ask_for_commit(&self, client: &mut Client) -> ClientResult<()> {
        let edits = vec![(
            TopicTable::FLUSH.to_owned(),
            Some(system::now_ms().to_string()),
        )];
        let call =
            calls::alter_configs(&[(ConfigResource::Topic(self.topic.clone()), edits)], false);
        (client.ask_any(&call)?.into_values()).try_for_each(|it| it.or_refused("ask for a commit"))
    }

    fn flush_if_begun(&mut self, client: &mut Client) -> ClientResult<()> {
        let level = client.ask_any(&calls::feature_level())?;
        let has_holds = level.is_some_and(|it| Form::Key(TopicHold::OFFSETS).level() <= it);
        let status = self.status(client);
        if self.is_unbegun(status.as_ref(), has_holds) {
            return Ok(());
        }
        let wait = self.commit_wait(status.as_ref(), has_holds);
        self.flush_within(client, client.timeout().saturating_add(wait))
    }

    /// Whether no node has begun it or will, as of a mirrored topic or without `chronik.table.url`.
    ///
    /// At a feature version without holds, only a status can tell that. A writer that has not reached its table may have one.
    fn is_unbegun(&self, status: Option<&TableStatus>, has_holds: bool) -> bool {
        let is_idle = |it: &TableStatus| {
            let reason = it.trouble.as_ref().map_or("", |it| &it.reason);
            NO_WRITER.iter().any(|end| reason.ends_with(end))
        };
        self.held.is_empty() && status.map_or(has_holds, is_idle)
    }

    /// At a feature version without holds, nobody can ask for a commit. A sound writer makes the next within this time.
    fn commit_wait(&self, status: Option<&TableStatus>, has_holds: bool) -> Duration {
        match !has_holds && status.is_some_and(|it| it.trouble.is_none()) {
            true => self.commit_interval.min(MAX_COMMIT_WAIT),
            false => Duration::ZERO,
        }
    }

    /// `None` also for a caller who may not see it.
    fn status(&self, client: &mut Client) -> Option<TableStatus> {
        let nodes = client.status().ok()??.nodes.into_iter();
        let mut tables = nodes.filter_map(|it| it.report).flat_map(|it| it.tables);
        tables.find(|it| it.topic == self.topic.as_str() && !it.is_unshared)
    }

    /// By partition.
    fn offsets(
        &self,
        client: &mut Client,
        (mark, isolation): (i64, Isolation),
    ) -> ClientResult<Vec<i64>> {
        client.forget_topic(&self.topic);
        let partitions = client.topic(&self.topic, IfMissing::Fail)?.partitions;
        let mut offsets = BTreeMap::new();
        for index in partitions.iter().map(|it| it.index) {
            offsets.insert(
                index,
                list_offset_as(client, &self.topic, index, mark, isolation)?.0,
            );
        }
        Ok(offsets.into_values().collect())
    }

    /// A stopped table may have the offsets of another topic, so only the hold counts then.
    ///
    /// Neither lists all partitions of a wide topic. The others lack nothing once the table was complete after `ends_ms`.
    fn lacks(&self, ends: &[i64], ends_ms: i64, status: Option<&TableStatus>) -> u64 {
        let status = status.filter(|it| it.trouble.is_none());
        let told = status.map_or(&[][..], |it| &it.offsets);
        let is_complete = status.is_some_and(|it| it.complete_at_ms > ends_ms);
        let compared = match is_complete && told.len() == MOST_TABLE_OFFSETS {
            true => self.held.len().max(told.len()),
            false => ends.len(),
        };
        let lacks = |(index, end): (usize, &i64)| {
            let has = self
                .held
                .get(index)
                .max(told.get(index))
                .copied()
                .unwrap_or(0);
            u64::try_from(end.saturating_sub(has)).unwrap_or(0)
        };
        ends.iter().enumerate().take(compared).map(lacks).sum()
    }
}

fn stop_of(status: Option<&TableStatus>) -> Option<&TableTrouble> {
    status?.trouble.as_ref().filter(|it| it.is_stopped)
}

/// Flushes the tables of these topics that it `concerns`. Returns the topics that may be changed, and why the others may not.
pub(crate) fn flush_before(
    client: &mut Client,
    names: &[TopicName],
    verb: &str,
    concerns: fn(&EnabledTable) -> bool,
) -> ClientResult<(Vec<TopicName>, crate::Outcomes)> {
    let mut refused = Vec::new();
    for mut table in EnabledTable::all_of(client, names)? {
        if concerns(&table)
            && let Err(error) = table.flush_if_begun(client)
        {
            let name = table.topic.to_string();
            let advice = format!(
                ". Wait longer with --timeout. To go on without those records, first run: config set --topic {name} chronik.table.enable=false"
            );
            let error = ClientError::cannot(format!("{verb} {name}"), error).advising(advice);
            refused.push((name, Err(error)));
        }
    }
    let is_free = |name: &&TopicName| refused.iter().all(|it| it.0 != name.as_str());
    Ok((names.iter().filter(is_free).cloned().collect(), refused))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holding(held: &[i64]) -> EnabledTable {
        EnabledTable {
            topic: TopicName::new("t").unwrap(),
            is_upsert: false,
            commit_interval: Duration::from_secs(45),
            held: held.to_vec(),
        }
    }

    fn troubled(is_stopped: bool) -> TableStatus {
        TableStatus {
            trouble: Some(TableTrouble {
                is_stopped,
                reason: String::new(),
                advice: String::new(),
            }),
            ..TableStatus::default()
        }
    }

    #[test]
    fn a_stop_counts_although_the_hold_is_at_the_ends() {
        let (table, lost) = (holding(&[5]), troubled(true));
        assert_eq!(table.lacks(&[5], 0, Some(&lost)), 0);
        assert!(!table.is_unbegun(Some(&lost), true));
        assert!(stop_of(Some(&lost)).is_some());
        assert!(stop_of(Some(&troubled(false))).is_none());
    }

    #[test]
    fn without_holds_a_table_without_a_status_may_exist() {
        let table = holding(&[]);
        assert!(!table.is_unbegun(None, false));
        assert!(table.is_unbegun(None, true));
        assert!(!table.is_unbegun(Some(&troubled(true)), false));
    }

    #[test]
    fn without_holds_the_regular_commit_of_a_sound_writer_is_awaited() {
        let (mut table, sound) = (holding(&[]), TableStatus::default());
        assert_eq!(table.commit_wait(Some(&sound), false).as_secs(), 45);
        assert!(table.commit_wait(Some(&sound), true).is_zero());
        assert!(table.commit_wait(Some(&troubled(false)), false).is_zero());
        assert!(table.commit_wait(None, false).is_zero());
        table.commit_interval = Duration::MAX;
        assert_eq!(table.commit_wait(Some(&sound), false), MAX_COMMIT_WAIT);
    }

    #[test]
    fn partitions_that_no_list_has_lack_nothing_once_the_table_is_complete() {
        let table = holding(&[]);
        let status = TableStatus {
            offsets: vec![5; MOST_TABLE_OFFSETS],
            complete_at_ms: 100,
            ..TableStatus::default()
        };
        let mut ends = [5; MOST_TABLE_OFFSETS + 2];
        assert_eq!(table.lacks(&ends, 100, Some(&status)), 10);
        assert_eq!(table.lacks(&ends, 99, Some(&status)), 0);
        ends[0] = 6;
        assert_eq!(table.lacks(&ends, 99, Some(&status)), 1);
    }
}
