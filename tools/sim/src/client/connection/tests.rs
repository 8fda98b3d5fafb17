use super::*;

const LINK: Link = Link(1);

fn open(connections: &mut Connections) -> Link {
    connections.open(Mono(0), BrokerId(0), Channel::Main, Listener::Plain)
}

/// A connection with the requests 0 and 1 in flight.
fn asked() -> (Connections, [Ticket; 2]) {
    let mut connections = Connections::default();
    assert_eq!(open(&mut connections), LINK);
    connections.step(Mono(0), &ActorInput::Opened(LINK));
    let tickets = [0, 1].map(|correlation_id| {
        let ticket = Rc::new(Exchange {
            api: ApiKey::Heartbeat,
            version: 0,
            correlation_id,
            sent_at: Mono(0),
            deadline: Mono(100),
            reply: OnceCell::new(),
        });
        connections.write(LINK, Bytes::new(), Some(Rc::clone(&ticket)));
        ticket
    });
    (connections, tickets)
}

fn receive(connections: &mut Connections, bytes: &[u8]) {
    connections.step(Mono(0), &ActorInput::Received(LINK, bytes.to_vec().into()));
}

const fn reply(correlation_id: u8) -> [u8; 9] {
    [0, 0, 0, 5, 0, 0, 0, correlation_id, 77]
}

#[test]
fn replies_are_put_together_from_any_cuts() {
    let bytes = [reply(0), reply(1)].concat();
    for step in 1..=bytes.len() {
        let (mut connections, tickets) = asked();
        bytes
            .chunks(step)
            .for_each(|it| receive(&mut connections, it));
        let frames = tickets.map(|it| it.reply.get().unwrap().clone().unwrap());
        assert_eq!(frames, [&reply(0)[4..], &reply(1)[4..]], "steps of {step}");
        assert_eq!(connections.deadline(), None);
    }
}

#[test]
fn a_reply_out_of_turn_breaks_the_connection() {
    let (mut connections, tickets) = asked();
    receive(&mut connections, &reply(1));
    assert!(tickets.iter().all(|it| it.reply.get() == Some(&None)));
    let ActorOutputs { facts, links } = connections.out;
    assert!(matches!(facts[..], [Fact::Protocol(_)]));
    assert!(matches!(links[..], [.., LinkOp::Close(LINK)]));
}

#[test]
fn what_is_not_answered_in_time_is_lost_and_a_new_link_opens() {
    let (mut connections, tickets) = asked();
    assert_eq!(connections.deadline(), Some(Mono(100)));
    connections.step(Mono(100), &ActorInput::Tick);
    assert_eq!(open(&mut connections), Link(2));
    // What still comes from the old link is ignored.
    receive(&mut connections, &reply(0));
    assert!(tickets.iter().all(|it| it.reply.get() == Some(&None)));
    assert_eq!(connections.out.facts, []);
}
