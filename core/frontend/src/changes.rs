//! Tells the audit log what a client has changed, by whichever request, and with or without an authorizer.
//!
//! A request is noted when it goes to the controller, a shard or the schema registry. Its answer says which of its changes
//! were made, or leaves that open. A client that hangs up meanwhile stays noted, as its change is still made.

mod of_metadata;
mod of_partitions;

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_controller::{ControllerReply, ControllerRequest};
use chronik_coordinator::GroupRequest;
use chronik_messages::{
    Asker, Client, ClusterView, ConnectionId, PartitionAnswer, ShardRequest, Ticket,
};
use chronik_model::{Mono, Now, TopicId, TopicPartition};
use chronik_protocol::own::registry::Call;
use chronik_security::audit::AuditKind;

use crate::{Environment, FrontendOutput};

/// A consumer that assigns its partitions itself commits at least this often while it reads.
const COMMIT_GAP_MS: i64 = 60_000;
/// So many of its commits have their entries at once.
const FIRST_COMMITS: u8 = 5;

/// The changes that the audit log has yet to hear of.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    asked: BTreeMap<Ticket, (Arc<Client>, Asked)>,
    commits: BTreeMap<ConnectionId, Commits>,
}

#[derive(Debug)]
enum Asked {
    /// With [`of_metadata::by_result`].
    Controller(Box<ControllerRequest>, Vec<Vec<Change>>),
    Shard {
        /// One for each result that the shard will give.
        changes: Vec<Change>,
        /// The group, if they are a commit.
        commit: Option<String>,
        /// Any other node refuses them without trying.
        is_leader: bool,
    },
    Registry(Change),
}

/// A connection's commits for one group without a membership. A reset of offsets is the same request as the commit of a
/// consumer that assigns its partitions itself, which would flood the log. So of offsets that keep rising, only the first
/// ones and the last have entries.
#[derive(Debug)]
struct Commits {
    client: Arc<Client>,
    group: String,
    /// A later commit begins anew.
    until: Mono,
    /// By the object of their entries.
    partitions: BTreeMap<String, Progress>,
}

#[derive(Debug, Default)]
struct Progress {
    commits: u8,
    offset: Option<i64>,
    /// The last commit, if it has no entry yet.
    unwritten: Option<Change>,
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
        view: &ClusterView,
        ticket: Ticket,
        client: &Arc<Client>,
        request: &ControllerRequest,
    ) {
        // Mirrors and table writers keep their progress in the metadata.
        let changes =
            (!client.principal.is_of_node()).then(|| of_metadata::by_result(view, request));
        let asked = Asked::Controller(Box::new(request.clone()), changes.unwrap_or_default());
        self.asked.insert(ticket, (Arc::clone(client), asked));
    }

    /// Takes note of the requests to shards among these outputs of one request.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "only these outputs can change something"
    )]
    pub(crate) fn asked_shards(
        &mut self,
        now: Now,
        env: &Environment,
        client: &Arc<Client>,
        outputs: &[FrontendOutput],
    ) {
        // Mirrors copy offsets all the time.
        if client.principal.is_of_node() {
            return;
        }
        let view = &*env.view;
        for output in outputs {
            let (ticket, partition, changes, commit) = match output {
                FrontendOutput::Shard(
                    _,
                    ShardRequest::Group {
                        asker: Asker::Request(ticket),
                        partition,
                        request,
                        ..
                    },
                ) => {
                    let commit = of_partitions::without_membership(request);
                    // A tool first describes the group.
                    if commit.is_none() && !matches!(**request, GroupRequest::FetchOffsets(_)) {
                        self.end_commits(now, env, ticket.connection);
                    }
                    (
                        ticket,
                        partition,
                        of_partitions::of_group(view, request),
                        commit,
                    )
                }
                FrontendOutput::Shard(
                    _,
                    ShardRequest::Partition {
                        asker: Asker::Request(ticket),
                        partition,
                        op,
                    },
                ) => {
                    let change = of_partitions::of_op(view, *partition, op);
                    (ticket, partition, Vec::from_iter(change), None)
                }
                _ => continue,
            };
            if !changes.is_empty() {
                let topic = view.image.topic(partition.topic_id);
                let asked = Asked::Shard {
                    changes,
                    commit: commit.map(|it| it.group_id.clone()),
                    is_leader: topic.is_some_and(|it| view.leads(it, partition.partition)),
                };
                self.asked.insert(*ticket, (Arc::clone(client), asked));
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
        (self.asked).insert(ticket, (Arc::clone(client), Asked::Registry(change)));
    }

    /// Makes an event for each change that the controller has made.
    pub(crate) fn controller_answered(
        &mut self,
        now: Now,
        env: &Environment,
        ticket: Ticket,
        reply: &ControllerReply,
    ) {
        let Some((client, Asked::Controller(request, changes))) = self.asked.remove(&ticket) else {
            return;
        };
        if matches!(reply, ControllerReply::NotController { .. }) {
            return tell_unconfirmed(now, env, &client, changes.into_iter().flatten());
        }
        tell(
            now,
            env,
            &client,
            of_metadata::made(&request, changes, reply),
        );
    }

    /// The same for a shard or the schema registry.
    pub(crate) fn partition_answered(
        &mut self,
        now: Now,
        env: &Environment,
        ticket: Ticket,
        answer: &PartitionAnswer,
    ) {
        let Some((client, asked)) = self.asked.remove(&ticket) else {
            return;
        };
        match (asked, answer) {
            (
                Asked::Shard {
                    changes,
                    commit,
                    is_leader: true,
                },
                _,
            ) if of_partitions::is_undecided(answer) => {
                // A consumer tries again and again, with all its partitions.
                let whole = commit.map(|group| vec![Change::of("offsets set", group)]);
                tell_unconfirmed(now, env, &client, whole.unwrap_or(changes));
            }
            (
                Asked::Shard {
                    changes, commit, ..
                },
                _,
            ) => {
                let made = of_partitions::made(changes, answer);
                match commit {
                    Some(group) => {
                        self.committed(now, env, (ticket.connection, client), group, made)
                    }
                    None => tell(now, env, &client, made),
                }
            }
            (Asked::Registry(change), PartitionAnswer::Registry(told))
                if told.answer.status >= 500 =>
            {
                tell_unconfirmed(now, env, &client, [change]);
            }
            // It names a right only for a refusal, and if it has written something.
            (Asked::Registry(change), PartitionAnswer::Registry(told))
                if told.right.is_some() && told.answer.status < 400 =>
            {
                let made = change.to(String::from_utf8_lossy(&told.answer.body));
                tell(now, env, &client, [made]);
            }
            (Asked::Registry(_) | Asked::Controller(..), _) => {}
        }
    }

    /// Writes the last commits of a connection.
    pub(crate) fn end_commits(&mut self, now: Now, env: &Environment, id: ConnectionId) {
        if let Some(ended) = self.commits.remove(&id) {
            let last = ended.partitions.into_values().filter_map(|it| it.unwritten);
            tell(now, env, &ended.client, last);
        }
    }

    fn committed(
        &mut self,
        now: Now,
        env: &Environment,
        (id, client): (ConnectionId, Arc<Client>),
        group: String,
        made: Vec<Change>,
    ) {
        let goes_on = |it: &Commits| it.group == group && now.mono < it.until && !made.is_empty();
        if !self.commits.get(&id).is_some_and(goes_on) {
            self.end_commits(now, env, id);
        }
        let commits = self.commits.entry(id).or_insert_with(|| Commits {
            client,
            group,
            until: now.mono,
            partitions: BTreeMap::new(),
        });
        commits.until = now.mono.plus_ms(COMMIT_GAP_MS);
        for change in made {
            let own = commits.partitions.entry(change.object.clone()).or_default();
            let offset = change.value.as_ref().and_then(|it| it.parse().ok());
            own.commits = own.commits.saturating_add(1);
            if std::mem::replace(&mut own.offset, offset) <= offset && own.commits > FIRST_COMMITS {
                own.unwritten = Some(change);
            } else {
                let both = own.unwritten.take().into_iter().chain([change]);
                tell(now, env, &commits.client, both);
            }
        }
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

fn tell(now: Now, env: &Environment, client: &Client, made: impl IntoIterator<Item = Change>) {
    let context = env.context(now, client, None);
    for change in made {
        context.audit_change(change.deed, &change.object, change.value.as_deref());
    }
}

fn tell_unconfirmed(
    now: Now,
    env: &Environment,
    client: &Client,
    asked: impl IntoIterator<Item = Change>,
) {
    let context = env.context(now, client, None);
    for change in asked {
        let describe = || (format!("{}: {}", change.deed, change.object), None);
        context.audit(AuditKind::Unconfirmed, change.value.as_deref(), describe);
    }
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
