//! What a long history costs a node that reads its manifest.

use chronik_model::tier::{Head, ObjectId, Stamp};
use chronik_model::{LeaderEpoch, Now, Offset};

use super::PARTITION;
use crate::job::{Failure, Input, Io, Job, Outbox};
use crate::manifest::{Block, Entry, Span};
use crate::memory_bucket::MemoryBucket;
use crate::name::Kind;
use crate::object::RetryPolicy;
use crate::round::Limits;
use crate::tree::{Edit, Tree, Writer};

/// More than pages of one height hold. The same two heights hold 16 million.
const OBJECTS: i64 = 70_000;
const IN_A_ROUND: i64 = 1_000;
const FIRST: Stamp = Stamp {
    epoch: LeaderEpoch(0),
    number: 0,
};

#[test]
fn in_a_long_history_each_object_is_found_with_three_small_reads() {
    let mut bucket = MemoryBucket::new(1);
    let head = run(&mut bucket, write_history);
    for offset in [0, 1, OBJECTS / 2, OBJECTS - 1_000, OBJECTS - 1] {
        let before = bucket.counts();
        let found = run(&mut bucket, async move |io| {
            let mut tree = Tree::open(&io, PARTITION, &head).await?;
            tree.find(Offset(offset)).await
        });
        assert_eq!(found, Some(entry(offset)));
        let after = bucket.counts();
        assert!(after.gets - before.gets <= 3);
        assert!(after.bytes_read - before.bytes_read < 128 << 10);
    }
}

async fn write_history(io: Io) -> Result<Head, Failure> {
    let mut tree = Tree::empty(&io, PARTITION);
    let mut writer = Writer {
        partition: PARTITION,
        incarnation: 1,
        next: FIRST,
        has_littered: false,
    };
    let (fanout, start) = (Limits::default().fanout, Offset(0));
    for round in 0..OBJECTS / IN_A_ROUND {
        let offsets = round * IN_A_ROUND..(round + 1) * IN_A_ROUND;
        let entries = offsets.map(entry).collect();
        let (edit, mut dropped) = (Edit { start, entries }, Vec::new());
        tree.root.nodes = (tree.edited(&edit, fanout, &mut writer, &mut dropped)).await?;
    }
    let root = Some(writer.seal(&io, Kind::Root, start, &tree.root).await?);
    let first = Head::first(start, FIRST.epoch, 0);
    Ok(Head { root, ..first })
}

/// An object with one record.
fn entry(offset: i64) -> Entry {
    let (first, end) = (Offset(offset), Offset(offset + 1));
    Entry {
        id: ObjectId {
            first,
            stamp: FIRST,
            incarnation: 1,
        },
        span: Span {
            first,
            end,
            bytes: 100,
            max_timestamp_ms: 0,
            oldest_ms: 0,
            newest_ms: 0,
        },
        blocks: vec![Block {
            end,
            bytes: 100,
            max_timestamp_ms: 0,
            checksum: 0,
        }],
        aborted: None,
    }
}

fn run<T: 'static>(
    bucket: &mut MemoryBucket<()>,
    work: impl AsyncFnOnce(Io) -> Result<T, Failure> + 'static,
) -> T {
    let mut job = Job::new(RetryPolicy::default(), work);
    let (mut out, mut input, now) = (Outbox::default(), Input::Time, Now::default());
    loop {
        if let Some(result) = job.step(now, input, &mut out) {
            return result.unwrap();
        }
        bucket.submit(now.mono, (), out.objects.pop().unwrap());
        let done = (0..2).find_map(|_| bucket.step(now.mono));
        input = Input::Object(done.unwrap().1);
    }
}
