//! `--ephemeral`: a server for one test, and the line of JSON that tells the test where it is.

pub(crate) mod scratch;

use std::io::{self, Write};
use std::process::{self, ExitCode};

use chronik_broker::{Program, Ready};
use chronik_settings::ServerFlags;
use serde_json::{Map, Value, json};

use crate::banner::Banner;
use scratch::Scratch;

/// Runs a standalone server in a directory that ends with it.
pub(crate) fn run(mut flags: ServerFlags, program: &Program) -> ExitCode {
    /// As for any data directory that can not be created.
    const CANNOT_CREATE: u8 = 73;
    match Scratch::create() {
        Ok(scratch) => {
            flags.data_dir = Some(scratch.path().to_owned());
            chronik_broker::run(&flags, program)
        }
        Err(error) => {
            chronik_runtime::complain(&error);
            ExitCode::from(CANNOT_CREATE)
        }
    }
}

/// The line of one server. Scripts read its keys, so none of them may go.
pub(crate) fn line_of_node(ready: &Ready<'_>, banner: &Banner<'_>) -> Value {
    let listeners = banner.listeners.iter();
    let listeners = listeners.map(|it| (it.name.clone(), json!(it.advertised.to_string())));
    let cluster = ready.config.cluster.as_ref();
    let [http, search, registry, rest, catalog] = banner.urls();
    json!({
        "bootstrap_servers": banner.listeners.first().map(|it| it.advertised.to_string()),
        "cluster_id": banner.cluster_id,
        "data_dir": banner.data_dir.to_string_lossy(),
        "pid": process::id(),
        "nodes": [{
            "node_id": banner.node_id.0,
            "pid": process::id(),
            "listeners": listeners.collect::<Map<_, _>>(),
            "controller": cluster.map(|it| it.advertised.to_string()),
            "http": http,
            "search": search,
            "registry": registry,
            "rest": rest,
            "catalog": catalog,
        }],
    })
}

/// The line of a cluster, from those of its nodes.
pub(crate) fn line_of_cluster(lines: &[Value], scratch: &Scratch) -> Value {
    let all = |key| lines.iter().map(move |line| &line[key]);
    let servers: Vec<&str> = all("bootstrap_servers").filter_map(Value::as_str).collect();
    json!({
        "bootstrap_servers": servers.join(","),
        "cluster_id": all("cluster_id").next(),
        "data_dir": scratch.path().to_string_lossy(),
        "pid": process::id(),
        "nodes": all("nodes").map(|it| &it[0]).collect::<Vec<_>>(),
    })
}

/// Nobody may be reading; the server runs all the same.
pub(crate) fn print(line: &Value) {
    drop(io::stdout().write_all(format!("{line}\n").as_bytes()));
}
