//! `group relay`: a member of a share group with a delay that copies each record to another topic when it is due.
//!
//! It accepts a record only when the copy is written. It renews the lock of one that it could not write, and tries again.

mod settings;

use std::time::{Duration, Instant};

use chronik_admin::groups::{Copier, CopyOutcome, RecordCopy, ResetTo};
use chronik_client::{
    Client, ClientError, ClientResult, IfMissing, Lent, ShareMember, parse_topic, system,
};
use chronik_model::batch::OwnedRecord;
use chronik_model::compression::Decompressor;
use chronik_model::{ErrorCode, TopicName};
use chronik_protocol::share::AcquiredRecords;
use chronik_protocol::share::acknowledge::{ACCEPT, REJECT, RENEW};
use clap::Args;

use crate::args::{GlobalArgs, parse_non_empty};
use crate::consume::share::{acknowledgements, each_acquired, start_at};
use crate::output::{tell, warn};
use crate::stop;
use settings::Settings;

/// While it holds so many records, or so many bytes of them, it fetches no more.
const MAX_RECORDS: u64 = 500;
const MAX_HELD_BYTES: usize = 64 << 20;
/// Of a fetch, and between two attempts at what has failed.
const PAUSE: Duration = Duration::from_millis(500);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Arguments of `group relay`.
#[derive(Debug, Clone, Args)]
pub struct RelayArgs {
    /// The share group. It needs chronik.share.delay.ms, and share.isolation.level=read_committed.
    #[arg(value_parser = parse_non_empty)]
    group: String,
    /// Topic in which the records wait.
    #[arg(long, value_name = "TOPIC", value_parser = parse_topic)]
    from: TopicName,
    /// Topic for the copies.
    #[arg(long, value_name = "TOPIC", value_parser = parse_topic)]
    to: TopicName,
    /// End after so many records; without it, run until Ctrl-C.
    #[arg(short = 'n', long, value_name = "RECORDS")]
    count: Option<u64>,
}

/// One run.
struct Relay<'a> {
    args: &'a RelayArgs,
    client: Client,
    member: ShareMember,
    /// Those that have records which are not written yet.
    held: Vec<Delivery>,
    relayed: u64,
    rejected: u64,
    /// The last line of progress, and when it was due.
    reported: (String, Instant),
    /// A failure that lasts is told once.
    warned: String,
}

/// Records that one fetch has brought from one partition.
struct Delivery {
    lent: Lent,
    /// In the order of their offsets.
    jobs: Vec<Job>,
    next_attempt: Instant,
}

/// A record that the relay holds.
struct Job {
    copy: RecordCopy,
    /// The user knows of its refusal.
    is_told: bool,
    /// It was refused, and is to become a dead letter.
    is_rejected: bool,
}

/// Runs until a signal, the count, or a failure that does not pass.
pub(crate) fn run(args: &RelayArgs, client: &mut Client, globals: &GlobalArgs) -> ClientResult<()> {
    let (group, from, to) = (&args.group, &args.from, &args.to);
    if from == to {
        return Err(ClientError::Usage(format!(
            "the group would get each copy in {to} again, without end: name another topic with --to"
        )));
    }
    client.topic(from, IfMissing::Fail)?;
    client.topic(to, IfMissing::Fail)?;
    let settings = Settings::read(client, group)?;
    settings.check(group)?;
    // Kafka's default would pass over the records that wait already.
    if !settings.has_own_start() {
        start_at(client, group, from, ResetTo::Earliest).map_err(|error| match error.code() {
            Some(ErrorCode::NonEmptyGroup) => error.advising(format!(
                ". Say where it begins in {from}: chronik config set --group {} share.auto.offset.reset=earliest",
                chronik_client::quoted(group)
            )),
            Some(_) | None => error,
        })?;
    }
    stop::catch_signals(client.timeout());
    // No call may take so long that the locks run out meanwhile.
    let timeout = client.timeout().min(settings.lock() / 4);
    let mut client =
        Client::for_brokers(globals.brokers.clone(), timeout).with_login(client.login().clone());
    let mut relay = Relay {
        args,
        member: ShareMember::new(&mut client, group, from)?.relaying(),
        client,
        held: Vec::new(),
        relayed: 0,
        rejected: 0,
        reported: (String::new(), Instant::now()),
        warned: String::new(),
    };
    tell(&format_args!("relaying {from} to {to} in group {group}"));
    let outcome = relay.work();
    relay.report();
    relay.member.leave(&mut relay.client);
    stop::finish(outcome)
}

impl Relay<'_> {
    fn work(&mut self) -> ClientResult<()> {
        let mut scratch = Decompressor::new();
        while !stop::is_asked() && self.left() > 0 {
            let mut deliveries = Vec::new();
            for lent in self.fetch()? {
                deliveries.push(Delivery::new(&self.args.from, lent, &mut scratch)?);
            }
            deliveries.append(&mut self.held);
            let deadline = Instant::now() + self.client.timeout();
            for mut delivery in deliveries {
                if delivery.next_attempt <= Instant::now() {
                    self.attempt(&mut delivery, deadline);
                    self.acknowledge(&mut delivery)?;
                }
                self.held
                    .extend((!delivery.jobs.is_empty()).then_some(delivery));
            }
            if self.reported.1.elapsed() >= REPORT_INTERVAL {
                self.report();
                // It may have more partitions now.
                self.client.forget_topic(&self.args.to);
            }
        }
        Ok(())
    }

    /// Records up to the count.
    fn left(&self) -> u64 {
        let count = self.args.count.unwrap_or(u64::MAX);
        count.saturating_sub(self.relayed + self.rejected)
    }

    fn held_jobs(&self) -> impl Iterator<Item = &Job> {
        self.held.iter().flat_map(|it| &it.jobs)
    }

    /// A fetch for no records still keeps the member in its group.
    fn fetch(&mut self) -> ClientResult<Vec<Lent>> {
        let held_bytes: usize = self.held_jobs().map(|it| it.copy.record.size_bytes()).sum();
        let room = (self.left().min(MAX_RECORDS)).saturating_sub(self.held_jobs().count() as u64);
        let room = if held_bytes < MAX_HELD_BYTES { room } else { 0 };
        let (wanted, pause) = (i32::try_from(room).unwrap_or(1), self.pause());
        let fetched = self.member.fetch(&mut self.client, wanted, pause);
        if room == 0 || fetched.is_err() {
            system::sleep(pause);
        }
        fetched.or_else(|error| self.outlive(error).map(|()| Vec::new()))
    }

    fn pause(&self) -> Duration {
        PAUSE.min(self.client.timeout() / 2)
    }

    /// Tries to write the records, and says why some are not written.
    fn attempt(&mut self, delivery: &mut Delivery, deadline: Instant) {
        let RelayArgs {
            group, from, to, ..
        } = self.args;
        let copier = Copier {
            from: (from, delivery.lent.partition),
            to,
            keeps: |_| true,
            deadline: Some(deadline),
        };
        let copies = delivery.jobs.iter_mut().map(|it| &mut it.copy);
        if let Err(error) = copier.copy(&mut self.client, copies.collect()) {
            self.warn_once(format!(
                "{error}. The relay holds the records, and tries again"
            ));
        }
        delivery.next_attempt = Instant::now() + self.pause();
        let is_refused = |it: &Job| matches!(it.copy.outcome, CopyOutcome::Refused(_));
        let has_dead_letters = delivery.jobs.iter().any(is_refused)
            && Settings::read(&mut self.client, group).is_ok_and(|it| it.has_dead_letters());
        for job in &mut delivery.jobs {
            let CopyOutcome::Refused(error) = &job.copy.outcome else {
                continue;
            };
            let (index, offset) = (delivery.lent.partition.0, job.copy.record.view().offset);
            let what = format!("{from} [{index}] offset {offset}: {error}");
            if has_dead_letters {
                warn(&format!("{what}. The record becomes a dead letter"));
                job.is_rejected = true;
            } else if !job.is_told {
                warn(&format!(
                    "{what}. The relay holds the record until {to} takes it, or group {group} has an errors.deadletterqueue.topic.name"
                ));
                job.is_told = true;
            }
        }
    }

    /// Leaves the delivery with the records that the member still holds.
    fn acknowledge(&mut self, delivery: &mut Delivery) -> ClientResult<()> {
        let Delivery { lent, jobs, .. } = delivery;
        let kinds = Vec::from_iter(
            jobs.iter()
                .map(|it| (it.copy.record.view().offset.0, kind(it))),
        );
        let runs = acknowledgements(lent, &kinds, i64::MAX);
        let count = |kind| kinds.iter().filter(|it| it.1 == kind).count() as u64;
        self.relayed += count(ACCEPT);
        self.rejected += count(REJECT);
        let confirmed = self.member.acknowledge(&mut self.client, lent, runs);
        let is_confirmed = confirmed.or_else(|error| self.outlive(error).map(|()| false))?;
        if !is_confirmed {
            let (from, index) = (&self.args.from, lent.partition.0);
            warn(&format!(
                "records of {from} [{index}] may be relayed twice: their lock has ended, or their leader has changed"
            ));
        }
        jobs.retain(|it| is_confirmed && kind(it) == RENEW);
        let offsets = jobs.iter().map(|it| it.copy.record.view().offset.0);
        lent.acquired = Vec::from_iter(offsets.map(|offset| AcquiredRecords {
            first_offset: offset,
            last_offset: offset,
            ..AcquiredRecords::default()
        }));
        Ok(())
    }

    /// Only warns of a failure that ends when the cluster is back.
    fn outlive(&mut self, error: ClientError) -> ClientResult<()> {
        let is_slow = matches!(error, ClientError::TimedOut { .. });
        if !(is_slow || error.may_pass() || error.is_nobody()) {
            return Err(error);
        }
        self.client.forget_topic(&self.args.from);
        self.warn_once(format!("{error}. The relay tries again"));
        Ok(())
    }

    fn warn_once(&mut self, text: String) {
        if text != self.warned {
            warn(&text);
            self.warned = text;
        }
    }

    /// Tells the counts if they have changed.
    fn report(&mut self) {
        let held = self.held_jobs().count() as u64;
        let others = [(self.rejected, "rejected"), (held, "held and not written")];
        let others = others.iter().filter(|it| it.0 > 0);
        let others = others.map(|(count, what)| format!(", {count} {what}"));
        let line = format!("{} relayed{}", self.relayed, String::from_iter(others));
        if line != self.reported.0 {
            tell(&line);
            self.warned.clear();
        }
        self.reported = (line, Instant::now());
    }
}

impl Delivery {
    fn new(topic: &TopicName, mut lent: Lent, scratch: &mut Decompressor) -> ClientResult<Self> {
        let mut jobs = Vec::new();
        each_acquired(topic, &lent, scratch, &mut |record, _| {
            jobs.push(Job {
                copy: OwnedRecord::from(record).into(),
                is_rejected: false,
                is_told: false,
            });
            Ok(true)
        })?;
        lent.batches = bytes::Bytes::new();
        Ok(Self {
            lent,
            jobs,
            next_attempt: Instant::now(),
        })
    }
}

/// The acknowledgement that a job gets now.
const fn kind(job: &Job) -> i8 {
    match job.copy.outcome {
        CopyOutcome::Written => ACCEPT,
        CopyOutcome::Refused(_) if job.is_rejected => REJECT,
        CopyOutcome::Unwritten | CopyOutcome::Refused(_) => RENEW,
    }
}
