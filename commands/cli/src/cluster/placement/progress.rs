//! What a command says while it waits. The lines go to standard error, as standard output has the result.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::thread;
use std::time::{Duration, Instant};

use chronik_admin::layout::{Layout, Place, name_nodes, name_places};
use chronik_model::NodeId;
use chronik_planner::Goal;

/// The time between two looks at the cluster.
const PAUSE: Duration = Duration::from_millis(250);
/// The least time between two lines of progress.
const LINE_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Progress {
    last_line: String,
    looked_at: Option<Instant>,
}

impl Progress {
    /// Prints a line, unless it is the last one again.
    pub(super) fn say(&mut self, line: String) {
        if line != self.last_line {
            // The work goes on when nobody reads.
            drop(writeln!(io::stderr(), "{line}"));
            self.last_line = line;
        }
    }

    /// Waits a moment, and says from time to time what for.
    pub(super) fn pause(&mut self, line: impl FnOnce() -> String) {
        self.pause_for(PAUSE, line);
    }

    /// The same for so long, if that is more.
    pub(super) fn pause_for(&mut self, time: Duration, line: impl FnOnce() -> String) {
        if self
            .looked_at
            .is_none_or(|at| at.elapsed() >= LINE_INTERVAL)
        {
            self.say(line());
            self.looked_at = Some(Instant::now());
        }
        thread::sleep(time.max(PAUSE));
    }
}

/// What is left of the moves of these partitions, and which nodes hold them up.
pub(super) fn describe(layout: &Layout, moving: &[Place]) -> String {
    let (mut left_bytes, mut down) = (0_u64, BTreeSet::new());
    for place in moving {
        let placed = &layout.partitions[place];
        let size = |node: NodeId| placed.size_on(node).unwrap_or(0);
        for node in placed
            .target()
            .into_iter()
            .filter(|it| !placed.isr.contains(it))
        {
            left_bytes =
                left_bytes.saturating_add(placed.leader.map_or(0, size).saturating_sub(size(node)));
        }
        let awaited = placed
            .leader
            .map_or_else(|| placed.replicas.clone(), |_| placed.target());
        down.extend(awaited.into_iter().filter(|it| !layout.is_live(*it)));
    }
    let left_mib = left_bytes as f64 / f64::from(1 << 20);
    let mut line = format!("moving {}: {left_mib:.1} MiB to copy", name_places(moving));
    if !down.is_empty() {
        let down = name_nodes(&Vec::from_iter(down));
        line += &format!(
            "; down: {down} (if for long, run `cluster reassign --cancel`, and then this command again)"
        );
    }
    let mut shortages = layout.plan(Goal::Assign(&[])).shortages;
    shortages.retain(|it| it.places.iter().any(|it| moving.binary_search(it).is_ok()));
    if !shortages.is_empty() {
        let why = Vec::from_iter(shortages.iter().map(ToString::to_string)).join(", and ");
        line += &format!("; paused, as {why}. Free space there, or run: cluster reassign --cancel");
    }
    line
}
