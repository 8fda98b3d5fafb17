//! The course of a run: clients begin, the mirror is created, the case happens, and the books are checked.

use chronik_executor::Task;
use chronik_mirror::runtime::Handle;

use super::audit::{self, Ending};
use super::caller::{Broken, Caller, unless};
use super::case::MirrorCase;
use super::desk::{Desk, Shared, Site};
use super::groups::{Consumer, set_bookmark};
use super::ledger::{DEALS, FRAIL, KEYS, PLAIN};
use super::writers::{MILL, Producer};
use super::{operator, reading, traps};
use crate::actor::BrokerId;
use crate::host::Host;
use crate::plan::FaultKind;

/// The clients that have to get work done wherever the operator sends them.
const CLIENTS: [&str; 7] = [
    "left", "right", "keys", "dealer", MILL, GROUPS[0], GROUPS[1],
];
/// The first one moves long before the topics do.
const GROUPS: [&str; 2] = ["early", "late"];

pub(super) async fn run(handle: Handle, desk: Shared) {
    let mut story = Story {
        caller: Caller::new(handle, desk),
        clients: Vec::new(),
    };
    // The desk knows what is broken.
    drop(Box::pin(story.tell()).await);
}

struct Story {
    caller: Caller,
    clients: Vec<Task<()>>,
}

impl Story {
    async fn tell(&mut self) -> Result<(), Broken> {
        self.begin().await?;
        // An unclean election may lose all records of a log.
        let _operator = (self.caller.terms.case == MirrorCase::Unclean).then(|| {
            self.caller
                .handle
                .spawn(operator::attend(self.caller.another(), FRAIL))
        });
        let ending = Box::pin(self.happen()).await?;
        self.progress().await?;
        let caller = &mut self.caller;
        caller.tell("the work and the faults end");
        {
            let desk = &mut *caller.desk();
            (desk.is_working, desk.is_stormy) = (false, false);
            for site in Site::BOTH {
                desk.world(site).heal();
            }
        }
        let is_over = || self.clients.iter().all(Task::is_done);
        let why = || "they do not end".to_owned();
        caller
            .watch("the clients", |_| unless(is_over(), why))
            .await?;
        if caller.terms.case == MirrorCase::WriteBack {
            set_bookmark(caller).await?;
            operator::hand_back(caller).await?;
        }
        Box::pin(audit::run(caller, ending)).await
    }

    async fn begin(&mut self) -> Result<(), Broken> {
        let serve = |desk: &mut Desk| {
            let mut hosts = desk.worlds.iter().flat_map(|it| it.hosts());
            unless(hosts.all(Host::serves), || "a broker does not serve".into())
        };
        self.caller.watch("the first start", serve).await?;
        let mut local = Producer::new(self.caller.another(), "local", Some(Site::New));
        if self.caller.terms.shares_ids {
            let init =
                async |_: &mut Caller| local.init(false).await.map_err(|it| it.name().into());
            self.caller.until("the first producer id", init).await?;
            let now = self.caller.now();
            self.caller.desk().world(Site::New).raise_at(now);
            let raised = |it: &mut Desk| unless(it.world(Site::New).is_raised(), String::new);
            self.caller.watch("the raise", raised).await?;
        }
        for last in [PLAIN[1], DEALS[1], KEYS, FRAIL] {
            traps::create(&mut self.caller, last).await?;
        }
        self.start_clients(local);
        self.caller.pause(0, 1_200).await;
        operator::create(&mut self.caller).await?;
        let desk = &mut *self.caller.desk();
        desk.is_stormy = desk.terms.has_faults;
        for site in Site::BOTH {
            let plan = desk.terms.plan(site, desk.now);
            for it in &plan.faults {
                let (broker, ms) = (it.broker.0, it.lasts_ns / 1_000_000);
                let line = format!("{site} {broker}: {}, {ms} ms, as planned", it.kind);
                desk.story.push((it.at, line));
            }
            desk.world(site).suffer(plan);
        }
        Ok(())
    }

    fn start_clients(&mut self, local: Producer) {
        let (caller, handle) = (&self.caller, &self.caller.handle);
        let producer = |name| Producer::new(caller.another(), name, None);
        self.clients = vec![
            handle.spawn(producer("left").write_on(PLAIN[0])),
            handle.spawn(producer("right").write_on(PLAIN[1])),
            handle.spawn(producer("keys").write_on(KEYS)),
            handle.spawn(producer("frail").scatter()),
            handle.spawn(producer("dealer").deal()),
            handle.spawn(producer(MILL).transform()),
            handle.spawn(Consumer::new(caller.another(), GROUPS[0]).consume(true)),
            handle.spawn(Consumer::new(caller.another(), GROUPS[1]).consume(false)),
            handle.spawn(reading::witness(caller.another())),
            // These are refused until the topics are promoted.
            handle.spawn(local.write_on(PLAIN[0])),
            handle.spawn(Producer::new(caller.another(), "native", Some(Site::New)).deal()),
        ];
    }

    async fn happen(&mut self) -> Result<Ending, Broken> {
        self.caller.pause(1_000, 3_000).await;
        let (case, caller) = (self.caller.terms.case, &mut self.caller);
        match case {
            MirrorCase::Follow => self.follow().await?,
            MirrorCase::Unclean => {
                traps::lose_records(caller).await?;
                caller.pause(500, 2_000).await;
            }
            MirrorCase::Tombstones | MirrorCase::Outrun => self.fall_behind().await?,
            MirrorCase::Recreated => {
                operator::await_topics(caller, Site::New).await?;
                traps::recreate(caller).await?;
                caller.pause(2_000, 4_000).await;
            }
            MirrorCase::Refused => self.refuse().await?,
            MirrorCase::WriteBack => return self.write_back().await,
            MirrorCase::Abort => {
                operator::await_topics(caller, Site::New).await?;
                move_groups(caller, Site::New).await?;
                if !operator::abort(caller).await? {
                    caller.desk().serving = Some(Site::New);
                    return Ok(Ending::Moved(Site::New));
                }
            }
            MirrorCase::Elections => {
                for (part, times) in traps::ELECTED {
                    traps::elect(caller, part, times).await?;
                }
                return self.promote(Site::New).await;
            }
            MirrorCase::Promote | MirrorCase::Fenced | MirrorCase::Late => {
                return self.promote(Site::New).await;
            }
            MirrorCase::Failover | MirrorCase::Failback => return self.fail_over().await,
            MirrorCase::Return => return self.come_back().await,
            MirrorCase::Partial => return self.promote_by_turns().await,
        }
        Ok(Ending::Follows(Site::New))
    }

    async fn follow(&mut self) -> Result<(), Broken> {
        let caller = &mut self.caller;
        traps::grow(caller).await?;
        for _ in 0..3 {
            traps::delete_records(caller).await;
            let pauses = caller.dice.chance(30);
            if pauses {
                operator::pause(caller, true).await?;
            }
            caller.pause(200, 1_200).await;
            if pauses {
                operator::pause(caller, false).await?;
            }
        }
        Ok(())
    }

    async fn refuse(&mut self) -> Result<(), Broken> {
        let caller = &mut self.caller;
        operator::await_topics(caller, Site::New).await?;
        traps::deny(caller, true).await?;
        caller.pause(2_000, 6_000).await;
        operator::await_topics(caller, Site::New).await?;
        traps::deny(caller, false).await?;
        caller.desk().is_misled = true;
        caller
            .desk()
            .hit((Site::Old, BrokerId(0)), FaultKind::Crash, 10);
        caller.pause(2_000, 4_000).await;
        caller.desk().is_misled = false;
        Ok(())
    }

    async fn write_back(&mut self) -> Result<Ending, Broken> {
        let ending = self.promote(Site::New).await?;
        self.caller.pause(0, 1_000).await;
        operator::reverse(&mut self.caller).await?;
        self.caller.pause(1_000, 3_000).await;
        Ok(ending)
    }

    async fn fall_behind(&mut self) -> Result<(), Broken> {
        let caller = &mut self.caller;
        operator::pause(caller, true).await?;
        if caller.terms.case == MirrorCase::Outrun {
            caller.pause(500, 1_500).await;
            traps::delete_records(caller).await;
        } else {
            caller
                .pause(traps::TOMBSTONE_MS, 3 * traps::TOMBSTONE_MS)
                .await;
        }
        operator::pause(caller, false).await?;
        caller.pause(100, 3_000).await;
        traps::keep_tombstones(caller).await
    }

    async fn promote(&mut self, to: Site) -> Result<Ending, Broken> {
        let (case, from) = (self.caller.terms.case, to.other());
        operator::await_topics(&mut self.caller, to).await?;
        move_groups(&mut self.caller, to).await?;
        if case == MirrorCase::Promote && self.caller.dice.chance(50) {
            let producer = Producer::new(self.caller.another(), "laggard", Some(from));
            self.clients
                .push(self.caller.handle.spawn(producer.linger()));
            self.caller.pause(100, 400).await;
        }
        if matches!(
            case,
            MirrorCase::Fenced | MirrorCase::Late | MirrorCase::WriteBack
        ) {
            self.caller.desk().serving = None;
            // Requests that were sent before have ended by then.
            self.caller.pause(1_000, 1_200).await;
        }
        let straggler = (case == MirrorCase::Late).then(|| {
            let producer = Producer::new(self.caller.another(), "straggler", Some(from));
            self.caller.handle.spawn(producer.straggle())
        });
        operator::promote(&mut self.caller, to, case == MirrorCase::Fenced).await?;
        self.caller.desk().serving = Some(to);
        self.clients.extend(straggler);
        Ok(Ending::Moved(to))
    }

    async fn promote_by_turns(&mut self) -> Result<Ending, Broken> {
        let caller = &mut self.caller;
        let pioneer = Producer::new(caller.another(), "pioneer", Some(Site::New));
        self.clients.push(caller.handle.spawn(pioneer.scatter()));
        operator::await_topics(caller, Site::New).await?;
        operator::promote_one(caller, FRAIL).await?;
        caller.pause(200, 2_000).await;
        move_groups(caller, Site::New).await?;
        operator::promote(caller, Site::New, false).await?;
        caller.desk().serving = Some(Site::New);
        Ok(Ending::Moved(Site::New))
    }

    async fn come_back(&mut self) -> Result<Ending, Broken> {
        let mut is_reversed = false;
        if self.caller.dice.chance(30) {
            operator::await_topics(&mut self.caller, Site::New).await?;
            move_groups(&mut self.caller, Site::New).await?;
            is_reversed = operator::swap(&mut self.caller).await?;
            self.caller.desk().serving = Some(Site::New);
        } else {
            self.promote(Site::New).await?;
        }
        self.progress().await?;
        if !is_reversed {
            operator::reverse(&mut self.caller).await?;
        }
        self.caller.pause(200, 2_000).await;
        self.promote(Site::Old).await
    }

    async fn fail_over(&mut self) -> Result<Ending, Broken> {
        let caller = &mut self.caller;
        operator::await_topics(caller, Site::New).await?;
        caller.pause(0, 2_000).await;
        caller.tell("the clusters lose each other");
        caller.desk().is_apart = true;
        if caller.terms.case == MirrorCase::Failback && caller.terms.brokers[0] > 1 {
            // The old cluster reaches the epochs of the new one.
            let times = caller.dice.pick(&[0, 3, 110]);
            traps::elect(caller, PLAIN[0], times).await?;
        }
        caller.pause(0, 1_000).await;
        operator::fail_over(caller).await?;
        caller.desk().serving = Some(Site::New);
        caller.desk().groups_at = Site::New;
        if caller.terms.case == MirrorCase::Failover {
            return Ok(Ending::Moved(Site::New));
        }
        self.progress().await?;
        self.caller.desk().is_apart = false;
        operator::reverse(&mut self.caller).await?;
        Ok(Ending::Follows(Site::Old))
    }

    /// Waits until every client has got more work done where it has to be.
    async fn progress(&mut self) -> Result<(), Broken> {
        let before = self.caller.desk().ledger.successes.clone();
        let all_work = |desk: &mut Desk| {
            let is_idle = |name: &&str| {
                let count = before.get(name).map_or(0, |it| it.1);
                let now = desk.ledger.successes.get(name);
                !now.is_some_and(|it| {
                    it.1 > count && (it.0 == desk.serving || GROUPS.contains(name))
                })
            };
            let idle: Vec<_> = CLIENTS.into_iter().filter(is_idle).collect();
            unless(idle.is_empty(), || format!("{idle:?} get nothing done"))
        };
        self.caller.watch("the clients", all_work).await
    }
}

/// Waits until the members have left for the copy. It may not have let them in yet.
async fn move_groups(caller: &mut Caller, to: Site) -> Result<(), Broken> {
    caller.desk().groups_at = to;
    let have_left = |desk: &mut Desk| {
        let have_left = GROUPS.iter().all(|it| desk.members.get(it) == Some(&to));
        unless(have_left, || "their offsets are not copied".to_owned())
    };
    caller.watch("the groups", have_left).await
}
