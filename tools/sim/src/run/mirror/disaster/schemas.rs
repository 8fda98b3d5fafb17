//! The schemas of the producers. A record has the id of the schema that was registered last when it was made.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_admin::topics::{self, NewTopic};
use chronik_client::{Client, EARLIEST, Fetched, Isolation, Reader, Target, list_offset, now_ms};
use chronik_model::{ErrorCode, Offset, PartitionIndex, TopicName};
use chronik_node::ClusterView;
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::registry::{
    Append, DEFAULT_TOPIC, End, EndAnswer, Field, RegistryRequest,
};
use chronik_registry::{Appended, Decision, Image, Log, Read, Replica, Write};
use serde_json::Value;

use super::stand::Stand;
use crate::checker::Rule;
use crate::run::mirror::caller::Broken;
use crate::run::mirror::desk::Site;
use crate::run::mirror::ledger::{Part, RecordId};
use crate::run::registry::ledger::{decide_on, field};

/// The partition of the registry.
pub(super) const SCHEMAS: Part = Part(DEFAULT_TOPIC, 0);
const PARTITION: PartitionIndex = PartitionIndex(0);

/// All that a registry has answered, in their order.
#[derive(Debug, Default)]
pub(super) struct Schemas(Vec<Schema>);

#[derive(Debug)]
struct Schema {
    /// Tells its text from all others.
    number: u64,
    id: i64,
    first_record: RecordId,
    /// A disaster has taken it, and was allowed to.
    is_lost: bool,
}

/// The registry's topic, for one attempt.
struct Topic {
    client: Client,
    name: TopicName,
    /// Any broker while there is no topic.
    leader: Target,
    /// Of the node whose registry this is.
    view: Arc<ClusterView>,
}

impl Schemas {
    /// Registers a new schema, which the producers use from now on.
    pub(super) fn register(&mut self, stand: &Stand, site: Site) -> Result<(), Broken> {
        let (number, mut write) = (self.0.len() as u64, Write::default());
        let id = stand.until("a registration", || {
            let (mut topic, replica) = Topic::load(stand, site)?;
            let floor = topic.view.broker.registry.id_floor;
            let path = format!("/subjects/subject-{number}/versions");
            let decide =
                |image: &Image| decide_on(image, "POST", &path, Some(number), (now_ms(), floor));
            let decision = write.attempt(&mut topic, &replica, now_ms(), decide)?;
            let body = body(&decision.ok_or("the log has changed")?);
            body["id"].as_i64().ok_or_else(|| body.to_string())
        })?;
        stand.tell(format!("{site} gives schema {number} the id {id}"));
        if let Some(other) = self.0.iter().find(|it| it.id == id) {
            let what = format!("schema {number} gets the id of {other:?}");
            return Err(stand.accuse(Rule::TwoSchemas, what));
        }
        let first_record = stand.desk().ledger.sent.len();
        self.0.push(Schema {
            number,
            id,
            first_record,
            is_lost: false,
        });
        Ok(())
    }

    /// After a disaster: the schemas that a site lacks now may stay lost.
    pub(super) fn accept_losses(&mut self, stand: &Stand, site: Site) -> Result<(), Broken> {
        let (_, replica) = stand.until("the registry", || Topic::load(stand, site))?;
        for schema in self.0.iter_mut().filter(|it| !it.is_lost) {
            schema.is_lost = schema.text_in(&replica.image).is_none();
            stand
                .desk()
                .counters
                .add("schemas-lost", schema.is_lost.into());
        }
        Ok(())
    }

    /// The registry of a site has the schema of each of these records under its id.
    pub(super) fn judge(
        &self,
        stand: &Stand,
        site: Site,
        records: impl Iterator<Item = RecordId>,
    ) -> Result<(), Broken> {
        let (_, replica) = stand.until("the registry", || Topic::load(stand, site))?;
        let texts = Vec::from_iter(self.0.iter().map(|it| it.text_in(&replica.image)));
        for record in records {
            let index = self.0.partition_point(|it| it.first_record <= record) - 1;
            let (schema, text) = (&self.0[index], &texts[index]);
            let rule = match text {
                Some(text) if text.contains(&field(schema.number)) => {
                    stand.desk().count("records-with-their-schema");
                    continue;
                }
                None if schema.is_lost => continue,
                Some(_) => Rule::TwoSchemas,
                None => Rule::StaleSchema,
            };
            let what = format!(
                "{site} serves record {record} of {schema:?}, and has {text:?} under that id"
            );
            return Err(stand.accuse(rule, what));
        }
        Ok(())
    }
}

impl Schema {
    fn text_in(&self, image: &Image) -> Option<String> {
        let path = format!("/schemas/ids/{}", self.id);
        let body = body(&decide_on(image, "GET", &path, None, (0, 0)));
        body["schema"].as_str().map(str::to_owned)
    }
}

impl Topic {
    /// Reads it from its start, as the registry of a node does that has just started.
    fn load(stand: &Stand, site: Site) -> Result<(Self, Replica), String> {
        let brokers = stand.desk().terms.brokers[site as usize];
        let node = (site, stand.desk().dice.index(brokers.into()));
        let known = view(stand, node)?;
        let topic = known.image.topic_by_name(SCHEMAS.0);
        let leader = topic
            .map(|it| it.partitions[0].leader.ok_or("it has no leader"))
            .transpose()?;
        let mut topic = Self {
            client: stand.client(site),
            name: TopicName::new(SCHEMAS.0).map_err(words)?,
            leader: leader.map_or(Target::Any, Target::Broker),
            view: known,
        };
        let skipped = &mut |offset, why| panic!("replay skips offset {offset}: {why}");
        let replica = Replica::default().caught_up(&mut topic, true, skipped)?;
        topic.view = view(stand, node)?;
        Ok((topic, replica))
    }

    fn ask(&mut self, request: &RegistryRequest) -> Result<EndAnswer, String> {
        let request = OwnRequest::<{ ApiKey::Registry.code() }>(request.encode());
        let answer = self
            .client
            .call(self.leader.clone(), &request)
            .map_err(words)?;
        EndAnswer::decode(&answer.0).map_err(words)
    }
}

impl Log for Topic {
    fn end(&mut self) -> Result<Option<End>, String> {
        match self.ask(&RegistryRequest::End)? {
            Err(ErrorCode::UnknownTopicOrPartition) if self.leader == Target::Any => Ok(None),
            answer => answer.map(Some).map_err(words),
        }
    }

    fn read(&mut self, from: Offset) -> Result<Read, String> {
        let reader = Reader {
            isolation: Isolation::ReadUncommitted,
            max_bytes: 1 << 20,
            wait: Duration::from_millis(500),
        };
        let fetched = reader.read(
            &mut self.client,
            self.leader.clone(),
            &self.name,
            (PARTITION, from),
        );
        match fetched.map_err(words)? {
            Some(Fetched::Batches { bytes, .. }) => Ok(Read::Batches(bytes)),
            Some(Fetched::OutOfRange) => {
                let start = list_offset(&mut self.client, &self.name, PARTITION, EARLIEST);
                start.map(Read::StartsAt).map_err(words)
            }
            other @ (Some(Fetched::Refused(_)) | None) => Err(format!("Fetch gets {other:?}")),
        }
    }

    fn obstacle(&mut self) -> Result<Option<String>, String> {
        let topic = self.view.image.topic_by_name(SCHEMAS.0);
        Ok(topic
            .filter(|it| it.is_mirrored())
            .map(|_| "a mirror fills the topic".to_owned()))
    }

    fn create(&mut self) -> Result<(), String> {
        let new = NewTopic {
            partitions: Some(1),
            replicas: None,
            config: vec!["cleanup.policy=compact".parse()?],
        };
        let names = std::slice::from_ref(&self.name);
        topics::create(&mut self.client, names, &new)
            .map(drop)
            .map_err(words)
    }

    fn append(&mut self, at: End, batch: Bytes) -> Result<Appended, String> {
        match self.ask(&RegistryRequest::Append(Append { at, batch }))? {
            Ok(_) => Ok(Appended::Yes),
            Err(ErrorCode::OffsetOutOfRange) => Ok(Appended::TooLate),
            Err(code) => Err(words(code)),
        }
    }
}

fn view(stand: &Stand, (site, broker): (Site, usize)) -> Result<Arc<ClusterView>, String> {
    let view = stand.desk().world(site).hosts()[broker]
        .shared_view()
        .cloned();
    view.ok_or_else(|| format!("broker {broker} does not serve"))
}

fn body(decision: &Decision) -> Value {
    serde_json::from_slice(&decision.answer.body).unwrap_or_default()
}

fn words(error: impl std::fmt::Display) -> String {
    error.to_string()
}
