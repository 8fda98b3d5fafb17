//! The connections and bytes of each user, summed over the nodes.

pub mod racks;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use chronik_client::{Client, ClientError, ClientResult, described, system};
use chronik_client_core::Target;
use chronik_model::{ErrorCode, NodeId};
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::traffic::{Field, Rows, Subject, TrafficRequest, UserTotals};
use chronik_status::NodeState;
use serde::Serialize;

/// A node answers from memory. One that takes longer is left out.
const PATIENCE: Duration = Duration::from_secs(3);
const WHAT: &str = "show the traffic";

described! {
    /// What one user sends and receives, in bytes of requests and replies.
    #[derive(Debug, Default, Serialize)]
    pub struct UserTraffic {
        /// Its name. Null for the sum of a team, and for the users that a node no longer tells apart.
        pub user: Option<String>,
        /// Its team, if it has one.
        pub team: Option<String>,
        /// Its open connections.
        pub connections: u64,
        /// What it sends now.
        pub bytes_in_per_second: u64,
        /// What it receives now.
        pub bytes_out_per_second: u64,
        /// What it has sent since the nodes started.
        pub bytes_in: u64,
        /// What it has received since then.
        pub bytes_out: u64,
    }
}

/// The node that is asked, and the one that gets the request.
type Way = (NodeId, NodeId);

/// What one node has said, and when.
struct Reading<T> {
    way: Way,
    at: Instant,
    rows: Vec<T>,
}

/// What the nodes have said, and the ids of those that have not answered.
type Heard<T> = (Vec<T>, Vec<i32>);
/// Two readings of one node.
type Twice<T> = (Reading<T>, Reading<T>);

/// All users, the busiest first, and the nodes that have not answered. Rates are measured over `span`, which this waits for.
///
/// # Errors
/// Those of [`Client::nodes`], and [`ClientError::Refused`] without Describe on the cluster.
pub fn measure(client: &mut Client, span: Duration) -> ClientResult<(Vec<UserTraffic>, Vec<i32>)> {
    let (readings, silent) = read_twice::<UserTotals>(client, Subject::Users, span)?;
    let mut sums = BTreeMap::new();
    for (before, after) in readings {
        add(&mut sums, &before, after);
    }
    Ok((busiest_first(sums), silent))
}

/// The sums of each team's users, the busiest first. They have no `user`.
#[must_use]
pub fn by_team(users: &[UserTraffic]) -> Vec<UserTraffic> {
    let mut sums = BTreeMap::<_, UserTraffic>::new();
    for user in users.iter().filter(|it| it.team.is_some()) {
        let sum = sums.entry(&user.team).or_default();
        sum.team.clone_from(&user.team);
        sum.connections += user.connections;
        sum.bytes_in_per_second += user.bytes_in_per_second;
        sum.bytes_out_per_second += user.bytes_out_per_second;
        sum.bytes_in += user.bytes_in;
        sum.bytes_out += user.bytes_out;
    }
    busiest_first(sums)
}

fn busiest_first<K>(sums: BTreeMap<K, UserTraffic>) -> Vec<UserTraffic> {
    let mut all = Vec::from_iter(sums.into_values());
    all.sort_by_key(|it| {
        let rate = it.bytes_in_per_second + it.bytes_out_per_second;
        std::cmp::Reverse((rate, it.bytes_in + it.bytes_out))
    });
    all
}

fn add(
    sums: &mut BTreeMap<String, UserTraffic>,
    before: &Reading<UserTotals>,
    after: Reading<UserTotals>,
) {
    let ms = (after.at.duration_since(before.at).as_millis()).max(1);
    let rate = |now: u64, then: u64| {
        u64::try_from(u128::from(now.saturating_sub(then)) * 1000 / ms).unwrap_or(0)
    };
    let mut earlier = BTreeMap::new();
    earlier.extend(before.rows.iter().map(|it| (it.user.as_str(), it)));
    let mut later = BTreeMap::new();
    later.extend(after.rows.into_iter().map(|it| (it.user.clone(), it)));
    for (name, now) in later {
        let then = earlier.get(name.as_str());
        let sum = sums.entry(name).or_default();
        sum.connections += now.connections;
        sum.bytes_in += now.bytes_in;
        sum.bytes_out += now.bytes_out;
        // The row without a name gets all bytes of a user at once, when that user leaves.
        if !now.user.is_empty() {
            sum.bytes_in_per_second += rate(now.bytes_in, then.map_or(0, |it| it.bytes_in));
            sum.bytes_out_per_second += rate(now.bytes_out, then.map_or(0, |it| it.bytes_out));
            sum.user = Some(now.user);
            sum.team = sum
                .team
                .take()
                .or_else(|| Some(now.team).filter(|it| !it.is_empty()));
        }
    }
}

/// Asks each node before and after `span`.
fn read_twice<T>(
    client: &mut Client,
    subject: Subject,
    span: Duration,
) -> ClientResult<Heard<Twice<T>>>
where
    Rows<T>: Field,
{
    let (first, mut silent) = read_all::<T>(client, subject)?;
    system::sleep(span);
    let mut pairs = Vec::new();
    for before in first {
        match read::<T>(client, before.way, subject)? {
            Some(after) => pairs.push((before, after)),
            None => silent.push(before.way.0.0),
        }
    }
    Ok((pairs, silent))
}

fn read_all<T>(client: &mut Client, subject: Subject) -> ClientResult<Heard<Reading<T>>>
where
    Rows<T>: Field,
{
    let (mut readings, mut silent) = (Vec::new(), Vec::new());
    for way @ (node, _) in ways(client)? {
        match read::<T>(client, way, subject)? {
            Some(reading) => readings.push(reading),
            None => silent.push(node.0),
        }
    }
    Ok((readings, silent))
}

/// A forwarding listener shows only its own node, and passes requests on. The status names the others.
fn ways(client: &mut Client) -> ClientResult<Vec<Way>> {
    let shown = client.nodes()?;
    let mut ways = Vec::from_iter(shown.iter().map(|it| (*it, *it)));
    if let [only] = shown[..] {
        let nodes = client.status()?.into_iter().flat_map(|it| it.nodes);
        let live = nodes.filter(|it| it.epoch.is_some() && it.state != NodeState::Fenced);
        ways.extend(
            live.map(|it| (NodeId(it.id), only))
                .filter(|it| it.0 != only),
        );
    }
    Ok(ways)
}

/// `None` if the node does not answer.
fn read<T>(client: &mut Client, way: Way, subject: Subject) -> ClientResult<Option<Reading<T>>>
where
    Rows<T>: Field,
{
    let (node, receiver) = way;
    let request = TrafficRequest { node, subject }.encode();
    let body = OwnRequest::<{ ApiKey::Traffic.code() }>(request);
    let patience = PATIENCE.min(client.timeout());
    let answer = client.call_within(Target::Broker(receiver), &body, patience);
    let told = answer.and_then(|answer| {
        let told =
            Rows::<T>::decode(&answer.0).map_err(|error| ClientError::cannot(WHAT, error))?;
        told.map_err(|code| ClientError::refused(WHAT, code.code(), None))
    });
    let at = system::now();
    match told {
        Ok(rows) => Ok(Some(Reading { way, at, rows })),
        Err(error @ ClientError::Unsupported { .. }) => Err(error),
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Err(error),
        Err(_) => Ok(None),
    }
}
