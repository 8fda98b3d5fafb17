//! How large requests may be, and whether what was asked for can work.
//!
//! A request needs room in memory. One that is larger than its share of the budget is served alone, and comes on top of
//! it. So `socket.request.max.bytes` is what it says, unless somebody has limited the memory too.

use chronik_model::config::{BrokerConfig, NetworkSettings};

use super::failure::ConfigFailure;
use super::settings::Settings;
use super::sizing::Sizing;

pub(super) const MEMORY: &str = "chronik.memory.bytes";
pub(super) const REQUEST: &str = "socket.request.max.bytes";
const DISK_THREADS: &str = "chronik.disk.threads";
/// The default of that key.
const USUAL_DISK_THREADS: usize = 8;
const BATCH: &str = "message.max.bytes";
/// Kafka's default. It stands in many a `server.properties`, where nobody means anything by it.
pub(super) const USUAL_REQUEST_BYTES: usize = 100 << 20;
/// Kafka's default of `max.connections`.
const USUAL_CONNECTIONS: usize = 2_147_483_647;
const RECEIVE_BUFFER: &str = "socket.receive.buffer.bytes";
const SEND_BUFFER: &str = "socket.send.buffer.bytes";
/// Kafka's default of both, which stands in its `server.properties` too.
const USUAL_BUFFER_BYTES: i32 = 100 << 10;

/// What bounds a server's threads, its memory and its journal.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Cores for which threads are started, `chronik.cores`; at least 1.
    pub cores: usize,
    /// Most disk threads for one kind of work, `chronik.disk.threads`.
    pub disk_threads: usize,
    /// Memory budget of the process, `chronik.memory.bytes`.
    pub memory_bytes: u64,
    /// Memory for all state that clients create, `chronik.memory.state.bytes`.
    pub state_bytes: usize,
    /// Largest request that is taken.
    pub max_request_bytes: usize,
    /// Size of the journal ring, `chronik.journal.bytes`; 0 to choose by the size of the disk.
    pub journal_bytes: u64,
    /// Of the connections to all listeners but that named `BROKER`.
    pub socket_buffers: SocketBuffers,
    /// What the memory limit has room for.
    pub room: Room,
}

/// What fits into a memory limit beside the budget and the state. Without a limit, anything does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Room {
    /// Bytes of one request.
    pub request_bytes: usize,
    /// Connections that have stalled with a full buffer.
    pub connections: usize,
}

impl Room {
    /// The settings, with these connections unless somebody has chosen a `max.connections`.
    #[must_use]
    pub const fn applied_to(self, mut network: NetworkSettings) -> NetworkSettings {
        if network.max_connections == USUAL_CONNECTIONS {
            network.max_connections = self.connections;
        }
        network
    }
}

/// The sizes in bytes that the kernel is asked for, and doubles. With `None` it lets a buffer grow to some megabytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SocketBuffers {
    /// `socket.receive.buffer.bytes`.
    pub receive_bytes: Option<usize>,
    /// `socket.send.buffer.bytes`.
    pub send_bytes: Option<usize>,
}

impl SocketBuffers {
    /// Buffers that grow are faster. But they count towards a memory limit, and the kernel can not take them back.
    fn of(settings: &Settings, has_memory_limit: bool) -> Self {
        let bytes = |key| {
            let asked = crate::parsed(settings, key).unwrap_or(USUAL_BUFFER_BYTES);
            let is_fixed = asked > 0 && (has_memory_limit || asked != USUAL_BUFFER_BYTES);
            usize::try_from(asked).ok().filter(|_| is_fixed)
        };
        Self {
            receive_bytes: bytes(RECEIVE_BUFFER),
            send_bytes: bytes(SEND_BUFFER),
        }
    }
}

/// The limits that the settings ask for.
///
/// # Errors
/// Larger requests or batches were asked for than can ever be taken.
pub(super) fn resolve(
    settings: &Settings,
    broker: &BrokerConfig,
    sizing: &Sizing,
) -> Result<Limits, ConfigFailure> {
    let mut failure = ConfigFailure::default();
    let asked = broker.network.socket_request_max_bytes;
    let memory = usize::try_from(broker.memory_bytes).unwrap_or(usize::MAX);
    let is_limited = settings.get(MEMORY).is_some() && asked > memory;
    if let Some(request) = settings.get(REQUEST)
        && is_limited
        && asked > USUAL_REQUEST_BYTES
    {
        failure.add(request.problem_with_value(&format!(
            "{asked} bytes do not fit into {MEMORY}={memory}: raise that, or lower this"
        )));
    }
    let most = if is_limited { memory } else { asked };
    if let Some(batch) = settings.get(BATCH)
        && let Ok(bytes) = batch.value.parse::<usize>()
        && bytes > most
    {
        failure.add(batch.problem_with_value(&format!(
            "a request has at most {most} bytes, and a batch comes in one: raise {REQUEST}, or lower this"
        )));
    }
    failure.unless_any(Limits {
        cores: sizing.cores,
        disk_threads: crate::parsed(settings, DISK_THREADS).unwrap_or(USUAL_DISK_THREADS),
        state_bytes: sizing.state_bytes,
        memory_bytes: broker.memory_bytes,
        max_request_bytes: most,
        journal_bytes: broker.journal_bytes,
        socket_buffers: SocketBuffers::of(settings, sizing.has_limit()),
        room: sizing.room(),
    })
}
