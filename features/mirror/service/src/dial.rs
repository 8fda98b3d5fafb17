//! How a connection gets in: within the process, as a node at another node, or with a file of client properties at a source.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use chronik_client::{BrokerAddress, ClientError, Connection, Login};
use chronik_http::Node;
use chronik_mirror::document::Source;
use chronik_mirror::runtime::Peer;
use chronik_model::{NodeId, Principal};
use chronik_node::{Client, tunnel_listener};
use chronik_runtime::sync::lock;
use chronik_settings::ServerConfig;

/// Makes the connections of this node's mirrors.
#[derive(Debug)]
pub(crate) struct Dialler {
    pub(crate) node: Arc<dyn Node>,
    /// The listener for brokers: its index and its name.
    listener: (usize, String),
    config_dir: Option<PathBuf>,
    /// With the time when their file was read.
    logins: Mutex<BTreeMap<Arc<Source>, (Login, Instant)>>,
}

impl Dialler {
    /// `None` on a node without listeners.
    pub(crate) fn new(node: &Arc<dyn Node>, config: &ServerConfig) -> Option<Self> {
        let mut names = config.listeners.iter().map(|it| it.name.as_str());
        let name = tunnel_listener(names.clone(), &config.static_broker);
        Some(Self {
            node: Arc::clone(node),
            listener: (names.position(|it| it == name)?, name.to_owned()),
            config_dir: config.mirror_config_dir.clone(),
            logins: Mutex::default(),
        })
    }

    /// A connection that is logged in, or the reason for the operator.
    pub(crate) fn connect(&self, peer: &Peer) -> Result<Connection, String> {
        let (address, login) = match peer {
            Peer::Here(id) if *id == self.node.id() => self.inside(),
            Peer::Here(id) => (self.address(*id)?, self.node.login()),
            Peer::Source { address, source } => {
                let parsed = address.parse().map_err(|why| format!("{peer}: {why}"))?;
                (parsed, self.login(source)?)
            }
        };
        Connection::open(&address, &login.named(CLIENT_ID), TIMEOUT).map_err(|error| {
            if let (Peer::Source { source, .. }, ClientError::Login { .. }) = (peer, &error) {
                lock(&self.logins).remove(source);
            }
            reason(peer, &error)
        })
    }

    fn inside(&self) -> (BrokerAddress, Login) {
        let client = Client {
            principal: Principal::MIRROR,
            ..Client::anonymous(self.listener.0, CLIENT_ID)
        };
        let (node, host) = (Arc::clone(&self.node), "this-node".to_owned());
        let login = Login::default().through(move || node.connect(client.clone()));
        (BrokerAddress { host, port: 0 }, login)
    }

    fn address(&self, id: NodeId) -> Result<BrokerAddress, String> {
        let (view, name) = (self.node.view(), &self.listener.1);
        let broker = view.as_ref().and_then(|view| view.image.broker(id));
        let mut endpoints = broker.into_iter().flat_map(|it| &it.endpoints);
        let found = endpoints.find(|it| it.listener.eq_ignore_ascii_case(name));
        let found = found.ok_or_else(|| format!("node {} has no listener {name}", id.0))?;
        Ok(BrokerAddress {
            host: found.host.clone(),
            port: found.port,
        })
    }

    /// The file is read again now and then, so a new password or certificate needs no restart. Whoever creates a mirror chooses
    /// the file and the addresses, so the file must agree to them.
    fn login(&self, source: &Arc<Source>) -> Result<Login, String> {
        let Some(name) = &source.config else {
            return Ok(Login::default());
        };
        lock(&self.logins).retain(|_, (_, read)| read.elapsed() < LOGIN_KEPT);
        if let Some((login, _)) = lock(&self.logins).get(source) {
            return Ok(login.clone());
        }
        let node = self.node.id().0;
        let directory = self.config_dir.as_ref().ok_or_else(|| {
            format!("node {node} can not read {name}: set chronik.mirror.config.dir to the directory of that file, and restart the node")
        })?;
        if !Source::is_config_name(name) {
            return Err(format!(
                "{name:?} is not the name of a file in chronik.mirror.config.dir"
            ));
        }
        let path = directory.join(name);
        let login = Login::for_servers(&path, &source.bootstrap)
            .map_err(|why| format!("node {node} can not use {}: {why}", path.display()))?;
        lock(&self.logins).insert(Arc::clone(source), (login.clone(), Instant::now()));
        Ok(login)
    }
}

/// An error of the client, without its advice for a command line.
pub(crate) fn reason(peer: &Peer, error: &ClientError) -> String {
    let text = if let ClientError::Connect { reason, .. } = error {
        format!("cannot connect to {peer}: {reason}")
    } else if let ClientError::Lost { api, reason, .. } = error {
        format!("lost the connection to {peer} during {api}: {reason}")
    } else if let ClientError::TimedOut { api, seconds, .. } = error {
        format!("{peer} has not answered {api} within {seconds} s")
    } else {
        error.to_string()
    };
    text.replace("--command-config", "--from-config")
}

const CLIENT_ID: &str = "chronik-mirror";
/// For each of the connection, the versions and the login.
const TIMEOUT: Duration = Duration::from_secs(5);
const LOGIN_KEPT: Duration = Duration::from_secs(60);
