//! Child processes that end when we do, and what the kernel says about them.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use rustix::param::clock_ticks_per_second;
use rustix::process::{
    Pid, Resource, getpriority_process, getrlimit, setpriority_process, setrlimit,
};

/// Steps of `nice`: a thread then weighs as much as nine others.
const PRIORITY_STEPS: i32 = 10;

/// A child whose output goes to a file; dropped, it is killed.
#[derive(Debug)]
pub(crate) struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts it in a folder, without the variables that are meant for the measurement.
    pub(crate) fn spawn(command: &[String], folder: &Path, log: &Path) -> Result<Self, String> {
        Self::start(command, folder, log, |out| {
            Ok((Stdio::null(), out.try_clone()?.into()))
        })
    }

    /// The same with a socket as its input and output. Only its errors go to the file.
    pub(crate) fn spawn_with_line(
        command: &[String],
        folder: &Path,
        log: &Path,
    ) -> Result<(Self, UnixStream), String> {
        let (ours, theirs) = UnixStream::pair().map_err(|error| error.to_string())?;
        let theirs = OwnedFd::from(theirs);
        let ends = |_: &File| Ok((theirs.try_clone()?.into(), theirs.into()));
        Ok((Self::start(command, folder, log, ends)?, ours))
    }

    /// `ends` gets the log, and returns the input and the output.
    fn start(
        command: &[String],
        folder: &Path,
        log: &Path,
        ends: impl FnOnce(&File) -> io::Result<(Stdio, Stdio)>,
    ) -> Result<Self, String> {
        let problem = |error| format!("{}: {error}", command.join(" "));
        let out = File::options().create(true).append(true).open(log);
        let out = out.map_err(problem)?;
        let (input, output) = ends(&out).map_err(problem)?;
        let mut child = ending_with_us();
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy();
            if text.starts_with("CHRONIK_") || text.starts_with("KAFKA_") {
                child.env_remove(&name);
            }
        }
        let child = child
            .args(command)
            .current_dir(folder)
            .stdin(input)
            .stdout(output)
            .stderr(out)
            .spawn()
            .map_err(problem)?;
        Ok(Self {
            child,
            log: log.to_owned(),
        })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// How it ended, if it has.
    pub(crate) fn ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Waits for its end. Fails unless that is a success; after `deadline` it is killed.
    pub(crate) fn wait(&mut self, deadline: Duration) -> Result<(), String> {
        let started = Instant::now();
        while started.elapsed() < deadline {
            match self.ended() {
                Some(status) if status.success() => return Ok(()),
                Some(status) => return Err(format!("{status}; {}", self.last_words())),
                None => thread::sleep(LOOK_AGAIN),
            }
        }
        self.kill();
        Err(format!(
            "no end after {} s; {}",
            deadline.as_secs(),
            self.last_words()
        ))
    }

    /// Fails if it has ended.
    pub(crate) fn check(&mut self, name: &str) -> Result<(), String> {
        let ended = self.ended();
        ended.map_or(Ok(()), |status| {
            Err(format!("{name} ended with {status}; {}", self.last_words()))
        })
    }

    /// SIGKILL, and reaped. One that has ended is no problem.
    fn kill(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }

    /// The end of what it wrote.
    pub(crate) fn last_words(&self) -> String {
        let text = fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<&str> = text.lines().collect();
        let last = lines.get(lines.len().saturating_sub(LAST_LINES)..);
        format!("its last words:\n{}", last.unwrap_or_default().join("\n"))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Runs words with blanks between them to their end, and returns what they print.
pub(crate) fn run(line: &str) -> Result<String, String> {
    run_on(line, &[])
}

/// The same with paths as the last arguments, which may have blanks.
pub(crate) fn run_on(line: &str, paths: &[&Path]) -> Result<String, String> {
    let problem = |why: &dyn std::fmt::Display| format!("{line} {paths:?}: {why}");
    let words = split(line);
    let output = Command::new(&words[0])
        .args(&words[1..])
        .args(paths)
        .output();
    let output = output.map_err(|error| problem(&error))?;
    if !output.status.success() {
        return Err(problem(&String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// A command, and a path as its last argument. Dropped, it is run.
#[derive(Debug)]
pub(crate) struct Undo(pub(super) String, pub(super) Option<PathBuf>);

impl Drop for Undo {
    fn drop(&mut self) {
        if let Err(problem) = run_on(&self.0, self.1.as_deref().as_slice()) {
            eprintln!("{problem}");
        }
    }
}

/// The beginning of a command line: util-linux sees to it that the child dies with us, also when we
/// are killed. Where it is missing, only an orderly end takes the child along.
fn ending_with_us() -> Command {
    static HAS_SETPRIV: OnceLock<bool> = OnceLock::new();
    let has = *HAS_SETPRIV.get_or_init(|| {
        let probe = Command::new("setpriv").arg("--version").output();
        probe.is_ok_and(|output| output.status.success())
    });
    if has {
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "--"]);
        command
    } else {
        Command::new("env")
    }
}

/// What the kernel has counted for every thread of some processes.
#[derive(Debug)]
pub(crate) struct Counters {
    /// By thread: CPU seconds, and how often it has gone to sleep by itself.
    threads: BTreeMap<OsString, (f64, f64)>,
}

impl Counters {
    /// Up to now.
    pub(crate) fn of(pids: &[u32]) -> Self {
        Self::of_threads(pids, |_name| true)
    }

    /// Up to now, of the threads with which a JVM compiles.
    pub(crate) fn of_compilers(pids: &[u32]) -> Self {
        Self::of_threads(pids, |name| name.contains("CompilerThre"))
    }

    fn of_threads(pids: &[u32], is_meant: fn(&str) -> bool) -> Self {
        let folders = pids
            .iter()
            .flat_map(|pid| fs::read_dir(format!("/proc/{pid}/task")));
        let entries = folders.flatten().flatten();
        // A thread may end between two reads.
        let threads = entries.filter_map(|entry| {
            let read = |file| fs::read_to_string(entry.path().join(file)).ok();
            read("comm").filter(|name| is_meant(name))?;
            let nanos: f64 = read("schedstat")?.split_whitespace().next()?.parse().ok()?;
            let sleeps = field(&read("status")?, "voluntary_ctxt_switches")?;
            Some((entry.file_name(), (nanos / 1e9, sleeps)))
        });
        Self {
            threads: threads.collect(),
        }
    }

    /// CPU seconds and wake-ups since `before`, of the threads that are still there.
    pub(crate) fn since(&self, before: &Self) -> (f64, f64) {
        let mut sums = (0.0, 0.0);
        for (thread, (cpu, sleeps)) in &self.threads {
            let (cpu_before, sleeps_before) = before.threads.get(thread).unwrap_or(&(0.0, 0.0));
            sums.0 += cpu - cpu_before;
            sums.1 += sleeps - sleeps_before;
        }
        sums
    }
}

/// Runs `work` while the compilers of these JVMs have priority over other threads. Without root they get none.
pub(crate) fn with_compilers_first<T>(pids: &[u32], work: impl FnOnce() -> T) -> T {
    let usual = getpriority_process(None).unwrap_or(0);
    // A compiler that starts meanwhile inherits the priority, so they are looked up each time.
    let set = |nice| {
        let threads = Counters::of_compilers(pids).threads.into_keys();
        for id in threads.filter_map(|it| Pid::from_raw(it.to_str()?.parse().ok()?)) {
            let _needs_root = setpriority_process(Some(id), nice);
        }
    };
    set(usual - PRIORITY_STEPS);
    let result = work();
    set(usual);
    result
}

/// A sum in MB: `VmRSS` for the memory that is held now, `VmHWM` for the most since [`forget_peak`].
pub(crate) fn memory_mb(pids: &[u32], name: &str) -> f64 {
    let kib = |pid| {
        field(
            &fs::read_to_string(format!("/proc/{pid}/status")).ok()?,
            name,
        )
    };
    pids.iter()
        .map(|pid| kib(pid).unwrap_or(f64::NAN) * 1_024.0 / 1e6)
        .sum()
}

/// CPU seconds of these processes so far. [`Counters`] is finer, but loses the threads that have ended.
pub(crate) fn cpu_s(pids: &[u32]) -> f64 {
    let of = |pid| ticks(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?);
    let all = pids.iter().map(|pid| of(pid).unwrap_or(f64::NAN));
    all.sum::<f64>() / clock_ticks_per_second() as f64
}

/// `utime` plus `stime`, the fields 14 and 15. The second field is a name in brackets, which may have blanks.
fn ticks(stat: &str) -> Option<f64> {
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let mut next = || fields.next()?.parse::<f64>().ok();
    Some(next()? + next()?)
}

/// Bytes that these processes have given to disks, or to the page cache.
pub(crate) fn written_bytes(pids: &[u32]) -> f64 {
    let of = |pid| {
        field(
            &fs::read_to_string(format!("/proc/{pid}/io")).ok()?,
            "write_bytes",
        )
    };
    pids.iter().filter_map(of).sum()
}

/// From now on the peak is counted anew.
pub(crate) fn forget_peak(pids: &[u32]) {
    for pid in pids {
        // Where this fails, a peak includes those of earlier workloads.
        drop(fs::write(format!("/proc/{pid}/clear_refs"), "5"));
    }
}

/// Raises the soft limit of open files to the hard one, also for children: ten thousand connections need as many.
pub(crate) fn allow_open_files() -> Result<(), String> {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).map_err(|error| format!("open files: {error}"))
}

/// The number in the line `name: number`.
fn field(text: &str, name: &str) -> Option<f64> {
    let rest = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// The words of a command line without blanks in its arguments.
pub(crate) fn split(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

/// A word that may have blanks, and then more words.
pub(crate) fn command(path: &Path, line: &str) -> Vec<String> {
    [vec![path.display().to_string()], split(line)].concat()
}

const LOOK_AGAIN: Duration = Duration::from_millis(5);
const LAST_LINES: usize = 15;

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::{Counters, Process, field, memory_mb, split, ticks};

    #[test]
    fn fields_of_proc_files_are_numbers() {
        let text = "Name:\tjava\nVmHWM:\t  1234 kB\nnonvoluntary_ctxt_switches:\t9\n";
        assert_eq!(field(text, "VmHWM"), Some(1234.0));
        assert_eq!(field(text, "voluntary_ctxt_switches"), None);
        assert_eq!(field(text, "Name"), None);
        let stat = "7 (a) b) S 1 7 7 0 -1 4194304 90 0 0 0 300 45 8 9 20 0 12";
        assert_eq!(ticks(stat), Some(345.0));
    }

    #[test]
    fn a_process_ends_at_its_deadline() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("log");
        let mut process = Process::spawn(&split("sleep 60"), folder.path(), &log).unwrap();
        assert!(memory_mb(&[process.pid()], "VmHWM") > 0.0);
        assert!(process.wait(Duration::from_millis(50)).is_err());
        assert!(process.ended().is_some());
    }

    #[test]
    fn our_own_work_takes_cpu() {
        let pid = std::process::id();
        let before = Counters::of(&[pid]);
        let (began, mut sum) = (Instant::now(), 0_u64);
        while Counters::of(&[pid]).since(&before).0 <= 0.0 {
            sum = std::hint::black_box(sum.wrapping_add(1));
            let waited = began.elapsed();
            assert!(
                waited < Duration::from_secs(60),
                "the kernel does not count"
            );
        }
    }

    #[test]
    fn threads_that_ended_take_nothing_away() {
        let counters = |threads: &[(&str, (f64, f64))]| Counters {
            threads: threads.iter().map(|(id, it)| ((*id).into(), *it)).collect(),
        };
        let before = counters(&[("1", (5.0, 10.0)), ("2", (7.0, 20.0))]);
        let after = counters(&[("1", (6.0, 13.0)), ("3", (0.5, 1.0))]);
        assert_eq!(after.since(&before), (1.5, 4.0));
    }
}
