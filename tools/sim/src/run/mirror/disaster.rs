//! A cluster with tiered topics, schemas, transactions, a share group and a standby loses its disks or its bucket.
//!
//! The operator is blocking code that runs the product's commands. Whenever it waits, both clusters and their producers go on.
//!
//! `chronik_client::system` and `chronik_cli::remote::simulated` give the commands the
//! simulator's clock, random numbers, connections and buckets. So a command must not ask the
//! operating system for these directly.
//!
//! Lost disks may take what the newest catalog lacks, and a command may take what it says it
//! deletes. Only a failover, a lost bucket, or lost disks without a tiered `_schemas` may take the
//! schema of a stored record.
//!
//! Consumer groups, authentication, lower levels of `chronik.version` and the registry's HTTP port
//! are not part of these runs.

mod audit;
mod case;
mod commands;
mod operator;
mod queue;
mod schemas;
mod sockets;
mod stand;
mod stores;
mod story;

use std::rc::Rc;

use chronik_cli::remote::simulated;
use chronik_client::system;

use self::stand::Stand;
use self::story::Story;
use crate::checker::Rule;
use crate::random::Seed;
use crate::run::{Report, panics};
use crate::world::Tracer;

pub use self::case::Disaster;

/// Plays a disaster through, and in some seeds another after it. The report's `last` has the commands with their output.
#[must_use]
pub fn disaster(seed: Seed, first: Disaster, has_faults: bool, tracer: Option<Tracer>) -> Report {
    let stand = Rc::new(Stand::new(case::terms(seed, has_faults), tracer));
    system::simulate(Some(Rc::<Stand>::clone(&stand)));
    simulated::simulate(Some(Rc::<Stand>::clone(&stand)));
    // The desk knows which promise is broken.
    let played = panics::caught(|| Story::new(&stand).tell(first));
    system::simulate(None);
    simulated::simulate(None);
    if let Err(words) = played {
        stand.accuse(Rule::Panicked, words);
    }
    stand.report()
}
