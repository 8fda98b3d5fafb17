//! A node that was removed from its cluster and does not exit (`chronik.removed.exit.enable=false`).
//!
//! It stops as ever, and then its process stays. The port for health goes on answering, so no supervisor starts it again.

use std::net::SocketAddr;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use chronik_runtime::waiting::{Notice, removed};
use chronik_settings::ServerConfig;

use super::listeners::Sockets;
use super::service;
use crate::hub::HubEvent;

/// Commands on this machine wait this long for their answer, at most.
const LOOK_AGAIN: Duration = Duration::from_millis(200);

/// What a node needs to stay after its removal.
#[derive(Debug)]
pub(super) struct Retirement {
    /// What happened and what to do, for the log, probes and commands.
    pub(super) line: String,
    /// Where clients are refused from then on.
    addresses: Vec<SocketAddr>,
}

impl Retirement {
    /// `None` for a node that exits.
    pub(super) fn of(config: &ServerConfig, node_id: i32, sockets: &Sockets) -> Option<Self> {
        let (removed, directory) = (removed(node_id), config.data_dir.display());
        let addresses = sockets.listeners.iter().map(|it| it.1.local_addr());
        (!config.exits_when_removed).then(|| Self {
            line: format!(
                "{removed}, and serves nothing. Stop it, or to add it again, start it with an empty data directory in place of {directory}"
            ),
            addresses: addresses.flatten().collect(),
        })
    }

    /// Returns when somebody asks for a stop.
    pub(super) fn stay(&self, events: &Receiver<HubEvent>) {
        service::notify(service::REMOVED);
        let notice = Notice::post(self.addresses.iter().copied());
        while !matches!(events.recv_timeout(LOOK_AGAIN), Ok(HubEvent::Stop)) {
            notice.tell(|| self.line.clone());
        }
    }
}
