//! Tells the audit log what a client has changed, by whichever request, and with or without an authorizer.
//!
//! A request is noted when it goes to the controller, a shard or the schema registry. Its answer says which of its changes
//! were made. A client that hangs up meanwhile stays noted, as its change is still made.

mod of_metadata;
mod of_partitions;

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_controller::{ControllerReply, ControllerRequest};
use chronik_coordinator::GroupRequest;
use chronik_messages::{Asker, Client, ClusterView, PartitionAnswer, ShardRequest, Ticket};
use chronik_model::{Mono, Now, TopicId, TopicPartition};
use chronik_protocol::own::registry::Call;

use crate::{Connection, Environment, FrontendOutput};

/// A consumer that assigns its partitions itself commits at least this often while it reads.
const COMMIT_GAP_MS: i64 = 60_000;

/// The changes that were asked for, and are not answered yet.
#[derive(Debug, Default)]
pub(crate) struct Changes(BTreeMap<Ticket, (Arc<Client>, Asked)>);

/// The group and the time of a connection's last commit without a membership, unless other requests for groups have followed.
pub(crate) type LastCommit = Option<Box<(String, Mono)>>;

#[derive(Debug)]
enum Asked {
    Controller(Box<ControllerRequest>),
    /// One for each result that the shard will give.
    Shard(Vec<Change>),
    Registry(Change),
}

/// One entry of the audit log.
#[derive(Debug)]
struct Change {
    /// Such as "quota set".
    deed: &'static str,
    object: String,
    /// The new one.
    value: Option<String>,
}

impl Changes {
    /// Takes note of a request to the controller.
    pub(crate) fn asked_controller(
        &mut self,
        ticket: Ticket,
        client: &Arc<Client>,
        request: &ControllerRequest,
    ) {
        let asked = Asked::Controller(Box::new(request.clone()));
        self.0.insert(ticket, (Arc::clone(client), asked));
    }

    /// Takes note of the requests to shards among these outputs of one request.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "only these outputs can change something"
    )]
    pub(crate) fn asked_shards(
        &mut self,
        now: Now,
        view: &ClusterView,
        connection: &mut Connection,
        outputs: &[FrontendOutput],
    ) {
        // Mirrors copy offsets all the time.
        if connection.client.principal.is_of_node() {
            return;
        }
        for output in outputs {
            let (asker, changes) = match output {
                FrontendOutput::Shard(_, ShardRequest::Group { asker, request, .. })
                    if !commits_again(now, &mut connection.last_commit, request) =>
                {
                    (asker, of_partitions::of_group(view, request))
                }
                FrontendOutput::Shard(
                    _,
                    ShardRequest::Partition {
                        asker,
                        partition,
                        op,
                    },
                ) => (
                    asker,
                    Vec::from_iter(of_partitions::of_op(view, *partition, op)),
                ),
                _ => continue,
            };
            if let (Asker::Request(ticket), false) = (asker, changes.is_empty()) {
                let client = Arc::clone(&connection.client);
                self.0.insert(*ticket, (client, Asked::Shard(changes)));
            }
        }
    }

    /// Takes note of a call of the schema registry.
    pub(crate) fn asked_registry(&mut self, ticket: Ticket, client: &Arc<Client>, call: &Call) {
        let deed = match (call.method.as_str(), call.path.contains("/subjects/")) {
            ("GET", _) => return,
            ("DELETE", true) => "schema deleted",
            ("POST", true) => "schema registered",
            _ => "schema registry changed",
        };
        let path = call.path.trim_end_matches('?');
        let change = Change::of(deed, format!("{} {path}", call.method));
        (self.0).insert(ticket, (Arc::clone(client), Asked::Registry(change)));
    }

    /// Makes an event for each change that the controller has made.
    pub(crate) fn controller_answered(
        &mut self,
        now: Now,
        env: &Environment,
        ticket: Ticket,
        reply: &ControllerReply,
    ) {
        if let Some((client, Asked::Controller(request))) = self.0.remove(&ticket) {
            let made = of_metadata::made(&env.view, &client, &request, reply);
            tell(now, env, &client, made);
        }
    }

    /// The same for a shard or the schema registry.
    pub(crate) fn partition_answered(
        &mut self,
        now: Now,
        env: &Environment,
        ticket: Ticket,
        answer: &PartitionAnswer,
    ) {
        let Some((client, asked)) = self.0.remove(&ticket) else {
            return;
        };
        let made = match (asked, answer) {
            (Asked::Shard(changes), _) => of_partitions::made(changes, answer),
            // It names a right only for a refusal, and if it has written something.
            (Asked::Registry(change), PartitionAnswer::Registry(told))
                if told.right.is_some() && told.answer.status < 400 =>
            {
                vec![change.to(String::from_utf8_lossy(&told.answer.body))]
            }
            (Asked::Registry(_) | Asked::Controller(_), _) => return,
        };
        tell(now, env, &client, made);
    }
}

impl Change {
    fn of(deed: &'static str, object: impl Into<String>) -> Self {
        Self {
            deed,
            object: object.into(),
            value: None,
        }
    }

    fn to(self, value: impl Into<String>) -> Self {
        let value = Some(value.into());
        Self { value, ..self }
    }
}

fn tell(now: Now, env: &Environment, client: &Client, made: Vec<Change>) {
    let context = env.context(now, client, None);
    for change in made {
        context.audit_change(change.deed, &change.object, change.value.as_deref());
    }
}

/// A reset of offsets is the same request as the commit of a consumer that assigns its partitions itself. But that consumer
/// commits again and again, and a tool first describes the group.
fn commits_again(now: Now, last: &mut LastCommit, request: &GroupRequest) -> bool {
    let Some(commit) = of_partitions::without_membership(request) else {
        last.take_if(|_| !matches!(request, GroupRequest::FetchOffsets(_)));
        return false;
    };
    if let Some((group, at)) = last.as_deref_mut()
        && *group == commit.group_id
    {
        return now.mono < std::mem::replace(at, now.mono).plus_ms(COMMIT_GAP_MS);
    }
    *last = Some(Box::new((commit.group_id.clone(), now.mono)));
    false
}

fn topic_name(view: &ClusterView, id: TopicId) -> String {
    let topic = view.image.topic(id);
    topic.map_or_else(|| id.to_string(), |it| it.name.to_string())
}

/// As `orders-3`.
fn partition_name(view: &ClusterView, partition: TopicPartition) -> String {
    let topic = topic_name(view, partition.topic_id);
    format!("{topic}-{}", partition.partition.0)
}
