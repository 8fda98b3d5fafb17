//! The rack of each client, and the bytes that clients move between racks.
//!
//! A client names its rack with `az=` in its `client.id`, or else its address does. Bytes count at the node that appends
//! or reads their batches. A tunnel's introduction tells that node which ways they have come.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use chronik_messages::{
    Client, ClusterView, ConnectionId, Noted, NotedTraffic, ShardId, ShardRequest,
};
use chronik_model::config::RackNetwork;
use chronik_model::staging::RackBytes;
use chronik_model::{IntoBTree, Mono, PartitionIndex, TopicId, TopicPartition};
use chronik_protocol::own::OWN_CLIENT;
use chronik_protocol::{ApiKey, Reader, RequestHeader};

use crate::api::AfterPartitions;
use crate::{Connection, Connections, Frontend, FrontendOutput};

/// What stands before the rack. It also ends `diskless_az=` and `automq_az=`.
const MARK: &str = "az=";
/// So much of a `client.id` is kept, from the mark on.
const KEPT_CHARS: usize = 256;
/// Counts reach the shard after this time, and not with each request.
const GATHERED_MS: i64 = 250;

/// What one frontend knows of racks, and has counted. A node without a rack does neither.
#[derive(Debug, Default)]
pub(crate) struct Racks {
    map: RackMap,
    counts: BTreeMap<(TopicId, RackBytes), u64>,
    due: Option<Mono>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct RackMap {
    own: Option<String>,
    of_nodes: BTreeSet<String>,
    networks: Vec<RackNetwork>,
}

/// What the first request of a connection has said of its client. Clients keep their id while they run.
#[derive(Debug)]
pub(crate) struct Greeting {
    /// Its `client.id` from the mark on.
    zone: String,
    /// Chronik's own commands act on true leaders.
    is_own: bool,
    /// It would stall when the node that it is shown changes, so its rack counts as unknown.
    needs_new_epoch: bool,
}

/// The ways that the bytes of a connection take.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Origin {
    /// Between the client and the node that it has connected to.
    pub(crate) client: Distance,
    /// It is a tunnel from another rack.
    pub(crate) is_far_tunnel: bool,
}

/// Where a client is, as seen from a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Distance {
    /// In its rack, or the node has none.
    #[default]
    Near = 0,
    Far = 1,
    Unknown = 2,
}

impl Racks {
    pub(crate) fn new(view: &ClusterView) -> Self {
        Self {
            map: RackMap::of(view),
            ..Self::default()
        }
    }

    #[inline]
    pub(crate) const fn deadline(&self) -> Option<Mono> {
        self.due
    }

    /// Takes the first request of a connection.
    #[cold]
    pub(crate) fn greet(&self, connection: &mut Connection, frame: &Bytes) {
        let request = RequestHeader::decode(frame).ok();
        let id = request
            .as_ref()
            .and_then(|it| it.0.client_id)
            .unwrap_or_default();
        let zone = id
            .find(MARK)
            .and_then(|at| id.get(at..))
            .unwrap_or_default();
        let versions = (request.as_ref()).filter(|it| it.0.api_key == ApiKey::ApiVersions.code());
        let software = versions.and_then(|(_, body)| {
            let mut reader = Reader::new(body, true);
            Some((reader.string().ok()?, reader.string().ok()?))
        });
        let (name, version) = software.unwrap_or_default();
        connection.greeting = Some(Greeting {
            zone: format!("{zone:.KEPT_CHARS$}"),
            is_own: name == OWN_CLIENT,
            needs_new_epoch: needs_new_epoch(name, version),
        });
        self.map.place(connection);
    }

    pub(crate) fn apply_view(&mut self, view: &ClusterView, connections: &mut Connections) {
        let map = RackMap::of(view);
        if map != self.map {
            self.map = map;
            connections.iter_mut().for_each(|it| self.map.place(it));
        }
    }

    /// A batch of `bytes` has come to this node, or leaves it. `tunnel_bytes` of them were sent through its tunnel, if any.
    #[inline]
    pub(crate) fn count_batch(
        &mut self,
        now: Mono,
        origin: Origin,
        (topic_id, kind): (TopicId, RackBytes),
        (bytes, tunnel_bytes): (usize, usize),
    ) {
        match origin.client {
            Distance::Near => {}
            Distance::Far => self.count(now, topic_id, kind, bytes),
            Distance::Unknown => self.count(now, topic_id, RackBytes::UnknownRack, bytes),
        }
        if origin.is_far_tunnel {
            self.count(now, topic_id, kind, tunnel_bytes);
            self.count(
                now,
                topic_id,
                RackBytes::Staged,
                bytes.saturating_sub(tunnel_bytes),
            );
        }
    }

    pub(crate) fn count(&mut self, now: Mono, topic_id: TopicId, kind: RackBytes, bytes: usize) {
        if bytes > 0 {
            *self.counts.entry((topic_id, kind)).or_default() += bytes as u64;
            self.due.get_or_insert_with(|| now.plus_ms(GATHERED_MS));
        }
    }

    pub(crate) fn tick(&mut self, now: Mono, out: &mut Vec<FrontendOutput>) {
        if self.due.take_if(|at| *at <= now).is_none() {
            return;
        }
        let noted = std::mem::take(&mut self.counts).into_iter();
        let noted = noted.map(|((topic_id, kind), bytes)| Noted {
            partition: TopicPartition {
                topic_id,
                partition: PartitionIndex(0),
            },
            what: NotedTraffic::Racks(kind, bytes),
        });
        let count = ShardRequest::Count(noted.collect());
        out.push(FrontendOutput::Shard(ShardId::METADATA, count));
    }
}

impl Frontend {
    /// Each shard has counted a part of the bytes.
    pub(crate) fn ask_rack_bytes(
        &mut self,
        id: ConnectionId,
        finish: AfterPartitions,
        out: &mut Vec<FrontendOutput>,
    ) {
        let shards = self.env.config.shard_count;
        let ticket = self.await_answers(id, shards.into(), finish);
        for shard in 0..shards {
            let request = ShardRequest::RackBytes(ticket.of_part(shard.into()));
            out.push(FrontendOutput::Shard(ShardId(shard), request));
        }
    }
}

impl RackMap {
    fn of(view: &ClusterView) -> Self {
        let Some(own) = &view.broker.rack else {
            return Self::default();
        };
        Self {
            own: Some(own.clone()),
            of_nodes: (view.image.brokers())
                .filter_map(|it| it.rack.clone())
                .into_btree(),
            networks: view.broker.rack_networks.clone(),
        }
    }

    /// A tunnel keeps what its introduction has said. A service is in its node, and is shown true leaders.
    fn place(&self, connection: &mut Connection) {
        let (Some(own), Some(greeting)) = (self.own.as_deref(), &connection.greeting) else {
            return;
        };
        let client = &connection.client;
        let rack = match (connection.is_introduced, client.is_confined) {
            (true, _) => return,
            (false, true) => Some(own),
            (false, false) if greeting.needs_new_epoch => None,
            (false, false) => self.rack_of(&greeting.zone, &client.host),
        };
        connection.origin.client = match rack {
            Some(rack) if rack == own => Distance::Near,
            Some(_) => Distance::Far,
            None => Distance::Unknown,
        };
        let rack = rack.filter(|_| !client.is_confined && !greeting.is_own);
        if client.rack.as_deref() != rack {
            let rack = rack.map(Arc::from);
            connection.client = Arc::new(Client {
                rack,
                ..Client::clone(client)
            });
        }
    }

    /// The longest name counts, because Kafka Streams and MirrorMaker append to a `client.id`.
    fn rack_of(&self, zone: &str, host: &str) -> Option<&str> {
        let of_networks = self.networks.iter().map(|it| &it.rack);
        let names = self.of_nodes.iter().chain(of_networks);
        let is_named = |rack: &&String| {
            let marked = zone.split(MARK).skip(1);
            let mut rests = marked.filter_map(|it| it.strip_prefix(rack.as_str()));
            rests.any(|rest| !rest.starts_with(char::is_alphanumeric))
        };
        let by_address = || {
            let address = host.parse().ok()?;
            let network = self
                .networks
                .iter()
                .find(|it| it.addresses.contains(address));
            network.map(|it| &it.rack)
        };
        let named = names.filter(is_named).max_by_key(|it| it.len());
        named.or_else(by_address).map(String::as_str)
    }
}

/// Whether a client is built on librdkafka 2.4 to 2.6, which takes another leader only with a new leader epoch. Its
/// wrappers name that version last.
fn needs_new_epoch(name: &str, version: &str) -> bool {
    let wrapped = version.rsplit_once("rdkafka-").map(|it| it.1);
    let version = wrapped.unwrap_or(version).trim_start_matches('v');
    (wrapped.is_some() || name == "librdkafka" || name.starts_with("confluent-kafka"))
        && ["2.4.", "2.5.", "2.6."]
            .iter()
            .any(|it| version.starts_with(it))
}

#[cfg(test)]
mod tests {
    use chronik_model::rights::AddressRange;

    use super::*;

    #[test]
    fn librdkafka_is_known_in_its_wrappers() {
        for (name, version, expected) in [
            ("librdkafka", "2.4.0", true),
            ("librdkafka", "2.3.0", false),
            ("librdkafka", "2.40.0", false),
            ("confluent-kafka-go", "v2.5.3", true),
            ("confluent-kafka-python", "2.6.1-rdkafka-2.6.1", true),
            ("confluent-kafka-python", "2.6.1-rdkafka-2.8.0", false),
            (
                "karafka",
                "v2.4.7-rdkafka-ruby-v0.17.3-librdkafka-v2.4.0",
                true,
            ),
            ("apache-kafka-java", "2.6.0", false),
        ] {
            assert_eq!(needs_new_epoch(name, version), expected, "{name} {version}");
        }
    }

    #[test]
    fn a_client_id_names_the_longest_rack_that_fits_and_else_the_address_does() {
        let map = RackMap {
            own: None,
            of_nodes: ["az1", "az10", "b"].map(str::to_owned).into(),
            networks: vec![RackNetwork {
                rack: "c".to_owned(),
                addresses: AddressRange::parse("10.0.0.0/20").unwrap(),
            }],
        };
        for (zone, host, rack) in [
            ("az=az1", "10.0.0.1", Some("az1")),
            ("az=az10-StreamThread-1-producer", "::1", Some("az10")),
            ("az=x,automq_az=b", "::1", Some("b")),
            ("az=c", "::1", Some("c")),
            ("az=central", "::1", None),
            ("az=az11", "10.0.0.1", Some("c")),
            ("az=elsewhere", "10.0.15.255", Some("c")),
            ("", "10.0.16.0", None),
        ] {
            assert_eq!(map.rack_of(zone, host), rack, "{zone} at {host}");
        }
    }
}
