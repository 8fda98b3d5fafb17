//! Who takes part in a run with share groups and streams groups.

use super::Casting;
use crate::actor::Actor;
use crate::client::dice::Dice;
use crate::client::script::Client;
use crate::client::shares::{self, Queue};
use crate::client::streams;
use crate::client::topics::{LASTING, Role};
use crate::history::{ShareGroup, TxnTopic};
use crate::random::Purpose;

impl Casting<'_> {
    /// Has producers write jobs to the topics of the groups that have a delay or an order. Some of those jobs expire.
    pub(super) fn plan_jobs(&mut self) {
        for queue in self.share_groups() {
            self.topics = self.topics.with_jobs(&queue.topics, queue.group.jobs);
        }
        let mut dice = Dice::new(self.seed.stream(Purpose::Queues, 3));
        for queue in self.share_groups() {
            if dice.chance(40) {
                self.topics = self.topics.with_expiry(queue.topics[0], &mut dice);
            }
        }
    }

    /// The members of all groups, and their administrator.
    pub(super) fn of_queues(&mut self) -> Vec<Box<dyn Actor>> {
        let mut actors = self.of_share_groups();
        actors.extend(self.of_streams());
        actors
    }

    /// Reads what is left for the share groups when all is over.
    pub(super) fn share_auditor(&mut self) -> Box<dyn Actor> {
        let terms = self.terms(u64::MAX);
        let queues = self.share_groups();
        let script = async move |it: &mut Client| shares::auditor::run(it, &queues).await;
        terms.play("share auditor", script)
    }

    /// In a cluster they get a larger share of the operations, since its runs are short.
    fn of_share_groups(&mut self) -> Vec<Box<dyn Actor>> {
        let queues = self.share_groups();
        let terms = self.terms(u64::MAX);
        let is_overloaded = self.setup.overload.is_some_and(|it| it.meets_faults);
        let has_slow_trims = self.setup.pace.checkpoint_ns > 0;
        let is_timed = self.setup.tiering.is_none() && !is_overloaded && !has_slow_trims;
        let all = queues.clone();
        let script = async move |it: &mut Client| shares::admin::run(it, &all, is_timed).await;
        let mut actors = vec![terms.play("share administrator", script)];
        let percent = if self.setup.brokers > 1 { 150 } else { 40 };
        let operations = self.setup.operations * percent / 100 / queues.len() as u64;
        let most = if queues.len() > 1 { 2 } else { 4 };
        for queue in queues {
            let members = self.dice.between(2, most);
            for _ in 0..members {
                let terms = self.terms(operations / members);
                let terms = self.placed(terms);
                let queue = queue.clone();
                let script = async move |it: &mut Client| shares::worker::run(it, &queue).await;
                actors.push(terms.play("share member", script));
            }
        }
        actors
    }

    /// Half of the runs have an application of two or three processes, each with one or two threads.
    fn of_streams(&mut self) -> Vec<Box<dyn Actor>> {
        let mut chance = Dice::new(self.seed.stream(Purpose::Queues, 100));
        let mut actors = Vec::new();
        for process in 0..chance.pick(&[0, 0, 2, 3]) {
            for _ in 0..chance.pick(&[1, 2, 2]) {
                let terms = self.terms(u64::MAX);
                let terms = self.placed(terms);
                let script =
                    async move |it: &mut Client| streams::run(it, process, LASTING[0]).await;
                actors.push(terms.play("streams thread", script));
            }
        }
        actors
    }

    /// Each group reads one topic that lasts, and a second one or one of the transactions.
    fn share_groups(&self) -> Vec<Queue> {
        let Some(setup) = &self.setup.queues else {
            return Vec::new();
        };
        let mut dice = Dice::new(self.seed.stream(Purpose::Queues, 2));
        let lasting = self.topics.which(|it| it.role == Role::Lasting);
        let mut breaks = setup.breaks.clone();
        let queue = |group: &ShareGroup| {
            let mut topics = vec![dice.pick(&lasting[1..]), dice.pick(&lasting)];
            if self.setup.transactions.is_some() {
                topics[1] = dice.pick(&TxnTopic::ALL).name();
            }
            topics.dedup();
            Queue {
                group: *group,
                topics,
                breaks: std::mem::take(&mut breaks),
            }
        };
        setup.groups.iter().map(queue).collect()
    }
}
