//! One node of RabbitMQ with its defaults, on the loopback device only.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use crate::node::free_port;
use crate::process::{Process, command, split};

const READY_DEADLINE: Duration = Duration::from_secs(120);

/// Dropped, it is killed.
#[derive(Debug)]
pub(super) struct RabbitMq {
    address: SocketAddr,
    node: Process,
    /// Erlang's port mapper. A node that finds none starts one that outlives it, so it is killed last.
    _epmd: Process,
}

impl RabbitMq {
    /// Starts the one that is installed at `prefix`, with all its files in `folder`, and waits until it listens.
    pub(super) fn start(prefix: &Path, folder: &Path) -> Result<Self, String> {
        fs::create_dir_all(folder).map_err(crate::at(folder))?;
        let (port, epmd_port, dist_port) = (free_port()?, free_port()?, free_port()?);
        let log = folder.join("server.log");
        let line = format!("-address 127.0.0.1 -port {epmd_port}");
        let mut epmd = Process::spawn(&command(&prefix.join("bin/epmd"), &line), folder, &log)?;
        wait_for_port(&mut epmd, epmd_port)?;

        let config = format!("listeners.tcp.1 = 127.0.0.1:{port}\n");
        crate::write(&folder.join("rabbitmq.conf"), &config)?;
        let path = std::env::var("PATH").unwrap_or_default();
        let (bin, here) = (prefix.join("bin"), folder.display());
        // With RABBITMQ_ALLOW_INPUT the script becomes the node, so that a kill and the counters of CPU reach it.
        let line = [
            split(&format!(
                "env RABBITMQ_ALLOW_INPUT=1 RABBITMQ_NODENAME=race@localhost RABBITMQ_DIST_PORT={dist_port} \
                 RABBITMQ_LOGS=- ERL_EPMD_ADDRESS=127.0.0.1 ERL_EPMD_PORT={epmd_port}"
            )),
            vec![
                "ERL_AFLAGS=-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}"
                    .to_owned(),
                format!("PATH={}:{path}", bin.display()),
                format!("HOME={here}"),
                format!("RABBITMQ_CONFIG_FILE={here}/rabbitmq.conf"),
                format!("RABBITMQ_ENABLED_PLUGINS_FILE={here}/plugins"),
                format!("RABBITMQ_MNESIA_BASE={here}/data"),
                format!("RABBITMQ_LOG_BASE={here}/log"),
            ],
            command(
                &prefix.join("lib/rabbitmq/sbin/rabbitmq-server"),
                "-noinput",
            ),
        ];
        let mut node = Process::spawn(&line.concat(), folder, &log)?;
        let address = wait_for_port(&mut node, port)?;
        Ok(Self {
            address,
            node,
            _epmd: epmd,
        })
    }

    pub(super) const fn address(&self) -> SocketAddr {
        self.address
    }

    pub(super) fn pid(&self) -> u32 {
        self.node.pid()
    }
}

fn wait_for_port(process: &mut Process, port: u16) -> Result<SocketAddr, String> {
    let (address, began) = (
        SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
        Instant::now(),
    );
    while TcpStream::connect(address).is_err() {
        process.check("RabbitMQ")?;
        if began.elapsed() > READY_DEADLINE {
            return Err(format!(
                "RabbitMQ does not listen; {}",
                process.last_words()
            ));
        }
        thread::sleep(Duration::from_millis(50));
    }
    Ok(address)
}
