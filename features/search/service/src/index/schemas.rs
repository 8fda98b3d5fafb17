//! The schemas by which the indexer reads records. It asks the registry as a part of its node, which may see all.

use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_client::{BrokerAddress, Client, Login};
use chronik_http::Node;
use chronik_model::{Principal, TopicId, TopicName};
use chronik_search::{Decoding, Known, Naming, Part, SchemaId, Schemas};
use chronik_search_client::{ClusterLogs, Route};

/// A registry that takes longer for one request counts as silent.
const TIMEOUT: Duration = Duration::from_secs(3);
/// It is then left alone for so long, so that topics without schemas are indexed meanwhile.
const PAUSE: Duration = Duration::from_secs(5);
const CLIENT_ID: &str = "chronik-indexer";

/// The answers of the registry for one topic, and the way to further ones.
#[derive(Debug)]
pub(super) struct Catalog {
    known: Option<(TopicId, Decoding)>,
    source: Source,
}

/// The registry of this node. It has a connection only while it is asked.
#[derive(Debug)]
pub(super) struct Source {
    node: Arc<dyn Node>,
    is_cluster: bool,
    client: Option<Client>,
    failure: Option<(Instant, String)>,
}

impl Catalog {
    pub(super) const fn new(node: Arc<dyn Node>, is_cluster: bool) -> Self {
        Self {
            known: None,
            source: Source {
                node,
                is_cluster,
                client: None,
                failure: None,
            },
        }
    }

    /// From now on all is asked anew.
    pub(super) fn forget(&mut self) {
        (self.known, self.source.client) = (None, None);
    }

    /// `None` if the topic is gone.
    pub(super) fn of(&mut self, topic_id: TopicId) -> Option<(&mut Decoding, &mut Source)> {
        if self.known.as_ref().is_none_or(|it| it.0 != topic_id) {
            let name = self.source.node.view()?.image.topic(topic_id)?.name.clone();
            self.known = Some((topic_id, Decoding::new(name)));
        }
        Some((&mut self.known.as_mut()?.1, &mut self.source))
    }
}

impl Source {
    fn ask<T>(
        &mut self,
        ask: impl FnOnce(&mut ClusterLogs<'_>) -> Result<T, String>,
    ) -> Result<T, String> {
        if let Some((_, why)) = self.failure.as_ref().filter(|it| it.0.elapsed() < PAUSE) {
            return Err(why.clone());
        }
        let client = self.client.get_or_insert_with(|| {
            let own = chronik_node::Client {
                principal: Principal::REGISTRY,
                is_confined: self.is_cluster,
                ..chronik_node::Client::anonymous(0, CLIENT_ID)
            };
            let node = Arc::clone(&self.node);
            let login = Login::default().through(move || node.connect(own.clone()));
            let host = "this-node".to_owned();
            Client::for_brokers(vec![BrokerAddress { host, port: 0 }], TIMEOUT)
                .with_login(login.named(CLIENT_ID))
        });
        ask(&mut ClusterLogs::new(client, Route::Bootstrap))
            .inspect_err(|why| self.failure = Some((Instant::now(), why.clone())))
    }
}

impl Schemas for Source {
    fn decodes(&mut self, topic: &TopicName, part: Part, naming: Naming) -> Result<bool, String> {
        // Silence must not pass for no: each election would have slices built again.
        let naming = match naming {
            Naming::Prefix | Naming::Doubtful => Naming::Prefix,
            Naming::Header => Naming::Header,
        };
        self.ask(|it| it.decodes(topic, part, naming))
    }

    fn schema(
        &mut self,
        topic: &TopicName,
        part: Part,
        id: SchemaId,
    ) -> Result<Result<Known, String>, String> {
        self.ask(|it| it.schema(topic, part, id))
    }
}
