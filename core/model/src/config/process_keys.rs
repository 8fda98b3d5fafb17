//! The keys of the process around a broker: its threads, its log, its ports for HTTP, the console, and how it starts and stops.
//!
//! They are read from the start's settings alone, never from the metadata. So they need no level, and
//! [`broker_key`](super::broker_key) does not find them.

use super::ConfigKey;
use super::key::{ANY, Validator, at_least, between, config_keys};

/// The key of the process with this name.
#[must_use]
pub fn process_key(name: &str) -> Option<&'static ConfigKey> {
    process_keys().find(|key| key.name == name)
}

/// All keys of the process in alphabetical order.
pub fn process_keys() -> impl Iterator<Item = &'static ConfigKey> {
    PROCESS.iter()
}

const LOG_FORMATS: &[&str] = &["auto", "text", "json"];
const MOST_MS: i64 = u32::MAX as i64;

config_keys! { PROCESS:
    "catalog.listener" String [] ANY, ReadOnly Honoured
        "Address for the Iceberg REST catalog of the tables, as host:port. If it is unset, there is no catalog port.";
    "chronik.bind.all.enable" Boolean ["false"] ANY, ReadOnly Honoured
        "Makes the ports that name no address listen on all interfaces, although only localhost is advertised. The container image sets it, so that its ports can be published.";
    "chronik.cores" Int ["0"] between(0, 1024), ReadOnly Honoured
        "Cores for which the server starts threads: up to 8 event loops, or 6 in a cluster. 0 means all that its CPU affinity and the CPU limit of its cgroup allow.";
    "chronik.disk.threads" Int ["8"] between(1, 256), ReadOnly Honoured
        "Most disk threads for each of: writes that producers wait for, reads for followers, and reads for consumers. Background syncs get a quarter as many. Threads start only while the others are busy.";
    "chronik.memory.state.bytes" Long ["0"] at_least(0), ReadOnly Honoured
        "Memory in bytes that producers, transactional ids, groups, members, partitions and fetch sessions may take together, beside chronik.memory.bytes. 0 derives it from the memory of the container or machine.";
    "chronik.mirror.config.dir" String [] ANY, ReadOnly Honoured
        "Directory with the files of client properties, for TLS and authentication, that mirrors may name. If it is unset, mirrors reach only sources without either.";
    "chronik.remote.attach.urls" List [""] ANY, ReadOnly Honoured
        "The buckets of other clusters that topics may be attached to. A node only reads them, with the keys in rsm.config.attach.*, or else with those of its own bucket.";
    "chronik.remote.credentials" String ["keys"] Validator::OneOf(&["keys", "platform"]), ReadOnly Honoured
        "Where the credentials for object storage come from. With keys they are in the settings or the environment. With platform the node may also ask its cloud's metadata service.";
    "chronik.remote.memory.bytes" Long ["67108864"] at_least(8 << 20), ReadOnly Honoured
        "Memory for uploads and for reads from object storage, half for each. A node with a bucket takes it beside chronik.memory.bytes.";
    "chronik.remote.url" String [] ANY, ReadOnly Honoured
        "The bucket of tiered storage: s3://BUCKET/PREFIX, gs://, az://, or a directory that all nodes share. It must be the same on all nodes.";
    "chronik.removed.exit.enable" Boolean ["true"] ANY, ReadOnly Honoured
        "Ends the process of a node that was removed from its cluster. With false it stays up and ready without serving, for supervisors that would start it again.";
    "chronik.standalone.enable" Boolean ["false"] ANY, ReadOnly Honoured
        "Lets a new server start alone, although it has zookeeper.connect, with which Kafka's brokers found each other.";
    "chronik.table.catalog.credential" Password [] ANY, ReadOnly Honoured
        "OAuth client of the outside catalog, as id:secret.";
    "chronik.table.catalog.google.project" String [] ANY, ReadOnly Honoured
        "Logs in to the outside catalog with Google's credentials, as to a gs:// bucket, and names this project for the bill.";
    "chronik.table.catalog.headers" Password [] ANY, ReadOnly Honoured
        "Further headers for the outside catalog, as NAME:VALUE with commas between them.";
    "chronik.table.catalog.oauth2.server.uri" String [] ANY, ReadOnly Honoured
        "Token endpoint for chronik.table.catalog.credential. If it is unset, the catalog itself is asked.";
    "chronik.table.catalog.prefix" String [] ANY, ReadOnly Honoured
        "What follows /v1 in the paths of an outside catalog that does not tell it, such as the name of a table bucket in SeaweedFS.";
    "chronik.table.catalog.scope" String ["catalog"] ANY, ReadOnly Honoured
        "OAuth scope for chronik.table.catalog.credential.";
    "chronik.table.catalog.signing.name" String [] ANY, ReadOnly Honoured
        "Signs requests to the outside catalog with SigV4 for this service, such as glue or s3tables, with the keys and the region of the tables' bucket. With glue, new tables have no partitions unless their topics choose some.";
    "chronik.table.catalog.token" Password [] ANY, ReadOnly Honoured
        "Fixed bearer token for the outside catalog.";
    "chronik.table.catalog.url" String [] ANY, ReadOnly Honoured
        "An outside Iceberg REST catalog that takes the commits, without /v1. If it is unset, tables are committed in their own folders.";
    "chronik.table.catalog.warehouse" String [] ANY, ReadOnly Honoured
        "The warehouse that the outside catalog is asked for.";
    "chronik.table.delete.delay.ms" Long ["86400000"] at_least(1_000), ReadOnly Honoured
        "Milliseconds that a table's file stays at least when no snapshot names it. It must exceed your longest query, and chronik.table.lag.ms.";
    "chronik.table.memory.bytes" Long ["67108864"] at_least(8 << 20), ReadOnly Honoured
        "Memory that the node's table writers share, half for rows and half for the keys of upsert tables. It comes on top of chronik.memory.bytes.";
    "chronik.table.namespace" String ["kafka"] ANY, ReadOnly Honoured
        "The Iceberg namespace of the tables, and their folder below chronik.table.url.";
    "chronik.table.storage.aws.access.key.id" Password [] ANY, ReadOnly Honoured
        "Access key for the tables' bucket. If it is unset, AWS_ACCESS_KEY_ID applies.";
    "chronik.table.storage.aws.credentials.file" String [] ANY, ReadOnly Honoured
        "A properties file with aws.access.key.id, aws.secret.access.key and aws.session.token for the tables' bucket. It is read for each request.";
    "chronik.table.storage.aws.secret.access.key" Password [] ANY, ReadOnly Honoured
        "The secret of chronik.table.storage.aws.access.key.id.";
    "chronik.table.storage.aws.session.token" Password [] ANY, ReadOnly Honoured
        "The session token of chronik.table.storage.aws.access.key.id, if that key is temporary.";
    "chronik.table.storage.s3.endpoint.url" String [] ANY, ReadOnly Honoured
        "Server of the tables' bucket. If it is unset, AWS_ENDPOINT_URL applies.";
    "chronik.table.storage.s3.region" String [] ANY, ReadOnly Honoured
        "Region of the tables' bucket. If it is unset, AWS_REGION applies.";
    "chronik.table.storage.s3.sse.key" String [] ANY, ReadOnly Honoured
        "The KMS key with which S3 encrypts the files of tables. If it is unset, AWS_SSE_KMS_KEY_ID applies.";
    "chronik.table.storage.s3.sse.type" String [] ANY, ReadOnly Honoured
        "Server-side encryption that each upload of a table asks for: s3, kms or dsse-kms. If it is unset, AWS_SERVER_SIDE_ENCRYPTION applies.";
    "chronik.table.url" String [] ANY, ReadOnly Honoured
        "Where tables are stored: s3://BUCKET/PREFIX, gs://, or a directory that all nodes share. With catalog://, the outside catalog chooses the bucket of each table, and may hand out its credentials. It must be the same on all nodes.";
    "cluster.id" String [] ANY, ReadOnly Honoured
        "Id of the cluster. If it is unset, the node takes the id in its data directory, or a new cluster chooses one.";
    "console.anonymous.records.enable" Boolean ["false"] ANY, ReadOnly Honoured
        "Shows records in the console to anonymous callers on other machines, if a listener without authentication would give them those records.";
    "console.enable" Boolean ["true"] ANY, ReadOnly Honoured
        "Serves the console and its API on the metrics port.";
    "console.hosts" List [""] ANY, ReadOnly Honoured
        "More host names under which callers may reach the console and the ports for search, registry and REST, such as that of a load balancer.";
    "console.localhost.trust.enable" Boolean ["true"] ANY, ReadOnly Honoured
        "Trusts callers of the console and of the ports for search, registry and REST on localhost. Set it to false behind a proxy or sidecar on the same machine.";
    "formation.timeout.ms" Long ["-1"] between(-1, MOST_MS), ReadOnly Honoured
        "Milliseconds that a majority of the listed nodes waits for the rest before it forms a new cluster. -1 waits for all. With a timeout, wiped nodes form a second cluster while those with data are down.";
    "http.listener.name" String [] ANY, ReadOnly Honoured
        "The listener with SASL whose credentials the ports for HTTP take. If it is unset, that is the first one.";
    "log.format" String ["auto"] Validator::OneOf(LOG_FORMATS), ReadOnly Honoured
        "Format of the server's log on stderr; auto is text on a terminal and JSON elsewhere.";
    "log.level" String ["info"] ANY, ReadOnly Honoured
        "Level of the server's log at the start: error, warn, info, debug or trace, or target=level pairs.";
    "metrics.authentication.enable" Boolean [] ANY, ReadOnly Honoured
        "Serves /metrics only to callers who authenticate as at the console, and have Describe on the cluster. Unless it is set, that holds for callers from the network where clients authenticate or have ACLs.";
    "metrics.kafka.names.enable" Boolean ["true"] ANY, ReadOnly Honoured
        "Also exports metrics under the names that Kafka's exporters use.";
    "metrics.listener" String [] ANY, ReadOnly Honoured
        "Address for metrics, health checks and the console, as host:port.";
    "metrics.partition.level" Boolean ["true"] ANY, ReadOnly Honoured
        "Exports metrics of single partitions.";
    "org.apache.kafka.sasl.oauthbearer.allowed.urls" Password [] ANY, ReadOnly Honoured
        "URLs that sasl.oauthbearer.jwks.endpoint.url may name, separated by commas. The value is hidden, as a URL can hold a password.";
    "registry.access.control.allow.origin" List [""] ANY, ReadOnly Honoured
        "Origins of the web pages that may call the registry port (CORS), such as https://ui.example:8000. With *, every page that your users open may call it.";
    "registry.basic.auth.credentials.source" String ["USER_INFO"] Validator::OneOf(&["USER_INFO", "URL"]), ReadOnly Honoured
        "Where the credentials for registry.url come from. A user in the address comes first in either case.";
    "registry.basic.auth.user.info" Password [] ANY, ReadOnly Honoured
        "Credentials for registry.url, as user:password.";
    "registry.bearer.auth.credentials.source" String ["STATIC_TOKEN"] Validator::OneOf(&["STATIC_TOKEN"]), ReadOnly Honoured
        "Where the token for registry.url comes from.";
    "registry.bearer.auth.token" Password [] ANY, ReadOnly Honoured
        "Fixed token for registry.url.";
    "registry.listener" String [] ANY, ReadOnly Honoured
        "Address for the schema registry's REST API, as host:port. If it is unset, there is no registry port.";
    "registry.ssl.endpoint.identification.algorithm" String ["https"] ANY, ReadOnly Honoured
        "With https the certificate of registry.url must name its host. An empty value switches that check off.";
    "registry.ssl.key.password" Password [] ANY, ReadOnly Honoured
        "Password of the private key for registry.url.";
    "registry.ssl.keystore.certificate.chain" Password [] ANY, ReadOnly Honoured
        "Certificate chain that the node shows to registry.url, as PEM.";
    "registry.ssl.keystore.key" Password [] ANY, ReadOnly Honoured
        "Private key for registry.url, as PEM.";
    "registry.ssl.keystore.location" String [] ANY, ReadOnly Honoured
        "File with the key and certificate that the node shows to registry.url.";
    "registry.ssl.keystore.password" Password [] ANY, ReadOnly Honoured
        "Password of registry.ssl.keystore.location.";
    "registry.ssl.keystore.type" String ["JKS"] ANY, ReadOnly Honoured
        "Format of registry.ssl.keystore.location: JKS, PKCS12 or PEM.";
    "registry.ssl.truststore.certificates" Password [] ANY, ReadOnly Honoured
        "Certificates that are trusted for registry.url, as PEM.";
    "registry.ssl.truststore.location" String [] ANY, ReadOnly Honoured
        "File with the certificates that are trusted for registry.url. If none are named, those of the system are.";
    "registry.ssl.truststore.password" Password [] ANY, ReadOnly Honoured
        "Password of registry.ssl.truststore.location.";
    "registry.ssl.truststore.type" String ["JKS"] ANY, ReadOnly Honoured
        "Format of registry.ssl.truststore.location: JKS, PKCS12 or PEM.";
    "registry.topic" String ["_schemas"] ANY, ReadOnly Honoured
        "Topic in which the schema registry is kept. It must be the same on all nodes.";
    "registry.url" Password [] ANY, ReadOnly Honoured
        "Addresses of an outside schema registry, separated by commas. It replaces the built-in one as the source of schemas. The value is hidden, as a URL can hold a password.";
    "rest.access.control.allow.origin" List [""] ANY, ReadOnly Honoured
        "Origins of the web pages that may call the REST port (CORS), such as https://ui.example:8000. With *, every page that your users open may call it.";
    "rest.anonymous.admin.enable" Boolean ["false"] ANY, ReadOnly Honoured
        "Lets anonymous callers on other machines change topics, settings and ACLs on the REST port, as far as ACLs allow it.";
    "rest.listener" String [] ANY, ReadOnly Honoured
        "Address for producing and consuming over HTTP, as host:port. If it is unset, there is no REST port.";
    "search.listener" String [] ANY, ReadOnly Honoured
        "Address for search over HTTP, as host:port. If it is unset, there is no search port.";
    "shutdown.timeout.ms" Long ["30000"] between(0, MOST_MS), ReadOnly Honoured
        "Milliseconds that a graceful shutdown may take. The next start recovers what is left.";
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{broker_key, validate};

    #[test]
    fn the_table_is_sorted_documented_and_apart_from_the_broker() {
        assert!(PROCESS.is_sorted_by(|left, right| left.name < right.name));
        for key in process_keys() {
            let is_valid = key.default.is_none_or(|it| validate(key, it).is_ok());
            assert!(is_valid && key.doc.ends_with('.'), "{}", key.name);
            assert!(key.read_only(), "{}", key.name);
            assert_eq!(broker_key(key.name), None);
        }
    }
}
