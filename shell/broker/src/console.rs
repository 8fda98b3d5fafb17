//! The console on the port of the metrics: how many of its requests run at once. `chronik_console` says what the answers are.
//!
//! Each request gets a thread of its own. So none waits where a probe or a scrape does, and a closed console has no thread.

mod activity;
mod bodies;

use std::borrow::Cow;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::response::Response;
use chronik_client::{BrokerAddress, Client, Partition};
use chronik_console::activity::{Answers, Question};
use chronik_console::{Begun, Host, Problem, Work};
use chronik_metrics::JournalCounters;
use chronik_model::{PartitionIndex, TopicName};
use chronik_node::PartitionImage;
use chronik_search::elastic::Host as _;
use chronik_settings::ServerConfig;
use tokio::sync::{Semaphore, oneshot};

use crate::http::Guard;
use crate::hub::Hub;
use crate::inside::{Asker, Inside};
use crate::memory::Kind;
use crate::search::{Pace, QUERY_BYTES};
pub(crate) use activity::{ActivityHandle, ActivityThread};
use bodies::Bodies;

/// Requests that run or wait. Further ones are refused, so most connections of the port stay free for probes.
const PLACES: usize = 24;
/// Those that read records take seconds, so they have few of the places, and turns of their own.
const READING_PLACES: usize = 8;
const READING: usize = 2;
/// Other requests that run at once.
const RUNNING: usize = 4;

/// See the module.
#[derive(Debug)]
pub(crate) struct Console {
    hub: Arc<Hub>,
    journal: Arc<JournalCounters>,
    guard: Guard,
    inside: Inside,
    bodies: Bodies,
    places: Semaphore,
    reading_places: Semaphore,
    reading: Arc<Semaphore>,
    running: Arc<Semaphore>,
}

/// The node for one request.
struct Visit<'a> {
    console: &'a Console,
    asker: &'a Asker,
    pace: Pace<'a>,
}

impl Console {
    /// `None` if it is turned off.
    pub(crate) fn new(
        config: &ServerConfig,
        hub: &Arc<Hub>,
        journal: &Arc<JournalCounters>,
    ) -> Option<Self> {
        config.console.is_on.then(|| Self {
            guard: Guard::of_console(config),
            hub: Arc::clone(hub),
            journal: Arc::clone(journal),
            inside: Inside::new(config, hub, true),
            bodies: Bodies::default(),
            places: Semaphore::new(PLACES),
            reading_places: Semaphore::new(READING_PLACES),
            reading: Arc::new(Semaphore::new(READING)),
            running: Arc::new(Semaphore::new(RUNNING)),
        })
    }

    pub(crate) async fn answer(self: Arc<Self>, request: Request) -> Response {
        let (head, body) = request.into_parts();
        let answer = match self.begin(&head) {
            (Begun::Answered(answer), _) => answer,
            (Begun::Work(work), asker) => {
                let done = self.run(work, asker, body).await;
                done.unwrap_or_else(Into::into)
            }
        };
        let mut response = Response::builder().status(answer.status);
        for (name, value) in answer.headers {
            response = response.header(name, value);
        }
        let body = match answer.body {
            Cow::Borrowed(bytes) => Body::from(bytes),
            Cow::Owned(bytes) => Body::from(bytes),
        };
        response.body(body).expect("its headers are constants")
    }

    fn begin(&self, head: &Parts) -> (Begun, Asker) {
        let (head, asker) = self.guard.read(head);
        (chronik_console::begin(&head, &self.guard.rules), asker)
    }

    async fn run(
        self: &Arc<Self>,
        work: Work,
        asker: Asker,
        body: Body,
    ) -> Result<chronik_console::Response, Problem> {
        let busy = |_| {
            Problem::new(
                429,
                "too many requests of the console run or wait: try again",
            )
        };
        // The body comes first, so that a caller who holds it back holds no place.
        let body = match work.takes_body() {
            true => self.bodies.read(body).await?,
            false => Bytes::new(),
        };
        let _place = self.places.try_acquire().map_err(busy)?;
        let (_reading_place, turns, bytes) = match work.reads_records() {
            true => (
                Some(self.reading_places.try_acquire().map_err(busy)?),
                &self.reading,
                QUERY_BYTES,
            ),
            false => (None, &self.running, 0),
        };
        let turn = Arc::clone(turns).acquire_owned().await;
        // When the caller goes, this future is dropped, and the thread sees that the channel is closed.
        let (console, (sender, answered)) = (Arc::clone(self), oneshot::channel());
        let serve = move || {
            let _lease = console.hub.memory.take(Kind::Searches, bytes + body.len());
            let is_wanted = || !sender.is_closed();
            let mut visit = Visit {
                console: &console,
                asker: &asker,
                pace: Pace::new(console.hub.clock, &console.journal, &is_wanted),
            };
            let answer = work.run(&body, &mut visit);
            drop((turn, sender.send(answer)));
        };
        let thread = thread::Builder::new()
            .name("console".to_owned())
            .spawn(serve);
        thread
            .map_err(|error| Problem::new(503, format!("there is no thread to be had: {error}")))?;
        Ok(answered.await.expect("a panic ends the process"))
    }
}

impl Host for Visit<'_> {
    fn client(&self, timeout: Duration) -> Result<Client, String> {
        let login = self.console.inside.login(self.asker)?;
        // The login makes the connections. The address is for messages.
        let own = BrokerAddress {
            host: "localhost".to_owned(),
            port: BrokerAddress::DEFAULT_PORT,
        };
        Ok(Client::for_brokers(vec![own], timeout).with_login(login))
    }

    fn partitions(&self, topic: &TopicName) -> Vec<Partition> {
        let Some(view) = self.console.hub.view() else {
            return Vec::new();
        };
        let partition = |(index, state): (i32, &PartitionImage)| {
            let replicas = state.replicas.iter().copied();
            Partition {
                index: PartitionIndex(index),
                leader: state.leader,
                leader_epoch: state.leader_epoch,
                replicas: state.replicas.clone(),
                isr: state.isr.clone(),
                offline: replicas
                    .filter(|it| view.image.live_epoch(*it).is_none())
                    .collect(),
            }
        };
        let topic = view.image.topic_by_name(topic.as_str());
        let states = topic.into_iter().flat_map(|it| &it.partitions);
        (0..).zip(states).map(partition).collect()
    }

    fn activity(&self, question: &Question) -> Answers {
        let hub = &self.console.hub;
        hub.status.activity.ask(hub, question)
    }

    fn pace(&mut self) -> bool {
        self.pace.pace()
    }
}
