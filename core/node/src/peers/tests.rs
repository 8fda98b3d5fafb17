//! Two nodes on wires that a test carries bytes over.

use chronik_controller::{AllocateProducerIds, Cause, ControllerReply, ProducerIdBlock};
use chronik_messages::{FetchKind, ShardId, ShardInput};
use chronik_model::{Offset, ProducerId};

use super::*;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const SHARD: ShardId = ShardId(3);
const REQUEST: ControllerRequest = ControllerRequest::AllocateProducerIds(AllocateProducerIds {
    node_id: ONE,
    count: 10,
});

fn peers(node_id: NodeId, cluster_id: &str) -> Peers {
    let address = |host: &str, port| PeerAddress {
        host: host.to_owned(),
        port,
    };
    let peer = |node_id| Peer {
        node_id,
        brokers: Some(address("wal.test", 9291)),
        quorum: address("raft.test", 5001),
    };
    let others = [ONE, TWO].into_iter().filter(|other| *other != node_id);
    Peers::new(PeersConfig {
        node_id,
        directory: DirectoryId([7; 16]),
        cluster_id: cluster_id.to_owned(),
        standing: Standing::Founding(1),
        levels: Levels::AT_START,
        peers: others.map(peer).collect(),
    })
}

fn step(peers: &mut Peers, at_ms: i64, input: PeersInput) -> Vec<PeersOutput> {
    let now = Now::new(Mono(0).plus_ms(at_ms), 0);
    let mut out = Vec::new();
    peers.step(now, input, &mut out);
    out
}

fn ask(number: u64) -> PeersInput {
    PeersInput::Ask {
        to: TWO,
        number,
        request: REQUEST,
    }
}

/// The connection that is opened first, and where it leads.
fn connected(out: &[PeersOutput]) -> (LinkId, String) {
    match out {
        [PeersOutput::Connect(id, address)] => (*id, address.to_string()),
        other => panic!("{other:?}"),
    }
}

/// The one frame that is sent, without its length prefix.
fn sent(out: &[PeersOutput]) -> Bytes {
    match out {
        [PeersOutput::Send(_, frame)] => frame.slice(4..),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_question_is_answered_across_the_network() {
    let (mut one, mut two) = (peers(ONE, "c"), peers(TWO, "c"));
    let (link, address) = connected(&step(&mut one, 0, ask(7)));
    assert_eq!(address, "raft.test:5001");
    let question = sent(&step(&mut one, 0, PeersInput::Opened(link)));
    let asked = step(
        &mut two,
        0,
        PeersInput::Frame(LinkId::Accepted(1), question),
    );
    let [PeersOutput::Message(Message::Quorum(QuorumInput::Asked(ticket, request)))] = &asked[..]
    else {
        panic!("{asked:?}");
    };
    assert_eq!(*request, REQUEST);
    let block = ProducerIdBlock {
        first: ProducerId(1000),
        count: 10,
    };
    let reply = ControllerReply::AllocateProducerIds(Ok(block));
    let answer = PeersInput::Answer(*ticket, reply.clone(), Offset(5));
    let answer = sent(&step(&mut two, 0, answer));
    let answered = step(&mut one, 0, PeersInput::Frame(link, answer));
    let [PeersOutput::Message(Message::Quorum(QuorumInput::Answered(7, found)))] = &answered[..]
    else {
        panic!("{answered:?}");
    };
    assert_eq!(*found, Some((reply, Offset(5))));
    assert_eq!(one.deadline(), None);
}

#[test]
fn who_waits_on_a_lost_connection_is_told() {
    let mut one = peers(ONE, "c");
    let (link, _) = connected(&step(&mut one, 0, ask(1)));
    assert!(
        step(&mut one, 0, ask(2)).is_empty(),
        "it waits for the connection"
    );
    let told = step(&mut one, 0, PeersInput::Lost(link));
    let numbers = told.iter().map(|output| {
        let PeersOutput::Message(Message::Quorum(QuorumInput::Answered(number, None))) = output
        else {
            panic!("{output:?}");
        };
        *number
    });
    assert_eq!(numbers.collect::<Vec<_>>(), [1, 2]);
    let (next, _) = connected(&step(&mut one, 0, ask(3)));
    assert_ne!(next, link);
    assert!(step(&mut one, 0, PeersInput::Opened(link)).is_empty());
}

#[test]
fn t15_a_connection_is_given_up_only_when_its_bytes_stop() {
    let (to, shard, frame) = (TWO, SHARD, Bytes::from_static(b"\0\0\0\x01?"));
    let fetch = PeersInput::Fetch {
        to,
        shard,
        kind: FetchKind::CatchUp,
        frame: frame.clone(),
    };
    let ping = PeersInput::Report {
        to,
        shard,
        is_ping: true,
        frame,
    };
    for request in [fetch, ping, ask(1)] {
        let mut one = peers(ONE, "c");
        let (link, _) = connected(&step(&mut one, 0, request));
        step(&mut one, 0, PeersInput::Opened(link));
        for at_ms in (1..=40).map(|second| second * 1_000) {
            step(&mut one, at_ms, PeersInput::Transferring(link));
            assert!(step(&mut one, at_ms, PeersInput::Tick).is_empty());
        }
        assert_eq!(one.deadline(), Some(Mono(0).plus_ms(50_000)));
        let out = step(&mut one, 50_000, PeersInput::Tick);
        assert!(matches!(out[0], PeersOutput::Close(id, _) if id == link));
    }
}

chronik_model::killed_by!(
    TransferHasDeadline,
    t15_a_connection_is_given_up_only_when_its_bytes_stop
);

#[test]
fn a_stream_is_given_up_only_after_a_ping_and_its_shard_always_hears_of_a_loss() {
    let mut one = peers(ONE, "c");
    let report = |is_ping| PeersInput::Report {
        to: TWO,
        shard: SHARD,
        is_ping,
        frame: Bytes::from_static(b"\0\0\0\x06report"),
    };
    let pushed = |outputs: Vec<PeersOutput>| {
        let Some(PeersOutput::Message(Message::Shard(SHARD, ShardInput::Pushed(TWO, frame)))) =
            outputs.last()
        else {
            panic!("{outputs:?}");
        };
        frame.clone()
    };
    let (link, _) = connected(&step(&mut one, 0, report(true)));
    step(&mut one, 0, PeersInput::Opened(link));
    assert_eq!(one.deadline(), Some(Mono(0).plus_ms(ANSWER_TIMEOUT_MS)));
    let push = PeersInput::Frame(link, "push".into());
    assert_eq!(pushed(step(&mut one, 1, push)), Some("push".into()));
    step(&mut one, 2, report(false));
    assert_eq!(one.deadline(), None);
    assert_eq!(pushed(step(&mut one, 3, PeersInput::Lost(link))), None);
}

#[test]
fn a_node_that_does_not_answer_is_given_up() {
    let mut one = peers(ONE, "c");
    let fetch = PeersInput::Fetch {
        to: TWO,
        shard: SHARD,
        kind: FetchKind::CatchUp,
        frame: Bytes::from_static(b"\0\0\0\x08fetching"),
    };
    let (link, address) = connected(&step(&mut one, 0, fetch));
    assert_eq!(address, "wal.test:9291");
    step(&mut one, 0, PeersInput::Opened(link));
    let due = Mono(0).plus_ms(ANSWER_TIMEOUT_MS);
    assert_eq!(one.deadline(), Some(due));
    assert!(step(&mut one, ANSWER_TIMEOUT_MS - 1, PeersInput::Tick).is_empty());
    let given_up = step(&mut one, ANSWER_TIMEOUT_MS, PeersInput::Tick);
    let [
        PeersOutput::Close(closed, _),
        PeersOutput::Message(Message::Shard(
            SHARD,
            ShardInput::Fetched {
                from: TWO,
                kind: FetchKind::CatchUp,
                frame: None,
            },
        )),
    ] = &given_up[..]
    else {
        panic!("{given_up:?}");
    };
    assert_eq!(*closed, link);
}

#[test]
fn nodes_of_another_cluster_and_strangers_are_refused() {
    let refused = |from: &mut Peers, to: &mut Peers, expected: &str| {
        let (link, _) = connected(&step(from, 0, ask(1)));
        let question = sent(&step(from, 0, PeersInput::Opened(link)));
        let out = step(to, 0, PeersInput::Frame(LinkId::Accepted(1), question));
        let [PeersOutput::Close(_, reason)] = &out[..] else {
            panic!("{out:?}");
        };
        assert!(reason.contains(expected), "{reason}");
    };
    let foreign = "node 1 belongs to cluster b, and this node to c";
    refused(&mut peers(ONE, "b"), &mut peers(TWO, "c"), foreign);
    let confused = "node 1 took this node for node 2, which is node 1";
    refused(&mut peers(ONE, "c"), &mut peers(ONE, "c"), confused);
    let mut two = peers(TWO, "c");
    for garbage in [&b"\0\x12\0\x03\0\0\0\0\xff\xff\0"[..], b"GET", b""] {
        let frame = PeersInput::Frame(LinkId::Accepted(1), Bytes::from_static(garbage));
        let out = step(&mut two, 0, frame);
        assert!(matches!(&out[..], [PeersOutput::Close(..)]), "{out:?}");
    }
}

/// Node 1, connected with node 2 in both directions, and its own connection. That of node 2 is `LinkId::Accepted(1)`.
fn watching() -> (Peers, LinkId) {
    let (mut one, mut two) = (peers(ONE, "c"), peers(TWO, "c"));
    let ping = |peers: &mut Peers| {
        let (link, _) = connected(&step(peers, 0, PeersInput::Watch));
        let ping = sent(&step(peers, 0, PeersInput::Opened(link)));
        (link, PeersInput::Frame(LinkId::Accepted(1), ping))
    };
    let ((link, of_one), (_, of_two)) = (ping(&mut one), ping(&mut two));
    step(&mut one, 0, of_two);
    let pong = sent(&step(&mut two, 0, of_one));
    let answered = step(&mut one, 0, PeersInput::Frame(link, pong));
    assert_eq!(times(&answered), (0, None));
    assert_eq!(known_levels(&answered), [Some(Level::NEWEST)]);
    (one, link)
}

/// Of the pong among them: when its ping left, and the heartbeat before that, in ms.
fn times(out: &[PeersOutput]) -> (u64, Option<u64>) {
    let first = out.iter().find(|it| !matches!(it, PeersOutput::Time(_)));
    let Some(PeersOutput::Message(Message::Quorum(QuorumInput::Pong(pong)))) = first else {
        panic!("{out:?}");
    };
    let ms = |at: Mono| at.0 / 1_000_000;
    (ms(pong.ping), pong.heartbeat.map(ms))
}

#[test]
fn a_pong_vouches_only_for_a_heartbeat_that_left_before_its_ping() {
    let (mut one, link) = watching();
    let heartbeat = Heartbeat {
        node_id: ONE,
        broker_epoch: chronik_model::BrokerEpoch(1),
        applied: Offset::ZERO,
        wish: chronik_controller::BrokerWish::Stay,
        reports: Vec::new(),
        readings: chronik_controller::Readings::default(),
    };
    let reading = Clocks::default().reading(Now::default());
    let pong = || PeersInput::Frame(link, encode_pong(0, reading).slice(4..));
    sent(&step(&mut one, 10, PeersInput::PingAll));
    sent(&step(&mut one, 11, PeersInput::Heartbeat(TWO, heartbeat)));
    assert_eq!(times(&step(&mut one, 40, pong())), (10, None));
    assert_eq!(times(&step(&mut one, 41, pong())), (40, Some(11)));
    // Pings that follow each other closely hide no slow answer, and are no silence.
    sent(&step(&mut one, 99, PeersInput::PingAll));
    let probed = format!("{:?}", step(&mut one, 100, PeersInput::Probe));
    assert!(probed.contains("Answered(30ms)"), "{probed}");
}

/// What the quorum is told of the level of node 2.
fn known_levels(out: &[PeersOutput]) -> Vec<Option<Level>> {
    let level = |output: &PeersOutput| {
        let PeersOutput::Message(Message::Quorum(QuorumInput::KnownLevel(TWO, level))) = output
        else {
            return None;
        };
        Some(*level)
    };
    out.iter().filter_map(level).collect()
}

#[test]
fn a_known_level_ends_with_either_connection_and_a_ping_without_tags_means_level_0() {
    let (mut one, link) = watching();
    assert_eq!(
        known_levels(&step(&mut one, 0, PeersInput::Lost(link))),
        [None]
    );
    let (mut one, _) = watching();
    let lost = PeersInput::Lost(LinkId::Accepted(1));
    assert_eq!(known_levels(&step(&mut one, 0, lost)), [None]);

    let ping = envelope(peers(TWO, "c").config(), Kind::Ping, (ONE, 0), &[]);
    let tags = [2, 0, 1, Level::NEWEST.0, 1, 1, 0];
    let released = [&ping.strip_suffix(&tags).unwrap()[4..], &[0]].concat();
    let ping = PeersInput::Frame(LinkId::Accepted(2), released.into());
    assert_eq!(known_levels(&step(&mut one, 0, ping)), [Some(Level::ZERO)]);
}

#[test]
fn a_node_with_old_metadata_hears_only_nodes_that_raise_the_level_or_have_it() {
    let cases = [
        (2, 2, false),
        (3, 0, false),
        (3, 2, false),
        (3, 3, true),
        (4, 2, true),
    ];
    for (known, in_force, is_heard) in cases {
        let (mut one, mut two) = (peers(ONE, "c"), peers(TWO, "c"));
        one.awaits_raise = true;
        (two.config.levels.known, two.config.levels.in_force) = (Level(known), Level(in_force));
        let ping = envelope(two.config(), Kind::Ping, (ONE, 0), &[]).slice(4..);
        let out = step(&mut one, 0, PeersInput::Frame(LinkId::Accepted(1), ping));
        assert_eq!(
            matches!(out[..], [PeersOutput::Send(..)]),
            is_heard,
            "{out:?}"
        );
    }
}

/// Ends the connection, and fails every connect of the next two seconds. Returns the verdicts with their times in ms.
fn verdicts(
    one: &mut Peers,
    link: LinkId,
    failure: fn(LinkId) -> PeersInput,
) -> Vec<(i64, Option<Cause>)> {
    let (mut inputs, mut verdicts) = (vec![PeersInput::Lost(link)], Vec::new());
    for at_ms in 0..2_000 {
        while let Some(input) = inputs.pop() {
            for output in step(one, at_ms, input) {
                if let PeersOutput::Connect(link, _) = output {
                    inputs.push(failure(link));
                } else if let PeersOutput::Message(Message::Quorum(QuorumInput::Presence {
                    gone,
                    ..
                })) = output
                {
                    verdicts.push((at_ms, gone));
                }
            }
        }
        let is_due = one.deadline().unwrap() <= Mono(0).plus_ms(at_ms + 1);
        inputs.extend(is_due.then_some(PeersInput::Tick));
    }
    verdicts
}

#[test]
fn a_node_is_gone_after_two_refusals_or_half_a_second() {
    let check = |failure, at_ms, cause| {
        let (mut one, link) = watching();
        step(&mut one, 0, PeersInput::Lost(LinkId::Accepted(1)));
        assert_eq!(verdicts(&mut one, link, failure), [(at_ms, Some(cause))]);
    };
    check(PeersInput::Refused, 10, Cause::Refused);
    check(PeersInput::Lost, 500, Cause::Ended);
}

#[test]
fn a_node_whose_own_connection_stands_is_not_gone() {
    let (mut one, link) = watching();
    assert_eq!(verdicts(&mut one, link, PeersInput::Refused), []);
}

#[test]
fn the_end_of_either_standing_connection_makes_a_suspect() {
    let check = |accepted: Option<u64>, expected| {
        let (mut one, opened) = watching();
        let lost = PeersInput::Lost(accepted.map_or(opened, LinkId::Accepted));
        let is_suspect =
            |output: &PeersOutput| matches!(output, PeersOutput::Message(Message::Suspect(TWO)));
        assert_eq!(step(&mut one, 0, lost).iter().any(is_suspect), expected);
    };
    check(None, true);
    check(Some(1), true);
    check(Some(2), false);
}

#[test]
fn from_level_4_on_a_connection_names_its_sender_once_for_each_roster() {
    let roster = |peers: &Peers, level| {
        PeersInput::Roster(chronik_messages::Roster {
            cluster_id: "c".to_owned(),
            standing: Standing::Founding(1),
            level,
            awaits_raise: false,
            peers: peers.config().peers.clone(),
        })
    };
    let (mut one, mut two) = (peers(ONE, "c"), peers(TWO, "c"));
    let (link, _) = connected(&step(&mut one, 0, ask(0)));
    step(&mut one, 0, PeersInput::Opened(link));
    let mut frames = Vec::new();
    for level in [Level::OLDEST, Level::NEWEST, Level::NEWEST] {
        let roster = roster(&one, level);
        step(&mut one, 0, roster);
        frames.extend([1, 2].map(|number| sent(&step(&mut one, 0, ask(number)))));
    }
    let is_short = frames.iter().map(|it| it.len() < frames[0].len());
    assert!(is_short.eq([false, false, false, true, false, true]));
    let mut hear = |link, frame: &Bytes| {
        let frame = PeersInput::Frame(LinkId::Accepted(link), frame.clone());
        matches!(step(&mut two, 0, frame)[..], [PeersOutput::Message(_)])
    };
    assert!(frames.iter().all(|it| hear(1, it)));
    assert!(!hear(2, &frames[3]), "another connection has named nobody");
}
