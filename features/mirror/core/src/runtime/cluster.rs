//! The client of one cluster, as the tasks of a machine share it.

use std::ops::Deref;
use std::rc::Rc;
use std::time::Duration;

use chronik_client_core::calls::{IfMissing, Topic};
use chronik_client_core::{Call, ErrorClass, KafkaClient, is_unknown_topic};
use chronik_model::{ErrorCode, NodeId, TopicName};
use chronik_protocol::api::Api;

use super::{Connection, Failure, Handle, Pool, Target};
use crate::document::Source;

/// This cluster or a source. Calls may run side by side, each on a connection of its own. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Cluster(Rc<KafkaClient<Pool>>);

impl Cluster {
    pub(super) fn new(handle: &Handle, source: Option<Source>) -> Self {
        Self(Rc::new(KafkaClient::new(Pool::new(handle, source))))
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.transport().handle
    }

    /// For work that needs one connection, such as a request that depends on its versions.
    pub(crate) async fn on_connection<T>(
        &self,
        target: &Target,
        work: impl AsyncFnOnce(&mut Connection) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        (self
            .0
            .on_connection(target, async |it| work(&mut it.connection).await))
        .await
    }

    /// Calls again for up to 10 s while the target moves, loads or can not be reached. `code` finds the error in an answer, and any
    /// but 0 is a refusal. A request that changes something is not repeated once its answer is lost.
    pub(crate) async fn call_with_retries<C: Call>(
        &self,
        target: &Target,
        call: &C,
        code: impl Fn(&C::Answer) -> i16,
    ) -> Result<C::Answer, Failure> {
        let may_pass = |outcome: &Result<C::Answer, Failure>| match outcome {
            Ok(answer) => is_retriable(code(answer)),
            Err(Failure::Refused(code, _)) => is_retriable(code.code()),
            Err(Failure::Unreachable(_)) => true,
            Err(Failure::Lost(_) | Failure::Malformed(_)) => !C::Request::CHANGES,
            Err(Failure::Unsupported(_)) => false,
        };
        let answer = self.0.call_with_retries(target, call, RETRY_TIME, may_pass);
        let answer = answer.await?;
        Failure::check(code(&answer), format_args!("call {}", C::Request::NAME)).map(|()| answer)
    }

    /// A connection for the caller alone.
    pub(crate) async fn connect(&self, node: NodeId) -> Result<Connection, Failure> {
        self.locate(&Target::Broker(node)).await?;
        let pool = self.transport();
        pool.open(pool.peer(node, &self.known_brokers())).await
    }

    /// Asks any broker for these topics, or for all. It creates no topic.
    pub(crate) async fn topics(&self, names: Option<&[TopicName]>) -> Result<Vec<Topic>, Failure> {
        Ok(self.metadata(names, IfMissing::Fail).await?.topics)
    }
}

impl Deref for Cluster {
    type Target = KafkaClient<Pool>;

    fn deref(&self) -> &KafkaClient<Pool> {
        &self.0
    }
}

fn is_retriable(code: i16) -> bool {
    match ErrorClass::of(code) {
        // A deleted topic would hold up the work for all others.
        ErrorClass::Transient => !is_unknown_topic(code),
        // With this code the leader's log has the records for certain.
        ErrorClass::OutcomeUnknown => code != ErrorCode::NotEnoughReplicasAfterAppend.code(),
        ErrorClass::Final => false,
    }
}

const RETRY_TIME: Duration = Duration::from_secs(10);
