//! What a service gives to its node, and what it gets.

use std::fmt::Debug;
use std::io;
use std::net::TcpStream;
use std::pin::Pin;
use std::sync::{Arc, MutexGuard};

use chronik_client::Login;
use chronik_metrics::{Sources, StoreSample};
use chronik_model::NodeId;
use chronik_model::usage::StateUsage;
use chronik_node::{
    Client, ClusterView, Identity, PartitionAnswer, RegistryQuestion, SchemaQuestion, Shard, Ticket,
};
use chronik_runtime::clock::Clock;
use chronik_status::{Report, TableStatus, TeamShares, Wish};

use crate::{MirrorStatus, Pieces, Problem, Request, Response, ResponseInParts, Route, Work};

/// A feature beside the broker. It implements the calls that it needs. None may block: the broker's own threads make them.
pub trait Service: Debug + Send + Sync {
    /// Starts its threads, before its port opens. They run until the process ends.
    ///
    /// # Errors
    /// Why it can not run, in words for the operator.
    fn start(self: Arc<Self>, _identity: &Identity) -> Result<(), String> {
        Ok(())
    }

    /// Its rows in the table of its port.
    fn routes(&self) -> Vec<Route> {
        Vec::new()
    }

    /// Work that has to succeed before a request begins, for a check that blocks. Its response is dropped.
    ///
    /// # Errors
    /// The caller is refused at once.
    fn check(&self, _request: &Request<'_>) -> Result<Option<Work>, Problem> {
        Ok(None)
    }

    /// Takes a request that the guard has let through, without its body.
    ///
    /// # Errors
    /// The request is wrong.
    fn begin(self: Arc<Self>, _request: Request<'_>) -> Result<Begun, Problem> {
        Err(Problem::no_route())
    }

    /// Puts a problem into the form that its callers expect. By default that is the bare status.
    fn refuse(&self, problem: Problem) -> Response {
        let mut response = Response::empty(problem.status);
        if !problem.methods.is_empty() {
            response
                .headers
                .push(("allow", problem.methods.join(",").into()));
        }
        response
    }

    /// Takes a question of a Kafka client if it is for this service, which then owes it a [`Node::reply`].
    fn ask(&self, _ticket: Ticket, _question: ClientQuestion<'_>) -> bool {
        false
    }

    /// Another node has sent a note with [`Node::tell`]. Every service sees it, and ignores those of other services.
    fn hear(&self, _from: NodeId, _note: &[u8]) {}

    /// Adds its figures to a scrape. This call may wait for the locks of shards.
    fn add_metrics(&self, _sample: &mut StoreSample) {}

    /// Counts what clients keep in its memory.
    fn add_usage(&self, _usage: &mut StateUsage) {}

    /// Its part of [`Report::mirrors`].
    fn mirrors(&self) -> Vec<MirrorStatus> {
        Vec::new()
    }

    /// Its part of [`Report::tables`].
    fn tables(&self) -> Vec<TableStatus> {
        Vec::new()
    }

    /// Its part of [`Report::teams`].
    fn teams(&self) -> TeamShares {
        TeamShares::new()
    }

    /// Metadata was published.
    fn on_view(&self) {}

    /// A shard was stepped after a call of [`Node::watch_next_step`].
    fn on_step(&self) {}

    /// Comes about once a second while any thread of the node works, and never on an idle single server.
    fn on_look(&self) {}
}

/// The broker, as its services see it.
pub trait Node: Debug + Send + Sync {
    /// Its `node.id`.
    fn id(&self) -> NodeId;

    /// Another number with every start.
    fn seed(&self) -> u64;

    /// The clock of its event loops.
    fn clock(&self) -> Clock;

    /// The newest metadata; `None` before the first.
    fn view(&self) -> Option<Arc<ClusterView>>;

    /// How many views were published.
    fn views(&self) -> u64;

    /// Whether it has joined its cluster.
    fn is_registered(&self) -> bool;

    /// What to tell the operator, once the node was removed from its cluster and stays up.
    fn removal(&self) -> Option<&str>;

    /// A connection within the process, which the node treats as one of this client. See [`crate::Inside`].
    ///
    /// # Errors
    /// The node does not serve yet, or has no more sockets.
    fn connect(&self, client: Client) -> io::Result<TcpStream>;

    /// How this node gets in at the listener for brokers of another node.
    fn login(&self) -> Login;

    /// Takes bytes of the memory budget, without waiting.
    fn reserve(&self, bytes: usize) -> Box<dyn MemoryReservation>;

    /// An empty reservation for the body of an HTTP request or answer.
    fn reserve_for_body(&self) -> Box<dyn MemoryReservation>;

    /// The memory budget.
    fn memory_limit_bytes(&self) -> u64;

    /// Bytes of records that have yet to reach their segments.
    fn unwritten_bytes(&self) -> u64;

    /// Bytes that went to segments since the start.
    fn written_bytes(&self) -> u64;

    /// Its counters, and its samples of partitions and groups.
    fn sources(&self) -> &Sources;

    /// How many shards it has.
    fn shard_count(&self) -> u16;

    /// Locks a shard for a look. Producers wait meanwhile, so the look must be short.
    fn shard(&self, index: u16) -> Option<MutexGuard<'_, Shard>>;

    /// Has [`Service::on_step`] called once, after the next step of any shard.
    fn watch_next_step(&self);

    /// Gives every event loop work, so that one that stands still shows in later reports.
    fn probe_loops(&self);

    /// What it says of itself in a status. It waits for no shard for long.
    fn report(&self) -> Report;

    /// Sends a note to the services of another node. It may be lost.
    fn tell(&self, to: NodeId, note: Vec<u8>);

    /// Answers a [`ClientQuestion`].
    fn reply(&self, ticket: Ticket, answer: PartitionAnswer);
}

/// A share of the memory budget, until it is dropped.
pub trait MemoryReservation: Debug + Send {
    /// Makes it larger, without waiting, or smaller.
    fn resize(&mut self, bytes: u64);
}

/// A request in Kafka's protocol that a service answers.
#[derive(Debug, Clone, Copy)]
pub enum ClientQuestion<'a> {
    /// The status of the cluster. The node of the wish hears of that first.
    Status(Option<Wish>),
    /// A lookup in the search index, with its body.
    Search(&'a [u8]),
    /// A call of the schema registry.
    Registry(&'a RegistryQuestion),
    /// Batches of a Produce request that wait for schema validation.
    Schemas(&'a SchemaQuestion),
}

/// What a service makes of a request.
#[expect(missing_debug_implementations, reason = "it holds code")]
pub enum Begun {
    /// It has the answer at once.
    Answered(Response),
    /// It waits for the answer on the port's thread, without blocking it.
    Later(Pin<Box<dyn Future<Output = Response> + Send>>),
    /// The same for an answer that may be too large to hold.
    InParts(Pin<Box<dyn Future<Output = ResponseInParts> + Send>>),
    /// The answer needs a thread.
    Work(Work),
    /// It needs one for each piece of the body.
    Pieces(Pieces),
}
