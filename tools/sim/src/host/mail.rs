//! Queues between machines: in order for each pair, in no order between pairs.

use std::collections::VecDeque;

use chronik_model::Mono;
use chronik_model::rng::Rng;

use crate::run::Pace;

/// Messages that an empty line keeps room for. The soak would take the room of a burst for a leak.
const KEPT_CAPACITY: usize = 16;

/// Messages to machines of one kind.
#[derive(Debug)]
pub(super) struct Mail<T> {
    lines: Vec<Line<T>>,
    senders: u16,
}

/// Messages from one machine to one other.
#[derive(Debug)]
struct Line<T> {
    waiting: VecDeque<T>,
    last_at: Mono,
}

impl<T> Mail<T> {
    pub(super) fn new(receivers: u16, senders: u16) -> Self {
        let line = || Line {
            waiting: VecDeque::new(),
            last_at: Mono(0),
        };
        let count = usize::from(receivers) * usize::from(senders);
        Self {
            lines: (0..count).map(|_| line()).collect(),
            senders,
        }
    }

    /// Puts a message in, to arrive at `at` or behind what stands before it. Returns its line and time.
    pub(super) fn put(&mut self, to: u16, from: u16, message: T, at: Mono) -> (u16, Mono) {
        let number = to * self.senders + from;
        let line = &mut self.lines[usize::from(number)];
        line.waiting.push_back(message);
        line.last_at = line.last_at.max(at);
        (number, line.last_at)
    }

    /// The newest message that has not been taken.
    pub(super) fn newest(&mut self, to: u16, from: u16) -> Option<&mut T> {
        let line = &mut self.lines[usize::from(to * self.senders + from)];
        line.waiting.back_mut()
    }

    /// When the newest message of a sender arrives, or has arrived.
    pub(super) fn last_arrival(&self, from: u16) -> Mono {
        let lines = self.lines.iter().skip(usize::from(from));
        let lines = lines.step_by(usize::from(self.senders));
        lines.map(|line| line.last_at).max().unwrap_or(Mono(0))
    }

    /// Whether nothing is on its way.
    pub(super) fn is_empty(&self) -> bool {
        self.lines.iter().all(|line| line.waiting.is_empty())
    }

    /// Whether such a message is on its way.
    pub(super) fn holds(&self, is_such: impl Fn(&T) -> bool) -> bool {
        self.lines
            .iter()
            .flat_map(|line| &line.waiting)
            .any(is_such)
    }

    /// The message that a line delivers next.
    pub(super) fn first(&self, number: u16) -> Option<&T> {
        self.lines.get(usize::from(number))?.waiting.front()
    }

    /// All messages on their way to the receiver of a line.
    pub(super) fn to_receiver_of(&self, number: u16) -> impl Iterator<Item = &T> {
        let lines = &self.lines[usize::from(number - number % self.senders)..];
        let lines = lines.iter().take(usize::from(self.senders));
        lines.flat_map(|line| &line.waiting)
    }

    /// Takes the first message of a line, and says whose it is.
    pub(super) fn take(&mut self, number: u16) -> Option<(u16, T)> {
        let line = self.lines.get_mut(usize::from(number))?;
        let message = line.waiting.pop_front()?;
        if line.waiting.is_empty() {
            line.waiting.shrink_to(KEPT_CAPACITY);
        }
        Some((number / self.senders, message))
    }
}

/// Messages of one class may be slow together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    Request = 0,
    DiskDone = 1,
    Committed = 2,
    View = 3,
    Reply = 4,
    Controller = 5,
    Turn = 6,
    Main = 7,
}

/// How long things take inside a broker.
#[derive(Debug)]
pub(super) struct Delays {
    pace: Pace,
    rng: Rng,
    /// Everything on the disk takes this many times as long.
    pub(super) disk_factor: u64,
    /// And this much longer.
    pub(super) disk_delay_ns: u64,
}

impl Delays {
    pub(super) const fn new(pace: Pace, rng: Rng) -> Self {
        Self {
            pace,
            rng,
            disk_factor: 1,
            disk_delay_ns: 0,
        }
    }

    /// When a message that is sent now arrives.
    pub(super) fn message(&mut self, now: Mono, class: Class) -> Mono {
        /// So much longer does the slow class take.
        const SLOW: u64 = 20;
        let mut most = self.pace.message_ns;
        if self.pace.slow_class == Some(class as u8) {
            most *= SLOW;
        }
        Mono(now.0 + 1 + self.rng.below(most))
    }

    /// When a socket has taken a reply that is sent now.
    pub(super) fn network(&mut self, now: Mono) -> Mono {
        Mono(now.0 + 1 + self.rng.below(self.pace.network_ns + self.pace.jitter_ns))
    }

    /// When a write of the journal that begins now is done.
    pub(super) fn journal(&mut self, now: Mono) -> Mono {
        /// The slowest disks are far away: no write is quicker than the way there.
        const FAR_NS: (u64, u64) = (10_000_000, 1_000_000);
        let way = if self.pace.journal_ns >= FAR_NS.0 {
            FAR_NS.1
        } else {
            0
        };
        self.on_disk(Mono(now.0 + way), self.pace.journal_ns)
    }

    /// When an operation on a segment that begins now is done.
    pub(super) fn segment(&mut self, now: Mono) -> Mono {
        self.on_disk(now, self.pace.disk_ns)
    }

    /// When a checkpoint that begins now is written.
    pub(super) fn checkpoint(&mut self, now: Mono) -> Mono {
        Mono(self.segment(now).0 + self.pace.checkpoint_ns)
    }

    /// Whether an operation on a segment that may overtake another one does.
    pub(super) fn overtakes(&mut self) -> bool {
        self.rng.below(2) == 0
    }

    fn on_disk(&mut self, now: Mono, most: u64) -> Mono {
        // Most operations are quick, as disks are.
        let most = if self.rng.below(8) > 0 {
            most / 8
        } else {
            most
        };
        Mono(now.0 + 1 + self.rng.below(most) * self.disk_factor + self.disk_delay_ns)
    }
}
