//! What a cluster keeps of a topic's table. Kafka, and a cluster below level 4, have it in the topic's settings.

use std::ops::Range;

use chronik_model::table::{TableChange, TableState};
use chronik_model::{ErrorCode, PartitionIndex, TopicName};
use chronik_protocol::ApiKey;
use chronik_protocol::own::table::{Field, TableAnswer, TableRequest, TableResponse, TableStep};
use chronik_protocol::own::{OwnRequest, OwnResponse};

use crate::calls::{self, ConfigResource};
use crate::{Client, ClientError, ClientResult, OrRefused, now_ms};

impl Client {
    /// The state of a topic's table, as one broker knows it.
    ///
    /// # Errors
    /// Here and below: those of [`Client::call`], and refusals.
    pub fn table_state(&mut self, topic: &TopicName) -> ClientResult<TableState> {
        let what = "read the state of the table";
        if let Some(state) = self.ask_for_state(topic, TableStep::Describe, what)? {
            return Ok(state);
        }
        let resource = [ConfigResource::Topic(topic.clone())];
        let call = calls::describe_configs(&resource, &TableState::KEYS.map(str::to_owned));
        let mut state = TableState::default();
        for answer in self.ask_any(&call)?.into_values() {
            for (key, value) in answer.or_refused(what)?.own {
                state.set(&key, Some(&value));
            }
        }
        Ok(state)
    }

    /// Changes it. Returns the new state if the cluster has records for it, and so answers to flushes.
    pub fn change_table(
        &mut self,
        topic: &TopicName,
        change: &TableChange,
    ) -> ClientResult<Option<TableState>> {
        let what = "change the state of the table";
        let state = self.ask_for_state(topic, TableStep::Change(change.clone()), what)?;
        let edits = change.edits(now_ms());
        if state.is_none() && !edits.is_empty() {
            let call =
                calls::alter_configs(&[(ConfigResource::Topic(topic.clone()), edits)], false);
            (self.ask_any(&call)?.into_values()).try_for_each(|it| it.or_refused(what))?;
        }
        Ok(state)
    }

    /// The offsets of a partition whose topic was closed with the flush `number`. No record follows them.
    pub fn final_log(
        &mut self,
        topic: &TopicName,
        index: PartitionIndex,
        number: i64,
    ) -> ClientResult<Range<i64>> {
        let (partition, what) = (index.0, "find the end of a partition");
        let request = request(topic, TableStep::FinalLog { partition, number });
        let leader = crate::Target::Broker(self.leader(topic, index)?);
        match answer(&self.call(leader, &request)?, what)? {
            TableAnswer::Log(start, end) => Ok(start.0..end.0),
            TableAnswer::State(_) => Err(ClientError::cannot(what, "the answer does not fit")),
        }
    }

    /// `None` from a broker that has only the settings.
    fn ask_for_state(
        &mut self,
        topic: &TopicName,
        step: TableStep,
        what: &str,
    ) -> ClientResult<Option<TableState>> {
        let response = self.ask_any(&request(topic, step));
        match response.and_then(|it| answer(&it, what)) {
            Ok(TableAnswer::State(state)) => Ok(Some(state)),
            Ok(TableAnswer::Log(..)) => Err(ClientError::cannot(what, "the answer does not fit")),
            Err(ClientError::Unsupported { .. }) => Ok(None),
            Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn request(topic: &TopicName, step: TableStep) -> OwnRequest<{ ApiKey::Table.code() }> {
    let topic = topic.to_string();
    OwnRequest(TableRequest { topic, step }.encode())
}

fn answer(response: &OwnResponse, what: &str) -> ClientResult<TableAnswer> {
    let response = TableResponse::decode(&response.0);
    let response = response.map_err(|why| ClientError::cannot(what, why))?;
    response.map_err(|code| ClientError::refused(what, code.code(), None))
}
