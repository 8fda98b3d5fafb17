//! What this node says of itself in a status. It waits for no shard for long, so it answers while other threads stand still.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use chronik_disk::filesystem::{free_bytes, total_bytes};
use chronik_disk::inodes::Inodes;
use chronik_metrics::JournalCounters;
use chronik_model::{IntoBTree, Mono, NodeId};
use chronik_runtime::freeze;
use chronik_runtime::sync::lock;
use chronik_status::{RaftReport, Report, ShardsReport, StateReport, Vitals};

use crate::hub::Hub;

/// A report waits this long for the locks of all shards, and tries this often.
const SHARDS_PATIENCE: Duration = Duration::from_millis(100);
const SHARD_RETRY: Duration = Duration::from_micros(200);
/// To count open files takes long with many connections.
const VITALS_AGE: Duration = Duration::from_secs(1);

/// Makes this node's reports.
#[derive(Debug)]
pub(crate) struct Reporter {
    pub(crate) hub: Arc<Hub>,
    pub(crate) node_id: NodeId,
    pub(crate) commit: &'static str,
    /// Tells this life of the process from others.
    pub(crate) process: String,
    pub(crate) data_dir: PathBuf,
    pub(crate) is_disk_volatile: bool,
    pub(crate) journal: Arc<JournalCounters>,
    /// With the time until which they hold.
    pub(crate) vitals: (Mono, Vitals),
    /// A directory stays offline, also while its shards can not be asked.
    pub(crate) offline: Option<String>,
}

impl Reporter {
    pub(crate) fn report(&mut self) -> Report {
        let (shards, vitals) = (self.shards(), self.vitals());
        let (hub, now) = (&self.hub, self.hub.clock.now());
        let view = hub.view();
        // A single server has no control thread, and leads its quorum of one.
        let applied = view
            .as_ref()
            .map_or(0, |view| view.image.offset().0.unsigned_abs());
        let alone = view
            .as_ref()
            .filter(|_| hub.links().is_none())
            .map(|view| RaftReport {
                leader: Some(self.node_id.0),
                term: view.image.term(),
                decides: true,
                committed: applied,
                ..RaftReport::default()
            });
        let waits = *lock(&hub.memory_waits);
        let state = StateReport::all_of(&lock(&hub.state));
        Report {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            commit: Some(self.commit.to_owned()),
            unoptimized: cfg!(debug_assertions),
            highest_level: chronik_model::Level::NEWEST.0,
            level: view.as_ref().map_or(0, |view| view.image.level().0),
            at_ms: now.wall_ms,
            clock_error_ms: hub.clock.error_ms(),
            uptime_ms: now.mono.0 / 1_000_000,
            remote: hub.remote_status(view.as_deref()),
            staging: hub.staging_health(view.as_deref()),
            epoch: view.and_then(|view| Some(view.broker_epoch()?.0)),
            process: self.process.clone(),
            serves: !hub.loops().is_empty(),
            applied,
            raft: lock(&hub.raft).clone().or(alone).unwrap_or_default(),
            shards,
            frozen: freeze::frozen(),
            starved_seconds: waits.iter().filter_map(|it| it.frozen_seconds()).max(),
            vitals,
            state,
            mirrors: hub.services.all().flat_map(|it| it.mirrors()).collect(),
            tables: hub.services.all().flat_map(|it| it.tables()).collect(),
            teams: hub.services.all().flat_map(|it| it.teams()).into_btree(),
            rights: hub.callers.get().map(|it| it.report(now.mono)),
            // The survey adds the rest.
            ..Report::default()
        }
    }

    fn shards(&mut self) -> ShardsReport {
        let mut report = ShardsReport {
            offline: self.offline.take(),
            ..ShardsReport::default()
        };
        let clock = self.hub.clock;
        let deadline = clock.mono() + SHARDS_PATIENCE;
        let mut left: Vec<usize> = (0..self.hub.shard_count()).collect();
        loop {
            left.retain(|index| {
                let shard = self.hub.shard_if_free(*index);
                shard
                    .inspect(|it| it.add_to_report(clock.now(), &mut report))
                    .is_none()
            });
            if left.is_empty() || deadline <= clock.mono() {
                break;
            }
            std::thread::sleep(SHARD_RETRY);
        }
        report.partial = !left.is_empty();
        self.offline.clone_from(&report.offline);
        report
    }

    fn vitals(&mut self) -> Vitals {
        let now = self.hub.clock.mono();
        if self.vitals.0 <= now {
            let ports = self.hub.tls.sample();
            let own = ports
                .iter()
                .flat_map(|it| &it.certificates)
                .filter(|it| it.0 == "key");
            let end = own.map(|(_, _, end)| *end).min();
            let vitals = Vitals {
                certificate_seconds: end.map(|end| end - self.hub.clock.now().wall_ms / 1_000),
                stale_stores: end.map(|_| ports.iter().filter(|it| it.is_stale).count()),
                volatile_disk: self.is_disk_volatile,
                stale_issuers: self.hub.logins.keys.count(|it| it.is_stale),
                keyless_issuers: self.hub.logins.keys.count(|it| it.is_empty),
                disk_bytes: total_bytes(&self.data_dir).unwrap_or(0),
                disk_free_bytes: free_bytes(&self.data_dir).unwrap_or(0),
                disk_room_bytes: crate::load::measure_disk(&self.hub, &self.data_dir)
                    .map(|it| it.room_bytes),
                lacks_inodes: Inodes::of(&self.data_dir)
                    .is_some_and(|it| it.are_short(self.hub.replica_count())),
                ..chronik_metrics::vitals(&self.journal)
            };
            self.vitals = (now + VITALS_AGE, vitals);
        }
        self.vitals.1
    }
}
