//! The reads that a delay and order by key need. They run without a member's request, beside those for members.
//!
//! A share-partition has one of each [`ScanKind`] at most. Those that bring records into flight keep their batches for the members
//! that will ask for them.

use chronik_messages::FetchedPart;
use chronik_model::{ErrorCode, Mono, Now, Offset};
use chronik_share::partition::{Scan, ScanKind, SharePartition};
use chronik_share::state::ShareKey;
use chronik_share::window::{KEEP_MS, Window};

use super::questions::{LOADING_REST_MS, MOST_READ_BYTES, Purpose, window_of};
use super::{Bounds, Hosted, Loaded, Shares};
use crate::features::ShareContext;

/// A read asks for so many bytes for each offset, and at least for so many.
const READ_BYTES_PER_OFFSET: usize = 512;
const LEAST_READ_BYTES: usize = 32 << 10;
/// After reads of so many bytes that were answered at once, the shard's other work has its turn.
const TURN_BYTES: usize = 1 << 20;
const TURN_PAUSE_MS: i64 = 1;

/// The reads of one share-partition.
#[derive(Debug, Default)]
pub(super) struct Scans {
    /// By their kinds.
    readers: [Reader; ScanKind::ALL.len()],
    /// The operator has heard that one fails.
    is_told: bool,
}

#[derive(Debug, Default)]
struct Reader {
    /// The read that is under way.
    question: Option<u64>,
    /// No read begins before this.
    resume_at: Option<Mono>,
}

impl Scans {
    /// When a pause ends.
    pub(super) fn deadline(&self, now: Mono) -> Option<Mono> {
        let pauses = self.readers.iter().filter_map(|it| it.resume_at);
        pauses.filter(|at| now < *at).min()
    }

    fn reader(&mut self, kind: ScanKind) -> &mut Reader {
        self.readers
            .get_mut(kind as usize)
            .expect("each kind has one")
    }
}

impl Shares {
    /// Goes on with the scans of a share-partition, if it has any. It must be touched.
    pub(super) fn scan(&mut self, key: &ShareKey, cx: &mut ShareContext<'_>) {
        let Some(hosted) = self.hosted.get_mut(key).filter(|it| it.is_scanned()) else {
            return;
        };
        let Ok(bounds) = cx.replicas.share_bounds(key.partition) else {
            return;
        };
        let (number, of_node) = (
            hosted.number,
            cx.replicas.store.memory().node().table_share(),
        );
        // The times of waiting records may take as much as the cached indexes.
        let bytes = usize::try_from(of_node / u64::from(cx.config.count)).unwrap_or(usize::MAX);
        let machine = hosted.machine_mut().expect("it is scanned");
        machine.allow_extension(cx.replicas.view().has_share_extensions());
        machine.follow_log_start(bounds.log_start);
        machine.allow_bytes(bytes / self.with_waiting.len().max(1));
        // New records may be due already, where the cursor was held back, and due ones may be parked.
        for kind in (ScanKind::ALL.into_iter()).chain([ScanKind::Due, ScanKind::Sweep]) {
            self.scan_for(kind, key, &bounds, cx);
        }
        if self
            .scanning(key)
            .is_some_and(|it| it.machine.has_waiting() || it.machine.has_spilled())
        {
            self.with_waiting.insert(number);
        } else {
            self.with_waiting.remove(&number);
        }
        self.limit_windows(number, cx.replicas);
    }

    /// The question with this number has read the log from an offset.
    pub(super) fn scan_read(
        &mut self,
        key: &ShareKey,
        (kind, number): (ScanKind, u64),
        read: (Offset, bool),
        found: FetchedPart,
        cx: &mut ShareContext<'_>,
    ) {
        let Some(hosted) = self.touch(key) else {
            return;
        };
        let owner = hosted.number;
        let is_awaited = |it: &&mut Loaded| {
            it.scans
                .readers
                .iter()
                .any(|it| it.question == Some(number))
        };
        let Some(loaded) = hosted.loaded_mut().filter(is_awaited) else {
            return;
        };
        loaded.scans.reader(kind).question = None;
        let mut window = match window_of(cx.now.mono, owner, read, found) {
            Ok(window) => window,
            Err(rest) => {
                loaded.scans.reader(kind).resume_at = Some(rest.until);
                let is_lasting = matches!(
                    rest.error,
                    ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage
                );
                if is_lasting && !std::mem::replace(&mut loaded.scans.is_told, true) {
                    cx.out.warnings.push(format!(
                        "records of share group {:?} are held up, as offset {} of partition {} of its topic {} can not be read: {}",
                        key.group, read.0, key.partition.partition.0, key.partition.topic_id, rest.error
                    ));
                }
                return;
            }
        };
        // The window is used at once, as a shortage of memory could drop it before the review.
        let is_current = read.1 == loaded.machine.config().read_committed;
        if let Some(bounds) = cx
            .replicas
            .share_bounds(key.partition)
            .ok()
            .filter(|_| is_current)
        {
            show_all(kind, cx.now, &mut loaded.machine, &bounds, &mut window);
        }
        if !matches!(kind, ScanKind::Rebuild | ScanKind::Count) {
            self.windows.add(window);
            self.sweep_by(cx.now.mono.plus_ms(KEEP_MS));
        }
    }

    fn scan_for(
        &mut self,
        kind: ScanKind,
        key: &ShareKey,
        bounds: &Bounds,
        cx: &mut ShareContext<'_>,
    ) {
        let (now, mut turn_bytes) = (cx.now.mono, 0);
        while let Some(scan) = self.scan_memory(kind, key, bounds, cx) {
            let must_wait = self.must_wait_to_read(key.partition, scan.span().start, cx);
            let loaded = self.scanning(key).expect("it has scanned");
            let read = (scan.span().start, loaded.machine.config().read_committed);
            let reader = loaded.scans.reader(kind);
            if reader.question.is_some() || reader.resume_at.is_some_and(|at| now < at) {
                return;
            }
            if must_wait || turn_bytes >= TURN_BYTES {
                let pause_ms = if must_wait {
                    LOADING_REST_MS
                } else {
                    TURN_PAUSE_MS
                };
                reader.resume_at = Some(now.plus_ms(pause_ms));
                return;
            }
            let offsets = usize::try_from(scan.span().end.since(read.0)).unwrap_or(usize::MAX);
            let bytes = offsets
                .saturating_mul(READ_BYTES_PER_OFFSET)
                .clamp(LEAST_READ_BYTES, MOST_READ_BYTES);
            turn_bytes += bytes;
            let ticket = self.ticket_for(key, read, Purpose::Scan(kind));
            let loaded = self.scanning(key).expect("it has asked");
            loaded.scans.reader(kind).question = Some(ticket.request);
            self.read_own(ticket, key.partition, read, bytes, cx);
        }
    }

    /// Shows a share-partition what needs no read. Returns the scan that needs one.
    fn scan_memory(
        &mut self,
        kind: ScanKind,
        key: &ShareKey,
        bounds: &Bounds,
        cx: &ShareContext<'_>,
    ) -> Option<Scan> {
        let hosted = self.hosted.get_mut(key)?;
        let (number, machine) = (hosted.number, hosted.machine_mut()?);
        let is_committed = machine.config().read_committed;
        let mut scan = machine.next_scan(kind, cx.now.wall_ms, bounds.end_for(machine))?;
        loop {
            let from = scan.span().start;
            let passed = scan
                .passed_ms()
                .and_then(|ms| cx.replicas.end_of_older_segment(key.partition, from, ms));
            scan = if let Some(end) = passed {
                machine.scanned(&scan, end.min(scan.span().end), &[]);
                machine.next_scan(kind, cx.now.wall_ms, bounds.end_for(machine))?
            } else if let Some(window) = self.windows.of(cx.now.mono, number, is_committed, from) {
                show_all(kind, cx.now, machine, bounds, window)?
            } else {
                return Some(scan);
            };
        }
    }

    fn scanning(&mut self, key: &ShareKey) -> Option<&mut Loaded> {
        self.hosted.get_mut(key).and_then(Hosted::loaded_mut)
    }
}

/// Shows a share-partition what it wants of a window. Returns what it wants then.
fn show_all(
    kind: ScanKind,
    now: Now,
    machine: &mut SharePartition,
    bounds: &Bounds,
    window: &mut Window,
) -> Option<Scan> {
    loop {
        let scan = machine.next_scan(kind, now.wall_ms, bounds.end_for(machine))?;
        if !window.has(scan.span().start) {
            return Some(scan);
        }
        window.show(machine, &scan);
    }
}
