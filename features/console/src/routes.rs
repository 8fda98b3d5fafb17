//! The one table of the API.

use chronik_client::shape::Field;
use chronik_client::shape::Shape::Flag;
use chronik_http::{Need, Problem};
use serde_json::Value;

use crate::api::{
    acls, clients, cluster, groups, queues, quotas, records, settings, subjects, topics,
    transactions, users, whole,
};
use crate::call::Call;

pub(crate) const ROUTES: &[Route] = &[
    cluster::SESSION,
    cluster::STATUS,
    cluster::ACTIVITY,
    cluster::FINDINGS,
    topics::LIST,
    topics::CREATE,
    topics::DESCRIBE,
    topics::DELETE,
    topics::PARTITIONS,
    topics::ADD_PARTITIONS,
    groups::OF_TOPIC,
    settings::GET,
    settings::CHANGE,
    records::WRITE,
    records::SEARCH,
    records::TAIL,
    whole::GET,
    whole::RESEND,
    subjects::LIST,
    subjects::SET_DEFAULT,
    subjects::DESCRIBE,
    subjects::DELETE,
    subjects::SET_LEVEL,
    subjects::GET,
    subjects::DIFF,
    subjects::CHECK,
    subjects::CREATE,
    subjects::FIND,
    groups::LIST,
    groups::DESCRIBE,
    groups::DELETE,
    groups::RESET,
    queues::WAITING,
    queues::DEAD_LETTERS,
    queues::CANCEL,
    queues::RUN_NOW,
    queues::REDRIVE,
    transactions::LIST,
    clients::LIST,
    clients::DESCRIBE,
    clients::TRAFFIC,
    settings::OF_NODE,
    settings::HISTORY,
    settings::REVERT,
    users::LIST,
    users::CREATE,
    users::SET_PASSWORD,
    users::DELETE,
    acls::LIST,
    acls::CREATE,
    acls::DELETE,
    quotas::LIST,
    quotas::CHANGE,
];

pub(crate) const DRY_RUN: &[Field] = fields! {
    may "dry_run": Flag, "Change nothing, and say what would happen.";
};

pub(crate) const YES: &[Field] = fields! {
    may "yes": Flag, "Make the change even if records are lost by it. Without this the status is then 409.";
};

pub(crate) type Handler = fn(&mut Call<'_>) -> Result<Value, Problem>;

/// One method of one path.
#[derive(Debug)]
pub(crate) struct Route {
    /// For generated clients.
    pub(crate) id: &'static str,
    pub(crate) method: &'static str,
    /// `{name}` stands for one part.
    pub(crate) path: &'static str,
    pub(crate) about: &'static str,
    pub(crate) need: Need,
    pub(crate) query: &'static [&'static [Field]],
    pub(crate) body: &'static [Field],
    pub(crate) answer: &'static [&'static [Field]],
    /// `None` for a route that the port serves to everybody, as it serves the probes.
    pub(crate) handler: Option<Handler>,
}

impl Route {
    pub(crate) fn takes_body(&self) -> bool {
        matches!(self.method, "POST" | "PATCH")
    }

    /// The names in its path.
    pub(crate) fn names(&self) -> impl Iterator<Item = &'static str> {
        let parts = self.path.split('/');
        parts.filter_map(|it| it.strip_prefix('{')?.strip_suffix('}'))
    }

    /// Who may use it.
    pub(crate) const fn access(&self) -> &'static str {
        match (self.handler, self.need) {
            (None, _) => "Needs no authentication.",
            (_, Need::Look) => "Needs authentication where Kafka clients do.",
            (_, Need::Read) => {
                "Gives records or checks a schema: needs authentication, except on localhost."
            }
            (_, Need::Change) => "A change: needs authentication, except on localhost.",
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_get_changes_nothing_and_no_input_hides_another() {
        for route in ROUTES {
            assert_eq!(
                route.method == "GET",
                route.need == Need::Look,
                "{}",
                route.id
            );
            let fields = [route.query.concat(), route.body.to_vec()].concat();
            let names: Vec<_> = route
                .names()
                .chain(fields.iter().map(|it| it.name))
                .collect();
            assert_eq!(
                names.iter().collect::<BTreeSet<_>>().len(),
                names.len(),
                "{}",
                route.id
            );
        }
        let ids: BTreeSet<_> = ROUTES.iter().map(|it| it.id).collect();
        assert_eq!(ids.len(), ROUTES.len());
    }
}
