//! A node proves that it shares the tables of the others before a failover makes it their writer: it looks for one of them.

use std::convert::Infallible;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use chronik_model::table::TableId;
use chronik_model::{PartitionIndex, TopicName};
use chronik_node::ClusterView;
use chronik_runtime::sync::lock;
use chronik_runtime::{log, spawn};
use chronik_status::{TableStatus, TableTrouble};
use chronik_table_client::Warehouse;

/// The pause between two looks doubles between these.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LAST_PAUSE: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct Sharing(Mutex<Option<Look>>);

/// A thread looks for a table until it has found it.
#[derive(Debug)]
struct Look {
    /// The topic, and the table that the cluster writes.
    table: (TopicName, TableId),
    trouble: Arc<Mutex<Option<TableTrouble>>>,
    /// The thread ends when this is dropped.
    _alive: Sender<Infallible>,
}

impl Sharing {
    /// Chooses the first table that another node writes.
    pub(crate) fn follow_view(&self, view: &ClusterView, warehouse: &Arc<Warehouse>) {
        let table = view.topics.iter().find_map(|(id, config)| {
            let topic = config.table.is_enabled.then(|| view.image.topic(*id))??;
            let table = topic.table.table.as_ref()?;
            let leader = topic.partition(PartitionIndex(0))?.leader?;
            (leader != view.node_id).then(|| (topic.name.clone(), table.clone()))
        });
        let mut look = lock(&self.0);
        if look.as_ref().map(|it| &it.table) != table.as_ref() {
            *look = table.map(|it| Look::start(it, view.node_id.0, Arc::clone(warehouse)));
        }
    }

    pub(crate) fn trouble(&self) -> Option<TableStatus> {
        let look = lock(&self.0);
        let look = look.as_ref()?;
        let trouble = lock(&look.trouble).clone()?;
        Some(TableStatus {
            topic: look.table.0.to_string(),
            trouble: Some(trouble),
            complete_at_ms: chronik_client::now_ms(),
            is_unshared: true,
            ..TableStatus::default()
        })
    }
}

impl Look {
    fn start(table: (TopicName, TableId), node: i32, warehouse: Arc<Warehouse>) -> Self {
        let (trouble, (sender, alive)) = (Arc::new(Mutex::new(None)), channel());
        let (told, (topic, id)) = (Arc::clone(&trouble), table.clone());
        let look = move || {
            let TableId { uuid, location } = id;
            // The first pause also lets a table that is being dropped be forgotten.
            let mut pause = FIRST_PAUSE;
            while alive.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                let why = match warehouse.catalog(topic.as_str()).load() {
                    Ok(Some(it)) if it.metadata.uuid() == uuid => break,
                    Ok(Some(_)) => "it finds another table there".to_owned(),
                    Ok(None) => format!("it finds none at {}", warehouse.location(topic.as_str())),
                    Err(error) => format!("{:.300}", error.to_string()),
                };
                *lock(&told) = Some(TableTrouble {
                    is_stopped: false,
                    reason: format!("node {node} could not take over the table of {topic} at {location:.300}: {why}"),
                    advice: "Give all nodes the same chronik.table.* settings, and a bucket or a directory that they share.".to_owned(),
                });
                pause = (pause * 2).min(LAST_PAUSE);
            }
            *lock(&told) = None;
        };
        if let Err(why) = spawn("table", look) {
            log!(WARN, "cannot look for the table of {}: {why}", table.0);
        }
        Self {
            table,
            trouble,
            _alive: sender,
        }
    }
}
