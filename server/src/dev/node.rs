//! One of the processes that `dev` runs.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::banner::STARTED;

/// How long a node that has ended stays away: long enough to look at the cluster without it.
pub(super) const RESTART_AFTER: Duration = Duration::from_secs(10);

/// The child process of one node.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) id: u16,
    /// The data directory. The cluster file and the log have its name, with an extension.
    path: PathBuf,
    process: Child,
    /// Set while the process is gone.
    restart_at: Option<Instant>,
    is_ephemeral: bool,
    /// The part of the log that [`Node::pass_log_on`] has yet to read.
    unread: BufReader<File>,
}

impl Node {
    /// Writes the cluster file below `root`, empties the log, and starts the process.
    pub(super) fn start(
        root: &Path,
        id: u16,
        cluster_file: &str,
        is_ephemeral: bool,
    ) -> io::Result<Self> {
        let path = root.join(format!("node{id}"));
        fs::write(path.with_extension("toml"), cluster_file)?;
        fs::write(path.with_extension("log"), "")?;
        Ok(Self {
            id,
            unread: BufReader::new(File::open(path.with_extension("log"))?),
            process: spawn(&path, is_ephemeral)?,
            is_ephemeral,
            path,
            restart_at: None,
        })
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.id()
    }

    pub(super) fn log_path(&self) -> PathBuf {
        self.path.with_extension("log")
    }

    /// Whether the node serves. Its log or its line of JSON says so; an open port might be another program's.
    ///
    /// # Errors
    /// The process has ended.
    pub(super) fn is_ready(&mut self) -> io::Result<bool> {
        if self.process.try_wait()?.is_some() {
            return Err(self.failure("did not start"));
        }
        Ok(if self.is_ephemeral {
            self.line().is_some()
        } else {
            self.log().contains(STARTED)
        })
    }

    /// What an ephemeral node has printed when it was ready.
    pub(super) fn line(&self) -> Option<Value> {
        serde_json::from_slice(&fs::read(self.path.with_extension("json")).ok()?).ok()
    }

    /// Copies the new lines of an ephemeral node's log to stderr, as the file will be deleted.
    pub(super) fn pass_log_on(&mut self) {
        if !self.is_ephemeral {
            return;
        }
        for line in (&mut self.unread).split(b'\n').map_while(Result::ok) {
            let line = format!("node {}: {}\n", self.id, String::from_utf8_lossy(&line));
            drop(io::stderr().write_all(line.as_bytes()));
        }
    }

    /// Starts the process again some time after it has ended. Returns what has happened, if anything.
    pub(super) fn keep_running(&mut self) -> io::Result<Option<String>> {
        let (id, now) = (self.id, Instant::now());
        if self.restart_at.take_if(|at| *at <= now).is_some() {
            self.process = spawn(&self.path, self.is_ephemeral)?;
            return Ok(Some(format!("node {id} starts again, pid {}", self.pid())));
        }
        let ended = self.process.try_wait()?;
        Ok(ended.filter(|_| self.restart_at.is_none()).map(|status| {
            self.restart_at = Some(now + RESTART_AFTER);
            format!("node {id} has ended ({status})")
        }))
    }

    /// Asks for a stop, which is graceful if the data stays. Returns whether the process was running.
    pub(super) fn ask_to_stop(&mut self) -> bool {
        // The id of a process that was waited for may be another's by now.
        matches!(self.process.try_wait(), Ok(None))
            && kill_process(
                Pid::from_child(&self.process),
                stop_signal(self.is_ephemeral),
            )
            .is_ok()
    }

    /// Waits for the end of the process, which limits the time of its own stop.
    pub(super) fn wait(&mut self) -> io::Result<()> {
        // A process that was only just started has no handler for the signal, and ends without a code.
        match self.process.wait()?.code() {
            Some(0) | None => Ok(()),
            Some(_) => Err(self.failure("did not stop cleanly")),
        }
    }

    fn log(&self) -> String {
        fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    fn failure(&self, what: &str) -> io::Error {
        let log = self.log();
        let last = log.lines().next_back().unwrap_or_default();
        io::Error::other(format!("node {} {what}: {last}", self.id))
    }
}

/// What ends a node. An ephemeral one has nothing to hand over or to write back.
pub(super) const fn stop_signal(is_ephemeral: bool) -> Signal {
    if is_ephemeral {
        Signal::KILL
    } else {
        Signal::TERM
    }
}

fn spawn(path: &Path, is_ephemeral: bool) -> io::Result<Child> {
    // The pipe closes also if `dev` is killed before the node can ask to end with it.
    let (stdin, stdout) = if is_ephemeral {
        (
            Stdio::piped(),
            File::create(path.with_extension("json"))?.into(),
        )
    } else {
        (Stdio::null(), Stdio::null())
    };
    let log = File::options()
        .append(true)
        .create(true)
        .open(path.with_extension("log"))?;
    Command::new(std::env::current_exe()?)
        .args(["dev-node", "--config"])
        .arg(path.with_extension("toml"))
        .arg("--data-dir")
        .arg(path)
        .args(is_ephemeral.then_some("--ephemeral"))
        .stdin(stdin)
        .stdout(stdout)
        .stderr(log)
        // Ctrl-C must reach `dev` only: a node takes a second signal as the order to end at once.
        .process_group(0)
        .spawn()
}
