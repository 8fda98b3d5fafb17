//! A share-partition asks its log as a client would, by Fetch and ListOffsets. So it reads the tail, the disk and the bucket
//! under the same rules. The answers are addressed to a frontend that does not exist, and are taken before the step ends.

use chronik_memory::{Kind, Reservation};
use chronik_messages::{
    ConnectionId, FetchPart, FetchParts, FetchedPart, FrontendId, InBucket, ReplyPiece, ShardReply,
    Ticket,
};
use chronik_model::{ErrorCode, LeaderEpoch, Mono, Offset, TopicPartition};
use chronik_share::partition::ScanKind;
use chronik_share::state::ShareKey;
use chronik_share::window::{KEEP_MS, Window};

use super::{Rest, Shares};
use crate::features::ShareContext;

/// Stands for the shard itself in a ticket. No event loop has this number.
pub(crate) const OWN_FRONTEND: FrontendId = FrontendId(0x3fff);

/// A read asks for so many bytes for each record that is wanted, within these bounds.
const READ_BYTES_PER_RECORD: usize = 2 << 10;
const LEAST_READ_BYTES: usize = 64 << 10;
pub(super) const MOST_READ_BYTES: usize = 1 << 20;
/// The pause before a read is tried again that has found no memory, or whose records the remote machine loads.
pub(super) const LOADING_REST_MS: i64 = 20;
/// The pause after a question that has failed or found nothing.
pub(super) const REST_MS: i64 = 100;

/// What a share-partition wants to know.
#[derive(Debug)]
pub(super) struct Question {
    key: ShareKey,
    /// Of a read: its first offset, and whether it is `read_committed`.
    read: (Offset, bool),
    purpose: Purpose,
    /// Keeps memory free for a read that waits for the disk.
    room: Option<Reservation>,
}

/// A share-partition has one question at a time for each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Members,
    Letters,
    Scan(ScanKind),
}

impl Shares {
    /// The ticket for the next question of a share-partition. To the remote machine, each of them is one connection.
    pub(super) fn ask(&mut self, key: &ShareKey, read: (Offset, bool)) -> Ticket {
        self.ticket_for(key, read, Purpose::Members)
    }

    /// Reads for about so many records. Afterwards the share-partition has a window with `from`, a question, or a rest.
    pub(super) fn read_window(
        &mut self,
        key: &ShareKey,
        from: Offset,
        records: u32,
        cx: &mut ShareContext<'_>,
    ) {
        if self.must_wait_to_read(key.partition, from, cx) {
            let (until, error) = (cx.now.mono.plus_ms(LOADING_REST_MS), ErrorCode::None);
            self.touch(key).expect("it is open").rest = Some(Rest { until, error });
            return;
        }
        let machine = self.hosted.get(key).and_then(|it| it.open());
        let is_committed = machine.expect("it is open").config().read_committed;
        let max_bytes = (records as usize).saturating_mul(READ_BYTES_PER_RECORD);
        let max_bytes = max_bytes.clamp(LEAST_READ_BYTES, MOST_READ_BYTES);
        let read = (from, is_committed);
        let ticket = self.ask(key, read);
        self.read_own(ticket, key.partition, read, max_bytes, cx);
    }

    /// Reads for a question, and takes the answer if it comes at once.
    pub(super) fn read_own(
        &mut self,
        ticket: Ticket,
        partition: TopicPartition,
        (from, is_committed): (Offset, bool),
        max_bytes: usize,
        cx: &mut ShareContext<'_>,
    ) {
        let part = FetchPart {
            part: 0,
            partition,
            offset: from,
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start: Offset::ZERO,
            max_bytes,
        };
        let fetch = FetchParts {
            ticket,
            parts: vec![part],
            rack: None,
            is_committed,
            max_bytes,
            omits_empty_batches: false,
            watch: false,
            enough_bytes: usize::MAX,
            replica: None,
            session: None,
            at_least_one: true,
            reach: chronik_messages::Reach::All,
        };
        let first = cx.out.replies.len();
        cx.fetch(&fetch);
        self.take_own_answers(first, cx);
        if let Some(question) = self.questions.get_mut(&ticket.request) {
            let memory = cx.replicas.store.memory().node();
            question.room = Some(memory.take(Kind::ReservedForReads, max_bytes));
        }
    }

    /// Whether the records are on disk only, and the reads that are under way have all the memory that they may.
    pub(super) fn must_wait_to_read(
        &self,
        partition: TopicPartition,
        from: Offset,
        cx: &ShareContext<'_>,
    ) -> bool {
        let rooms = self.questions.values().filter_map(|it| it.room.as_ref());
        let (replicas, reserved) = (&*cx.replicas, rooms.map(Reservation::bytes).sum::<u64>());
        let slot = replicas.led_slot(partition);
        reserved >= replicas.store.memory().node().slack()
            && slot.is_some_and(|slot| from < replicas.held_log(slot).tail_start())
    }

    /// Takes the answers for the shard itself out of the replies from the place `first` on.
    pub(super) fn take_own_answers(&mut self, first: usize, cx: &mut ShareContext<'_>) {
        if self.questions.is_empty() {
            return;
        }
        let is_own = |it: &mut ShardReply| it.ticket().frontend == OWN_FRONTEND;
        for reply in Vec::from_iter(cx.out.replies.extract_if(first.., is_own)) {
            let number = reply.ticket().request;
            let question = self.questions.remove(&number);
            let question = question.expect("a question is answered once");
            if question.purpose != Purpose::Members {
                let ShardReply::Fetched { mut parts, .. } = reply else {
                    panic!("dead letters and scans only read");
                };
                let (key, found) = (
                    &question.key,
                    parts.pop().expect("it asked for one partition"),
                );
                match question.purpose {
                    Purpose::Scan(kind) => {
                        self.scan_read(key, (kind, number), question.read, found, cx)
                    }
                    Purpose::Letters | Purpose::Members => {
                        self.letters_read(key, number, question.read.0, found, cx)
                    }
                }
                continue;
            }
            let hosted = self.touch(&question.key);
            // The share-partition may have been dropped since, and loaded anew.
            if (hosted.and_then(|it| it.question.take_if(|it| *it == number))).is_none() {
                continue;
            }
            if let ShardReply::Partition { answer, .. } = reply {
                self.start_found(&question.key, &answer, cx);
            } else if let ShardReply::Fetched { mut parts, .. } = reply {
                let found = parts.pop().expect("it asked for one partition");
                self.take_read(cx.now.mono, &question, found);
            }
        }
    }

    pub(super) fn ticket_for(
        &mut self,
        key: &ShareKey,
        read: (Offset, bool),
        purpose: Purpose,
    ) -> Ticket {
        let request = self.next_number();
        let hosted = self.touch(key).expect("only a hosted one asks");
        if purpose == Purpose::Members {
            hosted.question = Some(request);
        }
        let connection = ConnectionId {
            index: u32::try_from(hosted.number % (1 << 24)).expect("24 bits fit"),
            generation: match purpose {
                Purpose::Members => 0,
                Purpose::Letters => 1,
                Purpose::Scan(kind) => 2 + kind as u32,
            },
        };
        let key = key.clone();
        self.questions.insert(
            request,
            Question {
                key,
                read,
                purpose,
                room: None,
            },
        );
        Ticket {
            frontend: OWN_FRONTEND,
            connection,
            request,
            part: 0,
        }
    }

    /// Makes a window of what a read has found, or lets the share-partition rest.
    fn take_read(&mut self, now: Mono, question: &Question, found: FetchedPart) {
        let hosted = self.hosted.get_mut(&question.key).expect("it has asked");
        let window = match window_of(now, hosted.number, question.read, found) {
            Ok(window) => window,
            Err(rest) => return hosted.rest = Some(rest),
        };
        match hosted.is_scanned() {
            true => self.windows.add(window),
            false => self.windows.replace(window),
        }
        self.sweep_by(now.plus_ms(KEEP_MS));
    }
}

/// What a read has found for the share-partition with the number `owner`, or the pause before it is tried again.
pub(super) fn window_of(
    now: Mono,
    owner: u64,
    read: (Offset, bool),
    found: FetchedPart,
) -> Result<Window, Rest> {
    let (is_loading, error) = (found.bucket == InBucket::Loading, found.error);
    let (from, is_committed) = read;
    let pieces = found.records.into_iter().map(|piece| match piece {
        ReplyPiece::Memory(bytes) => bytes,
        ReplyPiece::File(_) => panic!("the shard's own reads ask for no range of a file"),
    });
    let aborted = (found.aborted.iter()).map(|it| (it.producer_id, it.first_offset));
    let window = Window::new(now, (owner, is_committed), from, pieces.collect(), aborted);
    // Members know only these codes. The others are about offsets, which the next attempt sees by itself.
    let is_told = matches!(
        error,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage
    );
    window.ok_or_else(|| Rest {
        until: now.plus_ms(if is_loading { LOADING_REST_MS } else { REST_MS }),
        error: if is_told { error } else { ErrorCode::None },
    })
}
