//! The operator who tiers topics, returns their records, and switches their tiering off.

use chronik_model::config::TopicTiering;
use chronik_model::tier::ReturnStep;
use chronik_node::{
    AlterConfigs, ChangeOrigin, ConfigChange, ConfigOp, ConfigResource, ControllerRequest,
    ResourceChanges, TierRequest,
};

use super::{Event, Note, World};
use crate::run::{Switch, TierSetup};

/// If no broker serves, the operator asks again after this time.
pub(super) const AGAIN_MS: i64 = 100;

impl World {
    /// Has the switches of a run happen.
    pub(crate) fn plan_switches(&mut self, tiering: &TierSetup) {
        for (number, (at, ..)) in (0..).zip(&tiering.switches) {
            let at = self.stage.now.max(*at);
            self.stage.schedule.push(at, Event::Switch(number));
        }
        self.switching = Some(tiering.clone());
    }

    /// Nobody waits for the answer, and the controller may refuse.
    pub(super) fn switch(&mut self, number: u32) {
        let Some(tiering) = &self.switching else {
            return;
        };
        let (_, name, switch) = tiering.switches[number as usize];
        let turn = usize::try_from(self.steps).unwrap_or(0) % self.hosts.len();
        let view = self.hosts[turn].view();
        let Some(topic_id) = view.and_then(|it| Some(it.image.topic_by_name(name)?.id)) else {
            let at = self.stage.now.plus_ms(AGAIN_MS);
            return self.stage.schedule.push(at, Event::Switch(number));
        };
        let step = |step| ControllerRequest::Tier(TierRequest::Return { topic_id, step });
        let request = match switch {
            Switch::On => set(name, &tiering.configs),
            Switch::Off => {
                let keys = [
                    (TopicTiering::KEY, "false".to_owned()),
                    ("remote.log.delete.on.disable", "true".to_owned()),
                ];
                set(name, &keys)
            }
            Switch::Return => step(ReturnStep::Begin),
            Switch::Cancel => step(ReturnStep::Cancel),
        };
        self.stage.note(Note::Event(Event::Switch(number)));
        self.hosts[turn].ask_controller(&mut self.stage, request);
    }
}

pub(super) fn set(topic: &str, configs: &[(&str, String)]) -> ControllerRequest {
    let changes = configs.iter().map(|(key, value)| ConfigChange {
        key: (*key).to_owned(),
        op: ConfigOp::Set,
        value: Some(value.clone()),
    });
    ControllerRequest::AlterConfigs(AlterConfigs {
        resources: vec![ResourceChanges {
            resource: ConfigResource::Topic(topic.to_owned()),
            changes: changes.collect(),
        }],
        incremental: true,
        validate_only: false,
        origin: ChangeOrigin::default(),
    })
}
