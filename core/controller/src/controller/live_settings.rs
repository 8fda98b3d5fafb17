//! The controller's own settings follow the overrides of brokers in the committed image.

use super::Controller;
use crate::configs::NO_CONFIGS;
use crate::moves::growth::Factors;

impl Controller {
    /// Makes the settings anew, from those of the start and the overrides.
    pub(super) fn follow_overrides(&mut self) {
        let of = |node_id| self.image.broker_configs(node_id).unwrap_or(NO_CONFIGS);
        let overrides = (of(Some(self.config.node_id)), of(None));
        let config = &mut self.config;
        (config.settings, config.snapshots) = self.started.clone();
        config
            .validator
            .follow(overrides, &mut config.settings, &mut config.snapshots);
        let failover = self.active.as_mut().and_then(|it| it.failover.as_mut());
        if let Some((failover, settings)) = failover.zip(config.settings.failover) {
            failover.configure(self.now, settings, Factors::new(&config.settings));
        }
    }
}
