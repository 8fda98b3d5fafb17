//! Share groups and forwarding serve whole requests themselves. This is what they borrow for that.

use chronik_messages::ConnectionId;
use chronik_model::Now;

use crate::{
    Connections, Environment, Forwarding, Frontend, FrontendOutput, Intake, Observation, Racks,
    ShareRequests, StagedParts, Throttles, Timers,
};

/// What it takes to time, count and answer the requests of one connection.
pub(crate) struct StepContext<'a> {
    pub(crate) now: Now,
    pub(crate) env: &'a Environment,
    pub(crate) connections: &'a mut Connections,
    pub(crate) timers: &'a mut Timers,
    pub(crate) intake: &'a mut Intake,
    pub(crate) throttles: &'a mut Throttles,
    pub(crate) racks: &'a mut Racks,
    pub(crate) staged: &'a StagedParts,
    pub(crate) observations: &'a mut Vec<Observation>,
    pub(crate) out: &'a mut Vec<FrontendOutput>,
    unblocked: Option<ConnectionId>,
}

impl StepContext<'_> {
    /// Has the frontend lower a barrier once the feature has returned, as the backlog may call that feature again.
    pub(crate) fn lower_barrier(&mut self, id: ConnectionId) {
        let earlier = self.unblocked.replace(id);
        assert!(earlier.is_none(), "a connection has one barrier");
    }
}

impl Frontend {
    /// Runs `act` for one connection, and then works off its backlog if its barrier has ended.
    #[inline(never)]
    pub(crate) fn lend<T>(
        &mut self,
        now: Now,
        out: &mut Vec<FrontendOutput>,
        act: impl FnOnce(&mut StepContext<'_>, &mut ShareRequests, &mut Forwarding) -> T,
    ) -> T {
        let mut cx = StepContext {
            now,
            env: &self.env,
            connections: &mut self.connections,
            timers: &mut self.timers,
            intake: &mut self.intake,
            throttles: &mut self.throttles,
            racks: &mut self.racks,
            staged: &self.staged,
            observations: &mut self.observations,
            out,
            unblocked: None,
        };
        let result = act(&mut cx, &mut self.shares, &mut self.forwarding);
        if let Some(id) = cx.unblocked {
            self.lower_barrier(now, id, out);
        }
        result
    }
}
