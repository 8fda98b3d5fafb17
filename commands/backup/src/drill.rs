//! `backup drill`: restores into a broker that lives for this purpose only, and reads everything back as a consumer.

use std::io;
use std::path::Path;
use std::process::Child;
use std::time::{Duration, Instant};

use bytes::Bytes;
use chronik_cli::CommandError;
use chronik_cli::report::Report;
use chronik_cli::transfer::cluster::{Cluster, Read};
use chronik_cli::transfer::work::Work;
use chronik_client::{BrokerAddress, EARLIEST, LATEST};
use chronik_model::batch::batches;
use chronik_model::config::{StagingSettings, TopicTiering};
use serde_json::json;

use crate::args::{DrillArgs, RestoreOptions};
use crate::backup::Backup;
use crate::elsewhere::Elsewhere;
use crate::snapshot::{Partition, Topic};
use crate::{restore, transactional_ids};

/// Starts a broker in an empty directory. It must delete and compact nothing.
pub type StartThrowaway = fn(&Path) -> io::Result<Throwaway>;

/// A broker that is killed when this is dropped.
#[derive(Debug)]
pub struct Throwaway {
    /// Its process.
    pub process: Child,
    /// Where it serves.
    pub address: BrokerAddress,
}

impl Drop for Throwaway {
    fn drop(&mut self) {
        // It may have ended by itself.
        drop(self.process.kill().and_then(|()| self.process.wait()));
    }
}

pub(crate) fn run(
    args: &DrillArgs,
    backup: &Backup,
    timeout: Duration,
    start: StartThrowaway,
) -> Result<Report, CommandError> {
    let began = Instant::now();
    let snapshot = backup.choose(args.which).map_err(faulty)?;
    let parent = args.work_dir.clone().unwrap_or_else(std::env::temp_dir);
    let cannot_start = |error| {
        CommandError::Failed(format!(
            "cannot start a broker in {}: {error}. Choose another --work-dir",
            parent.display()
        ))
    };
    let directory = tempfile::Builder::new()
        .prefix("chronik-drill-")
        .tempdir_in(&parent);
    let directory = directory.map_err(cannot_start)?;
    let broker = start(directory.path()).map_err(cannot_start)?;
    let mut cluster = Cluster::new(
        vec![broker.address.clone()],
        chronik_client::Login::default(),
        timeout,
    );
    // The broker has no bucket.
    let unset = args
        .unset
        .iter()
        .cloned()
        .chain([TopicTiering::KEY, StagingSettings::TOPIC_KEY].map(str::to_owned));
    let options = RestoreOptions {
        topics: args.topics.clone(),
        skip: Some(0),
        replicas: Some(1),
        unset: unset.collect(),
        keeps_defaults: true,
        rules: Some(crate::args::Rules::None),
        ..RestoreOptions::default()
    };
    let elsewhere = Elsewhere::find(backup, &snapshot, &args.topics).map_err(faulty)?;
    let restored = restore::run(&options, backup, &snapshot, &elsewhere, &mut cluster);
    let mut report = restored.map_err(faulty)?;
    // A restore goes on without a damaged one.
    for file in &snapshot.transactional_ids {
        transactional_ids::read(backup, file).map_err(faulty)?;
    }

    let topics = snapshot
        .topics
        .iter()
        .filter(|it| args.topics.has(&it.name));
    let partitions: Vec<_> = topics
        .flat_map(|topic| topic.indexed().map(move |it| (topic, it)))
        .collect();
    let work = Work::new(("compared", "partitions"), None);
    let compared = work.run_by_size(
        &partitions,
        |(_, partition)| partition.1.bytes(),
        cluster.others()?,
        |cluster, (topic, partition)| compare(backup, cluster, &work, topic, *partition),
    );
    let records: u64 = compared.map_err(faulty)?.into_iter().sum();
    let seconds = began.elapsed().as_secs_f64();
    report.summary += &format!(
        "\nread back {records} records: every batch is equal at its offset, {seconds:.1} s in all"
    );
    (report.figures["records"], report.figures["seconds"]) = (json!(records), json!(seconds));
    report.notes = snapshot.missing();
    report.fault = report
        .notes
        .first()
        .map(|_| format!("snapshot {} is not complete", snapshot.number));
    report.notes.extend(snapshot.held_back());
    elsewhere.report(&snapshot, &args.topics, &mut report);
    Ok(report)
}

/// Whatever keeps the drill from its end would keep a restore from it.
fn faulty(error: CommandError) -> CommandError {
    match error {
        CommandError::Usage(_) => error,
        CommandError::Unfinished { cause, .. } => faulty(*cause),
        CommandError::Cluster(_)
        | CommandError::Storage { .. }
        | CommandError::Damaged { .. }
        | CommandError::Failed(_)
        | CommandError::Faulty(_)
        | CommandError::Output(_) => CommandError::Faulty(format!("the drill has failed: {error}")),
    }
}

/// Compares a restored partition with its files. Returns the number of records in them.
fn compare(
    backup: &Backup,
    cluster: &mut Cluster,
    work: &Work,
    topic: &Topic,
    (index, partition): (i32, &Partition),
) -> Result<u64, CommandError> {
    let (name, directory) = (topic.topic_name(), topic.directory(index));
    let differs = |what: String| CommandError::Failed(format!("{name} [{index}] {what}"));
    let extent = (
        cluster.offset((&name, index), EARLIEST)?,
        cluster.offset((&name, index), LATEST)?,
    );
    if extent != (partition.start, partition.end) {
        return Err(differs(format!(
            "has the offsets {extent:?}, not {:?}",
            (partition.start, partition.end)
        )));
    }
    // What the broker has sent and is not compared yet.
    let mut served = Bytes::new();
    for file in &partition.files {
        let stored = backup.read(&file.key(&directory), file)?;
        for batch in batches(&stored)
            .flatten()
            .filter(|it| it.header().next_offset().0 > partition.start)
        {
            let offset = batch.header().base_offset().0.max(partition.start);
            // A Fetch may end inside a batch, and a wide gap has empty batches.
            if !served.starts_with(batch.bytes()) {
                served = match cluster.fetch((&name, index), offset, false)? {
                    Read::Batches(bytes, _) if bytes.starts_with(batch.bytes()) => bytes,
                    Read::Batches(..) | Read::Nothing | Read::OutOfRange => {
                        return Err(differs(format!("has another batch at offset {offset}")));
                    }
                };
            }
            served = served.slice(batch.bytes().len()..);
        }
        work.spend(stored.len())?;
    }
    Ok(partition.files.iter().map(|file| file.records).sum())
}
