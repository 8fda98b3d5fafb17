//! What each kind of missing object costs.

use super::PARTITION;
use super::scenes::filled;
use crate::RetryPolicy;
use crate::holes::{inventory, read_to_hole};

#[test]
fn each_missing_object_is_one_hole_and_the_rest_is_read() {
    let mut world = filled(40);
    let (of, retry_policy) = ((PARTITION, world.heads().committed), RetryPolicy::default());
    let bucket = &mut world.buckets[0];
    let mut objects = bucket.objects().clone();
    objects.retain(|name, _| !name.starts_with("catalog/"));
    assert!(objects.keys().any(|it| it.contains("/page/")));
    for (name, bytes) in objects {
        bucket.objects_mut().remove(&name);
        let listed = bucket.inspect(inventory(of, retry_policy)).unwrap().holes;
        let read = |from| {
            bucket
                .inspect(read_to_hole(of, from, retry_policy, |_| Ok(())))
                .unwrap()
        };
        let hole = read(of.1.start).unwrap();
        assert_eq!(hole.failure.bad_object(), Some(name.as_str()));
        assert_eq!(read(hole.offsets.end - 1).unwrap().failure, hole.failure);
        assert_eq!(read(hole.offsets.end), None);
        assert_eq!(listed, [hole]);
        bucket.objects_mut().insert(name, bytes);
    }
}
