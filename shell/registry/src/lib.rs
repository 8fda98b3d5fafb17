//! The schema registry as a service. `chronik_registry` says what the answers are.
//!
//! A call comes from a frontend, also one that began at the registry port. The service has no thread until the first.

mod calls;
mod keeper;
mod port;
mod topic;

use std::sync::{Arc, OnceLock};

use chronik_http::{
    Begun, ClientQuestion, Guard, Node, Problem, Request, Response, Route, Service,
};
use chronik_node::{Identity, Ticket};
use chronik_runtime::log;
use chronik_settings::ServerConfig;

use calls::Calls;
use port::Entrance;

/// The registry of this node, and its port.
#[derive(Debug)]
pub struct Registry {
    calls: Calls,
    /// `None` without a registry port.
    entrance: Option<Arc<Entrance>>,
    /// Why the port serves fewer callers than its address suggests.
    warning: Option<String>,
    /// Known once the node has joined its cluster.
    cluster_id: OnceLock<String>,
}

impl Registry {
    /// It reads nothing until somebody asks.
    pub fn new(node: &Arc<dyn Node>, config: &ServerConfig) -> Self {
        let port = config.registry.as_ref();
        Self {
            calls: Calls::new(node, config.cluster.is_some()),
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
        Ok(())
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

    fn ask(&self, ticket: Ticket, question: ClientQuestion<'_>) -> bool {
        let ClientQuestion::Registry(question) = question else {
            return false;
        };
        let cluster_id = self.cluster_id.get().map_or("", String::as_str);
        self.calls.take(ticket, question, cluster_id);
        true
    }
}
