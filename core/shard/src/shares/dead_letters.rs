//! A record that is durable as *archiving* gets its dead letter, and is finished when that is committed.
//!
//! ```text
//!  Idle --> Reading --> Sent --> Idle        one batch of a share-partition at a time
//!              '---------'--> Resting --'    after a failure, for 10 ms to 1 s
//! ```
//!
//! A letter is written at least once: a failure, or a change of leader, may repeat one that is in its topic already.
//!
//! A producer id would not prevent that, as the next leader has another. Dropping a letter would
//! lose the record, so letters that cannot be written hold their record locks, and in the end stop
//! the partition.

use std::sync::Arc;

use bytes::Bytes;
use chronik_controller::NewTopic;
use chronik_messages::{
    Acks, Asker, CallKind, ClusterView, ConnectionId, FetchedPart, PartitionAnswer, ProducePart,
    ReplyPiece, ShardCall, Ticket,
};
use chronik_model::batch::BatchHeader;
use chronik_model::config::{DeadLetters, TimestampType};
use chronik_model::{ErrorCode, Mono, Now, Offset, PartitionIndex, TopicPartition, mutant};
use chronik_protocol::calls::{letters_frame, letters_result};
use chronik_share::letters::{Letters, Sender};
use chronik_share::partition::Span;
use chronik_share::state::ShareKey;
use chronik_share::window::batches_of;

use super::questions::Purpose;
use super::{Hosted, Loaded, OWN_FRONTEND, Shares};
use crate::ShardOutputs;
use crate::calls::{Call, CallAnswer, Flight, Leader};
use crate::features::ShareContext;
use crate::replicas::Replicas;

/// Bytes that one read asks for.
const READ_BYTES: usize = 256 << 10;
/// The first pause after a failure. It doubles with each further one.
const FIRST_PAUSE_MS: i64 = 10;
const LONGEST_PAUSE_MS: i64 = 1_000;
/// A failure that may pass by itself is told after so many in a row: about 15 s of trying.
const FAILURES_TO_TELL: u32 = 20;

/// The dead letters of one share-partition.
#[derive(Debug, Default)]
pub(super) struct Mail {
    stage: Stage,
    /// In a row.
    failures: u32,
    /// The operator has heard of them.
    is_told: bool,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    /// The question with this number is under way.
    Reading(u64),
    /// So is the call with this number, for these offsets.
    Sent(u64, Vec<Span>),
    Resting(Mono),
}

/// Why letters are not written.
enum Failure {
    /// Somebody has to change a topic or a setting.
    Lasting(String),
    /// The topic has to be created first.
    Missing,
    Passing(ErrorCode),
}

/// Names a batch of letters on its way.
#[derive(Debug)]
pub(crate) struct Posted(ShareKey, u64);

struct LettersCall(Posted, Bytes);

impl Call for LettersCall {
    const KIND: CallKind = CallKind::DeadLetters;

    fn shard_call(self, leader: Leader, asker: Asker, _serial: u64) -> (ShardCall, Flight) {
        let shard_call = ShardCall::DeadLetters(asker, leader.partition, self.1);
        (shard_call, Flight::DeadLetters(self.0))
    }

    fn frame(mut calls: Vec<(Leader, Self)>, number: i32, _serial: u64) -> (Bytes, Flight) {
        let only = calls.pop().filter(|_| calls.is_empty());
        let (leader, call) = only.expect("each batch is sent by itself");
        let frame = letters_frame(number, leader.partition, call.1);
        (frame, Flight::DeadLetters(call.0))
    }
}

impl Mail {
    /// When its pause ends.
    pub(super) const fn deadline(&self) -> Option<Mono> {
        match self.stage {
            Stage::Resting(until) => Some(until),
            Stage::Idle | Stage::Reading(_) | Stage::Sent(..) => None,
        }
    }
}

impl Loaded {
    fn finish_letters(&mut self, spans: Vec<Span>) {
        self.mail = Mail::default();
        for span in spans {
            self.machine.dead_letters_written(span);
        }
    }

    fn fail_letters(
        &mut self,
        now: Mono,
        key: &ShareKey,
        failure: Failure,
        out: &mut ShardOutputs,
    ) {
        let mail = &mut self.mail;
        let pause_ms = LONGEST_PAUSE_MS.min(FIRST_PAUSE_MS << mail.failures.min(16));
        mail.stage = Stage::Resting(now.plus_ms(pause_ms));
        mail.failures = mail.failures.saturating_add(1);
        let Some(config) = &self.machine.config().dead_letters else {
            return;
        };
        if matches!(failure, Failure::Missing) {
            out.create_topic(new_topic(config));
        }
        let reason = config.refusal(match &failure {
            Failure::Lasting(why) => why,
            Failure::Missing | Failure::Passing(_) if mail.failures < FAILURES_TO_TELL => return,
            Failure::Missing => "its automatic creation fails. Create it to see why",
            Failure::Passing(error) => error.name(),
        });
        if !std::mem::replace(&mut mail.is_told, true) {
            let group = &key.group;
            let line = format!("records of share group {group:?} stay unfinished, as {reason}");
            out.warnings.push(line);
        }
        self.machine.dead_letters_failed(reason.into());
    }
}

impl Shares {
    /// Reads the records of the next letters, if any are due and none are under way.
    pub(super) fn review_letters(&mut self, key: &ShareKey, cx: &mut ShareContext<'_>) {
        while let Some(loaded) = self.hosted.get_mut(key).and_then(Hosted::loaded_mut) {
            if loaded.mail.deadline().is_some_and(|at| at <= cx.now.mono) {
                loaded.mail.stage = Stage::Idle;
            }
            let machine = &mut loaded.machine;
            let config = machine.config().dead_letters.as_ref();
            let Some(config) = config.filter(|_| matches!(loaded.mail.stage, Stage::Idle)) else {
                return;
            };
            let Some(first) = machine.dead_letters().next() else {
                return;
            };
            let bounds = target(cx.replicas.view(), key, config).and_then(|_| {
                let bounds = cx.replicas.share_bounds(key.partition);
                bounds.map_err(Failure::Passing)
            });
            match bounds {
                Err(failure) => loaded.fail_letters(cx.now.mono, key, failure, cx.out),
                Ok(it) if first.span.start < it.log_start => machine.follow_log_start(it.log_start),
                Ok(_) => {
                    let read = (first.span.start, false);
                    let ticket = self.ticket_for(key, read, Purpose::Letters);
                    let loaded = self.mailing(key).expect("it has asked");
                    loaded.mail.stage = Stage::Reading(ticket.request);
                    self.read_own(ticket, key.partition, read, READ_BYTES, cx);
                }
            }
        }
    }

    /// The question with this number has read the log from an offset.
    pub(super) fn letters_read(
        &mut self,
        key: &ShareKey,
        number: u64,
        from: Offset,
        found: FetchedPart,
        cx: &mut ShareContext<'_>,
    ) {
        let view = Arc::clone(cx.replicas.view());
        let is_awaited =
            |it: &&mut Loaded| matches!(it.mail.stage, Stage::Reading(n) if n == number);
        let Some(loaded) = self.mailing(key).filter(is_awaited) else {
            return;
        };
        match compose(cx.now, &view, (key, loaded), from, found) {
            Err(failure) => loaded.fail_letters(cx.now.mono, key, failure, cx.out),
            Ok((_, Letters { batch: None, spans })) => loaded.finish_letters(spans),
            Ok((
                leader,
                Letters {
                    batch: Some(batch),
                    spans,
                },
            )) => {
                if mutant!(FinishedBeforeDeadLetter) {
                    loaded.finish_letters(spans);
                } else {
                    loaded.mail.stage = Stage::Sent(number, spans);
                }
                let call = LettersCall(Posted(key.clone(), number), batch.into());
                cx.calls.send(view.node_id, vec![(leader, call)], cx.out);
            }
        }
    }

    /// The leader of the letters' partition has answered, or can not be reached.
    pub(crate) fn letters_answered(
        &mut self,
        Posted(key, number): &Posted,
        answer: CallAnswer<'_>,
        cx: &mut ShareContext<'_>,
    ) {
        let error = match answer {
            CallAnswer::ShardCall(PartitionAnswer::Failed(error)) => error,
            CallAnswer::ShardCall(_) => ErrorCode::None,
            CallAnswer::Frame(frame) => letters_result(frame),
        };
        let Some(loaded) = self.mailing(key) else {
            return;
        };
        let spans = match &mut loaded.mail.stage {
            Stage::Sent(awaited, spans) if awaited == number => std::mem::take(spans),
            Stage::Sent(..) | Stage::Idle | Stage::Reading(_) | Stage::Resting(_) => return,
        };
        if error.is_none() {
            loaded.finish_letters(spans);
        } else if error == ErrorCode::TopicAuthorizationFailed {
            let failure = Failure::Lasting("nodes need permission to write to it".to_owned());
            loaded.fail_letters(cx.now.mono, key, failure, cx.out);
        } else {
            loaded.fail_letters(cx.now.mono, key, Failure::Passing(error), cx.out);
        }
    }

    /// A share-partition whose letters have news, unless it was dropped since.
    fn mailing(&mut self, key: &ShareKey) -> Option<&mut Loaded> {
        self.touch(key).and_then(Hosted::loaded_mut)
    }
}

/// Appends a batch that a shard of this node has made, as a Produce with `acks=all` would.
pub(crate) fn append_letters(
    now: Now,
    replicas: &mut Replicas,
    asker: Asker,
    partition: TopicPartition,
    batch: Bytes,
    out: &mut ShardOutputs,
) {
    if replicas.led_slot(partition).is_none() {
        return out.answer(
            asker,
            PartitionAnswer::Failed(ErrorCode::NotLeaderOrFollower),
        );
    }
    let config = replicas.view().topic_config(partition.topic_id);
    let part = ProducePart {
        staged: None,
        ticket: Ticket {
            frontend: OWN_FRONTEND,
            connection: ConnectionId {
                index: 0,
                generation: 0,
            },
            request: 0,
            part: 0,
        },
        acks: Acks::All,
        partition,
        header: BatchHeader::parse(&batch).expect("a shard has made it"),
        batch,
        append_time: config.message_timestamp_type == TimestampType::LogAppendTime,
        transaction: None,
    };
    replicas.produce_for(now, asker, &part, out);
}

/// Where the letters of a share-partition go.
fn target(view: &ClusterView, key: &ShareKey, config: &DeadLetters) -> Result<Leader, Failure> {
    let topic = view.dead_letter_topic(config.topic.as_str());
    let topic = topic.map_err(Failure::Lasting)?.ok_or(Failure::Missing)?;
    if topic.id == key.partition.topic_id {
        let why = "the records are its own, and would go round";
        return Err(Failure::Lasting(why.to_owned()));
    }
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let index = PartitionIndex(key.partition.partition.0 % count.max(1));
    Leader::of(topic, index).map_err(Failure::Passing)
}

/// As Kafka creates it.
fn new_topic(config: &DeadLetters) -> NewTopic {
    let configs = [
        ("errors.deadletterqueue.group.enable", "true"),
        ("message.timestamp.type", "CreateTime"),
    ];
    NewTopic {
        name: config.topic.to_string(),
        partitions: -1,
        replication_factor: -1,
        assignments: Vec::new(),
        configs: Vec::from(configs.map(|it| (it.0.to_owned(), Some(it.1.to_owned())))),
    }
}

fn compose(
    now: Now,
    view: &ClusterView,
    (key, loaded): (&ShareKey, &Loaded),
    from: Offset,
    found: FetchedPart,
) -> Result<(Leader, Letters), Failure> {
    // The settings may have changed during the read.
    let config = loaded.machine.config().dead_letters.as_ref();
    let config = config.ok_or(Failure::Passing(ErrorCode::InvalidConfig))?;
    let leader = target(view, key, config)?;
    let topic = view.image.topic(key.partition.topic_id);
    let topic = topic.ok_or(Failure::Passing(ErrorCode::UnknownTopicId))?;
    let pieces = found.records.into_iter().map(|piece| match piece {
        ReplyPiece::Memory(bytes) => bytes,
        ReplyPiece::File(_) => panic!("the shard's own reads ask for no range of a file"),
    });
    let pieces: Vec<Bytes> = pieces.collect();
    let sender = Sender {
        group: &key.group,
        topic: topic.name.as_str(),
        partition: key.partition.partition,
        copies_record: config.copies_record,
        target: view.topic_config(leader.partition.topic_id),
        now_ms: now.latest_ms(),
    };
    let dead: Vec<_> = loaded.machine.dead_letters().collect();
    let batches = batches_of(&pieces).into_iter().map(|it| it.2);
    let letters = sender.write(&dead, from, batches);
    let letters = letters.map_err(Failure::Lasting)?;
    if letters.spans.is_empty() {
        // The bucket is being read, or the high watermark of a new leader is behind.
        let error = Some(found.error).filter(|it| !it.is_none());
        return Err(Failure::Passing(
            error.unwrap_or(ErrorCode::OffsetNotAvailable),
        ));
    }
    Ok((leader, letters))
}
