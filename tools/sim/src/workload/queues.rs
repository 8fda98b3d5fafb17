//! Who takes part in a run with share groups and streams groups.

use super::Casting;
use crate::actor::Actor;
use crate::client::dice::Dice;
use crate::client::shares::{self, Queue};
use crate::client::streams;
use crate::client::topics::Role;
use crate::history::{ShareGroup, TxnTopic};
use crate::random::Purpose;

impl Casting<'_> {
    /// The members of all groups, and their administrator.
    pub(super) fn of_queues(&mut self) -> Vec<Box<dyn Actor>> {
        let mut actors = self.of_share_groups();
        actors.extend(self.of_streams());
        actors
    }

    /// Reads what is left for the share groups when all is over.
    pub(super) fn share_auditor(&mut self) -> Box<dyn Actor> {
        let (terms, dice) = self.terms(u64::MAX);
        shares::auditor(&terms, self.share_groups(), dice)
    }

    /// In a cluster they get a larger share of the operations, since its runs are short.
    fn of_share_groups(&mut self) -> Vec<Box<dyn Actor>> {
        let queues = self.share_groups();
        let (terms, dice) = self.terms(u64::MAX);
        let is_timed = self.setup.tiering.is_none();
        let mut actors = vec![shares::admin(&terms, queues.clone(), is_timed, dice)];
        let percent = if self.setup.brokers > 1 { 150 } else { 40 };
        let operations = self.setup.operations * percent / 100 / queues.len() as u64;
        let most = if queues.len() > 1 { 2 } else { 4 };
        for queue in queues {
            let members = self.dice.between(2, most);
            for _ in 0..members {
                let (terms, dice) = self.terms(operations / members);
                let terms = self.perhaps_confined(terms);
                actors.push(shares::worker(&terms, queue.clone(), dice));
            }
        }
        actors
    }

    /// Half of the runs have an application of two or three processes, each with one or two threads.
    fn of_streams(&mut self) -> Vec<Box<dyn Actor>> {
        let mut chance = Dice::new(self.seed.stream(Purpose::Queues, 100));
        let source = self.topics.all()[0].name.clone();
        let mut actors = Vec::new();
        for process in 0..chance.pick(&[0, 0, 2, 3]) {
            for _ in 0..chance.pick(&[1, 2, 2]) {
                let (terms, dice) = self.terms(u64::MAX);
                let terms = self.perhaps_confined(terms);
                actors.push(streams::thread(&terms, process, source.clone(), dice));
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
        let lasting = self
            .topics
            .all()
            .iter()
            .filter(|it| it.role == Role::Lasting);
        let lasting: Vec<_> = lasting.map(|it| it.name.as_str()).collect();
        let mut breaks = setup.breaks.clone();
        let queue = |group: &ShareGroup| {
            let mut topics = vec![dice.pick(&lasting[1..]), dice.pick(&lasting)];
            if self.setup.transactions.is_some() {
                topics[1] = dice.pick(&TxnTopic::ALL).name();
            }
            topics.dedup();
            Queue {
                group: *group,
                topics: topics.into_iter().map(str::to_owned).collect(),
                breaks: std::mem::take(&mut breaks),
            }
        };
        setup.groups.iter().map(queue).collect()
    }
}
