//! Mirrors as a service: the host of [`chronik_mirror::runtime::Machine`]. It has no thread until the cluster has a mirror.

mod connection;
mod dial;
mod sample;

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, OnceLock};

use chronik_http::{MirrorStatus, Node, Service};
use chronik_metrics::StoreSample;
use chronik_mirror::progress::Summaries;
use chronik_mirror::runtime::{ConnectionId, Input, Machine, Output, Severity};
use chronik_node::{ClusterView, Identity};
use chronik_runtime::sync::lock;
use chronik_runtime::{log, spawn};
use chronik_settings::ServerConfig;

use connection::ConnectionThread;
use dial::Dialler;

/// The mirrors of this node.
#[derive(Debug)]
pub struct Mirrors {
    node: Arc<dyn Node>,
    /// `None` on a node that is no broker.
    dialler: Option<Arc<Dialler>>,
    /// Set by [`Service::start`].
    is_started: OnceLock<()>,
    /// The way to the machine's thread, once there is one. It holds views, and one answer at most for each connection.
    inputs: Mutex<Option<Sender<Input>>>,
    summaries: Arc<Mutex<Summaries>>,
}

/// The machine's thread.
struct Host {
    node: Arc<dyn Node>,
    dialler: Arc<Dialler>,
    inputs: Sender<Input>,
    connections: BTreeMap<ConnectionId, ConnectionThread>,
    summaries: Arc<Mutex<Summaries>>,
}

impl Mirrors {
    /// It looks for mirrors from [`Service::start`] on.
    pub fn new(node: &Arc<dyn Node>, config: &ServerConfig) -> Self {
        Self {
            node: Arc::clone(node),
            dialler: Dialler::new(node, config).map(Arc::new),
            is_started: OnceLock::new(),
            inputs: Mutex::default(),
            summaries: Arc::default(),
        }
    }

    fn begin_thread(&self, view: Arc<ClusterView>) -> Option<Sender<Input>> {
        let (inputs, arrivals) = channel();
        let host = Host {
            node: Arc::clone(&self.node),
            dialler: self.dialler.clone()?,
            inputs: inputs.clone(),
            connections: BTreeMap::new(),
            summaries: Arc::clone(&self.summaries),
        };
        let begun = spawn("mirror", move || host.run(view, &arrivals));
        let begun = begun.inspect_err(|why| log!(ERROR, "mirrors stand still on this node: {why}"));
        begun.ok().map(|_| inputs)
    }
}

impl Service for Mirrors {
    fn start(self: Arc<Self>, _identity: &Identity) -> Result<(), String> {
        self.is_started.get_or_init(|| ());
        self.on_view();
        Ok(())
    }

    fn add_metrics(&self, sample: &mut StoreSample) {
        if let Some(view) = self.node.view() {
            let mut summaries = lock(&self.summaries);
            summaries.retain(|name, _| view.image.mirror(name).is_some());
            sample::add(sample, &view, &summaries);
        }
    }

    fn mirrors(&self) -> Vec<MirrorStatus> {
        let view = self.node.view();
        view.map_or_else(Vec::new, |it| sample::statuses(&it, &lock(&self.summaries)))
    }

    fn on_view(&self) {
        let mut inputs = lock(&self.inputs);
        let Some(view) = self.is_started.get().and_then(|()| self.node.view()) else {
            return;
        };
        match &*inputs {
            Some(inputs) => drop(inputs.send(Input::View(view))),
            None if Machine::has_work(&view) => *inputs = self.begin_thread(view),
            None => {}
        }
    }
}

impl Host {
    fn run(mut self, view: Arc<ClusterView>, arrivals: &Receiver<Input>) {
        let clock = self.node.clock();
        let mut machine = Machine::new(clock.now(), view, self.node.seed());
        let mut out = Vec::new();
        loop {
            let arrived = match machine.deadline() {
                Some(at) => arrivals.recv_timeout(at.since(clock.mono())),
                None => arrivals.recv().map_err(RecvTimeoutError::from),
            };
            machine.step(clock.now(), arrived.unwrap_or(Input::Time), &mut out);
            out.drain(..).for_each(|output| self.carry_out(output));
            for (mirror, summary) in machine.take_summaries() {
                lock(&self.summaries).insert(mirror, summary);
            }
        }
    }

    fn carry_out(&mut self, output: Output) {
        match output {
            Output::Open(id, peer) => {
                let connection = ConnectionThread::open(id, peer, &self.dialler, &self.inputs);
                self.connections.insert(id, connection);
            }
            Output::Send(id, request) => self.connections[&id].send(request),
            Output::Close(id) => drop(self.connections.remove(&id)),
            Output::Log(Severity::Info, text) => log!(INFO, "{}", chronik_client::plain(&text)),
            Output::Log(Severity::Warning, text) => log!(WARN, "{}", chronik_client::plain(&text)),
        }
    }
}
