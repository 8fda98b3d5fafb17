//! The connections and bytes of each user, summed over the nodes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use chronik_client::{Client, ClientError, ClientResult, described, system};
use chronik_client_core::Target;
use chronik_model::{ErrorCode, NodeId};
use chronik_protocol::ApiKey;
use chronik_protocol::own::OwnRequest;
use chronik_protocol::own::traffic::{Field, TrafficRequest, TrafficResponse, UserTotals};
use serde::Serialize;

/// A node answers from memory. One that takes longer is left out.
const PATIENCE: Duration = Duration::from_secs(3);
const WHAT: &str = "show the traffic of users";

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

/// What one node has said, and when.
struct Reading {
    at: Instant,
    users: BTreeMap<String, UserTotals>,
}

/// All users, the busiest first, and the nodes that have not answered. Rates are measured over `span`, which this waits for.
///
/// # Errors
/// Those of [`Client::nodes`], and [`ClientError::Refused`] without Describe on the cluster.
pub fn measure(client: &mut Client, span: Duration) -> ClientResult<(Vec<UserTraffic>, Vec<i32>)> {
    let (mut first, mut silent) = (Vec::new(), Vec::new());
    for node in client.nodes()? {
        match read(client, node)? {
            Some(reading) => first.push((node, reading)),
            None => silent.push(node.0),
        }
    }
    system::sleep(span);
    let mut sums = BTreeMap::new();
    for (node, before) in first {
        match read(client, node)? {
            Some(after) => add(&mut sums, &before, after),
            None => silent.push(node.0),
        }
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

fn add(sums: &mut BTreeMap<String, UserTraffic>, before: &Reading, after: Reading) {
    let ms = (after.at.duration_since(before.at).as_millis()).max(1);
    let rate = |now: u64, then: u64| {
        u64::try_from(u128::from(now.saturating_sub(then)) * 1000 / ms).unwrap_or(0)
    };
    for (name, now) in after.users {
        let then = before.users.get(&name);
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

/// `None` if the node does not answer.
fn read(client: &mut Client, node: NodeId) -> ClientResult<Option<Reading>> {
    let all = match ask(client, node) {
        Ok(all) => all,
        Err(error @ ClientError::Unsupported { .. }) => return Err(error),
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
            return Err(error);
        }
        Err(_) => return Ok(None),
    };
    let (at, mut users) = (system::now(), BTreeMap::new());
    users.extend(all.into_iter().map(|it| (it.user.clone(), it)));
    Ok(Some(Reading { at, users }))
}

fn ask(client: &mut Client, node: NodeId) -> ClientResult<Vec<UserTotals>> {
    let body = OwnRequest::<{ ApiKey::Traffic.code() }>(TrafficRequest { node }.encode());
    let patience = PATIENCE.min(client.timeout());
    let answer = client.call_within(Target::Broker(node), &body, patience)?;
    let told =
        TrafficResponse::decode(&answer.0).map_err(|error| ClientError::cannot(WHAT, error))?;
    told.map_err(|code| ClientError::refused(WHAT, code.code(), None))
}
