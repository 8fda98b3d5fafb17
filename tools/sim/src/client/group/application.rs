//! A member that reads its partitions, commits what it has read, and gives them up before another one can get them.
//! Now and then it leaves, or dies without a word, and comes back.

use std::cell::{Cell, RefCell};

use chronik_executor::JoinSet;
use chronik_model::{ErrorCode, Mono};
use chronik_protocol::ApiKey;

use super::{Member, Membership, Protocol};
use crate::client::catalog::Partition;
use crate::client::connection::Channel;
use crate::client::consumer::Consumer;
use crate::client::requests::EARLIEST;
use crate::client::script::{Call, Client, Failure};
use crate::history::{End, Fact, Place, Reader};

/// `session_ms` is what the brokers give members of the consumer protocol.
pub(crate) async fn run(client: &mut Client, group: u16, mut session_ms: u16) {
    let (protocol, topics) = (Protocol::of(group), client.terms.topics.of_group(group));
    if protocol != Protocol::Consumer {
        session_ms = client.dice.pick(&[1_500, 3_000, 6_000]);
    }
    let mut fresh = Membership::new(group, protocol, topics, session_ms);
    fresh.server_assignor = client.dice.pick(&[None, Some("uniform"), Some("range")]);
    let may_be_static = protocol == Protocol::Consumer || client.version(ApiKey::JoinGroup) >= 5;
    if may_be_static && client.dice.chance(30) {
        fresh.member.instance = Some(format!("instance-{}", client.terms.id.0).into());
    }
    client.start_within(0, 2_000).await;
    let mut end = client.dice.later(Mono(0), 3_000, 40_000);
    while client.may_begin() {
        let process = Application {
            group,
            consumer: Consumer::draw(client),
            member: RefCell::new(fresh.member.clone()),
            lease: Cell::default(),
            has_expired: Cell::new(false),
            has_read: Cell::new(false),
            is_heartbeat_due: Cell::new(false),
        };
        process.live(client, fresh.clone(), end).await;
        client.hang_up();
        end = client.later(5_000, 60_000);
        client.pause(10, 3_000).await;
    }
}

/// What the tasks of one process share.
struct Application {
    group: u16,
    consumer: Consumer,
    /// These two are those of the membership after its last step.
    member: RefCell<Member>,
    lease: Cell<Mono>,
    /// Whether the lease has run out since it last took partitions.
    has_expired: Cell<bool>,
    /// Whether there is something to commit.
    has_read: Cell<bool>,
    is_heartbeat_due: Cell<bool>,
}

impl Application {
    async fn live(&self, client: &mut Client, mut membership: Membership, end: Mono) {
        // Each task sees at once what those before it have changed.
        let mut tasks = JoinSet::default();
        tasks.add(self.stay(client.fork(), &mut membership));
        tasks.add(self.watch_lease(client.fork()));
        tasks.add(self.find_positions(client.fork()));
        tasks.add(self.read(client.fork()));
        tasks.add(self.auto_commit(client.fork()));
        let life = client.until_or(end, || !client.may_begin());
        tasks.beside(life).await;
        drop(tasks);
        let offsets = self.consumer.positions();
        self.give_up(client, None);
        if membership.is_stable() && (!client.may_begin() || client.dice.chance(60)) {
            if self.has_read.get() && !offsets.is_empty() {
                let (call, member) = (Call::group(self.group), &membership.member);
                client.commit(call, self.group, member, &offsets).await;
            }
            membership.leave(client).await;
        }
    }

    /// Joins, sends heartbeats, and follows its assignment.
    async fn stay(&self, mut client: Client, membership: &mut Membership) {
        let (client, protocol) = (&mut client, Protocol::of(self.group));
        let mut former = None;
        loop {
            if self.has_expired.take() && membership.is_stable() {
                membership.rejoin();
            }
            let was_stable = membership.is_stable();
            if !was_stable && protocol != Protocol::Cooperative {
                self.give_up(client, None);
            }
            let outcome = membership.step(client, &self.consumer.assigned()).await;
            let (before, now) = (self.member.borrow().clone(), &membership.member);
            if now.epoch < 0 || now.id != before.id {
                self.give_up(client, None);
                former = None;
            } else if protocol != Protocol::Consumer && now.epoch != before.epoch {
                former = Some(before).filter(|it| (0..now.epoch).contains(&it.epoch));
            }
            self.member.replace(now.clone());
            self.lease.set(membership.lease);
            match outcome {
                Ok(()) if !membership.is_stable() => {}
                Ok(()) => {
                    if was_stable {
                        self.commit_stale(client, &mut former).await;
                    }
                    if self.reconcile(client, membership, was_stable).await {
                        self.await_heartbeat(client, membership.session_ms).await;
                    }
                }
                Err(Failure::Refused(ErrorCode::RebalanceInProgress)) if was_stable => {
                    self.commit(client).await
                }
                Err(Failure::Refused(ErrorCode::UnreleasedInstanceId)) => {
                    client.sleep(100, 500).await
                }
                Err(Failure::Refused(_)) => client.sleep(0, 50).await,
                Err(Failure::Unknown) => client.sleep(20, 200).await,
            }
        }
    }

    async fn await_heartbeat(&self, client: &mut Client, session_ms: u16) {
        if client.dice.chance(3) {
            client.refresh_soon();
        }
        let at = client.now().plus_ms((session_ms / 6).into());
        client.until_or(at, || self.is_heartbeat_due.take()).await;
    }

    /// Goes from what it has to what it shall have: first it gives up, then it takes. False if the next step is due at once.
    async fn reconcile(
        &self,
        client: &mut Client,
        membership: &mut Membership,
        was_stable: bool,
    ) -> bool {
        let (group, protocol) = (self.group, Protocol::of(self.group));
        let mut gone = places(&self.consumer.assigned());
        gone.retain(|it| !membership.assigned.contains(it));
        if !gone.is_empty() {
            self.commit(client).await;
            self.give_up(client, Some(gone.clone()));
        }
        let known = |it: &Place| client.catalog().by_id(*it);
        let wanted: Option<Vec<_>> = membership.assigned.iter().map(known).collect();
        let is_leased = client.now() < membership.lease;
        let has_all = membership.assigned.len() == self.consumer.assigned().len();
        let is_new_generation = protocol != Protocol::Consumer && !was_stable;
        let mut may_wait = is_leased && gone.is_empty();
        match wanted {
            None => client.refresh_soon(),
            Some(wanted) if is_leased && (!has_all || is_new_generation) => {
                let Member { ref id, epoch, .. } = membership.member;
                (self.consumer).assign(&wanted, Reader::Member { group, epoch });
                self.has_expired.set(false);
                client.note(Fact::Owns {
                    group,
                    member: id.to_string(),
                    epoch,
                    places: places(&wanted),
                });
                may_wait &= protocol != Protocol::Consumer;
            }
            Some(_) => {}
        }
        if !gone.is_empty() && protocol == Protocol::Cooperative {
            membership.rejoin();
        }
        may_wait
    }

    /// Stops working on these partitions, or on all.
    fn give_up(&self, client: &Client, places: Option<Vec<Place>>) {
        if self.owns_any() {
            let gone = places.as_ref();
            (self.consumer).retain(|it| gone.is_some_and(|gone| !gone.contains(&it.place())));
            client.note(Fact::GivesUp {
                group: self.group,
                member: self.member.borrow().id.to_string(),
                places,
            });
        }
    }

    fn owns_any(&self) -> bool {
        !self.consumer.cursors.borrow().is_empty()
    }

    /// If nothing was heard for a whole session, others may have its partitions.
    async fn watch_lease(&self, client: Client) {
        loop {
            let is_over = || self.owns_any() && client.executor().has_come(self.lease.get());
            client.until(is_over).await;
            self.give_up(&client, None);
            self.has_expired.set(true);
        }
    }

    /// It begins with a new partition where the group has read to.
    async fn find_positions(&self, mut client: Client) {
        let (call, lacking) = (Call::group(self.group), || self.consumer.without_position());
        loop {
            client.until(|| !lacking().is_empty()).await;
            let (group, member) = (self.group, self.member.borrow().clone());
            let found = client.committed(&call, group, &member, &lacking()).await;
            for (partition, offset) in found.into_iter().flatten() {
                self.consumer.seek(partition, Some(offset.max(0)));
            }
            client.sleep(20, 100).await;
        }
    }

    /// Fetches from one leader at a time, on a connection of its own, so that no heartbeat waits behind a Fetch.
    async fn read(&self, mut client: Client) {
        let (client, consumer) = (&mut client, &self.consumer);
        loop {
            client.until(|| !consumer.positions().is_empty()).await;
            let (before, next) = (consumer.positions(), client.next_turn());
            let leaders = before.iter().filter_map(|it| client.catalog().leader(it.0));
            let leaders: Vec<_> = leaders.collect();
            let stays = leaders.contains(&client.broker) && client.dice.chance(80);
            if !stays && !leaders.is_empty() {
                client.broker = client.dice.pick(&leaders);
            }
            // Heartbeats and commits alone may use the budget up, so fetches come on top.
            client.terms.budget += 1;
            let call = client.here().on(Channel::Second);
            let Some(mut polled) = consumer.poll(client, &call).await else {
                client.refresh_soon();
                client.sleep(50, 400).await;
                continue;
            };
            (self.has_read).update(|it| it || consumer.positions() != before);
            polled.retain(|it| it.1 == Err(ErrorCode::OffsetOutOfRange));
            for (partition, _) in polled {
                let start = client.list_offsets(&call, &[partition], EARLIEST).await;
                if let Some([(_, start)]) = start.as_deref() {
                    consumer.seek(partition, Some(*start));
                }
            }
            client.executor().sleep_until(next).await;
        }
    }

    async fn auto_commit(&self, mut client: Client) {
        let interval_ms = client.dice.pick(&[100, 500, 2_000]);
        loop {
            client.until(|| self.has_read.get()).await;
            self.commit(&mut client).await;
            client.sleep(interval_ms, interval_ms).await;
        }
    }

    /// Commits what was read, if anything was.
    async fn commit(&self, client: &mut Client) {
        let call = Call::group(self.group);
        if !self.has_read.get() || client.connect(&call).await.is_none() {
            return;
        }
        let (member, offsets) = (self.member.borrow().clone(), self.consumer.positions());
        if !self.has_read.take() || offsets.is_empty() {
            return;
        }
        match client.commit(call, self.group, &member, &offsets).await {
            End::Done(()) => {}
            // A commit may tell before a heartbeat does that the member is none.
            End::Refused(_) => self.is_heartbeat_due.set(true),
            End::Unknown => self.has_read.set(true),
        }
        client.executor().wake_all();
    }

    /// Commits once as the member that it was, like one that has not heard of the new generation. The broker has just answered a
    /// heartbeat of the new one, so it has that on disk.
    async fn commit_stale(&self, client: &mut Client, former: &mut Option<Member>) {
        let (here, offsets) = (client.here(), self.consumer.positions());
        if let Some(former) = former.take_if(|_| !offsets.is_empty())
            && client.commit(here, self.group, &former, &offsets).await == End::Done(())
        {
            client.complain("a member commits under a generation that is over");
        }
    }
}

fn places(partitions: &[Partition]) -> Vec<Place> {
    partitions.iter().map(|it| it.place()).collect()
}
