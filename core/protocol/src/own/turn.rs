//! Turn (API 10007): the steps by which a node gets the turn to stop.
//!
//! A request is a kind (i8), the node (i32), and the fields of its step, in Kafka's primitive types.

use bytes::{Bytes, BytesMut};
use chronik_model::{NodeId, Offset};

use crate::wire::{Reader, WireError, Writer};

const WAIT: i8 = 0;
const WITHDRAW: i8 = 1;
const TAKE: i8 = 2;
const RELEASE: i8 = 3;

/// One step for one node. Each may be repeated without harm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TurnRequest {
    /// The node that is to stop. Any node takes the request.
    pub node_id: NodeId,
    /// What is to be done.
    pub step: TurnStep,
}

/// See [`TurnRequest::step`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TurnStep {
    /// For some seconds, the node's reports say that it waits to stop. The answer has the status.
    Wait,
    /// They no longer say so. The answer has the status.
    Withdraw,
    /// Asks the controller for the turn. The node was found safe to stop on the metadata up to this offset.
    Take(Offset),
    /// Gives the turn back, if the node has it.
    Release,
}

/// The answer to every step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TurnResponse {
    /// Kafka's code; 0 for none.
    pub error_code: i16,
    /// What a person should know of an error.
    pub message: Option<String>,
    /// The status of the cluster as JSON; empty for the steps of the controller.
    pub status: Bytes,
}

impl TurnRequest {
    /// The body of the request.
    #[must_use]
    pub fn encode(self) -> Bytes {
        let mut body = BytesMut::new();
        let out = &mut Writer::new(&mut body, false);
        out.i8(match self.step {
            TurnStep::Wait => WAIT,
            TurnStep::Withdraw => WITHDRAW,
            TurnStep::Take(_) => TAKE,
            TurnStep::Release => RELEASE,
        });
        out.i32(self.node_id.0);
        if let TurnStep::Take(seen) = self.step {
            out.i64(seen.0);
        }
        body.freeze()
    }

    /// The request of a body; `None` for a step of a later version.
    ///
    /// # Errors
    /// The body is malformed.
    pub fn decode(body: &Bytes) -> Result<Option<Self>, WireError> {
        let mut reader = Reader::new(body, false);
        let (kind, node_id) = (reader.i8()?, NodeId(reader.i32()?));
        let step = match kind {
            WAIT => TurnStep::Wait,
            WITHDRAW => TurnStep::Withdraw,
            TAKE => TurnStep::Take(Offset(reader.i64()?)),
            RELEASE => TurnStep::Release,
            _ => return Ok(None),
        };
        reader.finish()?;
        Ok(Some(Self { node_id, step }))
    }
}

impl TurnResponse {
    /// The body of the answer.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut body = BytesMut::new();
        let out = &mut Writer::new(&mut body, false);
        out.i16(self.error_code);
        out.nullable_bytes(self.message.as_deref().map(str::as_bytes));
        out.nullable_bytes(Some(&self.status));
        body.freeze()
    }

    /// The answer of a body.
    ///
    /// # Errors
    /// The body is malformed.
    pub fn decode(body: &Bytes) -> Result<Self, WireError> {
        let mut reader = Reader::new(body, false);
        let response = Self {
            error_code: reader.i16()?,
            message: (reader.nullable_slice()?).map(|it| String::from_utf8_lossy(it).into_owned()),
            status: reader.bytes()?,
        };
        reader.finish()?;
        Ok(response)
    }
}
