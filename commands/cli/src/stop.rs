//! Ctrl-C and SIGTERM for commands that are members of a group, and leave it before they end.

use std::sync::OnceLock;
use std::time::Duration;

use chronik_client::ClientResult;
use chronik_runtime::signals::{self, StopSignal};

use crate::output::{tell, warn};

static SIGNAL: OnceLock<StopSignal> = OnceLock::new();

/// From now on a signal only asks for a stop. A second one, or a full pipe or silent broker that outlasts `patience`, ends
/// the process all the same.
pub(crate) fn catch_signals(patience: Duration) {
    let stop = move |signal: StopSignal| {
        SIGNAL.get_or_init(|| signal);
        std::thread::spawn(move || {
            std::thread::sleep(patience);
            signal.end_process()
        });
    };
    if signals::on_stop(stop).is_err() {
        warn("signals can not be caught, so Ctrl-C will not leave the group");
    }
}

pub(crate) fn is_asked() -> bool {
    SIGNAL.get().is_some()
}

/// Returns the outcome of a command, unless a signal has come: that ends the process now.
pub(crate) fn finish(outcome: ClientResult<()>) -> ClientResult<()> {
    let Some(signal) = SIGNAL.get() else {
        return outcome;
    };
    if let Some(error) = outcome.err().filter(|it| !it.is_broken_pipe()) {
        tell(&error);
    }
    signal.end_process()
}
