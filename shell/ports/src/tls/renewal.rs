//! The thread that puts new certificates in place of old ones.
//!
//! It sleeps until the folder of a store changes, metadata is published, or SIGHUP comes. Then it reads settings and files, and
//! compares them with those in use. Stores that fail a check are not used: the old ones stay.

use std::cell::RefCell;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_model::config::Layers;
use chronik_node::ClusterView;
use chronik_runtime::clock::Clock;
use chronik_runtime::log;
use chronik_runtime::sync::lock;
use chronik_tls::{TlsError, check_renewal};
use mio::unix::{SourceFd, pipe};
use mio::{Events, Interest, Poll, Token, Waker};
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};

use super::{Current, Port, TlsStore, read_store, with_files};

/// Changes that belong together have this long to be complete.
const SETTLE: Duration = Duration::from_millis(20);
/// How often to look while stores are refused, or files can not be watched. A certificate may just not be valid yet.
const RETRY: Duration = Duration::from_secs(10);

/// The state of the thread that watches the stores.
#[derive(Debug)]
pub struct Renewal {
    store: Arc<TlsStore>,
    poll: Poll,
    /// `None` if the system has no more of them.
    files: Option<OwnedFd>,
    hangups: pipe::Receiver,
}

impl Renewal {
    /// `None` without TLS.
    ///
    /// # Errors
    /// The system refuses a poll, a pipe or a signal handler.
    pub fn new(store: &Arc<TlsStore>) -> io::Result<Option<Self>> {
        if store.ports().is_empty() {
            return Ok(None);
        }
        let poll = Poll::new()?;
        let registry = poll.registry();
        drop(store.waker.set(Waker::new(registry, Token(0))?));
        let (signals, mut hangups) = pipe::new()?;
        registry.register(&mut hangups, Token(1), Interest::READABLE)?;
        signal_hook::low_level::pipe::register(signal_hook::consts::SIGHUP, signals)?;
        let files = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
        if let Some(files) = &files {
            registry.register(
                &mut SourceFd(&files.as_raw_fd()),
                Token(2),
                Interest::READABLE,
            )?;
        }
        Ok(Some(Self {
            store: Arc::clone(store),
            poll,
            files,
            hangups,
        }))
    }

    /// Runs until the process ends.
    pub fn run(mut self) {
        let mut events = Events::with_capacity(4);
        loop {
            let mut unread = [0; 4096];
            while rustix::io::read(&self.hangups, &mut unread).is_ok_and(|it| it > 0) {}
            while let Some(Ok(1..)) = self
                .files
                .as_ref()
                .map(|it| rustix::io::read(it, &mut unread))
            {}
            // Watches first: no change may fall between the look and them.
            let is_watched = self.watch();
            let is_settled = renew(&self.store) && is_watched;
            // An interrupted wait only leads to one more look.
            drop(self.poll.poll(&mut events, (!is_settled).then_some(RETRY)));
            std::thread::sleep(SETTLE);
        }
    }

    /// Watches the folders of the stores and of the files that providers read, and those that their links lead to: files are
    /// replaced, and Kubernetes replaces a link. Returns whether all are watched.
    fn watch(&self) -> bool {
        let view = lock(&self.store.view).clone();
        let layers = layers(&self.store, view.as_deref());
        let paths = RefCell::new(Vec::new());
        let note = |path: &Path| read_store(path).inspect(|_| paths.borrow_mut().push(path.into()));
        for port in self.store.ports() {
            if let Ok(settings) = port.plan.settings_now(&layers, &note) {
                (paths.borrow_mut()).extend(settings.paths().map(PathBuf::from));
            }
        }
        let changes = WatchFlags::CLOSE_WRITE | WatchFlags::MOVED_TO | WatchFlags::CREATE;
        let changes = changes | WatchFlags::MOVE_SELF | WatchFlags::DELETE_SELF;
        let mut is_watched = true;
        for path in paths.into_inner() {
            let paths = [std::path::absolute(&path), path.canonicalize()];
            for path in paths.into_iter().flatten() {
                let both = self.files.as_ref().zip(path.parent());
                is_watched &= both.is_some_and(|(files, folder)| {
                    inotify::add_watch(files, folder, changes).is_ok()
                });
            }
        }
        is_watched
    }
}

/// Takes up what has changed. Returns whether every port has the stores that its settings name.
pub fn renew(store: &TlsStore) -> bool {
    /// Two looks at once could put older stores in place of newer ones.
    static LOOKING: std::sync::Mutex<()> = std::sync::Mutex::new(());
    let _alone = lock(&LOOKING);
    let view = lock(&store.view).clone();
    let layers = layers(store, view.as_deref());
    let now = Clock::start().now().wall_ms / 1_000;
    let mut are_current = true;
    for port in store.ports() {
        let refusal = renew_port(port, &layers, now).err();
        let before = std::mem::replace(&mut *lock(&port.refusal), refusal.clone());
        are_current &= refusal.is_none();
        if let Some(error) = refusal.filter(|it| Some(it) != before.as_ref()) {
            port.failed_renewals.fetch_add(1, Ordering::Relaxed);
            log!(
                WARN,
                "listener {} keeps its old certificates: {error}",
                port.name()
            );
        }
    }
    are_current
}

/// A node that waits for its cluster has the settings of its start only. New files may be just what it waits for.
fn layers<'a>(store: &'a TlsStore, view: Option<&'a ClusterView>) -> Layers<'a> {
    view.map_or_else(
        || Layers::of_static(&store.loaded().settings),
        ClusterView::layers,
    )
}

fn renew_port(port: &Port, layers: &Layers<'_>, now: i64) -> Result<(), TlsError> {
    let settings = port.plan.settings_now(layers, &read_store)?;
    let (old, source) = (port.current(), with_files(settings)?);
    if source == old.source {
        return Ok(());
    }
    let new = Current::new(&port.plan, source)?;
    check_renewal(&old.context, &new.context)?;
    if old.context.chain() != new.context.chain() {
        new.context.check_dates(now)?;
    }
    *lock(&port.current) = Arc::new(new);
    port.renewals.fetch_add(1, Ordering::Relaxed);
    log!(
        INFO,
        "listener {} has renewed its certificates",
        port.name()
    );
    Ok(())
}
