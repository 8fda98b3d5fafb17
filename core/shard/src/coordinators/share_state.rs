//! State coordinators of share groups: those of the partitions of `__share_group_state`.

use chronik_controller::MetadataDelta;
use chronik_coordinator::Coordinator;
use chronik_messages::{Asker, ClusterView, Permissions, SHARE_STATE_TOPIC};
use chronik_model::{Now, TopicPartition};
use chronik_share::state::{StateCoordinator, StateRequest};

use super::{Context, Coordinating, CoordinatorRequest, Host, Kind, State};

/// Another node that has asked gives up its connection after 10 s, and with it the other calls.
const LONGEST_TIMEOUT_MS: i64 = 8_000;

impl Kind for StateCoordinator {
    const TOPIC: &'static str = SHARE_STATE_TOPIC;
    type Shared = ();

    fn start(_view: &ClusterView, _seed: u64) -> Self {
        Self::default()
    }

    fn timeout_ms(view: &ClusterView) -> i64 {
        view.broker.shares.write_timeout_ms.min(LONGEST_TIMEOUT_MS)
    }

    /// Has the state of deleted topics removed. A snapshot of the metadata does not say which topics are gone.
    fn see_view(host: &mut Host<Self>, now: Now, delta: &MetadataDelta, cx: &mut Context<'_>) {
        host.load(now, cx);
        if delta.reset || !delta.topics_deleted.is_empty() {
            for slot in host.slots_where(|hosted| hosted.state == State::Ready) {
                host.get_mut(slot).machine.topics_deleted(now, Vec::new());
            }
        }
    }
}

impl Coordinating<'_> {
    /// Takes a request to a state coordinator.
    pub(crate) fn ask_share_state(
        mut self,
        now: Now,
        asker: Asker,
        partition: TopicPartition,
        request: Box<StateRequest>,
    ) {
        let request = CoordinatorRequest {
            asker,
            permissions: Permissions::default(),
            partition,
            request,
        };
        self.all.share_state.ask(now, request, &mut self.cx);
    }
}
