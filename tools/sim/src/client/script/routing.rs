//! How a script finds leaders and coordinators, and connects to them.

use chronik_executor::Task;
use chronik_protocol::ApiKey;
use chronik_protocol::messages::{
    ApiVersionsRequest, FindCoordinatorRequest, MetadataResponse, StrBytes,
};

use super::{COORDINATOR_ERRORS, Call, Client, Target};
use crate::actor::{BrokerId, Link};
use crate::client::api::{Request, is_among};
use crate::client::connection::{Channel, Ticket};
use crate::client::group::group_name;

impl Client {
    /// Draws a broker that it can reach.
    pub(crate) fn any_broker(&mut self) -> BrokerId {
        if self.terms.listener.forwards() {
            return self.terms.broker;
        }
        let drawn = self.dice.index(self.terms.brokers.into());
        BrokerId(u16::try_from(drawn).unwrap_or(0))
    }

    /// A call to [`Self::broker`].
    pub(crate) const fn here(&self) -> Call {
        Call::broker(self.broker)
    }

    /// The broker that a call is for, as far as this client can find out.
    pub(crate) async fn locate(&mut self, call: &Call) -> Option<BrokerId> {
        if let Some(known) = self.process.coordinators.borrow().get(&call.target) {
            return Some(*known);
        }
        let (key, key_type) = match &call.target {
            Target::Any => return Some(self.any_broker()),
            Target::Broker(broker) => return Some(*broker),
            Target::Leader(topic, index) => {
                if self.leader(topic, *index).is_none() {
                    Box::pin(self.refresh()).await?;
                }
                return self.leader(topic, *index);
            }
            Target::Group(group) => (group_name(*group), 0),
            Target::Transaction(id) => (id.clone().into(), 1),
        };
        let found = Box::pin(self.find_coordinator(key, key_type)).await?;
        (self.process.coordinators.borrow_mut()).insert(call.target.clone(), found);
        Some(found)
    }

    /// Opens the connection for a call, unless it is open.
    pub(crate) async fn connect(&mut self, call: &Call) -> Option<Link> {
        let broker = self.locate(call).await?;
        self.connect_to(broker, call).await
    }

    /// Connects to [`Self::broker`]. If that fails, it draws another one and waits, longer each time.
    pub(crate) async fn reconnect(&mut self) -> Option<Link> {
        let link = self.connect(&self.here()).await;
        self.failures = link.map_or(self.failures + 1, |_| 0);
        if link.is_none() {
            self.broker = self.any_broker();
            let most_ms = 10 << self.failures.min(6);
            self.sleep(most_ms / 2, most_ms).await;
        }
        link
    }

    /// In a cluster, an idle client leaves its broker now and then, and always if that leads nothing. Returns whether it does.
    pub(crate) fn move_on(&mut self) -> bool {
        let is_idle =
            (self.process.connections.borrow().all.values()).all(|it| it.in_flight.is_empty());
        if !self.is_cluster() || !is_idle {
            return false;
        }
        let leads_nothing = self.catalog().led_by(self.broker).is_empty();
        let moves = self.dice.chance(8) || (leads_nothing && self.catalog().knows_lasting());
        if moves {
            self.hang_up();
            self.broker = self.any_broker();
        }
        moves
    }

    pub(crate) fn is_open(&self, link: Link) -> bool {
        self.process.connections.borrow().all.contains_key(&link)
    }

    /// What the broker has not read of a connection, if that is open.
    pub(crate) fn unread_bytes(&self, link: Link) -> Option<usize> {
        let all = &self.process.connections.borrow().all;
        all.get(&link).map(|it| it.unread_bytes)
    }

    /// Closes all connections and forgets the coordinators, as a process that ends.
    pub(crate) fn hang_up(&self) {
        self.process.connections.borrow_mut().close(|_, _| true);
        self.process.coordinators.take();
        self.executor().wake_all();
    }

    /// Asks any broker for the metadata.
    pub(crate) async fn refresh(&mut self) -> Option<()> {
        let broker = self.any_broker();
        let link = self.connect_to(broker, &Call::any()).await?;
        self.refresh_on(link).await.map(drop)
    }

    /// Asks for the metadata on this connection.
    pub(crate) async fn refresh_on(&mut self, link: Link) -> Option<MetadataResponse> {
        let version = self.version(ApiKey::Metadata).max(FIRST_WITH_TOPIC_IDS);
        let request = self.catalog().request();
        let ticket = self.send_lookup(link, &Call::any().version(version), &request);

        let reply = self.reply(&ticket).await?;
        let facts = self.catalog().learn(self.asked, &reply);
        facts.into_iter().for_each(|it| self.note(it));
        if self.is_cluster() && self.catalog().knows_lasting() {
            // As with `metadata.max.age.ms`.
            self.refresh_within(1_000, 3_000);
        } else if !self.catalog().is_complete() {
            self.refresh_soon();
        }
        self.executor().wake_all();
        Some(reply)
    }

    /// Makes this a client that runs for long. It asks for the metadata first on each main connection, so that it notices a wipe
    /// before it sends anything. The task asks again whenever that is due.
    pub(crate) fn follow_metadata(&mut self) -> Task<()> {
        self.process.follows_metadata.set(true);
        self.timeout_ms = self.dice.pick(match self.is_cluster() {
            true => &[700, 700, 1_500, 4_000],
            false => &[700, 2_000, 4_000, 8_000],
        });
        let mut client = self.fork();
        self.executor().spawn(async move {
            loop {
                let link = client.executor().until(|| client.due_refresh()).await;
                client.process.refresh_at.set(None);
                if client.refresh_on(link).await.is_none() {
                    client.refresh_soon();
                }
            }
        })
    }

    /// Has that task ask soon.
    pub(crate) fn refresh_soon(&mut self) {
        self.refresh_within(20, 200);
    }

    pub(super) async fn connect_to(&mut self, broker: BrokerId, call: &Call) -> Option<Link> {
        self.broker = broker;
        let link = self.open(broker, call.channel).await;
        if link.is_none() {
            self.set_trouble(format!("broker {} is not reached", broker.0));
            self.forget_route(&call.target);
        }
        link
    }

    pub(super) fn forget_route(&self, target: &Target) {
        self.process.coordinators.borrow_mut().remove(target);
        if let Target::Leader(topic, index) = target {
            self.catalog().forget_leader(topic, *index);
        }
    }

    async fn open(&mut self, broker: BrokerId, channel: Channel) -> Option<Link> {
        let (listener, connections) = (self.terms.listener, &self.process.connections);
        if listener.forwards() && broker != self.terms.broker {
            self.complain(format!("a forwarding listener names broker {}", broker.0));
        }
        let link = (connections.borrow_mut()).open(self.now(), broker, channel, listener);
        let opens_until = || connections.borrow().all.get(&link)?.opens_until;
        self.until(|| opens_until().is_none()).await;
        let has_metadata = connections.borrow().all.get(&link)?.has_metadata;
        if !has_metadata && channel == Channel::Main && self.process.follows_metadata.get() {
            Box::pin(self.greet(link)).await?;
        }
        Some(link)
    }

    async fn greet(&mut self, link: Link) -> Option<()> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name("sim".into())
            .with_client_software_version("1".into());
        let ticket = (self.dice.chance(40)).then(|| self.send_lookup(link, &Call::any(), &request));
        self.process.refresh_at.set(None);
        let metadata = self.refresh_on(link).await;
        if let Some(told) = ticket.and_then(|it| self.read(&it))
            && !(self.process.versions).are_served(&told, self.terms.listener.forwards())
        {
            self.complain(format!("ApiVersions tells {told:?}"));
        }
        if metadata.is_none() {
            self.refresh_soon();
            return None;
        }
        let all = &mut self.process.connections.borrow_mut().all;
        all.get_mut(&link).map(|it| it.has_metadata = true)
    }

    /// With a single broker these requests count as operations. In a cluster a failover would use the budget up with them.
    fn send_lookup(&mut self, link: Link, call: &Call, request: &impl Request) -> Ticket {
        if self.process.follows_metadata.get() && !self.is_cluster() {
            self.count_operation();
        }
        self.put(link, call, request)
    }

    fn refresh_within(&mut self, low_ms: u64, high_ms: u64) {
        let latest = self.now().plus_ms(high_ms.cast_signed());
        if self.process.refresh_at.get().is_none_or(|at| at > latest) {
            let at = self.later(low_ms, high_ms);
            self.process.refresh_at.set(Some(at));
        }
    }

    /// The newest main connection, once it is time to ask there.
    fn due_refresh(&self) -> Option<Link> {
        let at = self.process.refresh_at.get()?;
        let all = &self.process.connections.borrow().all;
        let (link, _) = all.iter().rfind(|(_, it)| it.has_metadata)?;
        self.executor().has_come(at).then_some(*link)
    }

    fn leader(&self, topic: &str, index: i32) -> Option<BrokerId> {
        let catalog = self.catalog();
        catalog.leader(catalog.by_name(topic, index)?)
    }

    async fn find_coordinator(&mut self, key: StrBytes, key_type: i8) -> Option<BrokerId> {
        // Version 0 knows groups only.
        let version = self.version(ApiKey::FindCoordinator).max(key_type.into());
        let request = FindCoordinatorRequest::default().with_key_type(key_type);
        let request = match version >= FIRST_WITH_MANY_KEYS {
            true => request.with_coordinator_keys(vec![key]),
            false => request.with_key(key),
        };
        let (broker, call) = (self.any_broker(), Call::any().version(version));
        let link = self.connect_to(broker, &call).await?;
        let ticket = self.send_lookup(link, &call, &request);
        let reply = self.reply(&ticket).await?;
        let code = FindCoordinatorRequest::error(&reply);
        if code != 0 && !is_among(code, &COORDINATOR_ERRORS) {
            self.complain(format!("FindCoordinator answers with error {code}"));
        }
        let node = reply.coordinators.first().map(|it| it.node_id);
        BrokerId::of_node(node.unwrap_or(reply.node_id).0).filter(|_| code == 0)
    }
}

/// A version of Metadata.
const FIRST_WITH_TOPIC_IDS: i16 = 10;
/// A version of FindCoordinator.
const FIRST_WITH_MANY_KEYS: i16 = 4;
