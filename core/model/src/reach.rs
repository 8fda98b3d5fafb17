//! Which node is at fault when brokers can not reach each other at the listener that records take (rule S7).

/// Whether most other nodes, and two at least, can not reach this one, or it can not reach them, while most links between
/// those work. `all` has each node with the nodes that it can not reach.
#[must_use]
pub fn is_cut_off<Id: Copy + Eq>(node: Id, all: &[(Id, &[Id])]) -> bool {
    let Some((_, own)) = all.iter().find(|it| it.0 == node) else {
        return false;
    };
    let others = || all.iter().filter(|it| it.0 != node);
    let count = others().count();
    let inbound = others().filter(|it| it.1.contains(&node)).count();
    let outbound = others().filter(|it| own.contains(&it.0)).count();
    let broken_to = |to: &(Id, &[Id])| others().filter(|from| from.1.contains(&to.0)).count();
    let broken: usize = others().map(broken_to).sum();
    count >= 2 && inbound.max(outbound) * 2 > count && broken * 2 < count * (count - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nodes count from 1.
    fn check(unreached: &[&[i32]], cut_off: &[i32]) {
        let all = Vec::from_iter((1..).zip(unreached.iter().copied()));
        let found = all.iter().map(|it| it.0).filter(|it| is_cut_off(*it, &all));
        assert_eq!(Vec::from_iter(found), cut_off, "{unreached:?}");
    }

    #[test]
    fn a_node_is_cut_off_in_either_direction() {
        check(&[&[2], &[], &[2]], &[2]);
        check(&[&[], &[1, 3], &[]], &[2]);
        check(&[&[2], &[1, 3], &[2]], &[2]);
        check(&[&[2], &[1], &[1, 2], &[1, 2], &[1, 2]], &[1, 2]);
    }

    #[test]
    fn nobody_is_at_fault_for_one_link_or_for_most() {
        check(&[&[2], &[1], &[]], &[]);
        check(&[&[2], &[]], &[]);
        check(&[&[2, 3], &[3], &[2]], &[]);
        check(&[&[2, 3], &[1, 3], &[1, 2]], &[]);
    }
}
