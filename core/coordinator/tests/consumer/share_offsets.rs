//! Changes of the state of share groups.

use chronik_coordinator::{GroupResponse, ShareGroupRequest};
use chronik_model::ErrorCode;

use crate::share_client::{Shares, alter, delete_group, delete_offsets, partition, share};

const OK: ErrorCode = ErrorCode::None;
const UNKNOWN: ErrorCode = ErrorCode::UnknownTopicOrPartition;

chronik_model::killed_by!(ResetKeepsStateEpoch, each_reset_has_a_new_state_epoch);

#[test]
fn each_reset_has_a_new_state_epoch() {
    let mut shares = Shares::new(&[("a", 2)]);
    let altered = shares.change(&alter("a", &[(0, 5), (2, 5), (-1, 5)]));
    assert_eq!(altered, Ok(vec![OK, UNKNOWN, UNKNOWN]));
    assert_eq!(shares.describe().unwrap().state, "Empty");
    shares.change(&alter("a", &[(0, 3)])).unwrap();
    assert_eq!(shares.starts(), [3]);
}

#[test]
fn only_an_empty_group_is_changed() {
    let mut shares = Shares::new(&[("a", 1), ("b", 1), ("c", 1)]);
    let missing = shares.change(&delete_offsets(&["a"]));
    assert_eq!(missing, Err(ErrorCode::GroupIdNotFound));
    shares.join("m", &["a", "b"]);
    let busy = ErrorCode::NonEmptyGroup;
    assert_eq!(shares.change(&alter("a", &[(0, 1)])), Err(busy));
    assert_eq!(shares.change(&delete_offsets(&["a"])), Err(busy));
    assert_eq!(shares.ask(&delete_group()), GroupResponse::Delete(busy));
    shares.leave("m");
    let deleted = shares.change(&delete_offsets(&["a", "c"]));
    assert_eq!(deleted, Ok(vec![OK, UNKNOWN]));
    assert!(shares.states.keys().eq([&partition("b", 0)]));
}

#[test]
fn a_topic_that_no_member_reads_gets_its_first_offsets_beside_them() {
    let mut shares = Shares::new(&[("a", 1), ("b", 1)]);
    shares.join("m", &["a"]);
    assert_eq!(shares.change(&alter("b", &[(0, 4)])), Ok(vec![OK]));
    let again = shares.change(&alter("b", &[(0, 0)]));
    assert_eq!(again, Err(ErrorCode::NonEmptyGroup));
}

#[test]
fn a_reset_that_times_out_still_happens() {
    let mut shares = Shares::new(&[("a", 1)]);
    let waiter = shares.world.send(alter("a", &[(0, 9)]));
    shares.world.advance(4_999);
    assert!(shares.world.late.is_empty());
    shares.world.advance(1);
    let unavailable = GroupResponse::Unavailable(ErrorCode::CoordinatorNotAvailable);
    assert_eq!(shares.world.late.remove(&waiter), Some(unavailable));
    shares.world.restart();
    shares.join("m", &["a"]);
    assert_eq!(shares.starts(), [9]);
}

#[test]
fn nobody_waits_while_the_coordinator_can_not_write() {
    let mut shares = Shares::new(&[("a", 1)]);
    shares.change(&alter("a", &[(0, 9)])).unwrap();
    (shares.world).send(share(ShareGroupRequest::DescribeOffsets(None)));
    let look = shares.world.coordinator.take_state_orders().remove(0);
    shares.carry_out(&look);
    shares.world.send(delete_group());
    let replies = shares.world.coordinator.stop_waiting_for_state();
    let expected = matches!(
        &replies[..],
        [
            (_, GroupResponse::Share(_)),
            (_, GroupResponse::Unavailable(_))
        ]
    );
    assert!(expected, "{replies:?}");
    shares.deliver();
    assert!(shares.world.late.is_empty() && shares.states.is_empty());
}

#[test]
fn late_orders_of_a_deleted_group_do_not_touch_its_successor() {
    let mut shares = Shares::new(&[("a", 1)]);
    let mut late = Vec::new();
    for request in [alter("a", &[(0, 9)]), delete_group()] {
        shares.world.send(request);
        let order = shares.world.coordinator.take_state_orders().remove(0);
        shares.carry_out(&order);
        shares.deliver();
        late.push(order);
    }
    assert!(shares.world.list().is_empty());
    shares.world.restart();
    shares.carry_out(&late[0]);
    shares.join("m", &["a"]);
    late.iter().for_each(|order| shares.carry_out(order));
    assert_eq!((shares.starts(), shares.states.len()), (vec![-1], 1));
}

#[test]
fn a_member_that_joins_while_its_group_is_deleted_begins_a_new_one() {
    let mut shares = Shares::new(&[("a", 1)]);
    shares.change(&alter("a", &[(0, 9)])).unwrap();
    let waiter = shares.world.send(delete_group());
    assert_eq!(shares.join("m", &["a"]).1, 1);
    let deleted = GroupResponse::Delete(OK);
    assert_eq!(shares.world.late.remove(&waiter), Some(deleted));
    assert_eq!((shares.starts(), shares.states.len()), (vec![-1], 1));
}

#[test]
fn a_state_that_has_outlived_the_records_of_its_group_is_read_on_or_reset() {
    let mut shares = Shares::new(&[("a", 1)]);
    shares.states.insert(partition("a", 0), (100, Some(42)));
    shares.join("m", &["a"]);
    assert_eq!(shares.starts(), [42]);
    shares.leave("m");
    shares.change(&alter("a", &[(0, 7)])).unwrap();
    assert_eq!(shares.starts(), [7]);
}

/// KAFKA-19204: a partition stayed "initializing" for ever.
#[test]
fn a_kill_after_any_record_changes_no_outcome() {
    for crash_at in 0.. {
        let mut shares = Shares::new(&[("a", 2), ("b", 1)]);
        shares.crash_at = Some(crash_at);
        assert_eq!(shares.join("m", &["a", "b"]).1, 3, "{crash_at}");
        shares.leave("m");
        assert_eq!(shares.change(&alter("a", &[(1, 5)])), Ok(vec![OK]));
        assert_eq!(shares.starts(), [-1, 5, -1], "{crash_at}");
        shares.change(&delete_offsets(&["b"])).unwrap();
        shares.world.topics.set("a", 3);
        assert_eq!(shares.join("n", &["a"]).1, 3, "{crash_at}");
        assert_eq!(shares.starts(), [-1, 5, 0], "{crash_at}");
        shares.leave("n");
        assert_eq!(shares.ask(&delete_group()), GroupResponse::Delete(OK));
        assert!(shares.states.is_empty(), "{crash_at}");
        shares.world.restart();
        assert!(shares.world.list().is_empty(), "{crash_at}");
        if shares.crash_at.is_some() {
            return assert!(crash_at > 40);
        }
    }
}
