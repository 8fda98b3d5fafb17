//! Everything that takes bytes from network or disk.

mod aborted;
mod batches;
mod bodies;
mod bucket;
mod certificates;
mod chains;
mod compression;
mod decoders;
mod forwarded;
mod frames;
mod groups;
mod handlers;
mod headers;
mod logins;
mod metadata;
mod mirrors;
mod properties;
mod reads;
mod recovery;
mod registry;
mod remote;
mod samples;
mod schemas;
mod search;
mod tiered_logs;
mod wire;

use self::handlers::Focus;
use crate::target::Target;

/// Record batches of every codec, and bombs.
#[must_use]
pub fn batches_of_every_kind() -> Vec<Vec<u8>> {
    let mut all = samples::batches();
    all.extend(samples::bombs());
    all
}

/// How often a target gets its turn.
pub type Share = u64;

/// Every target, with its share of the inputs.
///
/// # Panics
/// A broker without hostile input does not work.
#[must_use]
pub fn all() -> Vec<(Share, Box<dyn Target>)> {
    let directory = samples::directory(TOPICS_OF_A_SNAPSHOT);
    let without_snapshot = samples::directory(0);
    let mut targets: Vec<(Share, Box<dyn Target>)> = vec![
        (200, Box::new(handlers::Handlers::new(Focus::All))),
        (30, Box::new(handlers::Handlers::new(Focus::Mirror))),
        (15, Box::new(handlers::Handlers::new(Focus::Bucket))),
        (100, Box::new(decoders::Decoders::new())),
        (10, Box::new(frames::Frames::new())),
        (40, Box::new(headers::Headers::new())),
        (15, Box::new(batches::Batches::new())),
        (12, Box::new(compression::Compression::new())),
        (12, Box::new(reads::Reads::new(&directory))),
        (10, Box::new(reads::Index::new(&directory))),
        (3, Box::new(aborted::Aborted)),
        (6, Box::new(bucket::Objects::new())),
        (3, Box::new(tiered_logs::Bases::new())),
        (12, Box::new(groups::Groups::new(&directory))),
        (12, Box::new(metadata::Records::new())),
        (12, Box::new(metadata::Snapshot::new(&directory))),
        (12, Box::new(forwarded::Forwarded::requests())),
        (12, Box::new(forwarded::Forwarded::replies())),
        (12, Box::new(forwarded::Forwarded::heartbeats())),
        (12, Box::new(forwarded::Forwarded::hellos())),
        (6, Box::new(logins::Logins::new())),
        (3, Box::new(logins::Texts)),
        (6, Box::new(properties::Properties)),
        (3, Box::new(certificates::Certificates::Stores)),
        (3, Box::new(certificates::Certificates::Names)),
        (2, Box::new(certificates::Certificates::Rules)),
        (3, Box::new(chains::Chains::new())),
        (1, Box::new(schemas::Schemas::new(schemas::Input::Text))),
        (4, Box::new(schemas::Schemas::new(schemas::Input::Payload))),
        (2, Box::new(schemas::Schemas::new(schemas::Input::Value))),
        (1, Box::new(schemas::Schemas::new(schemas::Input::Record))),
        (
            1,
            Box::new(registry::Registry::new(registry::Input::Record)),
        ),
        (2, Box::new(registry::Registry::new(registry::Input::Call))),
        (
            1,
            Box::new(registry::Registry::new(registry::Input::Answer)),
        ),
        (1, Box::new(bodies::Bodies)),
    ];
    for input in search::Search::ALL {
        targets.push((1, Box::new(input)));
    }
    let tiered = tiered_logs::directory();
    for kind in recovery::Kind::ALL {
        let directory = match kind {
            recovery::Kind::MetadataLog => &without_snapshot,
            recovery::Kind::TieredJournal | recovery::Kind::TieredCheckpoint => &tiered,
            recovery::Kind::Journal
            | recovery::Kind::Rebuild
            | recovery::Kind::Checkpoint
            | recovery::Kind::Marker => &directory,
        };
        targets.push((1, Box::new(recovery::Recovery::new(kind, directory))));
    }
    targets
}

/// Topics whose creation makes a broker under test write a snapshot of its metadata.
const TOPICS_OF_A_SNAPSHOT: usize = 20;
