//! What the remote machine adds to rounds, publisher and reads: when they run, and within which limits.

mod bench;
mod claims;

use std::time::Duration;

use chronik_messages::{OFFSETS_TOPIC, TierNews};
use chronik_model::tier::{CatalogToken, Recovery};
use chronik_model::{LeaderEpoch, Offset, PartitionIndex};
use chronik_tier::catalog::{Catalog, CommittedOffset};
use chronik_tier::format::{Many, Sealed};
use chronik_tier::memory_bucket::Faults;
use chronik_tier::{RetryPolicy, inspect, name};

use self::bench::{Bench, MEMORY_BYTES, ON, latency};
use super::schedule::MAX_ROUNDS;

fn newest_catalog(bench: &Bench) -> Catalog {
    let job = inspect::newest_catalog(RetryPolicy::default());
    bench.bucket.inspect(job).unwrap().0
}

/// What `remote recover` does, and the shard then.
fn recover(bench: &mut Bench) {
    let catalog = newest_catalog(bench);
    bench.recover(Recovery::Begin);
    bench.recover(Recovery::Records(catalog.contents.records.0));
    for topic in catalog.contents.topics.0 {
        bench.recover(Recovery::Topic(topic));
    }
    bench.recover(Recovery::Finish {
        number: catalog.number,
        token: catalog.token,
        newest_number: catalog.number,
        deleted: catalog.contents.deleted.0,
    });
    for partition in Vec::from_iter(bench.logs.keys().copied()) {
        bench.tell(TierNews::Leads(bench.leadership(partition)));
    }
}

#[test]
fn a_node_without_tiered_topics_makes_no_request_and_has_no_deadline() {
    let mut bench = Bench::new(&[]);
    bench.cluster.create("plain", &[1], &[]);
    bench.cluster.create(OFFSETS_TOPIC, &[1], &[]);
    bench.show_view();
    bench.run(3600);
    assert_eq!(bench.bucket.counts().requests, 0);
    assert_eq!(bench.remote.deadline(), None);
}

#[test]
fn a_topic_is_uploaded_published_and_read_back_and_then_the_store_has_rest() {
    let mut bench = Bench::new(&[]);
    let partition = bench.topic("t", (1, 40), &[])[0];
    bench.run(60);
    assert!(bench.is_admitted);
    assert_eq!(bench.published_end(partition), 40);
    bench.begin_reader(1, partition);
    bench.run(120);
    assert_eq!(bench.readers[&1].1, bench.logs[&partition].concat());
    let status = bench.remote.status(bench.time());
    assert_eq!((status.partitions, status.bucket_bytes), (1, 40 << 10));
    assert_eq!((status.waiting_bytes, status.failure), (0, None));
    assert_eq!(status.requests.gets, bench.bucket.counts().gets);
    let before = bench.bucket.counts();
    bench.run(3600);
    assert_eq!(bench.bucket.counts(), before);
}

#[test]
fn a_backlog_and_a_short_disk_do_not_wait_for_the_interval() {
    let mut bench = Bench::new(&[]);
    let partition = bench.topic("t", (1, 0), &[])[0];
    bench.run(10);
    // Three rounds of 8 objects.
    bench.append(partition, 380);
    bench.tell(TierNews::Hurry(bench.leadership(partition)));
    bench.run(10);
    assert_eq!(bench.published_end(partition), 380);
}

#[test]
fn other_changes_of_the_metadata_reach_the_catalog_within_the_interval() {
    let mut bench = Bench::new(&[]);
    bench.topic("t", (1, 1), &[]);
    bench.run(100);
    let before = newest_catalog(&bench).number;
    for name in ["a", "b", "c", "d"] {
        bench.cluster.create(name, &[1], &[]);
        bench.show_view();
        bench.run(3);
    }
    bench.run(30);
    let catalog = newest_catalog(&bench);
    assert_eq!(catalog.contents.topics.0.len(), 5);
    assert_eq!(catalog.number, before + 2);
}

#[test]
fn a_catalog_is_not_made_of_a_view_that_lacks_its_attempt() {
    let mut bench = Bench::new(&[]);
    let partition = bench.topic("t", (1, 1), &[])[0];
    bench.run(0);
    bench.lags = true;
    bench.run(5);
    assert_eq!(bench.cluster.view.image.catalogs().attempts.len(), 1);
    assert_eq!(bench.objects_with(name::CATALOGS), 0);
    bench.lags = false;
    bench.show_view();
    bench.run(60);
    assert_eq!(bench.published_end(partition), 1);
}

#[test]
fn a_catalog_has_the_retention_that_a_topic_takes_from_the_node() {
    let mut bench = Bench::new(&[("log.retention.hours", "-1")]);
    bench.topic("t", (1, 1), &[]);
    bench.run(100);
    let topics = newest_catalog(&bench).contents.topics.0;
    let configs = topics[0].configs.iter();
    let configs = Vec::from_iter(configs.map(|(key, value)| (key.as_str(), value.as_str())));
    assert_eq!(configs, [ON, ("retention.ms", "-1")]);
}

#[test]
fn the_catalog_of_an_earlier_life_is_not_taken_for_the_present_one() {
    let mut bench = Bench::new(&[]);
    bench.topic("t", (1, 1), &[]);
    bench.run(100);
    bench.bucket.set_faults(Faults {
        lost: 1000,
        ..Faults::default()
    });
    bench.cluster.create("before", &[1], &[]);
    bench.show_view();
    bench.run(50);
    assert_eq!(newest_catalog(&bench).contents.topics.0.len(), 2);
    bench.bucket.set_faults(Faults::default());
    bench.cluster.create("after", &[1], &[]);
    bench.restart();
    bench.run(100);
    assert_eq!(newest_catalog(&bench).contents.topics.0.len(), 3);
}

#[test]
fn a_node_that_does_not_find_the_catalog_writes_nothing_and_says_so() {
    let mut bench = Bench::new(&[]);
    let partition = bench.topic("t", (1, 1), &[])[0];
    bench.run(100);
    let right = std::mem::take(bench.bucket.objects_mut());
    bench.append(partition, 40);
    bench.restart();
    bench.run(300);
    assert!(!bench.is_admitted && bench.bucket.objects().is_empty());
    let failure = bench.remote.status(bench.time()).failure.unwrap();
    assert!(failure.contains("does not find the cluster's catalog"));
    *bench.bucket.objects_mut() = right;
    bench.run(100);
    assert_eq!(bench.published_end(partition), 41);
    assert_eq!(bench.remote.status(bench.time()).failure, None);
}

#[test]
fn a_foreign_catalog_stops_the_node_until_a_recovery_fences_its_writer() {
    let mut bench = Bench::new(&[]);
    let partition = bench.topic("t", (1, 1), &[])[0];
    bench.run(100);
    let mut foreign = newest_catalog(&bench);
    (foreign.number, foreign.token) = (foreign.number + 1, CatalogToken([1; 16]));
    let objects = bench.bucket.objects_mut();
    objects.insert(name::of_catalog(foreign.number), foreign.seal());
    bench.append(partition, 40);
    bench.run(100);
    assert!(!bench.is_admitted && bench.remote.status(bench.time()).is_stopped);
    let before = bench.bucket.counts();
    bench.run(300);
    assert_eq!(bench.bucket.counts(), before);
    assert_eq!(bench.published_end(partition), 1);
    recover(&mut bench);
    bench.run(100);
    assert!(bench.is_admitted && newest_catalog(&bench).number > foreign.number);
    assert_eq!(bench.published_end(partition), 41);
}

#[test]
fn a_new_cluster_comes_back_from_the_bucket() {
    let mut old = Bench::new(&[]);
    let partition = old.topic("t", (2, 40), &[("retention.ms", "-1")])[1];
    old.set(None, &[("num.partitions", "5")]).unwrap();
    old.run(100);
    let mut new = Bench::new(&[]);
    *new.bucket.objects_mut() = old.bucket.objects().clone();
    new.logs = old.logs.clone();
    recover(&mut new);
    new.begin_reader(1, partition);
    new.run(100);
    assert_eq!(new.readers[&1].1, old.logs[&partition].concat());
    assert!(new.is_admitted && new.leadership(partition).epoch > old.leadership(partition).epoch);
    let view = &new.cluster.view;
    assert_eq!(view.broker.num_partitions, 5);
    assert_eq!(view.topic_config(partition.topic_id).retention_ms, None);
}

#[test]
fn an_outage_is_named_and_the_uploads_go_on_behind_it() {
    let mut bench = Bench::new(&[]);
    let partitions = bench.topic("t", (3, 1), &[]);
    bench.run(100);
    bench.bucket.set_faults(Faults {
        throttled: 1000,
        ..Faults::default()
    });
    partitions.iter().for_each(|it| bench.append(*it, 20));
    bench.run(600);
    let status = bench.remote.status(bench.time());
    assert_eq!(
        (status.failing_partitions, status.waiting_bytes),
        (3, 60 << 10)
    );
    assert!(status.failure.unwrap().contains("t-0"));
    assert_eq!(status.growth_bytes_per_second, 0);
    bench.bucket.set_faults(Faults::default());
    bench.run(60);
    assert!(partitions.iter().all(|it| bench.published_end(*it) == 21));
    assert_eq!(bench.remote.status(bench.time()).failure, None);
}

#[test]
fn a_store_that_throttles_gets_few_requests_and_no_listing_of_a_partition() {
    let mut bench = Bench::new(&[]);
    let partitions = bench.topic("t", (100, 0), &[]);
    bench.run(100);
    bench.bucket.set_faults(Faults {
        throttled: 1000,
        ..latency(Duration::from_millis(50))
    });
    let before = bench.remote.status(bench.time()).requests;
    partitions.iter().for_each(|it| bench.append(*it, 1));
    bench.run(100);
    let status = bench.remote.status(bench.time());
    assert_eq!(status.failing_partitions, 100);
    assert!(status.requests.puts - before.puts < 150, "{status:?}");
    // Once in an interval the node looks for its catalog, with four tries.
    assert!(status.requests.lists - before.lists <= 16, "{status:?}");
    bench.bucket.set_faults(Faults::default());
    bench.run(100);
    assert!(partitions.iter().all(|it| bench.published_end(*it) == 1));
}

chronik_model::killed_by!(
    EachRoundTriesTheStore,
    a_store_that_throttles_gets_few_requests_and_no_listing_of_a_partition
);
chronik_model::killed_by!(
    RefusedWriteIsListed,
    a_store_that_throttles_gets_few_requests_and_no_listing_of_a_partition
);

#[test]
fn rounds_that_hang_are_bounded_and_hold_up_no_first_head() {
    let mut bench = Bench::new(&[]);
    bench.topic("t", (3 * MAX_ROUNDS, 0), &[]);
    bench.run(100);
    bench.bucket.set_faults(latency(Duration::from_secs(50)));
    let before = bench.bucket.counts().requests;
    for partition in Vec::from_iter(bench.logs.keys().copied()) {
        bench.tell(TierNews::Leads(bench.leadership(partition)));
    }
    bench.run(1);
    assert_eq!(bench.bucket.counts().requests - before, MAX_ROUNDS as u64);
    let new = bench.topic("u", (1, 0), &[])[0];
    bench.run(1);
    assert!(bench.heads(new).is_some());
}

#[test]
fn uploads_stay_within_their_memory_and_small_ones_share_it() {
    let most_at_once = |batches| {
        let mut bench = Bench::new(&[]);
        let partitions = bench.topic("t", (20, batches), &[]);
        bench.run(10);
        // Otherwise the rounds spread.
        for partition in &partitions {
            bench.tell(TierNews::Hurry(bench.leadership(*partition)));
        }
        bench.run(100);
        assert!(
            partitions
                .iter()
                .all(|it| bench.published_end(*it) == batches)
        );
        bench.most_put_bytes as u64
    };
    assert_eq!(most_at_once(48), MEMORY_BYTES / 2);
    assert_eq!(most_at_once(1), 20 << 10);
}

#[test]
fn one_partition_uploads_as_many_objects_at_once_as_the_memory_holds() {
    let mut bench = Bench::new(&[]);
    let partition = bench.topic("t", (1, 8 * 16), &[])[0];
    bench.run(100);
    assert_eq!(bench.published_end(partition), 8 * 16);
    assert_eq!(bench.most_put_bytes as u64, MEMORY_BYTES / 2);
}

#[test]
fn a_closed_segment_of_unknown_size_is_uploaded_at_once_and_within_the_memory() {
    let mut bench = Bench::new(&[("chronik.remote.upload.ms", "3600000")]);
    bench.lacks_indexes = true;
    let partitions = bench.topic("t", (20, 40), &[]);
    bench.run(100);
    assert!(partitions.iter().all(|it| bench.published_end(*it) == 40));
    assert_eq!(bench.most_put_bytes as u64, MEMORY_BYTES / 2);
}

#[test]
fn uploads_keep_to_their_rate_and_a_higher_one_counts_at_once() {
    const KEY: &str = "remote.log.manager.copy.max.bytes.per.second";
    let mut bench = Bench::new(&[(KEY, "1024")]);
    let partition = bench.topic("t", (1, 400), &[])[0];
    bench.run(100);
    assert!((5..=7).contains(&bench.objects_with("/log/")));
    bench.set(None, &[(KEY, "100000000")]).unwrap();
    bench.run(15);
    assert_eq!(bench.published_end(partition), 400);
}

#[test]
fn readers_share_their_rate() {
    let mut bench = Bench::new(&[("remote.log.manager.fetch.max.bytes.per.second", "2048")]);
    let partitions = bench.topic("t", (2, 100), &[]);
    bench.run(100);
    bench.begin_reader(1, partitions[0]);
    bench.begin_reader(2, partitions[1]);
    bench.run(40);
    for (_, bytes, _) in bench.readers.values() {
        assert!((34..=46).contains(&(bytes.len() >> 10)), "{}", bytes.len());
    }
    bench.run(70);
    assert!(bench.readers.values().all(|it| it.2 == Offset(100)));
}

#[test]
fn compactions_take_turns_and_each_keeps_the_last_record_of_a_key() {
    let mut bench = Bench::new(&[]);
    // A pass over so many objects takes several rounds.
    let partitions = bench.topic("t", (3, 200), &[("cleanup.policy", "compact")]);
    bench.run(600);
    for partition in partitions {
        let head = bench.heads(partition).unwrap().committed;
        assert_eq!((head.clean_end, head.all.end), (Offset(200), Offset(200)));
        assert!(head.all.bytes < 6 << 10, "{head:?}");
        bench.begin_reader(1, partition);
        bench.run(5);
        let last = bench.logs[&partition][196..].concat();
        assert!(bench.readers[&1].1.ends_with(&last));
    }
    assert_eq!(bench.remote.status(bench.time()).failure, None);
}

#[test]
fn switching_off_deletes_the_objects_and_then_the_heads() {
    const OFF: (&str, &str) = (ON.0, "false");
    let mut bench = Bench::new(&[]);
    let partition = bench.topic("t", (1, 40), &[])[0];
    bench.run(100);
    let refusal = bench.set(Some("t"), &[OFF]).unwrap_err();
    assert!(refusal.contains("remote.log.delete.on.disable=true"));
    bench.bucket.set_refused((), true);
    let deletes = ("remote.log.delete.on.disable", "true");
    bench.set(Some("t"), &[OFF, deletes]).unwrap();
    bench.report_holding(partition, Offset::ZERO);
    bench.tell(TierNews::Resigned(bench.leadership(partition)));
    bench.run(300);
    assert!(
        bench
            .set(Some("t"), &[ON])
            .unwrap_err()
            .contains("try again")
    );
    bench.bucket.set_refused((), false);
    bench.run(100);
    assert_eq!(bench.objects_with(&name::of_partition(partition)), 0);
    assert_eq!(
        (bench.heads(partition), bench.remote.deadline()),
        (None, None)
    );
    bench.set(Some("t"), &[ON]).unwrap();
    bench.tell(TierNews::Leads(bench.leadership(partition)));
    bench.run(100);
    assert_eq!(bench.published_end(partition), 40);
}

#[test]
fn the_folder_of_a_deleted_topic_is_emptied() {
    let mut bench = Bench::new(&[]);
    let partition = bench.topic("t", (1, 40), &[])[0];
    bench.run(100);
    bench.tell(TierNews::Resigned(bench.leadership(partition)));
    bench.cluster.delete(partition.topic_id);
    bench.show_view();
    bench.run(10);
    assert_eq!(bench.objects_with(&name::of_topic(partition.topic_id)), 0);
    bench.run(3700);
    assert_eq!(bench.cluster.view.image.deleted_tiered_topics().count(), 0);
    assert_eq!(bench.remote.deadline(), None);
}

#[test]
fn offsets_of_groups_are_written_when_they_have_changed() {
    let group = |id: &str, offset| {
        let committed = CommittedOffset {
            topic: "t".to_owned(),
            partition: PartitionIndex(0),
            offset: Offset(offset),
            leader_epoch: LeaderEpoch::NONE,
            metadata: "m".to_owned(),
            committed_ms: 1,
        };
        (id.to_owned(), Many(vec![committed]))
    };
    let in_bucket = |bench: &Bench| {
        let found = bench.bucket.inspect(inspect::group_offsets::<
            chronik_tier::catalog::GroupOffsets,
        >(RetryPolicy::default()));
        Vec::from_iter(found.unwrap().into_iter().map(|it| it.unwrap().groups.0))
    };
    let mut bench = Bench::new(&[]);
    bench.cluster.create(OFFSETS_TOPIC, &[1, 2], &[]);
    bench.topic("t", (1, 1), &[]);
    bench.groups = vec![group("a", 1), group("b", 2)];
    bench.run(100);
    assert_eq!(in_bucket(&bench), [bench.groups.clone()]);
    let before = bench.bucket.counts();
    bench.run(1000);
    assert_eq!(bench.bucket.counts(), before);
    bench.groups[1] = group("b", 3);
    bench.run(30);
    assert_eq!(in_bucket(&bench), [bench.groups.clone()]);
    // The object of a new epoch replaces that of the old one.
    bench.groups.pop();
    recover(&mut bench);
    bench.run(100);
    assert_eq!(in_bucket(&bench), [bench.groups.clone()]);
}

#[test]
fn a_backlog_that_grows_during_an_outage_has_a_rate() {
    let mut bench = Bench::new(&[]);
    let partition = bench.topic("t", (1, 1), &[])[0];
    bench.run(100);
    bench.bucket.set_refused((), true);
    for _ in 0..120 {
        bench.append(partition, 2);
        bench.run(1);
    }
    let growth = bench.remote.status(bench.time()).growth_bytes_per_second;
    assert!((1900..2200).contains(&growth), "{growth}");
    bench.bucket.set_refused((), false);
    bench.run(100);
    assert_eq!(bench.remote.status(bench.time()).growth_bytes_per_second, 0);
}

#[test]
fn what_no_topic_claims_is_named_within_a_day_and_kept() {
    let mut bench = Bench::new(&[]);
    bench.topic("t", (1, 1), &[]);
    bench.run(100);
    assert!(bench.remote.status(bench.time()).unclaimed.is_empty());
    (bench.bucket.objects_mut()).insert("other/file".to_owned(), "x".into());
    bench.run(86_400);
    assert_eq!(bench.remote.status(bench.time()).unclaimed, ["other/"]);
    assert_eq!(bench.objects_with("other/"), 1);
}
