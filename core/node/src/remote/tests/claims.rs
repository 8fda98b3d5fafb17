//! A node whose bucket loses its catalogs, and a claim that gives the cluster a bucket again.

use chronik_model::tier::{CatalogToken, Catalogs, Recovery};
use chronik_tier::catalog::{Catalog, Contents};
use chronik_tier::format::Sealed;
use chronik_tier::name;

use super::bench::Bench;
use super::newest_catalog;

/// What `remote claim` does, to this node's bucket or to another one. The node misses the view in which the cluster is stopped.
fn claim(bench: &mut Bench, is_its_bucket: bool) {
    let number = Catalogs::claim_above(bench.cluster.view.image.catalogs().number);
    let token = CatalogToken([7; 16]);
    let claim = Catalog {
        token,
        number,
        written_ms: 0,
        contents: Contents::default(),
    };
    if is_its_bucket {
        (bench.bucket.objects_mut()).insert(name::of_catalog(number), claim.seal());
    }
    bench.lags = true;
    bench.recover(Recovery::Begin);
    bench.lags = false;
    bench.recover(Recovery::Finish {
        number,
        token,
        newest_number: number,
        deleted: Vec::new(),
    });
}

#[test]
fn an_idle_node_misses_its_catalogs_within_a_day_and_writes_them_behind_a_claim() {
    let mut bench = Bench::new(&[]);
    bench.topic("t", (1, 1), &[]);
    bench.run(100);
    let before = newest_catalog(&bench).contents;
    (bench.bucket.objects_mut()).retain(|it, _| !it.starts_with(name::CATALOGS));
    bench.run(86_400);
    assert!(!bench.is_admitted && bench.remote.status(bench.time()).is_claimable);
    claim(&mut bench, true);
    bench.run(100);
    assert!(bench.is_admitted);
    assert_eq!(newest_catalog(&bench).contents, before);
}

#[test]
fn a_claim_alone_lets_nobody_evict() {
    let mut bench = Bench::new(&[]);
    bench.topic("t", (1, 1), &[]);
    bench.run(100);
    claim(&mut bench, true);
    bench.lags = true;
    bench.run(100);
    assert!(!bench.is_admitted);
}

#[test]
fn a_node_that_has_the_old_bucket_uploads_nothing_after_a_claim() {
    let mut bench = Bench::new(&[]);
    let partition = bench.topic("t", (1, 1), &[])[0];
    bench.run(100);
    claim(&mut bench, false);
    bench.append(partition, 40);
    bench.run(100);
    assert!(!bench.is_admitted);
    assert_eq!(bench.objects_with("/log/"), 1);
}
