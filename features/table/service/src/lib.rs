//! Tables as a service: a writer for each topic whose partition 0 this node leads, and the catalog port.
//!
//! **Invariant**: only requests that delete records or switch a table off wait for it, and without `chronik.table.url` it keeps no thread.

mod catalog;
mod sharing;
mod tokens;
mod writers;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use chronik_client::{BrokerAddress, Client, Login, now_ms};
use chronik_http::{Begun, Guard, Node, Problem, Request, Response, Route, Service};
use chronik_metrics::StoreSample;
use chronik_node::Identity;
use chronik_runtime::log;
use chronik_settings::ServerConfig;
use chronik_status::{MOST_TABLES, TableStatus};
use chronik_table_client::Warehouse;
pub use chronik_table_client::try_parquet;

use catalog::CatalogPort;
use writers::Writers;

/// Of one request to this node.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The tables of this node.
#[derive(Debug)]
pub struct Tables {
    /// `None` without `chronik.table.url`. An error keeps the node from starting.
    warehouse: Result<Option<Arc<Warehouse>>, String>,
    is_started: OnceLock<()>,
    writers: Writers,
    /// `None` without a catalog port.
    port: Option<Arc<CatalogPort>>,
    /// Why the port serves fewer callers than its address suggests.
    warning: Option<String>,
}

impl Tables {
    /// It looks for tables from [`Service::start`] on.
    pub fn new(node: &Arc<dyn Node>, config: &ServerConfig) -> Self {
        let (settings, address) = (&config.static_broker, config.catalog.as_ref());
        let is_wanted = address.is_some()
            || settings
                .get(Warehouse::URL)
                .is_some_and(|it| !it.is_empty());
        let warehouse = is_wanted
            .then(|| Warehouse::open(settings, &config.data_dir).map(Arc::new))
            .transpose();
        let opened = warehouse.clone().unwrap_or_default();
        let port = address.zip(opened.clone());
        Self {
            warehouse,
            is_started: OnceLock::new(),
            writers: Writers::new(node, opened, config.cluster.is_some()),
            port: port.map(|(address, warehouse)| {
                Arc::new(CatalogPort::new(node, config, address, warehouse))
            }),
            warning: address.and_then(|it| Guard::of_catalog(config).warning("catalog", it)),
        }
    }
}

impl Service for Tables {
    fn start(self: Arc<Self>, _identity: &Identity) -> Result<(), String> {
        self.warehouse
            .as_ref()
            .map_err(|why| format!("tables can not be used: {why}"))?;
        if let Some(warning) = &self.warning {
            log!(WARN, "{warning}");
        }
        self.is_started.get_or_init(|| ());
        self.on_view();
        Ok(())
    }

    fn routes(&self) -> Vec<Route> {
        catalog::routes()
    }

    fn begin(self: Arc<Self>, request: Request<'_>) -> Result<Begun, Problem> {
        Ok(self
            .port
            .as_ref()
            .ok_or_else(Problem::no_route)?
            .begin(request))
    }

    fn refuse(&self, problem: Problem) -> Response {
        catalog::refusal(&problem)
    }

    fn add_metrics(&self, sample: &mut StoreSample) {
        for status in self.writers.statuses() {
            let lag = Duration::from_millis(status.lag_ms(now_ms()));
            sample.tables.push((status, lag));
        }
    }

    fn tables(&self) -> Vec<TableStatus> {
        let mut all = self.writers.statuses();
        all.sort_by_key(|it| (it.trouble.is_none(), it.complete_at_ms));
        all.truncate(MOST_TABLES);
        all.extend(self.writers.unshared());
        all
    }

    fn on_view(&self) {
        if self.is_started.get().is_some() {
            self.writers.follow_view();
        }
    }
}

/// A client whose `login` leads into this node, which forwards to the others.
fn client_within(login: Login) -> Client {
    let host = "this-node".to_owned();
    Client::for_brokers(vec![BrokerAddress { host, port: 0 }], TIMEOUT).with_login(login)
}
