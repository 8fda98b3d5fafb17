//! The schemas that the records of a search name.

use chronik_client::{Client, ClientResult};
use chronik_model::TopicName;
use chronik_registry_client::{Decode, Decoder, Registry};
use chronik_schema::SchemaId;
use chronik_search::{Known, Naming, Part, Schemas};

use super::ClusterLogs;

impl ClusterLogs<'_> {
    /// The same logs with the schemas of this registry. Without this it is the cluster's, and [`Decode::Auto`].
    #[must_use]
    pub fn decoding(mut self, registry: Registry, decode: Decode) -> Self {
        (self.registry, self.decode) = (registry, decode);
        self
    }

    /// A registry that has failed once is not waited for again, as each partition would do.
    fn ask_registry<T>(
        &mut self,
        topic: &TopicName,
        ask: impl FnOnce(&mut Decoder, &mut Client) -> ClientResult<T>,
    ) -> Result<T, String> {
        if let Some(why) = &self.registry_failure {
            return Err(why.clone());
        }
        let (decoder, client) = self.decoder(topic);
        ask(decoder, client).map_err(|error| {
            let why = format!("its records need the schema registry: {error}");
            self.registry_failure.insert(why).clone()
        })
    }

    fn decoder(&mut self, topic: &TopicName) -> (&mut Decoder, &mut Client) {
        let new = || Decoder::new(self.registry.clone(), topic.clone(), self.decode);
        let decoder = self.decoders.entry(topic.clone()).or_insert_with(new);
        (decoder, self.client)
    }
}

impl Schemas for ClusterLogs<'_> {
    fn decodes(&mut self, topic: &TopicName, part: Part, naming: Naming) -> Result<bool, String> {
        if self.decode == Decode::False {
            return Ok(false);
        }
        if naming == Naming::Doubtful && !self.registry.is_outside() {
            let (decoder, client) = self.decoder(topic);
            return Ok(decoder.is_known_to_decode(client, part));
        }
        self.ask_registry(topic, |it, client| it.decodes(client, part, naming))
    }

    fn schema(
        &mut self,
        topic: &TopicName,
        part: Part,
        id: SchemaId,
    ) -> Result<Result<Known, String>, String> {
        self.ask_registry(topic, |it, client| it.fetch(client, part, id))
    }
}
