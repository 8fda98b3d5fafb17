//! The thread of the remote machine, which only a node with a bucket, or with buckets to attach, has.
//!
//! It steps the machine, hands its requests to the store's threads, and carries its messages as any other thread does. Checksums
//! of objects are computed here, and never under a shard's lock.

mod stores;

use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use chronik_disk::filesystem::{free_bytes, total_bytes};
use chronik_disk::spare::FREE_SPACE_RESERVE_BYTES;
use chronik_model::Mono;
use chronik_node::{ClusterView, Remote, RemoteConfig, RemoteInput, RemoteOutput, Space};
use chronik_objects::Settings;
use chronik_runtime::sync::lock;
use chronik_settings::BucketConfig;
use chronik_status::RemoteStatus;

use self::stores::Stores;
use crate::hub::Hub;

/// The free space and the status are renewed so often while the cluster uses its bucket, and when the journal has grown.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// A bucket that is open, before the node has machines.
#[derive(Debug)]
pub(crate) struct Bucket {
    objects: Stores,
    url: Option<String>,
    memory_bytes: u64,
    sender: Sender<Mail>,
    receiver: Receiver<Mail>,
}

/// The side of the thread that others see.
#[derive(Debug)]
pub(crate) struct RemoteHandle {
    /// The queue has no limit of its own. The requests of clients and the jobs that are under way limit it.
    sender: Sender<Mail>,
    status: Mutex<RemoteStatus>,
    /// The address of the node's own bucket, which the machine does not know.
    url: Option<String>,
    /// Held while the thread carries messages, and before any other lock.
    has_ended: Mutex<bool>,
}

#[derive(Debug)]
enum Mail {
    Input(RemoteInput),
    /// The logs have grown.
    Look,
}

struct Host {
    hub: Arc<Hub>,
    handle: Arc<RemoteHandle>,
    objects: Stores,
    machine: Remote,
    out: RemoteOutput,
    data_dir: PathBuf,
    look_at: Option<Mono>,
}

impl Bucket {
    /// Nothing is sent yet.
    ///
    /// # Errors
    /// One line that says which setting is wrong or missing.
    pub(crate) fn open(config: &BucketConfig) -> Result<Self, String> {
        let mut bucket = Self::new(config.memory_bytes);
        bucket.objects.open_own(&settings(config))?;
        bucket.url = Some(config.url.trim_end_matches('/').to_owned());
        Ok(bucket)
    }

    /// Adds the buckets of other clusters to a node's `own`. Without any the node has no remote machine.
    ///
    /// # Errors
    /// One line that says which setting is wrong or missing.
    pub(crate) fn with_attachable(
        mut own: Option<Self>,
        attachable: &[BucketConfig],
    ) -> Result<Option<Self>, String> {
        for config in attachable {
            let bucket = own.get_or_insert_with(|| Self::new(config.memory_bytes));
            bucket.objects.open_attachable(&settings(config))?;
        }
        Ok(own)
    }

    fn new(memory_bytes: u64) -> Self {
        let (sender, receiver) = channel();
        Self {
            objects: Stores::new(sender.clone()),
            url: None,
            memory_bytes,
            sender,
            receiver,
        }
    }

    /// Gives `hub` its way to the machine, before the first view. The result is the work of the thread.
    pub(crate) fn attach(
        self,
        hub: &Arc<Hub>,
        seed: u64,
        cluster_id: String,
        data_dir: PathBuf,
    ) -> impl FnOnce() + Send + 'static {
        let handle = Arc::new(RemoteHandle {
            sender: self.sender,
            url: self.url,
            status: Mutex::new(RemoteStatus {
                has_bucket: true,
                ..RemoteStatus::default()
            }),
            has_ended: Mutex::new(false),
        });
        drop(hub.remote.set(Arc::clone(&handle)));
        let shard_count = hub.shard_numbers().end;
        let config = RemoteConfig::new(shard_count, seed, cluster_id, self.memory_bytes);
        let (hub, objects, receiver) = (Arc::clone(hub), self.objects, self.receiver);
        move || {
            let host = Host {
                hub,
                handle,
                objects,
                machine: Remote::new(config),
                out: RemoteOutput::default(),
                data_dir,
                look_at: None,
            };
            host.run(&receiver);
        }
    }
}

impl RemoteHandle {
    pub(crate) fn send(&self, input: RemoteInput) {
        // The receiver is gone only when the process is ending.
        drop(self.sender.send(Mail::Input(input)));
    }

    pub(crate) fn look_at_free_space(&self) {
        drop(self.sender.send(Mail::Look));
    }

    /// No shard is stepped for the machine once this returns. To drop its work is safe at any time.
    pub(crate) fn end(&self) {
        *lock(&self.has_ended) = true;
    }
}

impl Hub {
    /// What this node says of tiered storage, if it or its cluster has a bucket.
    pub(crate) fn remote_status(&self, view: Option<&ClusterView>) -> Option<RemoteStatus> {
        if let Some(handle) = self.remote.get() {
            let (url, status) = (handle.url.clone(), lock(&handle.status).clone());
            return Some(RemoteStatus { url, ..status });
        }
        let has_heads = view?.image.all_heads().next().is_some();
        let failure = chronik_node::unlisted_source(view?);
        (has_heads || failure.is_some()).then(|| RemoteStatus {
            has_bucket: !has_heads,
            failure,
            ..RemoteStatus::default()
        })
    }
}

impl Host {
    fn run(mut self, receiver: &Receiver<Mail>) {
        loop {
            let deadline = self
                .machine
                .deadline()
                .into_iter()
                .chain(self.look_at)
                .min();
            let wait = deadline.map_or(Duration::MAX, |at| at.since(self.hub.clock.mono()));
            let mut is_look_due = false;
            match receiver.recv_timeout(wait) {
                Ok(Mail::Input(input)) => {
                    is_look_due = self.look_at.is_none() && matches!(input, RemoteInput::View(_));
                    self.step(input);
                }
                Ok(Mail::Look) => is_look_due = true,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            let now = self.hub.clock.mono();
            if self.machine.deadline().is_some_and(|at| at <= now) {
                self.step(RemoteInput::Tick);
            }
            if is_look_due || self.look_at.is_some_and(|at| at <= now) {
                self.look(now);
            }
            let has_ended = lock(&self.handle.has_ended);
            if *has_ended {
                return;
            }
            self.objects.submit(&mut self.out);
            self.hub.carry(self.out.messages.drain(..));
        }
    }

    fn step(&mut self, input: RemoteInput) {
        (self.machine).step(self.hub.clock.now(), input, &mut self.out);
    }

    fn look(&mut self, now: Mono) {
        if !self
            .hub
            .view()
            .is_some_and(|it| it.image.uses_bucket() || it.image.has_attachments())
        {
            return self.look_at = None;
        }
        self.look_at = Some(now + LOOK_INTERVAL);
        let mut room_bytes = None;
        if let (Ok(free), Ok(total)) = (free_bytes(&self.data_dir), total_bytes(&self.data_dir)) {
            let unpromised = free.saturating_sub(self.hub.memory.unwritten());
            // All topics are refused below the reserve, which on a small disk is more than a tenth.
            let usable = unpromised.saturating_sub(FREE_SPACE_RESERVE_BYTES);
            self.step(RemoteInput::Space(Space::of(usable, total)));
            room_bytes = Some(i128::from(usable) - i128::from(Space::reserve_bytes(total)));
        }
        let mut status = self.machine.status(self.hub.clock.now());
        status.keeps_versions = self.objects.keeps_versions();
        if let Some(room_bytes) = room_bytes {
            status.forecast(room_bytes);
        }
        *lock(&self.handle.status) = status;
    }
}

pub(crate) fn settings(config: &BucketConfig) -> Settings {
    Settings {
        url: config.url.clone(),
        prefix: config.prefix.clone(),
        storage: config.storage.clone(),
        may_ask_platform: config.may_ask_platform,
    }
}
