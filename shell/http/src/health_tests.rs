//! Requests over a loopback connection.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};

use chronik_metrics::{
    GroupSample, GroupStats, JournalCounters, MetricsView, PartitionSample, PartitionStats, Reach,
    Sources, StoreSample,
};
use chronik_model::{Mono, Now};
use chronik_settings::{HostPort, Place};
use chronik_status::{Layout, Report, Survey};

use super::*;
use crate::{Guard, Port};

struct Nothing;

impl PartitionStats for Nothing {
    fn partitions(&self) -> Vec<PartitionSample> {
        Vec::new()
    }
}

impl GroupStats for Nothing {
    fn groups(&self, _reach: Reach) -> Vec<GroupSample> {
        Vec::new()
    }
}

/// A single server.
#[derive(Debug)]
struct Alone {
    serves: bool,
}

impl Statuses for Alone {
    fn send(&self, want: Want, answer: oneshot::Sender<Arc<ClusterStatus>>) {
        let (mut layout, mut report) = (Layout::default(), Report::default());
        layout.voters.push(1);
        layout.nodes.entry(1).or_default().epoch = Some(2);
        (report.epoch, report.serves) = (Some(2), self.serves);
        (report.raft.leader, report.raft.decides) = (Some(1), true);
        let mut survey = Survey::new(1, 0);
        survey.begin(Now::default(), want, vec![()], report);
        let (_, status) = survey.finish(Now::default(), &layout).remove(0);
        answer.send(Arc::new(status)).unwrap();
    }

    fn removal(&self) -> Option<&str> {
        None
    }

    fn detail(&self, status: &ClusterStatus) -> Value {
        json!({ "node_id": status.answered_by })
    }

    fn offline_partitions(&self, _status: &ClusterStatus) -> Vec<String> {
        Vec::new()
    }
}

fn server(statuses: Alone) -> SocketAddr {
    serve(statuses, 0).unwrap()
}

fn serve(statuses: Alone, number: u16) -> io::Result<SocketAddr> {
    let sources = Sources {
        loops: Vec::new(),
        listeners: Vec::new(),
        journal: Arc::new(JournalCounters::default()),
        partitions: Arc::new(Nothing),
        groups: Arc::new(Nothing),
        store: Arc::new(StoreSample::default),
        clock: Arc::new(|| Mono(0)),
    };
    let metrics = Metrics::new(
        sources,
        MetricsView {
            kafka_names: true,
            partitions: true,
        },
    );
    let port = Port {
        name: "metrics",
        thread: "http",
        place: Place::Metrics,
        address: None,
        is_early: true,
        guard: Guard::default(),
        services: vec![Arc::new(Health {
            metrics,
            statuses: Arc::new(statuses),
            monitors: None,
            more_index: "",
        })],
    };
    port.open(&HostPort::new("127.0.0.1", number), None)
}

/// Status line, headers and body of one answer.
fn ask(address: SocketAddr, method: &str, path: &str) -> String {
    ask_with(address, &format!("{method} {path}"), "")
}

fn ask_with(address: SocketAddr, request: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(
        stream,
        "{request} HTTP/1.1\r\nhost: a\r\n{headers}connection: close\r\n\r\n"
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

#[test]
fn states_are_told_apart() {
    let ready = server(Alone { serves: true });
    let starting = server(Alone { serves: false });
    let check = |address, method: &str, path: &str, status: &str, part: &str| {
        let answer = ask(address, method, path);
        assert!(
            answer.starts_with(&format!("HTTP/1.1 {status}")),
            "{path}: {answer}"
        );
        assert!(answer.contains(part), "{path}: {answer}");
    };
    check(ready, "GET", "/livez", "200", r#""status":"ok""#);
    check(ready, "GET", "/readyz", "200", r#""reasons":[]"#);
    check(ready, "GET", "/readyz?caught_up", "200", "[]");
    check(starting, "GET", "/readyz?caught_up", "503", "let in");
    check(ready, "GET", "/healthz", "200", r#""node_id":1"#);
    check(ready, "GET", "/metrics", "200", "chronik_connections 0\n");
    check(ready, "GET", "/", "200", "/readyz");
    check(ready, "HEAD", "/livez", "200", "application/json");
    check(ready, "POST", "/livez", "405", "");
    check(ready, "GET", "/nothing", "404", "");
    check(starting, "GET", "/livez", "200", r#""status":"ok""#);
    check(
        starting,
        "GET",
        "/readyz",
        "503",
        r#""reasons":["clients are about to be let in"]"#,
    );
    check(starting, "GET", "/healthz", "503", "let in");
    for (query, status, part) in [
        ("", "200", r#""answered_by":1"#),
        ("?healed", "200", r#""ok":true"#),
        ("?healed=all", "200", r#""ok":true"#),
        ("?safe_to_stop=1", "503", "no-spare"),
        ("?safe_to_stop=2", "404", "there are: 1"),
        ("?safe-to-stop=1", "400", "ask one of"),
    ] {
        check(
            ready,
            "GET",
            &format!("/v1/cluster/status{query}"),
            status,
            part,
        );
    }
}

#[test]
fn browsers_see_metrics_and_scrapers_get_the_form_they_name() {
    let server = server(Alone { serves: true });
    let check = |accept: &str, content_type: &str, is_open: bool| {
        let answer = ask_with(server, "GET /metrics", accept);
        let expected = format!("content-type: {content_type}\r\n");
        assert!(answer.contains(&expected), "{accept}: {answer}");
        assert_eq!(answer.ends_with("# EOF\n"), is_open, "{accept}");
    };
    let plain = "text/plain; version=0.0.4; charset=utf-8";
    check("", plain, false);
    check("accept: text/html,*/*;q=0.8\r\n", plain, false);
    check("accept: text/plain; version=0.0.4\r\n", plain, false);
    check(
        "accept: application/openmetrics-text;version=1.0.0;q=0.5,*/*;q=0.1\r\n",
        "application/openmetrics-text; version=1.0.0; charset=utf-8",
        true,
    );
}

#[test]
fn a_taken_port_is_an_error() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let served = serve(Alone { serves: true }, port);
    assert_eq!(
        served.map_err(|error| error.kind()),
        Err(io::ErrorKind::AddrInUse)
    );
}
