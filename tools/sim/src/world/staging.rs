//! The staging bucket among the brokers, and the operator who switches the staging of topics.

use chronik_model::config::StagingSettings;

use super::switch::{AGAIN_MS, set};
use super::{Event, Note, World};

impl World {
    /// Has the switches of a run happen.
    pub(crate) fn plan_staging(&mut self) {
        let stage = &mut self.stage;
        let switches = stage.staging.iter().flat_map(|it| &it.setup.switches);
        for (number, (at, ..)) in (0..).zip(switches) {
            (stage.schedule).push(stage.now.max(*at), Event::StagingSwitch(number));
        }
    }

    /// Nobody waits for the answer, and the controller may refuse.
    pub(super) fn switch_staging(&mut self, number: u32) {
        let (stage, event) = (&mut self.stage, Event::StagingSwitch(number));
        let switch = (stage.staging.as_ref()).and_then(|it| it.setup.switches.get(number as usize));
        let Some(&(_, name, is_on)) = switch else {
            return;
        };
        let turn = usize::try_from(self.steps).unwrap_or(0) % self.hosts.len();
        let view = self.hosts[turn].view();
        if view.is_none_or(|it| it.image.topic_by_name(name).is_none()) {
            return stage.schedule.push(stage.now.plus_ms(AGAIN_MS), event);
        }
        stage.note(Note::Event(event));
        stage.count("staging-switches");
        let request = set(name, &[(StagingSettings::TOPIC_KEY, is_on.to_string())]);
        self.hosts[turn].ask_controller(stage, request);
    }

    /// Something in the bucket may be due.
    pub(super) fn step_staging_bucket(&mut self) {
        let stage = &mut self.stage;
        let Some(bucket) = &mut stage.staging else {
            return;
        };
        let ended = bucket.step(stage.now, &mut stage.counters);
        bucket.arm(&mut stage.schedule);
        if let Some(((broker, life), done)) = ended {
            self.hosts[usize::from(broker.0)].hear_staging_bucket(stage, life, done);
        }
    }

    /// An object or memory that staging still has, in words.
    pub(crate) fn left_by_staging(&self) -> Option<String> {
        if let Some(name) = self.stage.staging.as_ref()?.first() {
            return Some(format!("the object {name} stays"));
        }
        let host = self.hosts.iter().find(|it| it.staging_bytes() > 0)?;
        let (broker, bytes) = (host.id().0, host.staging_bytes());
        Some(format!("broker {broker} keeps {bytes} bytes for staging"))
    }
}
