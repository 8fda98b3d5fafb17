//! The status of a cluster with tiered storage. Reports have only that subject, and reach the asked node at once.

use chronik_node::{FrontendInput, PartitionAnswer, ShardReply, Ticket};
use chronik_status::{Note, Report, Survey, Want};

use super::node::From;
use super::{Host, State};
use crate::actor::BrokerId;
use crate::world::Stage;

/// A survey has stopped waiting for silent nodes after this time.
const SILENCE: std::time::Duration = std::time::Duration::from_secs(1);

/// A frontend has asked for the status in the present step.
#[derive(Debug)]
pub(crate) struct StatusQuestion {
    pub(super) broker: BrokerId,
    pub(super) frontend: u16,
    pub(super) ticket: Ticket,
}

impl StatusQuestion {
    pub(crate) fn answer(self, hosts: &mut [Host], stage: &mut Stage) {
        let reports = Vec::from_iter(
            hosts
                .iter()
                .filter_map(|it| Some((it.id, it.report(stage)?))),
        );
        let host = &mut hosts[usize::from(self.broker.0)];
        let (moment, own) = (host.moment(stage), host.report(stage));
        let (State::Up(node), Some(own)) = (&mut host.state, own) else {
            return;
        };
        let (mut survey, mut now) = (Survey::new(self.broker.node_id(), 0), moment.now);
        let Note::Ask(round) = survey.begin(now, Want::Everything, vec![()], own) else {
            panic!("a round begins with a question");
        };
        for (broker, report) in reports {
            survey.hear(now, broker.node_id(), round, report);
        }
        now.mono = now.mono + SILENCE;
        let layout = node.view.as_ref().expect("a frontend has a view").layout();
        let (_, status) = survey
            .finish(now, &layout)
            .pop()
            .expect("the round is over");
        let input = FrontendInput::Shard(vec![ShardReply::Partition {
            ticket: self.ticket,
            answer: PartitionAnswer::Status(Box::new(status.to_json().into())),
        }]);
        node.tell_frontend(stage, &moment, (From::Process, self.frontend), input);
    }
}

impl Host {
    /// `None` if it has no process, or that stands still.
    fn report(&self, stage: &Stage) -> Option<Report> {
        let State::Up(node) = &self.state else {
            return None;
        };
        let now = self.clocks.read(stage.now);
        (self.paused_until(stage.now, false) <= stage.now).then(|| Report {
            at_ms: now.wall_ms,
            serves: self.serves,
            remote: node.remote.as_ref().map(|it| it.status(now)),
            ..Report::default()
        })
    }
}
