//! The connections on which this node introduces itself. They lead to addresses: who answers there is yet to be learnt.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chronik_controller::PeerAddress;
use chronik_messages::{Greeting, LinkId, Message, QuorumInput};
use chronik_model::Mono;

use super::envelope::read_hello;
use super::{PING_TIMEOUT_MS, PeersOutput};

/// See the module.
#[derive(Debug)]
pub(super) struct Greetings(BTreeMap<LinkId, Call>);

#[derive(Debug)]
struct Call {
    address: PeerAddress,
    /// The greeting that waits for the connection to stand.
    queued: Option<Bytes>,
    /// Set while a greeting is unanswered. No other leaves meanwhile.
    deadline: Option<Mono>,
}

impl Greetings {
    pub(super) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub(super) fn has(&self, id: LinkId) -> bool {
        self.0.contains_key(&id)
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.0.values().filter_map(|call| call.deadline).min()
    }

    /// The connections whose answer is overdue.
    pub(super) fn late(&self, now: Mono) -> Vec<LinkId> {
        let late = self
            .0
            .iter()
            .filter(|(_, call)| call.deadline.is_some_and(|due| due <= now));
        late.map(|(id, _)| *id).collect()
    }

    /// `opened` counts all connections of the node.
    pub(super) fn greet(
        &mut self,
        now: Mono,
        mut addresses: BTreeSet<PeerAddress>,
        frame: &Bytes,
        opened: &mut u64,
        out: &mut Vec<PeersOutput>,
    ) {
        let deadline = Some(now.plus_ms(PING_TIMEOUT_MS));
        self.0.retain(|id, call| {
            let is_wanted = addresses.remove(&call.address);
            if !is_wanted {
                out.push(PeersOutput::Close(
                    *id,
                    "no member has this address".to_owned(),
                ));
            } else if call.deadline.is_none() {
                call.deadline = deadline;
                out.push(PeersOutput::Send(*id, frame.clone()));
            }
            is_wanted
        });
        for address in addresses {
            *opened += 1;
            let (id, queued) = (LinkId::Opened(*opened), Some(frame.clone()));
            out.push(PeersOutput::Connect(id, address.clone()));
            self.0.insert(
                id,
                Call {
                    address,
                    queued,
                    deadline,
                },
            );
        }
    }

    pub(super) fn is_open(&mut self, id: LinkId, out: &mut Vec<PeersOutput>) {
        let queued = self.0.get_mut(&id).and_then(|call| call.queued.take());
        out.extend(queued.map(|frame| PeersOutput::Send(id, frame)));
    }

    pub(super) fn lost(&mut self, id: LinkId, out: &mut Vec<PeersOutput>) {
        out.extend(self.0.remove(&id).map(|call| match call.queued {
            Some(_) => tell(Greeting::Answered(call.address, None)),
            None => tell(Greeting::Ignored(call.address)),
        }));
    }

    pub(super) fn answered(
        &mut self,
        id: LinkId,
        frame: &Bytes,
        out: &mut Vec<PeersOutput>,
    ) -> Result<(), String> {
        let call = self.0.get_mut(&id).expect("the caller has looked");
        let hello = call.deadline.take().and_then(|_| read_hello(frame));
        let hello = hello.ok_or("what answers there is no raft listener of this version")?;
        out.push(tell(Greeting::Answered(call.address.clone(), Some(hello))));
        Ok(())
    }
}

fn tell(greeting: Greeting) -> PeersOutput {
    let greeting = Box::new(greeting);
    PeersOutput::Message(Message::Quorum(QuorumInput::Greeting(greeting)))
}
