//! What clients keep in the memory of a node, and what `doctor` and the log say of it.

use chronik_model::usage::{STATE_LIMIT_KEY, StateKind, StateUsage};
use serde::{Deserialize, Serialize};

use crate::doctor::{Finding, FindingLevel};
use crate::status::{ClusterStatus, Node};

const CHECK: &str = "memory";
/// `doctor` names each kind of this size, even far from its limit.
const NOTABLE_BYTES: usize = 1 << 20;

/// One kind of state on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateReport {
    /// A [`StateKind::name`]. Later versions may have more.
    pub kind: String,
    /// How many there are.
    pub count: usize,
    /// About what they take.
    pub bytes: usize,
    /// `None` for a kind whose number is limited instead.
    pub limit_bytes: Option<usize>,
    /// The topic, address or pattern of ids with the most bytes, if one stands out.
    pub owner: Option<String>,
    /// The bytes of that.
    pub owner_bytes: usize,
    /// Set if only this owner is refused at the limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused_owner: Option<String>,
}

impl StateReport {
    /// The kinds of which there is something.
    #[must_use]
    pub fn all_of(usage: &StateUsage) -> Vec<Self> {
        let used = usage.iter().filter(|(_, it)| it.bytes > 0);
        let reports = used.map(|(kind, it)| Self {
            kind: kind.name().to_owned(),
            count: it.count,
            bytes: it.bytes,
            limit_bytes: it.limit_bytes,
            owner: it.largest_owner().map(|(name, _)| name.to_owned()),
            owner_bytes: it.largest_owner().map_or(0, |(_, bytes)| bytes),
            refused_owner: it.refused_owner.clone(),
        });
        reports.collect()
    }

    /// A warning from three quarters of the limit on, and a problem if clients are refused. `None` for an unknown kind.
    #[must_use]
    pub fn finding(&self, node: Node) -> Option<Finding> {
        let kind = StateKind::ALL
            .into_iter()
            .find(|it| it.name() == self.kind)?;
        let Words {
            owners,
            at_limit,
            remedy,
        } = Words::of(kind);
        let (count, what) = (self.count, self.kind.replace('_', " "));
        let limit = self
            .limit_bytes
            .map(|it| format!(" of {}", mib(it)))
            .unwrap_or_default();
        let mut message = format!(
            "node {node}: {count} {what} take {}{limit} MiB",
            mib(self.bytes)
        );
        let percent = self
            .owner_bytes
            .saturating_mul(100)
            .div_ceil(self.bytes.max(1));
        message.extend(
            self.owner
                .iter()
                .map(|it| format!(", {percent} % of that for {owners} {it:?}")),
        );
        let Some(limit) = self.limit_bytes.filter(|it| self.bytes >= it - it / 4) else {
            return Some(Finding::ok(CHECK, message));
        };
        let key = if kind == StateKind::Schemas {
            "chronik.memory.bytes"
        } else {
            STATE_LIMIT_KEY
        };
        let advice = format!("{remedy}. Or give the node more memory, or raise {key}.");
        let at_limit = match &self.refused_owner {
            Some(owner) => format!("{at_limit}, but only for {owners} {owner:?}"),
            None => at_limit.to_owned(),
        };
        // The controller refuses partitions by their number in the cluster.
        let refuses = kind != StateKind::Partitions;
        Some(if refuses && self.bytes >= limit {
            Finding::problem(CHECK, format!("{message}, so {at_limit}"), advice)
        } else {
            Finding::warning(
                CHECK,
                format!("{message}; at the limit, {at_limit}"),
                advice,
            )
        })
    }
}

/// Of each node, the kinds that are large or near their limits.
pub(crate) fn findings(status: &ClusterStatus) -> impl Iterator<Item = Finding> {
    status.nodes.iter().flat_map(|node| {
        let kinds = node.report.iter().flat_map(|it| &it.state);
        kinds.filter_map(|kind| {
            let finding = kind.finding(node.id)?;
            (finding.level != FindingLevel::Ok || kind.bytes >= NOTABLE_BYTES).then_some(finding)
        })
    })
}

/// The parts of a finding that differ by kind.
struct Words {
    owners: &'static str,
    at_limit: &'static str,
    remedy: &'static str,
}

impl Words {
    const fn of(kind: StateKind) -> Self {
        let (owners, at_limit, remedy) = match kind {
            StateKind::Producers => (
                "topic",
                "new producers are refused with NOT_ENOUGH_REPLICAS until others expire",
                "Have the program reuse its producers, or lower producer.id.expiration.ms",
            ),
            StateKind::TransactionalIds => (
                "ids like",
                "new ids are refused with POLICY_VIOLATION",
                "Have the program reuse its ids, as Flink does with the naming strategy POOLING, or lower transactional.id.expiration.ms",
            ),
            StateKind::Groups | StateKind::Offsets => (
                "groups like",
                "new groups are refused with POLICY_VIOLATION",
                "Have the program reuse its group.id, delete unused groups, or lower offsets.retention.minutes",
            ),
            StateKind::Members => (
                "groups like",
                "new members are refused with POLICY_VIOLATION",
                "Have the program close its consumers, or lower its session.timeout.ms",
            ),
            StateKind::Partitions => (
                "topics like",
                "new partitions are refused with POLICY_VIOLATION",
                "Delete unused topics, or add nodes",
            ),
            StateKind::Sessions | StateKind::Connections => (
                "clients at",
                "new ones are refused",
                "Have the program close its clients",
            ),
            StateKind::Schemas => (
                "subjects like",
                "new versions are refused",
                "Delete unused subjects permanently",
            ),
        };
        Self {
            owners,
            at_limit,
            remedy,
        }
    }
}

fn mib(bytes: usize) -> String {
    format!("{}.{}", bytes >> 20, (bytes % (1 << 20) * 10) >> 20)
}
