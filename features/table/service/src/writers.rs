//! One thread for each table that this node writes. Leadership only divides the work: two writers at once do no harm.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use chronik_client::{Login, now_ms};
use chronik_http::Node;
use chronik_model::config::{SchemaDecode, TopicConfig, TopicTable};
use chronik_model::{Form, IntoBTree, PartitionIndex, Principal, TopicId, TopicName};
use chronik_node::{Client, ClusterView};
use chronik_registry_client::{Audience, Registry};
use chronik_runtime::sync::lock;
use chronik_runtime::{log, spawn};
use chronik_status::TableStatus;
use chronik_table::TableError;
use chronik_table_client::{Host, Warehouse, Writer};

use crate::sharing::Sharing;

const CLIENT_ID: &str = "chronik-table";

#[derive(Debug)]
pub(crate) struct Writers {
    node: Arc<dyn Node>,
    warehouse: Option<Arc<Warehouse>>,
    is_cluster: bool,
    running: Mutex<BTreeMap<TopicId, Running>>,
    sharing: Sharing,
}

/// What a writer was started for. It is replaced when that changes.
#[derive(Debug, PartialEq, Eq)]
struct Job {
    topic: TopicName,
    settings: TopicTable,
    decode: SchemaDecode,
    /// A mirror or a restore has brought the setting along, so the table may be that of the original.
    is_copy: bool,
    /// Whether the level of the cluster allows it to remember the table.
    remembers: bool,
}

#[derive(Debug)]
struct Running {
    job: Job,
    status: Arc<Mutex<TableStatus>>,
    /// The last value of [`TopicTable::FLUSH`].
    flush_ms: i64,
    wants_commit: Arc<AtomicBool>,
    /// The thread ends when this is dropped.
    _alive: Sender<Infallible>,
}

/// A writer's side of [`Running`].
struct Thread {
    status: Arc<Mutex<TableStatus>>,
    wants_commit: Arc<AtomicBool>,
    alive: Receiver<Infallible>,
}

/// The users whose records and settings tell a writer which schemas to read. The table shows those to them.
#[derive(Debug)]
struct Producers {
    node: Arc<dyn Node>,
    topic: TopicName,
}

impl Writers {
    pub(crate) fn new(
        node: &Arc<dyn Node>,
        warehouse: Option<Arc<Warehouse>>,
        is_cluster: bool,
    ) -> Self {
        Self {
            node: Arc::clone(node),
            warehouse,
            is_cluster,
            running: Mutex::default(),
            sharing: Sharing::default(),
        }
    }

    /// Starts and ends writers, and waits for none.
    pub(crate) fn follow_view(&self) {
        let Some(warehouse) = &self.warehouse else {
            return;
        };
        let mut running = lock(&self.running);
        let Some(view) = self.node.view() else {
            return running.clear();
        };
        let jobs = jobs(&view);
        running.retain(|id, it| jobs.get(id) == Some(&it.job));
        for (id, job) in jobs {
            let writer = running
                .entry(id)
                .or_insert_with(|| self.start(warehouse, job));
            let flush_ms = view.topic_config(id).table_flush_ms;
            if std::mem::replace(&mut writer.flush_ms, flush_ms) != flush_ms {
                writer.wants_commit.store(true, Relaxed);
            }
        }
        self.sharing.follow_view(&view, warehouse);
    }

    /// See [`TableStatus::is_unshared`].
    pub(crate) fn unshared(&self) -> Option<TableStatus> {
        self.sharing.trouble()
    }

    pub(crate) fn statuses(&self) -> Vec<TableStatus> {
        let Some(view) = self.node.view() else {
            return Vec::new();
        };
        if self.warehouse.is_none() {
            let unset =
                TableError::Settings(format!("node {} has no {}", view.node_id.0, Warehouse::URL));
            let status = |job: Job| {
                Writer::first_status(
                    &job.topic,
                    Some(if job.is_copy {
                        &TableError::Copying
                    } else {
                        &unset
                    }),
                )
            };
            return jobs(&view).into_values().map(status).collect();
        }
        let status = |(id, it): (&TopicId, &Running)| TableStatus {
            retention_ms: retention_ms(view.topic_config(*id)),
            wanted_lag_ms: Some(view.topic_config(*id).table.lag_ms),
            ..lock(&it.status).clone()
        };
        lock(&self.running).iter().map(status).collect()
    }

    fn start(&self, warehouse: &Arc<Warehouse>, job: Job) -> Running {
        let status = Arc::new(Mutex::new(Writer::first_status(&job.topic, None)));
        let (sender, alive) = channel();
        let (wants_commit, is_of_cluster) = (Arc::default(), job.remembers);
        let mut thread = Thread {
            status: Arc::clone(&status),
            wants_commit: Arc::clone(&wants_commit),
            alive,
        };
        let (warehouse, login) = (Arc::clone(warehouse), self.login());
        let (topic, settings) = (job.topic.clone(), job.settings.clone());
        let registry = Registry::on_behalf_of(Arc::new(Producers {
            node: Arc::clone(&self.node),
            topic: topic.clone(),
        }));
        let write = move || {
            chronik_objects::give_way();
            let writer = Writer {
                warehouse: &warehouse,
                registry,
                topic,
                settings,
                is_of_cluster,
            };
            writer.run(&mut crate::client_within(login), &mut thread);
        };
        let started = match job.is_copy {
            true => Err(TableError::Copying),
            false => spawn("table", write).map_err(TableError::Settings),
        };
        if let Err(error) = started {
            *lock(&status) = Writer::first_status(&job.topic, Some(&error));
        }
        Running {
            job,
            status,
            flush_ms: 0,
            wants_commit,
            _alive: sender,
        }
    }

    fn login(&self) -> Login {
        let client = Client {
            principal: Principal::TABLE,
            is_confined: self.is_cluster,
            ..Client::anonymous(0, CLIENT_ID)
        };
        let node = Arc::clone(&self.node);
        Login::default()
            .through(move || node.connect(client.clone()))
            .named(CLIENT_ID)
    }
}

impl Audience for Producers {
    fn may_describe(&self, other: &str) -> bool {
        let (topic, view) = (self.topic.as_str(), self.node.view());
        other == topic
            || view.is_some_and(|view| {
                let authorizer = view.authorizer.as_ref();
                authorizer.is_none_or(|it| it.writers_may_describe(view.image.acls(), topic, other))
            })
    }
}

impl Host for Thread {
    fn rest(&mut self, status: &TableStatus, pause: Duration) -> bool {
        let before = std::mem::replace(&mut *lock(&self.status), status.clone());
        let topic = &status.topic;
        match &status.trouble {
            _ if status.state() == before.state() => {}
            Some(it) => log!(
                WARN,
                "the table of {topic} is {}: {}. {}",
                status.state(),
                it.reason,
                it.advice
            ),
            None => log!(
                INFO,
                "the table of {topic} is written to {}",
                status.location
            ),
        }
        if (status.change_count > before.change_count || status.changes != before.changes)
            && let Some((message, advice)) = status.change_warning()
        {
            log!(WARN, "{message}. {advice}");
        }
        self.alive.recv_timeout(pause) == Err(RecvTimeoutError::Timeout)
    }

    fn wants_commit(&mut self) -> bool {
        self.wants_commit.swap(false, Relaxed)
    }
}

fn jobs(view: &ClusterView) -> BTreeMap<TopicId, Job> {
    let job = |(id, config): (&TopicId, &Arc<TopicConfig>)| {
        let topic = view
            .image
            .topic(*id)
            .filter(|it| view.leads(it, PartitionIndex(0)))?;
        let is_copy = topic.is_mirrored() || topic.is_restoring();
        Some((
            *id,
            Job {
                topic: topic.name.clone(),
                settings: config.table.clone(),
                decode: config.schema_decode,
                is_copy,
                remembers: Form::Key(TopicTable::ID).level() <= view.image.level(),
            },
        ))
    };
    view.topics
        .iter()
        .filter(|it| it.1.table.is_enabled)
        .filter_map(job)
        .into_btree()
}

/// How long the topic keeps records, or tombstones if that is shorter, for a table that makes no progress.
fn retention_ms(config: &TopicConfig) -> Option<i64> {
    let of_records = config.retention_ms.filter(|_| config.cleanup_delete);
    let held_ms = if config.hold.is_in_force(now_ms()) {
        config.hold.ms
    } else {
        0
    };
    of_records
        .into_iter()
        .chain(config.cleanup_compact.then_some(config.delete_retention_ms))
        .min()
        .map(|it| it.max(held_ms))
}
