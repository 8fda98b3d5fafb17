//! The costs of plans.

use chronik_admin::layout::{Moves, Node};
use chronik_client::parse_rate;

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
                ..Node::default()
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
fn a_removal_names_its_cost() {
    let check = |racks, replicas: &[i32], leaving: &[i32], expected: &str| {
        let (layout, leaving) = (layout(racks, &[replicas]), ids(leaving));
        let costs = Costs {
            accept_fewer_replicas: false,
            accept_data_loss: false,
        };
        let plan = layout.plan(Goal::Drain(&leaving, None));
        let losses = Losses::of(&layout, &leaving, &plan);
        let said = check_costs(&layout, &leaving, (&plan, &losses), &[], costs)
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
    let plan = layout.plan(Goal::Drain(&ids(&[2]), None));
    let losses = Losses::of(&layout, &ids(&[2]), &plan);
    assert_eq!(
        (text(&plan.moves), losses.fewer, losses.lost),
        ("1".into(), vec![], vec![])
    );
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
fn a_step_takes_time_by_the_records_of_its_partitions() {
    let steps = |written: &[u64], most| {
        let mut layout = layout("a", &vec![&[1][..]; written.len()]);
        for (placed, written) in layout.partitions.values_mut().zip(written) {
            placed.rates.written = *written;
        }
        let places = layout.places(|_, _| true);
        let steps = Pacing::of(&layout).steps(&places, most, |_| true);
        Vec::from_iter(steps.iter().map(|it| (it.0.len(), it.1.as_secs())))
    };
    assert_eq!(steps(&[1_000; 5], 3), [(3, 0), (2, 0)]);
    let busy = [45_000, 0, 10_000, 820_000, 125_000];
    assert_eq!(steps(&busy, 200), [(1, 3), (3, 5), (1, 0)]);
}
