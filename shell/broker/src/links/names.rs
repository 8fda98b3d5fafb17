//! Names of other nodes, which are looked up where nobody waits: the system may take seconds for one.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::thread;

use chronik_node::{LinkId, PeerAddress};

use super::{LinksHandle, LinksMessage};

/// Lookups that are under way, each on a thread of its own. A name has one at a time, however many connections want it,
/// so that there are no more threads than nodes.
#[derive(Debug)]
pub(super) struct Names {
    answers: Arc<LinksHandle>,
    wanted: BTreeMap<String, Vec<(LinkId, u16)>>,
}

impl Names {
    /// What is found comes as [`LinksMessage::Found`].
    pub(super) const fn new(answers: Arc<LinksHandle>) -> Self {
        Self {
            answers,
            wanted: BTreeMap::new(),
        }
    }

    /// Looks a host up, unless it is an address itself.
    pub(super) fn look_up(&mut self, id: LinkId, address: &PeerAddress) -> Option<SocketAddr> {
        if let Ok(ip) = address.host.parse::<IpAddr>() {
            return Some((ip, address.port).into());
        }
        let wanted = self.wanted.entry(address.host.clone()).or_default();
        wanted.push((id, address.port));
        if wanted.len() == 1 {
            self.begin(address.host.clone());
        }
        None
    }

    fn begin(&self, host: String) {
        let answers = Arc::clone(&self.answers);
        let name = host.clone();
        let look_up = move || {
            let found = addresses(&host);
            answers.inbox.send([LinksMessage::Found(host, found)]);
        };
        if let Err(error) = thread::Builder::new()
            .name("name".to_owned())
            .spawn(look_up)
        {
            self.answers
                .inbox
                .send([LinksMessage::Found(name, Err(error))]);
        }
    }

    /// Connections that want a name which has been looked up, with their ports.
    pub(super) fn end(&mut self, host: &str) -> Vec<(LinkId, u16)> {
        self.wanted.remove(host).unwrap_or_default()
    }
}

/// The addresses of a host, IPv4 first. This may block for seconds.
pub(crate) fn addresses(host: &str) -> io::Result<Vec<IpAddr>> {
    let found = (host, 0).to_socket_addrs().map_err(|error| {
        io::Error::other(format!(
            "{error}: correct the name in [[peers]] or controller.quorum.voters, or make it resolve"
        ))
    })?;
    let mut found: Vec<IpAddr> = found.map(|address| address.ip()).collect();
    found.sort_by_key(IpAddr::is_ipv6);
    if found.is_empty() {
        return Err(io::Error::other("the name has no address"));
    }
    Ok(found)
}
