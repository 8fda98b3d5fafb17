//! Producer ids, which a frontend takes from the controller in blocks.

use chronik_controller::{AllocateProducerIds, ControllerRequest};
use chronik_messages::{Asker, ClusterView, Pieces, QuorumInput, Ticket};
use chronik_model::ErrorCode;

use super::{Frontend, FrontendOutput, Slot};

/// Producer ids that a frontend takes at once, so that few producers have to wait for the controller.
const PRODUCER_ID_BLOCK: i32 = 1000;

impl Frontend {
    pub(super) fn take_producer_ids(
        &mut self,
        ids: std::ops::Range<i64>,
        out: &mut Vec<FrontendOutput>,
    ) {
        assert!(self.producer_ids_asked, "nobody asked for producer ids");
        assert!(
            self.producer_ids.is_empty(),
            "the last block of producer ids is not used up"
        );
        self.producer_ids_asked = false;
        if ids.is_empty() {
            for ticket in std::mem::take(&mut self.wants_producer_id) {
                self.answer_producer_id(ticket, Err(ErrorCode::CoordinatorLoadInProgress), out);
            }
            return;
        }
        self.producer_ids = ids;
        self.hand_out_producer_ids(out);
    }

    pub(super) fn hand_out_producer_ids(&mut self, out: &mut Vec<FrontendOutput>) {
        while let Some(ticket) = self.wants_producer_id.front().copied() {
            let Some(id) = self.producer_ids.next() else {
                if !std::mem::replace(&mut self.producer_ids_asked, true) {
                    out.push(FrontendOutput::Quorum(self.ask_producer_ids()));
                }
                return;
            };
            self.wants_producer_id.pop_front();
            self.answer_producer_id(ticket, Ok(id), out);
        }
    }

    /// Gives up the rest of a block from before a recovery: the cluster that wrote the bucket may have had the same block.
    pub(super) fn review_producer_ids(&mut self, next: &ClusterView) {
        if self.env.view.image.catalogs().is_stopped && !next.image.catalogs().is_stopped {
            self.producer_ids = 0..0;
        }
    }

    fn ask_producer_ids(&self) -> QuorumInput {
        let block = AllocateProducerIds {
            node_id: self.env.config.identity.node_id,
            count: PRODUCER_ID_BLOCK,
        };
        QuorumInput::Request {
            asker: Asker::Frontend(self.env.config.id),
            request: ControllerRequest::AllocateProducerIds(block),
        }
    }

    fn answer_producer_id(
        &mut self,
        ticket: Ticket,
        id: Result<i64, ErrorCode>,
        out: &mut Vec<FrontendOutput>,
    ) {
        if let Some(finish) = self
            .connections
            .slot(ticket)
            .and_then(Slot::take_producer_id)
        {
            let frame = finish(id).map(Pieces::One);
            self.connections.fill(ticket, frame, out);
        } else {
            assert!(
                self.connections.get(ticket.connection).is_none(),
                "{ticket:?} does not wait for a producer id"
            );
        }
    }
}
