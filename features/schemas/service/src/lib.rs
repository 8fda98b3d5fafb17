//! The schema registry as a service. `chronik_registry` says what the answers are.
//!
//! A call comes from a frontend, also one that began at the registry port. The service has no thread until the first.

mod calls;
mod keeper;
mod outside;
mod port;
mod topic;
mod validation;
mod workers;

use std::sync::{Arc, OnceLock};

use chronik_http::{
    Begun, ClientQuestion, Guard, Node, Problem, Request, Response, Route, Service,
};
use chronik_metrics::StoreSample;
use chronik_model::usage::{StateKind, StateUsage};
use chronik_node::{Identity, Ticket};
use chronik_runtime::log;
use chronik_settings::ServerConfig;

use calls::Calls;
use outside::Outside;
use port::Entrance;
use validation::Validation;

const NO_PORT: &str = "with registry.url, clients use that registry and this node has no registry port: remove one of the two settings";

/// The registry of this node, and its port.
#[derive(Debug)]
pub struct Registry {
    calls: Calls,
    validation: Arc<Validation>,
    /// `None` without a registry port.
    entrance: Option<Arc<Entrance>>,
    /// Why the port serves fewer callers than its address suggests.
    warning: Option<String>,
    /// Why its settings can not work.
    fault: Option<String>,
    /// Known once the node has joined its cluster.
    cluster_id: OnceLock<String>,
}

impl Registry {
    /// It reads nothing until somebody asks.
    pub fn new(node: &Arc<dyn Node>, config: &ServerConfig) -> Self {
        let port = config.registry.as_ref();
        let (outside, fault) = match Outside::new(node, config) {
            Ok(Some(_)) if port.is_some() => (None, Some(NO_PORT.to_owned())),
            Ok(outside) => (outside, None),
            Err(fault) => (None, Some(fault)),
        };
        Self {
            calls: Calls::new(node, config.cluster.is_some(), outside),
            fault,
            validation: Validation::new(node),
            entrance: port.map(|port| Arc::new(Entrance::new(node, config, port))),
            warning: port.and_then(|port| Guard::of_registry(config).warning("registry", port)),
            cluster_id: OnceLock::new(),
        }
    }
}

impl Service for Registry {
    fn start(self: Arc<Self>, identity: &Identity) -> Result<(), String> {
        self.cluster_id.get_or_init(|| identity.cluster_id.clone());
        if let Some(warning) = &self.warning {
            log!(WARN, "{warning}");
        }
        self.fault.clone().map_or(Ok(()), Err)
    }

    fn routes(&self) -> Vec<Route> {
        vec![port::ROUTE]
    }

    fn begin(self: Arc<Self>, request: Request<'_>) -> Result<Begun, Problem> {
        let entrance = self.entrance.as_ref().ok_or_else(Problem::no_route)?;
        entrance.begin(request.head)
    }

    fn refuse(&self, problem: Problem) -> Response {
        port::refusal(problem)
    }

    fn add_metrics(&self, sample: &mut StoreSample) {
        sample.registry = self.calls.sample();
        sample.validated = self.validation.sample();
    }

    fn add_usage(&self, usage: &mut StateUsage) {
        let (sample, schemas) = (self.calls.sample(), usage.of(StateKind::Schemas));
        let size = |number| usize::try_from(number).unwrap_or(0);
        schemas.add(size(sample.versions), size(sample.bytes));
        // The cache of an outside registry refuses nothing.
        schemas.limit_bytes = (sample.outside_answers == 0).then(|| size(sample.limit_bytes));
    }

    fn ask(&self, ticket: Ticket, question: ClientQuestion<'_>) -> bool {
        if let ClientQuestion::Schemas(question) = question {
            self.validation.take(ticket, question);
            return true;
        }
        let ClientQuestion::Registry(question) = question else {
            return false;
        };
        let cluster_id = self.cluster_id.get().map_or("", String::as_str);
        self.calls.take(ticket, question, cluster_id);
        true
    }
}
