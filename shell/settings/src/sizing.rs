//! How many cores and how much memory a server takes: what the settings say, or what fits its cgroup or its machine.
//!
//! ```text
//! |<- budget ->|<- bucket, tables ->|<- twice the largest request ->|<- twice the state ->|
//! ```

use std::collections::BTreeMap;
use std::fmt;

use chronik_model::config::MEMORY_IS_DERIVED;
use chronik_model::usage::STATE_LIMIT_KEY;

use crate::cgroup::MemoryLimit;
use crate::limits::{MEMORY, REQUEST, Room, USUAL_REQUEST_BYTES};
use crate::parsed;
use crate::settings::{Origin, Settings};

const CORES: &str = "chronik.cores";
const REMOTE: &str = "chronik.remote.memory.bytes";
const MIB: u64 = 1 << 20;
/// The budget is one part in so many of a memory limit. The page cache and the buffers of sockets count towards the limit too.
const LIMIT_SHARE: u64 = 4;
/// Without a limit it is one part in so many of the machine's memory. Other programs may need the rest, or else the page cache.
const MACHINE_SHARE: u64 = 16;
/// State needs so many times its limit: it is estimated, a burst overshoots it, and checkpoints and starts copy some.
const STATE_FACTOR: u64 = 2;
/// State gets so much before the largest request gets any room. It stays, while such a request may never come.
const USUAL_STATE_BYTES: u64 = 48 * MIB;
/// It gets so much even where the budget leaves nothing.
const LEAST_STATE_BYTES: u64 = 8 * MIB;
/// What no limit of ours counts: the buffers of 200 busy sockets, the kernel's objects of files, and a scrape.
/// It shares the room of the largest request.
const UNCOUNTED_BYTES: u64 = 100 * MIB;
/// What the kernel holds for a connection that has stalled in one direction, with the usual buffers.
const STALLED_CONNECTION_BYTES: u64 = 200 << 10;
/// So many connections are taken under any limit.
const LEAST_CONNECTIONS: u64 = 100;
/// The default of the key, and the least that is derived from a limit with room for it.
const USUAL_BUDGET_BYTES: u64 = 96 * MIB;
/// The most that is derived. It holds a second of requests at 2 GB/s.
const MOST_BUDGET_BYTES: u64 = 4096 * MIB;
/// The smallest limit that is advised.
const ADVISED_LIMIT_BYTES: u64 = 128 * MIB;
/// With the smallest budget a server has 43 MiB under load, and its sockets have buffers.
const LEAST_LIMIT_BYTES: u64 = 64 * MIB;
/// The least that the key takes.
const LEAST_BUDGET_BYTES: u64 = 32 * MIB;

/// What was chosen. Its `Display` says why.
#[derive(Debug)]
pub(super) struct Sizing {
    pub(super) cores: usize,
    /// Who has set them, if anybody has.
    cores_origin: Option<Origin>,
    budget_bytes: u64,
    budget_origin: Option<Origin>,
    /// `chronik.remote.memory.bytes`, which comes on top of the budget; 0 without a bucket.
    remote_bytes: u64,
    pub(super) state_bytes: usize,
    is_state_set: bool,
    limit: Option<MemoryLimit>,
}

impl Sizing {
    /// Of settings that were checked.
    pub(super) fn of(
        settings: &Settings,
        limit: Option<MemoryLimit>,
        machine_bytes: Option<u64>,
        remote_bytes: u64,
    ) -> Self {
        let cores = parsed(settings, CORES).filter(|cores: &usize| *cores > 0);
        let budget: Option<u64> = parsed(settings, MEMORY);
        let memory = limit.iter().map(|it| it.bytes).chain(machine_bytes).min();
        let derived = memory.map(|bytes| match limit {
            Some(_) => budget_for(bytes),
            None => {
                (bytes / MACHINE_SHARE / MIB * MIB).clamp(USUAL_BUDGET_BYTES, MOST_BUDGET_BYTES)
            }
        });
        let budget_bytes = budget.or(derived).unwrap_or(USUAL_BUDGET_BYTES);
        let origin = |key| Some(settings.get(key)?.origin.clone());
        let allowed = || std::thread::available_parallelism().map_or(1, usize::from);
        let request = parsed(settings, REQUEST).unwrap_or(USUAL_REQUEST_BYTES as u64);
        let request = request.min(budget.unwrap_or(u64::MAX));
        let left = memory.map(|it| it.saturating_sub(budget_bytes.saturating_add(remote_bytes)));
        let state = parsed(settings, STATE_LIMIT_KEY).filter(|bytes: &u64| *bytes > 0);
        Self {
            cores: cores.unwrap_or_else(allowed),
            cores_origin: cores.and_then(|_| origin(CORES)),
            budget_bytes,
            budget_origin: budget.and_then(|_| origin(MEMORY)),
            is_state_set: state.is_some(),
            remote_bytes,
            state_bytes: state
                .or_else(|| Some(state_for(left?, request)))
                .and_then(|it| it.try_into().ok())
                .unwrap_or(usize::MAX),
            limit,
        }
    }

    /// Whether the cgroup has a memory limit.
    pub(super) const fn has_limit(&self) -> bool {
        self.limit.is_some()
    }

    /// Puts a derived budget among the values of the start. Unlike one that was set, it does not limit requests: the nodes
    /// of a cluster have to take the same ones, whatever their limits.
    pub(super) fn add_budget(&self, values: &mut BTreeMap<String, String>) {
        values.insert(STATE_LIMIT_KEY.to_owned(), self.state_bytes.to_string());
        if self.budget_origin.is_none() && self.budget_bytes != USUAL_BUDGET_BYTES {
            values.insert(MEMORY.to_owned(), self.budget_bytes.to_string());
            values.insert(MEMORY_IS_DERIVED.to_owned(), String::new());
        }
    }

    /// Tells if the budget and the state do not fit the limit together.
    pub(super) fn warning(&self) -> Option<String> {
        let limit = self.limit.as_ref()?;
        if limit.bytes < LEAST_LIMIT_BYTES {
            return Some(format!(
                "{}, which is too little under load, so the kernel may kill this server: raise the limit to {} MiB or more",
                stated(limit),
                ADVISED_LIMIT_BYTES / MIB
            ));
        }
        let limit = limit.bytes;
        let budget = self.budget_bytes;
        let left = limit.saturating_sub(budget.saturating_add(self.remote_bytes));
        let limit_mib = limit / MIB;
        if left < 2 * MIB && self.remote_bytes > 0 {
            return Some(format!(
                "{MEMORY}={budget} and {REMOTE}={} leave no room in the memory limit of {limit_mib} MiB, so the kernel may kill this server under load: lower them, or raise the limit",
                self.remote_bytes
            ));
        }
        if left < 2 * MIB {
            return Some(format!(
                "{MEMORY}={budget} leaves no room in the memory limit of {limit_mib} MiB, so the kernel may kill this server under load: lower it, or raise the limit"
            ));
        }
        let state = self.least_state_bytes();
        (self.is_state_set && state > left).then(|| {
            format!(
                "{STATE_LIMIT_KEY}={} does not fit beside the budget in the memory limit of {limit_mib} MiB, so clients can have the kernel kill this server: set it to {} or less, or raise the limit",
                self.state_bytes,
                left / STATE_FACTOR
            )
        })
    }

    /// What the limit leaves for one request, and for the buffers of sockets.
    pub(super) fn room(&self) -> Room {
        let limit = self.limit.as_ref().map_or(u64::MAX, |it| it.bytes);
        let left = limit.saturating_sub(self.budget_bytes.saturating_add(self.remote_bytes));
        // A smaller limit gives the state less, so that a request of some batches still fits.
        let request = left.saturating_sub(self.least_state_bytes()).max(left / 4) / 2;
        let connections = left.saturating_sub(self.state_bytes as u64) / STALLED_CONNECTION_BYTES;
        let connections = self
            .limit
            .as_ref()
            .map_or(u64::MAX, |_| connections.max(LEAST_CONNECTIONS));
        Room {
            request_bytes: request.try_into().unwrap_or(usize::MAX),
            connections: connections.try_into().unwrap_or(usize::MAX),
        }
    }

    /// The memory that the state needs whatever the largest request is.
    const fn least_state_bytes(&self) -> u64 {
        let bytes = if self.is_state_set {
            self.state_bytes as u64
        } else {
            USUAL_STATE_BYTES
        };
        bytes.saturating_mul(STATE_FACTOR)
    }
}

impl fmt::Display for Sizing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let why = |origin: &Option<Origin>, otherwise: &str| {
            (origin.as_ref()).map_or_else(|| otherwise.to_owned(), |it| format!("from {it}"))
        };
        let of_cores = why(&self.cores_origin, "all that this process may use");
        let of_budget = match self.limit {
            Some(_) if self.budget_bytes < USUAL_BUDGET_BYTES => {
                "half of the memory limit, and 32 MiB at least"
            }
            Some(_) => "a quarter of the memory limit, within 96 MiB and 4 GiB",
            None => "a sixteenth of the machine's memory, within 96 MiB and 4 GiB",
        };
        let (cores, budget) = (self.cores, self.budget_bytes);
        let of_budget = why(&self.budget_origin, of_budget);
        write!(
            f,
            "{CORES}={cores} ({of_cores}), {MEMORY}={budget} ({of_budget}); "
        )?;
        if self.remote_bytes > 0 {
            write!(f, "{REMOTE}={} comes on top; ", self.remote_bytes)?;
        }
        match &self.limit {
            Some(limit) => write!(f, "{}", stated(limit)),
            None => f.write_str("there is no memory limit"),
        }
    }
}

/// The budget that fits a limit. Half of a small one is left to the page cache and the sockets.
fn budget_for(limit_bytes: u64) -> u64 {
    let share = (limit_bytes / LIMIT_SHARE).clamp(USUAL_BUDGET_BYTES, MOST_BUDGET_BYTES);
    share.min(limit_bytes / 2).max(LEAST_BUDGET_BYTES)
}

/// The limit of state in the memory that the budget has left.
fn state_for(left_bytes: u64, request_bytes: u64) -> u64 {
    let usual = (USUAL_STATE_BYTES * STATE_FACTOR).min(left_bytes / 8 * 3);
    let spare = request_bytes.saturating_mul(2).max(UNCOUNTED_BYTES);
    let beside_request = left_bytes.saturating_sub(spare);
    (beside_request.max(usual) / STATE_FACTOR).max(LEAST_STATE_BYTES)
}

fn stated(MemoryLimit { bytes, file }: &MemoryLimit) -> String {
    format!(
        "the memory limit is {} MiB ({})",
        bytes / MIB,
        file.display()
    )
}

#[cfg(test)]
mod tests {
    use chronik_model::config::{BrokerConfig, Layers, max_request_bytes, overruled};

    use super::*;
    use crate::{ConfigFailure, ServerConfig, ServerFlags, load_from};

    /// 0 is no limit.
    fn under(limit_mib: u64, variables: &[(&str, &str)]) -> Result<ServerConfig, ConfigFailure> {
        let variables: Vec<_> = variables
            .iter()
            .map(|it| (it.0.into(), it.1.into()))
            .collect();
        load_from(
            &ServerFlags::default(),
            &variables,
            &|path| match path.to_str() {
                Some("/proc/self/cgroup") => Ok("0::/".into()),
                Some("/proc/self/mountinfo") => Ok("2 1 0:2 / /c rw - cgroup2 none rw".into()),
                Some("/c/memory.max") if limit_mib == 0 => Ok("max".into()),
                Some("/c/memory.max") => Ok((limit_mib * MIB).to_string().into()),
                _ => Err(std::io::ErrorKind::NotFound.into()),
            },
        )
    }

    #[test]
    fn the_budget_is_a_quarter_of_the_limit_unless_it_is_set() {
        for (limit, budget) in [(100, 50), (200, 96), (388, 97), (2048, 512), (20_000, 4096)] {
            assert_eq!(under(limit, &[]).unwrap().limits.memory_bytes, budget * MIB);
        }
        let set = under(
            2048,
            &[("CHRONIK_MEMORY_BYTES", "50000000"), ("CHRONIK_CORES", "7")],
        );
        let expected = "chronik.cores=7 (from environment variable CHRONIK_CORES), chronik.memory.bytes=50000000 (from environment variable CHRONIK_MEMORY_BYTES); the memory limit is 2048 MiB (/c/memory.max)";
        assert_eq!(set.unwrap().sizing, expected);
    }

    #[test]
    fn the_state_fits_beside_the_budget_and_the_largest_request() {
        for (limit, state) in [(128, 12), (256, 30), (395, 48), (1024, 284)] {
            let limits = under(limit, &[]).unwrap().limits;
            assert_eq!(limits.state_bytes as u64 / MIB, state, "{limit}");
        }
        let small = under(256, &[("KAFKA_SOCKET_REQUEST_MAX_BYTES", "2000000")]).unwrap();
        assert_eq!(small.limits.state_bytes as u64, 30 * MIB);
        let set = under(256, &[("CHRONIK_MEMORY_STATE_BYTES", "100000000")]).unwrap();
        assert!(set.warnings.concat().contains("set it to 83886080 or less"));
    }

    #[test]
    fn the_usual_buffers_of_sockets_are_fixed_only_under_a_limit() {
        let check = |limit_mib: u64, value: &str, expected: Option<usize>| {
            let config = under(limit_mib, &[("KAFKA_SOCKET_SEND_BUFFER_BYTES", value)]);
            let buffers = config.unwrap().limits.socket_buffers;
            assert_eq!(buffers.send_bytes, expected, "{value} in {limit_mib} MiB");
            assert_eq!(buffers.receive_bytes, (limit_mib > 0).then_some(102_400));
        };
        check(512, "102400", Some(102_400));
        check(512, "-1", None);
        check(0, "102400", None);
        check(0, "200000", Some(200_000));
    }

    #[test]
    fn without_a_limit_the_budget_follows_the_machine() {
        for (machine, budget) in [(1_000, 96), (16_384, 1_024), (262_144, 4_096)] {
            let config = load_from(&ServerFlags::default(), &[], &|path| match path.to_str() {
                Some("/proc/meminfo") => Ok(format!("MemTotal: {} kB", machine << 10).into()),
                _ => Err(std::io::ErrorKind::NotFound.into()),
            });
            assert_eq!(config.unwrap().limits.memory_bytes, budget * MIB);
        }
    }

    #[test]
    fn no_cores_are_all_cores() {
        let cores = |variables| under(2048, variables).unwrap().limits.cores;
        assert_eq!(cores(&[("CHRONIK_CORES", "0")]), cores(&[]));
    }

    #[test]
    fn a_derived_budget_is_a_default() {
        let config = under(1024, &[("KAFKA_SOCKET_REQUEST_MAX_BYTES", "300000000")]).unwrap();
        assert_eq!(config.limits.max_request_bytes, 300_000_000);
        let most = |layers| max_request_bytes(&BrokerConfig::resolve(&layers), &layers);
        let mut layers = Layers::of_static(&config.static_broker);
        assert_eq!(most(layers), 300_000_000);
        let live = BTreeMap::from([(MEMORY.to_owned(), "50000000".to_owned())]);
        layers.dynamic_default = &live;
        assert_eq!((most(layers), overruled(&layers)), (50_000_000, vec![]));
    }

    #[test]
    fn requests_and_connections_get_what_the_limit_leaves() {
        for (limit, expected) in [(256, (32, 665)), (395, (100, 1_270)), (1024, (336, 2_478))] {
            let config = under(limit, &[]).unwrap();
            let room = config.limits.room;
            assert_eq!((room.request_bytes >> 20, room.connections), expected);
            assert_eq!(config.warnings.concat(), "");
        }
        assert_eq!(under(0, &[]).unwrap().limits.room.connections, usize::MAX);
        let large = under(256, &[("CHRONIK_MEMORY_BYTES", "300000000")]).unwrap();
        assert!(large.warnings.concat().contains("no room"));
    }

    #[test]
    fn the_memory_of_a_bucket_counts_towards_the_limit() {
        let config = |limit| under(limit, &[("CHRONIK_REMOTE_URL", "/bucket")]).unwrap();
        let request_mib = |limit| config(limit).limits.room.request_bytes >> 20;
        assert_eq!([395, 480].map(request_mib), [68, 100]);
        assert_eq!(config(480).warnings.concat(), "");
        assert!(
            config(128)
                .warnings
                .concat()
                .contains("chronik.remote.memory.bytes=67108864 leave no room")
        );
        assert!(
            config(480)
                .sizing
                .contains("chronik.remote.memory.bytes=67108864 comes on top")
        );
    }

    #[test]
    fn a_limit_that_is_too_small_gets_the_least_budget_and_a_warning() {
        let config = under(48, &[]).unwrap();
        assert_eq!(config.limits.memory_bytes, 32 * MIB);
        assert!(config.warnings[0].starts_with("the memory limit is 48 MiB"));
        assert!(config.warnings[0].ends_with("128 MiB or more"));
    }
}
