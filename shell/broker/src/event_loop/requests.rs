//! A line of the log for each request, at level debug only.

use chronik_node::{ApiKey, ConnectionId};
use chronik_runtime::log;
use tracing::level_filters::LevelFilter;

/// Costs one comparison while no logger is at level debug.
#[inline]
pub(super) fn trace(connection: ConnectionId, frame: &[u8]) {
    if LevelFilter::current() >= LevelFilter::DEBUG {
        write_line(connection, frame);
    }
}

/// The header only: the body may hold records or passwords.
#[cold]
fn write_line(connection: ConnectionId, frame: &[u8]) {
    if let Some(&[k0, k1, v0, v1, ref correlation @ ..]) = frame.first_chunk::<8>() {
        log!(
            DEBUG,
            api = ApiKey::from_i16(i16::from_be_bytes([k0, k1])).map(ApiKey::name),
            version = i16::from_be_bytes([v0, v1]),
            correlation_id = i32::from_be_bytes(*correlation),
            bytes = frame.len(),
            ?connection,
            "request"
        );
    }
}
