//! SIGTERM and SIGINT: the first asks for a graceful stop, the second for an immediate one. SIGHUP stops no server.

use std::io;
use std::sync::{Arc, Mutex};
use std::thread;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use signal_hook::low_level;

use crate::sync::lock;

/// Why the process was asked to stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopSignal {
    /// Ctrl-C.
    Interrupt,
    /// What service managers send.
    Terminate,
}

impl StopSignal {
    /// Status of a process that was ended by this signal: 128 and its number.
    pub(crate) const fn exit_status(self) -> i32 {
        match self {
            Self::Interrupt => 128 + SIGINT,
            Self::Terminate => 128 + SIGTERM,
        }
    }

    /// Ends the process as this signal does without a handler. Only then does a shell stop the script that has started it.
    pub fn end_process(self) -> ! {
        drop(low_level::emulate_default_handler(self.exit_status() - 128));
        low_level::exit(self.exit_status())
    }

    const fn of(signal: i32) -> Self {
        if signal == SIGINT {
            Self::Interrupt
        } else {
            Self::Terminate
        }
    }
}

/// Keeps SIGHUP from ending the process. Other handlers of it are still called.
///
/// # Errors
/// The operating system refuses a handler.
pub fn outlive_hangups() -> io::Result<()> {
    signal_hook::flag::register(SIGHUP, Arc::default()).map(drop)
}

/// Calls `stop` on the first signal, and ends the process on the second without running anything
/// else. `stop` runs on a thread of its own that sleeps until then, so it may lock and log; while it
/// runs, the second signal waits: hand the work to somebody else.
///
/// # Errors
/// The operating system refuses a handler or a thread.
pub fn on_stop(stop: impl FnOnce(StopSignal) + Send + 'static) -> io::Result<()> {
    let mut signals = Signals::new([SIGINT, SIGTERM])?;
    let mut stop = Some(stop);
    let watch = move || {
        for signal in signals.forever().map(StopSignal::of) {
            match stop.take() {
                Some(stop) => stop(signal),
                None => low_level::exit(signal.exit_status()),
            }
        }
    };
    thread::Builder::new()
        .name("signals".to_owned())
        .spawn(watch)
        .map(drop)
}

/// Like [`on_stop`], but `stop` is also called when the other end of standard input closes, whichever comes first. That
/// does not count as a signal. Nothing is read, and a file or `/dev/null` never closes.
///
/// # Errors
/// The operating system refuses a handler or a thread.
pub fn on_stop_or_closed_input(stop: impl FnOnce(StopSignal) + Send + 'static) -> io::Result<()> {
    let stop = Arc::new(Mutex::new(Some(stop)));
    let once = move |signal| {
        if let Some(stop) = lock(&stop).take() {
            stop(signal);
        }
    };
    on_stop(once.clone())?;
    let watch = move || {
        // Pipes and terminals tell of a hangup unasked. A socket may be closed in one direction only.
        let input = io::stdin();
        let mut watched = [PollFd::new(&input, PollFlags::RDHUP)];
        if retry_on_intr(|| poll(&mut watched, None)).is_ok() {
            once(StopSignal::Terminate);
        }
    };
    let thread = thread::Builder::new().name("input".to_owned());
    thread.spawn(watch).map(drop)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn statuses_are_those_of_shells() {
        assert_eq!(StopSignal::of(SIGINT).exit_status(), 130);
        assert_eq!(StopSignal::of(SIGTERM).exit_status(), 143);
    }

    #[test]
    fn the_first_signal_asks_for_a_graceful_stop() {
        let (sender, receiver) = mpsc::channel();
        on_stop(move |signal| sender.send(signal).unwrap()).unwrap();
        low_level::raise(SIGTERM).unwrap();
        assert_eq!(receiver.recv(), Ok(StopSignal::Terminate));
    }
}
