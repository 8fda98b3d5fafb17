//! How many files and sockets the process may have open, and who gets them.
//!
//! The usual limit is that of a login shell: 1,024, which a thousand partitions or clients reach. To run out of it looks
//! like a broken disk, and a broken disk takes the data directory offline.

use chronik_runtime::log;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::Failure;

/// Open files that nobody has to ask for: listeners, directories that are synced, and segments that are removed, or
/// still sent to somebody.
const RESERVED: usize = 176;
/// Those of an event loop: what it polls, and what wakes it.
const OF_A_LOOP: usize = 2;
/// The fewest that segments and connections can share.
const LEAST_SHARED: usize = 16;
/// Segments that the disk pool keeps open under a limit of some thousands.
const USUAL_SEGMENTS: usize = 2_048;
/// The same where there is plenty. A written segment is synced before it is closed, so each partition should have one open.
const MOST_SEGMENTS: usize = 32_768;

/// The shares of the limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct OpenFiles {
    /// Segments that the disk pool keeps open.
    pub(super) segments: usize,
    /// Connections of each event loop.
    pub(super) connections: usize,
}

impl OpenFiles {
    /// Raises the soft limit as far as the hard one allows, and divides what is left beside the files of the journal:
    /// all of them stay open.
    ///
    /// # Errors
    /// The limit is too low to recover and to serve.
    pub(super) fn claim(journal_files: usize, event_loops: usize) -> Result<Self, Failure> {
        let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
        let raised = Rlimit {
            current: maximum,
            maximum,
        };
        if let Err(error) = setrlimit(Resource::Nofile, raised) {
            log!(WARN, %error, "the limit of open files can not be raised");
        }
        // No limit is `None`.
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let least = journal_files + RESERVED + OF_A_LOOP * event_loops + LEAST_SHARED;
        if limit < least {
            let message = format!(
                "E0126 the limit of open files is {limit}, and this server needs at least {least}, and one more for each connection. Raise it with ulimit -n, LimitNOFILE= of systemd, or --ulimit nofile= of Docker."
            );
            return Err(Failure::new(Failure::CONFIG, message));
        }
        Ok(Self::share(limit - journal_files, event_loops))
    }

    /// A quarter of a small limit is for segments, and a sixteenth of a large one; connections have the rest.
    fn share(limit: usize, event_loops: usize) -> Self {
        let free = limit.saturating_sub(RESERVED + OF_A_LOOP * event_loops);
        let segments = (free / 16).clamp((free / 4).clamp(1, USUAL_SEGMENTS), MOST_SEGMENTS);
        let connections = free.saturating_sub(segments);
        Self {
            segments,
            connections: (connections / event_loops.max(1)).max(1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_shares_together_stay_below_the_limit() {
        for limit in [200, 256, 1_024, 20_000, 1 << 20] {
            let OpenFiles {
                segments,
                connections,
            } = OpenFiles::share(limit, 2);
            assert!(segments > 0 && connections > 0);
            assert!(
                segments + 2 * connections + RESERVED + 4 <= limit,
                "{limit}"
            );
        }
        let plenty = OpenFiles::share(usize::MAX, 4);
        assert_eq!(plenty.segments, MOST_SEGMENTS);
    }
}
