//! What a client and its commands take from the operating system: clocks, pauses, random numbers, connections and the terminal.
//!
//! The simulator runs commands unchanged. For that it gives one thread a [`Simulation`], whose time passes whenever the command waits.
//!
//! Disaster recovery is done by commands, so an imitation of them would prove nothing.

use std::cell::RefCell;
use std::io::{self, Write};
use std::rc::Rc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use chronik_client_core::BrokerAddress;

/// Replaces the operating system for one thread. Its errors are those of a socket with a timeout.
pub trait Simulation {
    /// The monotonic clock.
    fn now(&self) -> Instant;
    /// The time in milliseconds since 1970.
    fn now_ms(&self) -> i64;
    /// Returns after this time.
    fn sleep(&self, time: Duration);
    /// Random bits.
    fn random(&self) -> u64;
    /// Takes what is written to standard output or standard error.
    fn print(&self, bytes: &[u8]);
    /// Opens a connection.
    fn connect(&self, address: &BrokerAddress, timeout: Duration) -> io::Result<SocketId>;
    /// Sends bytes, and never waits.
    fn send(&self, socket: SocketId, bytes: &[u8]);
    /// Waits for bytes, and returns their number. It is 0 if the other side has closed the connection.
    fn receive(&self, socket: SocketId, buffer: &mut [u8], timeout: Duration) -> io::Result<usize>;
    /// Whether the other side has neither closed the connection nor sent anything.
    fn is_quiet(&self, socket: SocketId) -> bool;
    /// Closes a connection.
    fn close(&self, socket: SocketId);
}

/// A connection of a [`Simulation`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SocketId(pub u32);

/// Standard output and standard error of a [`Simulation`].
struct Terminal(Rc<dyn Simulation>);

thread_local! {
    static SIMULATION: RefCell<Option<Rc<dyn Simulation>>> = const { RefCell::new(None) };
}

/// Replaces the operating system for this thread, or with `None` goes back to it.
pub fn simulate(simulation: Option<Rc<dyn Simulation>>) {
    SIMULATION.set(simulation);
}

/// Whether this thread has a [`Simulation`]. A thread that it starts would have none.
#[must_use]
pub fn is_simulated() -> bool {
    simulation().is_some()
}

/// The monotonic clock.
#[must_use]
pub fn now() -> Instant {
    simulation().map_or_else(Instant::now, |it| it.now())
}

/// The time that has passed since an earlier [`now`].
#[must_use]
pub fn since(earlier: Instant) -> Duration {
    now().saturating_duration_since(earlier)
}

/// The time, in milliseconds since 1970.
#[must_use]
pub fn now_ms() -> i64 {
    if let Some(simulation) = simulation() {
        return simulation.now_ms();
    }
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    i64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
}

/// Returns after this time.
pub fn sleep(time: Duration) {
    match simulation() {
        Some(simulation) => simulation.sleep(time),
        None => std::thread::sleep(time),
    }
}

/// Random bits for ids and pauses, not for secrets.
#[must_use]
pub fn random() -> u64 {
    use std::hash::{BuildHasher, RandomState};
    simulation().map_or_else(|| RandomState::new().hash_one(now()), |it| it.random())
}

/// Standard output, locked.
#[must_use]
pub fn out() -> Box<dyn Write> {
    terminal().unwrap_or_else(|| Box::new(io::stdout().lock()))
}

/// Standard error, locked.
#[must_use]
pub fn err() -> Box<dyn Write> {
    terminal().unwrap_or_else(|| Box::new(io::stderr().lock()))
}

pub(crate) fn simulation() -> Option<Rc<dyn Simulation>> {
    // A thread that ends may still drop a client.
    SIMULATION.try_with(|it| it.borrow().clone()).ok()?
}

fn terminal() -> Option<Box<dyn Write>> {
    Some(Box::new(Terminal(simulation()?)))
}

impl Write for Terminal {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.print(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
