//! Plans and their costs.

use chronik_client::parse_rate;

use super::layout::Node;
use super::*;

fn ids(nodes: &[i32]) -> Vec<NodeId> {
    nodes.iter().copied().map(NodeId).collect()
}

/// One letter for the rack of each node from 1 on, a capital for a node that is down; and the partitions of topic "t".
fn layout(racks: &str, partitions: &[&[i32]]) -> Layout {
    let mut layout = Layout::default();
    for (id, rack) in (1..).zip(racks.chars()) {
        let is_live = rack.is_lowercase();
        let rack = Some(rack.to_ascii_lowercase().to_string());
        layout.nodes.insert(
            NodeId(id),
            Node {
                rack,
                is_live,
                is_cordoned: is_live.then_some(false),
            },
        );
    }
    for (index, replicas) in (0..).zip(partitions) {
        let isr: Vec<_> = ids(replicas)
            .into_iter()
            .filter(|it| layout.is_live(*it))
            .collect();
        let placed = Placed {
            leader: isr.first().copied(),
            replicas: ids(replicas),
            isr,
            ..Placed::default()
        };
        layout.partitions.insert(
            Place {
                topic: "t".into(),
                index,
            },
            placed,
        );
    }
    layout
}

fn text(moves: &Moves) -> String {
    let target = |nodes: &Vec<NodeId>| nodes.iter().map(|it| it.0.to_string()).collect::<String>();
    moves.values().map(target).collect::<Vec<_>>().join(" ")
}

#[test]
fn new_nodes_get_their_share_and_a_second_plan_is_empty() {
    let mut layout = layout("aaaaa", &[&[1, 2, 3][..]; 30]);
    for (place, target) in plan::balance(&layout) {
        layout.partitions.get_mut(&place).unwrap().replicas = target;
    }
    for node in layout.nodes.keys() {
        let replicas = layout.places(|_, it| it.replicas.contains(node)).len();
        let leaders = layout.places(|_, it| it.replicas[0] == *node).len();
        assert_eq!((replicas, leaders), (18, 6), "{node:?}");
    }
    assert_eq!(text(&plan::balance(&layout)), "");
}

#[test]
fn racks_count_before_numbers() {
    let moves = plan::balance(&layout("aaab", &[&[1, 2][..]; 6]));
    assert_eq!(
        moves.values().filter(|it| it.contains(&NodeId(4))).count(),
        6
    );
    let layout = layout("abab", &[&[1, 2], &[2, 1], &[4]]);
    assert_eq!(
        text(&plan::evacuate(&layout, &ids(&[2]), None).moves),
        "14 41"
    );
    assert_eq!(
        text(&plan::evacuate(&layout, &ids(&[2]), Some(NodeId(3))).moves),
        "13 31"
    );
}

#[test]
fn a_removal_names_its_cost() {
    let check = |racks, replicas: &[i32], leaving: &[i32], expected: &str| {
        let (layout, leaving) = (layout(racks, &[replicas]), ids(leaving));
        let costs = Costs {
            accept_fewer_replicas: false,
            accept_data_loss: false,
        };
        let plan = plan::evacuate(&layout, &leaving, None);
        let said = check_costs(&layout, &leaving, &plan, &[], costs)
            .map_or_else(|it| it.to_string(), |()| text(&plan.moves));
        assert!(said.contains(expected), "{said}");
    };
    check("aaAa", &[1, 3, 2], &[3], "142");
    check(
        "aaa",
        &[1, 2, 3],
        &[2, 3],
        "t-0 would fall to 1, as only node 1 can take replicas",
    );
    check("aA", &[2], &[2], "--accept-data-loss");
    check("aAA", &[2, 3], &[2], "node 3 may have its records");
    check("aA", &[1], &[1], "no other node takes replicas");
}

#[test]
fn a_move_to_dead_nodes_is_given_up_at_no_cost() {
    let mut layout = layout("aAA", &[&[2, 3, 1]]);
    layout
        .partitions
        .values_mut()
        .for_each(|it| it.adding = ids(&[2, 3]));
    let plan = plan::evacuate(&layout, &ids(&[2]), None);
    assert_eq!(
        (text(&plan.moves), plan.fewer, plan.lost),
        ("1".into(), vec![], vec![])
    );
}

#[test]
fn leaders_go_to_replicas_in_sync() {
    let demoted = |racks| {
        plan::demote(&layout(racks, &[&[1, 2, 3][..]; 2]), &ids(&[1]))
            .map(|it| text(&it))
            .ok()
    };
    assert_eq!(demoted("aaa").as_deref(), Some("231 321"));
    assert_eq!(demoted("aAa").as_deref(), Some("321 321"));
    assert_eq!(demoted("aAA"), None);
}

#[test]
fn rates_have_binary_units() {
    assert_eq!(
        ["7", "2k", "50M"].map(parse_rate),
        [Ok(7), Ok(2_048), Ok(50 << 20)]
    );
    for bad in ["", "0", "-1", "M", "1.5M", "1MBit", "99999999999G"] {
        assert!(parse_rate(bad).is_err(), "{bad}");
    }
}

#[test]
fn another_replication_factor_keeps_the_leader_and_spreads_over_racks() {
    let check = |racks, replicas: &[i32], factor, expected: Option<&[i32]>| {
        let layout = layout(racks, &[replicas]);
        let moves = plan::resize(&layout, &layout.places(|_, _| true), factor);
        let target = moves.ok().and_then(|it| it.into_values().next());
        assert_eq!(target, expected.map(ids), "{racks} {replicas:?}");
    };
    check("aabbc", &[1], 3, Some(&[1, 3, 5]));
    check("aab", &[1, 2, 3], 2, Some(&[1, 3]));
    check("aaB", &[1, 3, 2], 2, Some(&[1, 2]));
    check("Aab", &[1, 2, 3], 1, Some(&[2]));
    check("abC", &[1], 3, None);
}
