//! A topic leaves its bucket.

use chronik_controller::{
    AlterConfigs, ChangeOrigin, ConfigChange, ConfigOp, ConfigResource, ControllerRequest,
    ResourceChanges, TierRequest,
};
use chronik_messages::TierInput;
use chronik_model::batch::ControlKind;
use chronik_model::tier::ReturnStep;
use chronik_model::{ErrorCode, NodeId, ProducerId, killed_by};
use chronik_tier::replica::Space;

use super::bench::{Bench, FOLLOWER, LEADER, Written};
use super::{ALL_GOES, evicted};

const KEY: &str = "remote.storage.enable";
const OFF: [(&str, &str); 2] = [(KEY, "false"), ("remote.log.delete.on.disable", "true")];

impl Bench {
    fn step_return(&mut self, step: ReturnStep) {
        let topic_id = self.partition.topic_id;
        let request = TierRequest::Return { topic_id, step };
        self.cluster.send(ControllerRequest::Tier(request));
        self.show_view();
    }

    fn set_keys(&mut self, keys: &[(&str, &str)]) {
        let change = |(key, value): &(&str, &str)| ConfigChange {
            key: (*key).to_owned(),
            op: ConfigOp::Set,
            value: Some((*value).to_owned()),
        };
        let changes = ResourceChanges {
            resource: ConfigResource::Topic("t".to_owned()),
            changes: keys.iter().map(change).collect(),
        };
        self.cluster
            .send(ControllerRequest::AlterConfigs(AlterConfigs {
                resources: vec![changes],
                incremental: true,
                validate_only: false,
                origin: ChangeOrigin::default(),
            }));
        self.show_view();
    }

    fn is_still_tiered(&self) -> bool {
        let config = self.cluster.view.topic_config(self.partition.topic_id);
        config.tiering.is_some()
    }

    fn both_starts(&self) -> [(i64, i64); 2] {
        [LEADER, FOLLOWER].map(|it| self.starts(it))
    }

    fn trouble(&self) -> Option<String> {
        let holdings = self.cluster.view.image.holdings(self.partition)?;
        holdings.of(NodeId(1))?.trouble.clone()
    }

    /// The topic is tiered no more, and a consumer gets these offsets without the bucket.
    fn assert_left(&mut self, offsets: std::ops::Range<i64>) {
        assert!(!self.is_still_tiered() && self.head().root.is_none());
        self.bucket.objects_mut().clear();
        self.is_store_paused = true;
        assert_eq!(self.starts(LEADER), (offsets.start, offsets.start));
        assert_eq!(self.read_all(LEADER, offsets.start), Ok(offsets.collect()));
    }
}

#[test]
fn every_replica_gets_its_records_back() {
    let mut bench = evicted(&[1, 2]);
    bench.step_return(ReturnStep::Begin);
    assert_eq!(bench.both_starts(), [(0, 0); 2]);
    bench.assert_left(0..6);
    assert_eq!(bench.read_all(FOLLOWER, 0), Ok(vec![0, 1, 2, 3, 4, 5]));
    assert_eq!(bench.list(45), Ok(1));
    bench.pass(1_000);
    assert_eq!(bench.shard(LEADER).tiering.due, None);
}

#[test]
fn a_replica_that_is_away_is_waited_for_and_nothing_is_uploaded_or_evicted_meanwhile() {
    let mut bench = evicted(&[1, 2]);
    bench.cluster.stop_broker_2();
    bench.step_return(ReturnStep::Begin);
    let head = bench.head();
    bench.produce_at(&[70]);
    bench.tier();
    assert!(bench.is_still_tiered());
    assert_eq!((bench.head(), bench.starts(LEADER)), (head, (0, 0)));
    bench.cluster.resync_broker_2(bench.partition);
    bench.show_view();
    bench.assert_left(0..7);
}
killed_by!(
    ReturnEndsWithLeader,
    a_replica_that_is_away_is_waited_for_and_nothing_is_uploaded_or_evicted_meanwhile
);

/// Node 1 is new and leads. Node 2 has evicted the first two of six records, and the bucket has four.
fn under_a_new_leader() -> Bench {
    let mut bench = Bench::new(&[2, 1], &[ALL_GOES]);
    bench.produce_at(&[10, 20]);
    bench.tier();
    bench.set_keys(&[("local.retention.bytes", "-2")]);
    bench.upload_ms = 0;
    bench.produce_at(&[30, 40]);
    bench.tier();
    bench.wipe(FOLLOWER);
    bench.produce_at(&[50, 60]);
    bench.cluster.stop_broker_2();
    bench.cluster.resync_broker_2(bench.partition);
    bench.show_view();
    assert_eq!(
        (bench.leader(), bench.both_starts()),
        (Some(NodeId(1)), [(0, 2), (0, 4)])
    );
    bench
}

#[test]
fn switching_off_under_a_new_leader_keeps_what_another_replica_has() {
    let mut bench = under_a_new_leader();
    bench.set_keys(&OFF);
    assert!(!bench.is_still_tiered());
    assert_eq!(bench.both_starts(), [(2, 2); 2]);
    bench.bucket.objects_mut().clear();
    assert_eq!(bench.read_all(FOLLOWER, 2), Ok(vec![2, 3, 4, 5]));
}
killed_by!(
    SwitchOffKeepsLeadersDisk,
    switching_off_under_a_new_leader_keeps_what_another_replica_has
);

#[test]
fn a_topic_that_is_switched_on_again_in_time_stays_tiered() {
    let mut bench = under_a_new_leader();
    bench.is_store_paused = true;
    bench.set_keys(&OFF);
    assert!(bench.is_still_tiered());
    bench.set_keys(&[(KEY, "true")]);
    bench.is_store_paused = false;
    bench.tier();
    assert_eq!(
        (bench.head().all.end.0, bench.starts(FOLLOWER)),
        (6, (2, 4))
    );
    assert_eq!(bench.read_all(FOLLOWER, 2), Ok(vec![2, 3, 4, 5]));
}

#[test]
fn a_switch_off_needs_no_store_if_the_replicas_start_alike() {
    let mut bench = evicted(&[1, 2]);
    bench.is_store_paused = true;
    bench.set_keys(&OFF);
    bench.assert_left(4..6);
}

#[test]
fn a_long_log_comes_back_in_parts_while_its_start_moves() {
    let mut bench = Bench::new(&[1], &[ALL_GOES]);
    for _ in 0..5 {
        bench.produce_at(&[10; 4]);
        bench.tier();
    }
    bench.is_store_paused = true;
    // The first part waits for the small segments.
    bench.tell_all(|| TierInput::Space(Space::Short));
    bench.step_return(ReturnStep::Begin);
    bench.set_segment_bytes(LEADER, 100);
    bench.tell_all(|| TierInput::Space(Space::Enough));
    bench.pass(1_000);
    assert_eq!(bench.delete_records(3), Ok(3));
    bench.is_store_paused = false;
    bench.run();
    assert!(bench.log(LEADER).segments.len() > 15);
    bench.assert_left(3..20);
}

#[test]
fn the_log_start_may_pass_the_beginning_of_a_part() {
    for start in [1, 4, 5] {
        let mut bench = evicted(&[1]);
        bench.is_disk_paused = true;
        bench.step_return(ReturnStep::Begin);
        assert_eq!(bench.delete_records(start), Ok(start));
        bench.is_disk_paused = false;
        bench.run();
        bench.pass(1_000);
        bench.assert_left(start..6);
    }
}

#[test]
fn a_part_begins_again_if_the_log_start_overtakes_it() {
    let mut bench = Bench::new(&[1], &[ALL_GOES]);
    for _ in 0..5 {
        bench.produce_at(&[10; 4]);
        bench.tier();
    }
    bench.is_disk_paused = true;
    bench.step_return(ReturnStep::Begin);
    assert_eq!(bench.delete_records(14), Ok(14));
    bench.is_disk_paused = false;
    bench.run();
    bench.pass(1_000);
    assert_eq!(bench.log(LEADER).segments[0].base_offset.0, 14);
    bench.assert_left(14..20);
}

#[test]
fn a_short_disk_and_a_failing_store_are_reported_and_outlasted() {
    let mut bench = evicted(&[1]);
    let objects = std::mem::take(bench.bucket.objects_mut());
    bench.is_controller_away = true;
    bench.step_return(ReturnStep::Begin);
    bench.is_controller_away = false;
    bench.pass(1_000);
    assert!(bench.trouble().unwrap().contains("can not be read"));
    assert_eq!(bench.warned("does not get its records back"), 1);
    *bench.bucket.objects_mut() = objects;
    bench.tell_all(|| TierInput::Space(Space::Short));
    bench.pass(1_000);
    assert!(bench.trouble().unwrap().contains("10 %"));
    assert_eq!(bench.starts(LEADER), (0, 4));
    bench.tell_all(|| TierInput::Space(Space::Enough));
    bench.pass(1_000);
    bench.assert_left(0..6);
}

#[test]
fn a_disk_that_is_set_back_after_a_return_is_damaged_and_elected_last() {
    let mut bench = evicted(&[1, 2]);
    bench.step_return(ReturnStep::Begin);
    bench.set_back(FOLLOWER, 4);
    assert_eq!(bench.both_starts(), [(0, 0), (0, 4)]);
    let found = [LEADER, FOLLOWER].map(|node| {
        let shard = bench.shard(node);
        let slot = shard.replicas.slot_of(bench.partition).unwrap();
        let state = bench.cluster.view.image.partition(bench.partition);
        let damage = shard.replicas.damage_of(slot, state.unwrap());
        (
            damage.is_some(),
            shard.replicas.log_for_election(slot, true).end.0,
        )
    });
    assert_eq!(found, [(false, 6), (true, 0)]);
}

#[test]
fn a_lost_bucket_is_given_up_on_request_only() {
    let mut bench = evicted(&[1, 2]);
    bench.bucket.objects_mut().clear();
    bench.step_return(ReturnStep::Begin);
    bench.pass(60_000);
    assert_eq!(
        (bench.is_still_tiered(), bench.starts(LEADER)),
        (true, (0, 4))
    );
    bench.step_return(ReturnStep::Abandon);
    bench.assert_left(4..6);
}

#[test]
fn offsets_in_neither_tier_hold_a_return_up() {
    let mut bench = evicted(&[1]);
    bench.pass(1_000);
    bench.produce_at(&[70]);
    bench.lose_local_records_before(6);
    bench.step_return(ReturnStep::Begin);
    assert!(bench.trouble().unwrap().contains("offset 4 is neither"));
}

#[test]
fn a_return_that_is_cancelled_and_begun_anew_in_a_write_goes_on() {
    let mut bench = evicted(&[1]);
    bench.is_disk_paused = true;
    for step in [ReturnStep::Begin, ReturnStep::Cancel, ReturnStep::Begin] {
        bench.step_return(step);
    }
    assert!(bench.is_still_tiered());
    bench.is_disk_paused = false;
    bench.run();
    bench.assert_left(0..6);
}

#[test]
fn a_topic_may_be_deleted_during_its_return() {
    let mut bench = evicted(&[1]);
    bench.is_disk_paused = true;
    bench.step_return(ReturnStep::Begin);
    bench.cluster.delete(bench.partition.topic_id);
    bench.is_disk_paused = false;
    bench.show_view();
    bench.pass(1_000);
    let tiering = &bench.shard(LEADER).tiering;
    assert_eq!(
        (tiering.due, tiering.returns.has_downloads()),
        (None, false)
    );
}

#[test]
fn a_new_replica_gets_no_base_from_a_leader_that_has_all() {
    let mut bench = evicted(&[1, 2]);
    bench.is_controller_away = true;
    bench.step_return(ReturnStep::Begin);
    bench.is_store_paused = true;
    bench.wipe(FOLLOWER);
    assert_eq!(
        (bench.starts(FOLLOWER), bench.log(FOLLOWER).log_end.0),
        ((0, 0), 6)
    );
    assert!(bench.is_still_tiered());
    let replicas = &bench.shard(FOLLOWER).replicas;
    assert!(!replicas.takes_base(replicas.slot_of(bench.partition).unwrap()));
}

#[test]
fn no_follower_copies_what_the_bucket_has_compacted() {
    let mut bench = Bench::new(&[1, 2], &[("cleanup.policy", "compact"), ALL_GOES]);
    bench.produce_at(&[10, 20]);
    bench.tier();
    bench.is_controller_away = true;
    bench.step_return(ReturnStep::Begin);
    assert_eq!(
        (bench.head().exclusive_end.0, bench.starts(LEADER)),
        (2, (0, 0))
    );
    assert!(bench.is_still_tiered());
    let found = bench.fetch_as_follower(1, bench.head().last_epoch.0);
    let moved = ErrorCode::OffsetMovedToTieredStorage;
    assert_eq!((found.diverging, found.error), (None, moved));
}

#[test]
fn a_replica_drops_its_own_copy_of_what_the_bucket_has_compacted_before_it_downloads() {
    let configs = [("cleanup.policy", "compact"), ("local.retention.ms", "1")];
    let mut bench = Bench::new(&[1], &configs);
    for _ in 0..2 {
        bench.produce_at(&[10, 20]);
        bench.pass(1_000);
    }
    bench.round();
    bench.evict_below(2);
    bench.is_store_paused = true;
    bench.step_return(ReturnStep::Begin);
    assert!(bench.trouble().unwrap().contains("catalog"));
    assert_eq!(bench.starts(LEADER), (0, 2));
    bench.publish();
    bench.pass(1_000);
    assert_eq!(bench.starts(LEADER), (0, 4));
    bench.is_store_paused = false;
    bench.run();
    bench.assert_left(0..4);
}

#[test]
fn a_transaction_whose_marker_the_bucket_lacks_stays_aborted() {
    let mut bench = Bench::new(&[1], &[ALL_GOES]);
    let [aborted, open] = [ProducerId(7), ProducerId(8)];
    bench.append(Written::InTransaction(aborted));
    bench.tier();
    bench.append(Written::InTransaction(open));
    bench.append(Written::Marker(aborted, ControlKind::Abort));
    bench.tier();
    assert_eq!(bench.starts(LEADER), (0, 1));
    bench.append(Written::Marker(open, ControlKind::Commit));
    bench.step_return(ReturnStep::Begin);
    bench.assert_left(0..4);
    let found = bench.fetch(LEADER, 0, true);
    let told = found
        .aborted
        .iter()
        .map(|it| (it.producer_id, it.first_offset.0));
    assert_eq!(
        (Vec::from_iter(told), found.last_stable.0),
        (vec![(aborted, 0)], 4)
    );
}
