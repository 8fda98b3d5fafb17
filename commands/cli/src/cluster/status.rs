//! `cluster status`: prints the status, or answers one question about it with the exit status.

mod text;

use std::io::Write;
use std::time::{Duration, Instant};

use chronik_client::{
    BrokerAddress, ClientError, ClientResult, Connection, Login, ask_status, parse_duration, plain,
};
use chronik_status::{ClusterStatus, Question, Reason, Verdict};
use clap::Args;

use crate::args::GlobalArgs;
use crate::output::Output;

/// The time between two questions of a wait.
pub(super) const POLL: Duration = Duration::from_millis(200);
/// A wait tells a change at most this often.
const PROGRESS: Duration = Duration::from_secs(2);

/// Arguments of `cluster status`.
#[derive(Debug, Clone, Args)]
pub struct StatusArgs {
    /// Exit with 0 if this node may be stopped now, else with 3.
    #[arg(long, value_name = "NODE", group = "question")]
    pub safe_to_stop: Option<i32>,
    /// Exit with 0 if this node, or without one the whole cluster, is healthy, else with 3.
    #[arg(long, value_name = "NODE", group = "question")]
    pub healed: Option<Option<i32>>,
    /// Ask again until the answer is yes, for at most this long (30s, 10m).
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, requires = "question")]
    pub wait: Option<Duration>,
    /// Accept that partitions without a spare replica, or a quorum without a spare voter, are unavailable while the node is stopped.
    #[arg(long, requires = "safe_to_stop")]
    pub accept_downtime: bool,
    /// How many elections the text shows; JSON has the last 100.
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    pub elections: usize,
}

pub(crate) fn run(args: &StatusArgs, globals: &GlobalArgs, login: &Login) -> ClientResult<Output> {
    let mut nodes = Nodes {
        addresses: globals.brokers.clone(),
        login: login.clone(),
        timeout: globals.request_timeout(),
    };
    let healed = args.healed.map(Question::Healed);
    let Some(question) = args.safe_to_stop.map(Question::SafeToStop).or(healed) else {
        let status = nodes.status()?;
        return Ok(Output::new(&status, text::lines(&status, args.elections)));
    };
    let verdict = decide(&mut nodes, question, args)?;
    let sentence = sentence(question, &verdict);
    Ok(match verdict.ok {
        true => Output::new(verdict, vec![sentence]),
        false => Output::new(verdict, Vec::new()).failing(Some(ClientError::No(sentence))),
    })
}

/// Asks until the answer is yes, or the wait is over. Meanwhile standard error says what blocks.
fn decide(nodes: &mut Nodes, question: Question, args: &StatusArgs) -> ClientResult<Verdict> {
    let began = Instant::now();
    let mut told = Progress::default();
    loop {
        let mut progress = String::new();
        let verdict = nodes.status().and_then(|status| {
            progress = text::progress(&status);
            let blockers = &status
                .answer(question)
                .map_err(ClientError::Usage)?
                .blocked_by;
            let counts = |reason| !(args.accept_downtime && reason == Reason::NoSpare);
            Ok(Verdict::from_iter(
                blockers.iter().filter(|it| counts(it.reason)).cloned(),
            ))
        });
        let line = match &verdict {
            _ if args.wait.is_none_or(|wait| wait <= began.elapsed()) => return verdict,
            Err(ClientError::Usage(_) | ClientError::Login { .. }) => return verdict,
            Ok(it) if it.ok || needs_downtime(it) => return verdict,
            Ok(it) => format!("{it}{progress}"),
            Err(error) => error.to_string(),
        };
        told.tell(began.elapsed(), line);
        std::thread::sleep(POLL);
    }
}

/// What a wait has said on standard error.
#[derive(Debug, Default)]
pub(super) struct Progress {
    told: String,
    next_line: Duration,
}

impl Progress {
    /// Says what blocks, if that is news and the last line is old enough.
    pub(super) fn tell(&mut self, waited: Duration, line: String) {
        if line != self.told && self.next_line <= waited {
            drop(writeln!(std::io::stderr(), "waiting: {}", plain(&line)));
            (self.told, self.next_line) = (line, waited + PROGRESS);
        }
    }
}

/// The broker at this address has answered without a status.
pub(super) fn no_status(address: &BrokerAddress) -> ClientError {
    ClientError::Usage(format!(
        "{address} has no cluster status: it is another kind of broker, or an older Chronik. Use: topic describe"
    ))
}

/// Whether all that blocks is something that time does not change.
fn needs_downtime(verdict: &Verdict) -> bool {
    verdict
        .blocked_by
        .iter()
        .all(|it| it.reason == Reason::NoSpare)
}

fn sentence(question: Question, verdict: &Verdict) -> String {
    let (subject, state) = match question {
        Question::SafeToStop(id) => (format!("node {id}"), "safe to stop"),
        Question::Healed(Some(id)) => (format!("node {id}"), "healthy"),
        Question::Healed(None) => ("the cluster".to_owned(), "healthy"),
    };
    if verdict.ok {
        return format!("{subject} is {state}");
    }
    let advice = needs_downtime(verdict).then_some(". Add nodes or replicas, or --accept-downtime");
    let why = verdict.to_string();
    format!(
        "{subject} is not {state}: {}{}",
        plain(&why),
        advice.unwrap_or_default()
    )
}

/// The bootstrap addresses, the one that answered last in front.
#[derive(Debug)]
struct Nodes {
    addresses: Vec<BrokerAddress>,
    login: Login,
    timeout: Duration,
}

impl Nodes {
    /// The first status that is current, or else any: a node that is cut off knows least.
    fn status(&mut self) -> ClientResult<ClusterStatus> {
        let timeout = self.timeout / u32::try_from(self.addresses.len()).unwrap_or(1).clamp(1, 3);
        let (mut doubtful, mut reasons) = (None, Vec::new());
        for address in self.addresses.clone() {
            let connection = Connection::open(&address, &self.login, timeout);
            match connection.and_then(|mut it| ask_status(&mut it, &address, timeout)) {
                Ok(Some(status)) if status.current.ok => return Ok(status),
                Ok(Some(status)) => doubtful = Some(status),
                Ok(None) => return Err(no_status(&address)),
                Err(ClientError::Connect { reason, .. }) => reasons.push(reason),
                Err(error) if self.addresses.len() == 1 => return Err(error),
                Err(error) => reasons.push(error.to_string()),
            }
            self.addresses.rotate_left(1);
        }
        doubtful.ok_or_else(|| ClientError::unreachable(&self.addresses, reasons))
    }
}
