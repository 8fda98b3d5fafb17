//! The tables that nodes write of topics: having one commit, also before a change that would cost it rows.

use chronik_client::{
    Client, ClientError, ClientResult, Isolation, LogMark, list_offsets, plain, system,
};
use chronik_client_core::calls::{self, ConfigResource, EARLIEST, IfMissing, LATEST};
use chronik_model::config::{Layers, TopicConfig, TopicTable};
use chronik_model::table::TableChange;
use chronik_model::{ErrorCode, Level, TopicName};
use chronik_status::{MOST_TABLE_OFFSETS, TableStatus, TableTrouble};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const START: (i64, Isolation) = (EARLIEST, Isolation::ReadCommitted);
const STABLE_END: (i64, Isolation) = (LATEST, Isolation::ReadCommitted);
const END: (i64, Isolation) = (LATEST, Isolation::ReadUncommitted);
const KEYS: [&str; 2] = [TopicTable::ENABLE, "chronik.table.mode"];

/// A topic whose table is enabled.
#[derive(Debug)]
pub struct EnabledTable {
    topic: TopicName,
    is_upsert: bool,
}

impl EnabledTable {
    /// Those of these topics. A topic whose settings the caller may not see counts as one without a table.
    ///
    /// # Errors
    /// Here and below: those of [`Client::call`].
    pub fn all_of(client: &mut Client, names: &[TopicName]) -> ClientResult<Vec<Self>> {
        if names.is_empty() {
            return Ok(Vec::new());
        }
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
        let (held, status) = (
            client.table_state(&self.topic)?.offsets,
            self.status(client),
        );
        Ok(lacks(&held, &ends, system::now_ms(), status.as_ref()))
    }

    /// Why its writer has stopped, if the caller may see that.
    pub fn stop_reason(&self, client: &mut Client) -> Option<String> {
        stop_of(self.status(client).as_ref()).map(|it| plain(&it.reason).into_owned())
    }

    /// Has the writer commit, and waits for up to the client's timeout until the table has all that the topic has now.
    pub fn flush(&self, client: &mut Client) -> ClientResult<()> {
        let began = system::now();
        let ends = self.stable_ends(client, began)?;
        let asked_ms = system::now_ms();
        match client.change_table(&self.topic, &TableChange::Flush) {
            Ok(Some(state)) => self.await_answer(client, began, state.asked, &ends),
            Err(error) if error.code().is_none() || has_level(client, Level::FOUR)? => Err(error),
            // The next regular commit may come in time, also if the caller may not ask for one.
            Ok(None) | Err(_) => self.await_offsets(client, began, asked_ms, &ends),
        }
    }

    /// The log ends of now. Committed records may lie behind an open transaction, where no writer can read them.
    fn stable_ends(&self, client: &mut Client, began: Instant) -> ClientResult<Vec<i64>> {
        let ends = self.offsets(client, END)?;
        while (self.offsets(client, STABLE_END)?.iter().zip(&ends))
            .any(|(stable, end)| stable < end)
        {
            if system::since(began) >= client.timeout() {
                return Err(self.failure("an open transaction hides records from it"));
            }
            system::sleep(POLL_INTERVAL);
        }
        Ok(ends)
    }

    /// Waits for the writer's answer to the flush `number`, and asks again while it may get further.
    fn await_answer(
        &self,
        client: &mut Client,
        began: Instant,
        mut number: i64,
        ends: &[i64],
    ) -> ClientResult<()> {
        let mut reason = None;
        while system::since(began) < client.timeout() {
            system::sleep(POLL_INTERVAL);
            let state = client.table_state(&self.topic)?;
            match state.refusal {
                _ if state.answered < number => {}
                None if state.table.is_none() => {
                    return Err(self.failure("its node has no chronik.table.url"));
                }
                None => return Ok(()),
                Some(it) if it.is_stopped => return self.stopped(client, ends, &it.reason),
                Some(it) => {
                    reason = Some(it.reason);
                    let state = client.change_table(&self.topic, &TableChange::Flush)?;
                    number = state.map_or(number, |it| it.asked);
                }
            }
        }
        let (held, status) = (
            client.table_state(&self.topic)?.offsets,
            self.status(client),
        );
        let lacks = lacks(&held, ends, i64::MAX, status.as_ref());
        Err(self.timed_out(lacks, status.as_ref(), reason))
    }

    /// Below level 4 no writer answers, so its hold and its status have to tell.
    fn await_offsets(
        &self,
        client: &mut Client,
        began: Instant,
        asked_ms: i64,
        ends: &[i64],
    ) -> ClientResult<()> {
        loop {
            let (held, status) = (
                client.table_state(&self.topic)?.offsets,
                self.status(client),
            );
            if let Some(stop) = stop_of(status.as_ref()) {
                return self.stopped(client, ends, &stop.reason);
            }
            match lacks(&held, ends, asked_ms, status.as_ref()) {
                0 => return Ok(()),
                lacks if system::since(began) >= client.timeout() => {
                    return Err(self.timed_out(lacks, status.as_ref(), None));
                }
                _ => system::sleep(POLL_INTERVAL),
            }
        }
    }

    /// A stopped table can get nothing more of an empty topic.
    fn stopped(&self, client: &mut Client, ends: &[i64], reason: &str) -> ClientResult<()> {
        match self.offsets(client, START)? == ends {
            true => Ok(()),
            false => Err(self.failure(&format!(
                "it is stopped: {}",
                plain(reason.trim_end_matches('.'))
            ))),
        }
    }

    fn timed_out(
        &self,
        lacks: u64,
        status: Option<&TableStatus>,
        reason: Option<String>,
    ) -> ClientError {
        let unseen = "no node tells of it: its writer is down, or you lack Describe on the cluster";
        let trouble = status.and_then(|it| Some(it.trouble.as_ref()?.reason.clone()));
        let why = match trouble.or(reason) {
            Some(it) => plain(&it).into_owned(),
            None if status.is_none() => unseen.to_owned(),
            None => "--timeout is over".to_owned(),
        };
        self.failure(&format!("it lacks {lacks} offsets, and {why}"))
    }

    fn failure(&self, why: &str) -> ClientError {
        ClientError::cannot(format!("flush the table of {}", self.topic), why)
    }

    /// A writer begins with a hold, so a table without one has no writer, as of a mirrored topic or without `chronik.table.url`.
    ///
    /// The controller has the last word. It flushes the table itself, also for a caller who may not ask for that.
    fn flush_if_begun(&self, client: &mut Client) -> ClientResult<()> {
        if client.table_state(&self.topic)?.offsets.is_empty() {
            return Ok(());
        }
        match self.flush(client) {
            Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => Ok(()),
            outcome => outcome,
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
        (timestamp, isolation): (i64, Isolation),
    ) -> ClientResult<Vec<i64>> {
        client.forget_topic(&self.topic);
        let partitions = client.topic(&self.topic, IfMissing::Fail)?.partitions;
        let names = Vec::from_iter(partitions.iter().map(|it| (self.topic.clone(), it.index)));
        let offsets = list_offsets(
            client,
            &names,
            LogMark {
                timestamp,
                isolation,
            },
        )?;
        Ok(offsets.into_values().map(|it| it.0).collect())
    }
}

/// A stopped table may have the offsets of another topic, so only the hold counts then.
///
/// Neither may list all partitions of a wide topic. The others lack nothing once the table was complete after `ends_ms`.
fn lacks(held: &[i64], ends: &[i64], ends_ms: i64, status: Option<&TableStatus>) -> u64 {
    let status = status.filter(|it| it.trouble.is_none());
    let told = status.map_or(&[][..], |it| &it.offsets);
    let is_complete = status.is_some_and(|it| it.complete_at_ms > ends_ms);
    let compared = match is_complete && told.len() == MOST_TABLE_OFFSETS {
        true => held.len().max(told.len()),
        false => ends.len(),
    };
    let lacks = |(index, end): (usize, &i64)| {
        let has = held.get(index).max(told.get(index)).copied().unwrap_or(0);
        u64::try_from(end.saturating_sub(has)).unwrap_or(0)
    };
    ends.iter().enumerate().take(compared).map(lacks).sum()
}

fn has_level(client: &mut Client, level: Level) -> ClientResult<bool> {
    Ok(client.ask_any(&calls::feature_level())? >= Some(level))
}

fn stop_of(status: Option<&TableStatus>) -> Option<&TableTrouble> {
    status?.trouble.as_ref().filter(|it| it.is_stopped)
}

/// Flushes the tables of these topics that it `concerns`. Says of each topic whether it may be changed.
pub(crate) fn flush_before(
    client: &mut Client,
    names: &[TopicName],
    verb: &str,
    concerns: fn(&EnabledTable) -> bool,
) -> crate::Results {
    let mut refused = BTreeMap::new();
    for table in EnabledTable::all_of(client, names)? {
        if concerns(&table)
            && let Err(error) = table.flush_if_begun(client)
        {
            refused.insert(table.topic, error.to_string());
        }
    }
    let result = |name: &TopicName| {
        let Some(why) = refused.get(name) else {
            return Ok(());
        };
        Err(ClientError::cannot(format!("{verb} {name}"), why).advising(format!(
            ". To go on without those records, first run: config set --topic {name} chronik.table.enable=false"
        )))
    };
    Ok(names.iter().map(result).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_that_no_list_has_lack_nothing_once_the_table_is_complete() {
        let status = TableStatus {
            offsets: vec![5; MOST_TABLE_OFFSETS],
            complete_at_ms: 100,
            ..TableStatus::default()
        };
        let mut ends = [5; MOST_TABLE_OFFSETS + 2];
        assert_eq!(lacks(&[], &ends, 100, Some(&status)), 10);
        assert_eq!(lacks(&[], &ends, 99, Some(&status)), 0);
        ends[0] = 6;
        assert_eq!(lacks(&[], &ends, 99, Some(&status)), 1);
    }
}
