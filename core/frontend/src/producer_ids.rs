//! Producer ids, which a frontend takes from the controller in blocks.

use std::collections::VecDeque;
use std::ops::Range;

use chronik_controller::{AllocateProducerIds, ControllerRequest};
use chronik_messages::{Asker, ClusterView, QuorumInput, ReplyPieces, Ticket};
use chronik_model::ErrorCode;

use super::{Connections, FrontendConfig, FrontendOutput, Slot};

/// Producer ids that a frontend takes at once, so that few producers have to wait for the controller.
const PRODUCER_ID_BLOCK: i32 = 1000;

/// The ids that a frontend may hand out, and the requests that wait for one.
#[derive(Debug, Default)]
pub(super) struct ProducerIds {
    block: Range<i64>,
    waiting: VecDeque<Ticket>,
    /// The controller has yet to answer with the next block.
    is_asking: bool,
}

impl ProducerIds {
    /// Answers a request with an id, at once or from the next block.
    pub(super) fn request(
        &mut self,
        config: &FrontendConfig,
        connections: &mut Connections,
        ticket: Ticket,
        out: &mut Vec<FrontendOutput>,
    ) {
        self.waiting.push_back(ticket);
        self.hand_out(config, connections, out);
    }

    /// Takes the controller's answer. If the block is empty, the clients have to ask again.
    pub(super) fn take_block(
        &mut self,
        config: &FrontendConfig,
        connections: &mut Connections,
        block: Range<i64>,
        out: &mut Vec<FrontendOutput>,
    ) {
        assert!(self.is_asking, "nobody asked for producer ids");
        assert!(
            self.block.is_empty(),
            "the last block of producer ids is not used up"
        );
        (self.block, self.is_asking) = (block, false);
        if self.block.is_empty() {
            let refusal = Err(ErrorCode::CoordinatorLoadInProgress);
            for ticket in std::mem::take(&mut self.waiting) {
                answer(connections, ticket, refusal, out);
            }
        }
        self.hand_out(config, connections, out);
    }

    /// Gives up the rest of a block from before a recovery: the cluster that wrote the bucket may have had the same block.
    pub(super) fn apply_view(&mut self, view: &ClusterView, next: &ClusterView) {
        if view.image.catalogs().is_stopped && !next.image.catalogs().is_stopped {
            self.block = 0..0;
        }
    }

    fn hand_out(
        &mut self,
        config: &FrontendConfig,
        connections: &mut Connections,
        out: &mut Vec<FrontendOutput>,
    ) {
        while let Some(&ticket) = self.waiting.front()
            && let Some(id) = self.block.next()
        {
            self.waiting.pop_front();
            answer(connections, ticket, Ok(id), out);
        }
        if !self.waiting.is_empty() && !std::mem::replace(&mut self.is_asking, true) {
            let block = AllocateProducerIds {
                node_id: config.identity.node_id,
                count: PRODUCER_ID_BLOCK,
            };
            out.push(FrontendOutput::Quorum(QuorumInput::Request {
                asker: Asker::Frontend(config.id),
                request: ControllerRequest::AllocateProducerIds(block),
            }));
        }
    }
}

fn answer(
    connections: &mut Connections,
    ticket: Ticket,
    id: Result<i64, ErrorCode>,
    out: &mut Vec<FrontendOutput>,
) {
    if let Some(finish) = connections.slot(ticket).and_then(Slot::take_producer_id) {
        let frame = finish(id).map(ReplyPieces::One);
        connections.fill(ticket, frame, out);
    } else {
        assert!(
            connections.get(ticket.connection).is_none(),
            "{ticket:?} does not wait for a producer id"
        );
    }
}
