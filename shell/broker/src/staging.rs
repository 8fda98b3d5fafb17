//! The thread of the staging machine, which only a node with `chronik.staging.url` has.
//!
//! Its store has threads of its own, so no upload of tiered storage delays a producer. Objects are put together and their
//! checksums computed here, and never in an event loop.

use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use chronik_model::config::StagingSettings;
use chronik_node::{ClusterView, Staging, StagingHealth, StagingInput, StagingOutput};
use chronik_objects::Objects;
use chronik_runtime::log;
use chronik_runtime::sync::lock;
use chronik_settings::BucketConfig;

use crate::hub::Hub;

/// A staging bucket that is open, before the node has machines.
#[derive(Debug)]
pub(crate) struct StagingBucket {
    objects: Objects,
    url: String,
    sender: Sender<StagingInput>,
    receiver: Receiver<StagingInput>,
}

/// The side of the thread that others see.
#[derive(Debug)]
pub(crate) struct StagingHandle {
    /// The queue has no limit of its own. The share of held requests and the reads that are under way limit it.
    sender: Sender<StagingInput>,
    /// No other lock is taken under it but that of the loaded records.
    machine: Mutex<Staging>,
    objects: Objects,
    url: String,
}

impl StagingBucket {
    /// Nothing is sent yet.
    ///
    /// # Errors
    /// One line that says which setting is wrong or missing.
    pub(crate) fn open(config: &BucketConfig) -> Result<Self, String> {
        let (sender, receiver) = channel();
        let answers = sender.clone();
        let answer = move |done| drop(answers.send(StagingInput::Object(done)));
        let objects = Objects::start_staging(&crate::remote::settings(config), answer);
        Ok(Self {
            objects: objects.map_err(|why| format!("{}: {why}", StagingSettings::URL_KEY))?,
            url: config.url.trim_end_matches('/').to_owned(),
            sender,
            receiver,
        })
    }

    /// Gives `hub` its way to the machine, before the first view. The result is the work of the thread.
    pub(crate) fn attach(self, hub: &Arc<Hub>, seed: u64) -> impl FnOnce() + Send + 'static {
        let handle = Arc::new(StagingHandle {
            sender: self.sender,
            machine: Mutex::new(Staging::new(seed, Arc::clone(&hub.memory))),
            objects: self.objects,
            url: self.url,
        });
        drop(hub.staging.set(Arc::clone(&handle)));
        let (hub, receiver) = (Arc::clone(hub), self.receiver);
        move || handle.run(&hub, &receiver)
    }
}

impl Hub {
    /// What this node says of staging, if it has a bucket or a topic is staged.
    pub(crate) fn staging_health(&self, view: Option<&ClusterView>) -> Option<StagingHealth> {
        let topics = view.map_or(0, |it| it.staged.len() as u64);
        let Some(handle) = self.staging.get() else {
            return (topics > 0).then(|| StagingHealth {
                topics,
                ..StagingHealth::default()
            });
        };
        let networks = view.iter().flat_map(|it| &it.broker.rack_networks);
        Some(StagingHealth {
            client_racks: networks.map(|it| it.rack.clone()).collect(),
            url: Some(handle.url.clone()),
            topics,
            keeps_versions: handle.objects.keeps_versions(),
            ..handle.health(self)
        })
    }
}

impl StagingHandle {
    pub(crate) fn send(&self, input: StagingInput) {
        // The receiver is gone only when the process is ending.
        drop(self.sender.send(input));
    }

    fn health(&self, hub: &Hub) -> StagingHealth {
        lock(&self.machine).health(hub.clock.mono())
    }

    fn run(&self, hub: &Hub, receiver: &Receiver<StagingInput>) {
        let (mut out, mut wait, mut was_direct) = (StagingOutput::default(), Duration::MAX, false);
        loop {
            let input = match receiver.recv_timeout(wait) {
                Ok(input) => input,
                Err(RecvTimeoutError::Timeout) => StagingInput::Tick,
                Err(RecvTimeoutError::Disconnected) => return,
            };
            let may_change = !matches!(input, StagingInput::Hold(_));
            let mut machine = lock(&self.machine);
            machine.step(hub.clock.mono(), input, &mut out);
            let deadline = machine.deadline();
            drop(machine);
            out.objects.drain(..).for_each(|it| self.objects.submit(it));
            hub.carry(out.messages.drain(..));
            if may_change {
                log_change(&mut was_direct, self.health(hub).outage.map(|it| it.reason));
            }
            wait = deadline.map_or(Duration::MAX, |at| at.since(hub.clock.mono()));
        }
    }
}

fn log_change(was_direct: &mut bool, outage: Option<String>) {
    match (std::mem::replace(was_direct, outage.is_some()), outage) {
        (false, Some(reason)) => {
            log!(WARN, %reason, "staging has failed, so records are replicated directly: check chronik.staging.url")
        }
        (true, None) => log!(INFO, "staging works again"),
        (false, None) | (true, Some(_)) => {}
    }
}
