//! From a disk to a broker that asks to be registered.

use std::time::Duration;

use chronik_model::ids::base64_url;
use chronik_model::rng::Rng;
use chronik_model::{Level, NodeId, Now};
use chronik_node::{ClusterStart, Endpoint, Identity, Listed, PeerAddress, Roles, Start, Started};
use chronik_storage::Disk;
use chronik_storage::disk::{DiskErrorKind, replace_file};
use chronik_storage::journal::ring::{RING_DIRECTORY, ring_path};
use chronik_storage::meta_properties::{META_PROPERTIES_PATH, MetaProperties};
use chronik_storage::store::StoreLimits;

use crate::actor::{BrokerId, Listener};
use crate::network::Port;
use crate::run::Hardware;
use crate::run::Setup;

/// By site.
const DOMAINS: [&str; 2] = ["sim", "new"];
const CLIENT_PORT: u16 = 9092;
const QUORUM_PORT: u16 = 9093;
/// `meta.properties` is a few lines.
const MAX_META_BYTES: usize = 64 << 10;

/// Brings what is on the disk back to life, as a server does that starts. Also returns the level of `meta.properties`.
///
/// # Errors
/// Why the server would end right away.
pub(super) fn start(
    disk: &mut dyn Disk,
    (setup, hardware): (&Setup, Hardware),
    broker: BrokerId,
    now: Now,
    chance: &mut Rng,
) -> Result<(Started, Level), String> {
    let start = prepare(disk, (setup, hardware), broker, chance)?;
    let level = start.meta.level;
    let started = start.run(disk, now).map_err(|error| error.to_string())?;
    Ok((started, level))
}

/// What a server knows before it recovers. An empty disk gets a data directory.
///
/// # Errors
/// The directory can not be read or made, or lacks a file of its journal.
pub(super) fn prepare(
    disk: &mut dyn Disk,
    (setup, hardware): (&Setup, Hardware),
    broker: BrokerId,
    chance: &mut Rng,
) -> Result<Start, String> {
    let meta = match read_meta(disk)? {
        Some(meta) => meta,
        None => create_meta(disk, setup, broker, chance)?,
    };
    check_ring(disk, &meta)?;
    let half_a_file = usize::try_from(setup.journal_file_bytes / 2).unwrap_or(usize::MAX);
    let identity = identity(broker, setup);
    let rack = identity.rack.clone().filter(|_| setup.staging.is_some());
    let rack = rack.map(|it| ("broker.rack".to_owned(), it));
    Ok(Start {
        meta,
        identity,
        settings: setup.settings.iter().cloned().chain(rack).collect(),
        incarnation: chance.bytes16(),
        shard_count: hardware.threads.shards,
        memory_bytes: hardware.memory_bytes,
        limits: StoreLimits {
            tail_bytes: setup.tail_bytes,
            write_back_bytes: setup.write_back_bytes,
            frame_bytes: half_a_file,
            journaled_batch_bytes: setup.journaled_batch_bytes,
            bulk_bytes: setup.bulk_bytes,
            small_bulk_bytes: 0,
            lent_batch_bytes: setup.lent_batch_bytes,
            index_bytes: 2_000,
            ..StoreLimits::default()
        },
        max_request_bytes: usize::MAX,
        snapshots: setup.snapshots,
        producer_ids_jump_at: match setup.has_kafkas_producer_ids {
            true => Level::NEWEST,
            false => Level::OLDEST,
        },
        cluster: (setup.brokers > 1).then(|| cluster(setup, broker)),
    })
}

/// Who a broker is.
pub(super) fn identity(broker: BrokerId, setup: &Setup) -> Identity {
    Identity {
        node_id: node_id(broker),
        cluster_id: cluster_id(setup.cluster),
        listeners: endpoints(broker, setup),
        rack: match &setup.staging {
            Some(staging) => Some((broker.0 % staging.racks).to_string()),
            None => setup.joining.map(|_| (broker.0 / 2).to_string()),
        },
        nodes: usize::from(setup.brokers),
    }
}

fn node_id(broker: BrokerId) -> NodeId {
    NodeId(broker.node_id())
}

fn endpoints(broker: BrokerId, setup: &Setup) -> Vec<Endpoint> {
    let endpoint = |listener: Listener| Endpoint {
        listener: listener.name().to_owned(),
        host: host(setup.site, broker),
        port: CLIENT_PORT + 100 * listener as u16,
    };
    let listeners = Listener::ALL.into_iter();
    let listeners = listeners.filter(|it| setup.has_access || *it == Listener::Plain);
    listeners.map(endpoint).collect()
}

/// See [`Setup::cluster`].
pub(crate) fn cluster_id(number: u8) -> String {
    format!("simulated-cluster-{number:03}")
}

/// Where clients without a login reach a broker, as `host:port`.
pub(crate) fn client_address(site: u8, broker: BrokerId) -> String {
    format!("{}:{CLIENT_PORT}", host(site, broker))
}

fn host(site: u8, broker: BrokerId) -> String {
    format!("broker-{}.{}", broker.0, DOMAINS[usize::from(site)])
}

/// The site and the broker that have this name.
pub(crate) fn resolve(host: &str) -> Option<(u8, BrokerId)> {
    let (number, domain) = host.strip_prefix("broker-")?.split_once('.')?;
    let (site, _) = (0..).zip(DOMAINS).find(|(_, known)| *known == domain)?;
    Some((site, BrokerId(number.parse().ok()?)))
}

/// Every broker lists all, unless the setup says how it joins.
fn cluster(setup: &Setup, broker: BrokerId) -> ClusterStart {
    let address = |broker, port| PeerAddress {
        host: host(setup.site, broker),
        port,
    };
    let listed = |other| Listed {
        node_id: Some(node_id(other)),
        brokers: None,
        quorum: address(other, QUORUM_PORT),
    };
    ClusterStart {
        list: (0..setup.joining.map_or(setup.brokers, |it| it.listed))
            .map(BrokerId)
            .map(listed)
            .collect(),
        quorum: address(broker, QUORUM_PORT),
        brokers: Some(address(broker, CLIENT_PORT)),
        roles: Roles::Both,
        is_id_chosen: setup.joining.is_none(),
        timeout: setup
            .joining
            .map_or(Some(FORMATION_TIMEOUT), |it| it.timeout),
        founds: false,
    }
}

/// What an address of [`cluster`] leads to.
pub(super) fn called(address: &PeerAddress) -> (BrokerId, Port) {
    let (_, broker) = resolve(&address.host).unwrap_or_else(|| panic!("there is no {address}"));
    let port = match address.port {
        QUORUM_PORT => Port::Quorum,
        CLIENT_PORT => Port::Clients(Listener::Plain),
        _ => panic!("{address} is for clients only"),
    };
    (broker, port)
}

fn read_meta(disk: &mut dyn Disk) -> Result<Option<MetaProperties>, String> {
    let bytes = match disk.read(META_PROPERTIES_PATH, 0, MAX_META_BYTES) {
        Ok(bytes) => bytes,
        Err(error) if error.kind == DiskErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.to_string()),
    };
    let meta = MetaProperties::decode(&String::from_utf8_lossy(&bytes));
    meta.map(Some).map_err(|error| error.to_string())
}

/// A new directory has its ring before it has a name.
fn create_meta(
    disk: &mut dyn Disk,
    setup: &Setup,
    broker: BrokerId,
    chance: &mut Rng,
) -> Result<MetaProperties, String> {
    let meta = MetaProperties {
        cluster_id: cluster_id(setup.cluster),
        node_id: node_id(broker).0,
        directory_id: chance.bytes16(),
        journal_files: setup.journal_files,
        journal_file_bytes: setup.journal_file_bytes,
        level: Level::ZERO,
    };
    let mut create = || {
        for file in 0..setup.journal_files {
            // Frames are written over what is there: zeros at first, frames of earlier laps later.
            disk.write(&ring_path(file), 0, &[])?;
            disk.truncate(&ring_path(file), setup.journal_file_bytes)?;
            disk.sync(&ring_path(file))?;
        }
        disk.sync_directory(RING_DIRECTORY)?;
        disk.sync_directory("")?;
        replace_file(disk, META_PROPERTIES_PATH, meta.encode().as_bytes())
    };
    create().map_err(|error| {
        let id = base64_url(&meta.directory_id);
        format!("a new directory {id}: {error}")
    })?;
    Ok(meta)
}

/// What a missing ring file held can not be told from what never was.
fn check_ring(disk: &mut dyn Disk, meta: &MetaProperties) -> Result<(), String> {
    let present = disk.list(RING_DIRECTORY);
    let present = present.map_err(|error| error.to_string())?;
    for file in 0..meta.journal_files {
        let path = ring_path(file);
        let name = path.rsplit('/').next().unwrap_or_default();
        if !present.iter().any(|entry| entry.name == name) {
            return Err(format!("{path} is missing"));
        }
    }
    Ok(())
}

/// A run may lose a node before its cluster has formed.
const FORMATION_TIMEOUT: Duration = Duration::from_secs(10);
