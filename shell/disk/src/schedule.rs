//! Which operation on segment files may begin next, and on which threads. Nothing here touches a disk or a thread.
//!
//! An operation is ready when no earlier one of its log is in its way (`OpClass`). It then joins the queue of its [`Work`].
//! What stands in the way of an operation gets that one's priority, so an urgent one never waits in another queue.

use std::collections::{HashMap, VecDeque};

use chronik_model::LogId;
use chronik_storage::request::{DiskRequest, OpClass, Priority};

/// A kind of work. Each has its own queue, its own threads, and its own turn at the pacer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    /// Writes and syncs that an acknowledgement waits for.
    Acks,
    /// Reads for followers and coordinators.
    Replicas,
    /// Reads for consumers and uploads.
    Readers,
    /// Writes of what the journal has already.
    Writes,
    /// Syncs and removals that nobody waits for.
    Syncs,
    /// Steps of a compaction.
    Compaction,
    /// Syncs and indexes of small segments, of which a producer can ask for any number.
    SmallSegments,
}

impl Work {
    pub(crate) const ALL: [Self; 7] = [
        Self::Acks,
        Self::Replicas,
        Self::Readers,
        Self::Writes,
        Self::Syncs,
        Self::Compaction,
        Self::SmallSegments,
    ];

    const fn of(priority: Priority, class: OpClass) -> Self {
        match (priority, class) {
            (Priority::Urgent, OpClass::Reading) => Self::Replicas,
            (Priority::Urgent, OpClass::Writing | OpClass::Settling | OpClass::Exclusive) => {
                Self::Acks
            }
            (Priority::Reader, _) => Self::Readers,
            (Priority::Background, OpClass::Reading) => Self::Compaction,
            (Priority::Background, OpClass::Writing) => Self::Writes,
            (Priority::Background, OpClass::Settling | OpClass::Exclusive) => Self::Syncs,
            (Priority::SmallSegments, _) => Self::SmallSegments,
        }
    }
}

/// An operation of a shard.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) shard: usize,
    pub(crate) request: DiskRequest,
}

/// Names an operation until it is finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct JobId(LogId, u64);

/// All operations that are not finished.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// By log, in the order in which they came.
    logs: HashMap<LogId, VecDeque<Entry>>,
    /// By [`Work`]. An operation whose priority has risen is in two of them, and the first to reach it takes it.
    ready: [VecDeque<JobId>; Work::ALL.len()],
    next_number: u64,
}

#[derive(Debug)]
struct Entry {
    number: u64,
    class: OpClass,
    priority: Priority,
    is_ready: bool,
    /// `None` once it has begun.
    job: Option<Job>,
}

impl Schedule {
    pub(crate) fn is_empty(&self) -> bool {
        self.logs.is_empty()
    }

    /// At most so many operations are ready for this work.
    pub(crate) fn ready(&self, work: Work) -> usize {
        self.ready[work as usize].len()
    }

    /// Whether the log of an operation has asked for anything since.
    pub(crate) fn has_later(&self, id: JobId) -> bool {
        let last = self.logs.get(&id.0).and_then(VecDeque::back);
        last.is_some_and(|entry| entry.number > id.1)
    }

    pub(crate) fn push(&mut self, job: Job) {
        let (op, priority) = (&job.request.op, job.request.priority);
        let (log_id, class) = (op.log_id(), op.class());
        let is_ready = !self.raise(log_id, class, priority);
        let id = self.add(log_id, class, priority, is_ready, Some(job));
        if is_ready {
            self.ready[Work::of(priority, class) as usize].push_back(id);
        }
    }

    /// Begins a write that its caller carries out, if nothing is in its way.
    pub(crate) fn begin_write(&mut self, log_id: LogId) -> Option<JobId> {
        let mut earlier = self.logs.get(&log_id).into_iter().flatten();
        let is_free = !earlier.any(|entry| OpClass::Writing.waits_for(entry.class));
        is_free.then(|| self.add(log_id, OpClass::Writing, Priority::Urgent, true, None))
    }

    /// Makes the writes and syncs of a log urgent.
    pub(crate) fn hurry(&mut self, log_id: LogId) {
        self.raise(log_id, OpClass::Settling, Priority::Urgent);
    }

    /// Begins the next operation of this work.
    pub(crate) fn take(&mut self, work: Work) -> Option<(JobId, Job)> {
        while let Some(id) = self.ready[work as usize].pop_front() {
            let entries = self.logs.get_mut(&id.0);
            let entry = entries.and_then(|all| all.iter_mut().find(|it| it.number == id.1));
            if let Some(job) = entry.and_then(|entry| entry.job.take()) {
                return Some((id, job));
            }
        }
        None
    }

    /// An operation is done, so that those which waited for it become ready.
    pub(crate) fn finish(&mut self, id: JobId) {
        let entries = self.logs.get_mut(&id.0).expect("it has begun");
        let place = entries.iter().position(|entry| entry.number == id.1);
        entries.remove(place.expect("an operation is finished once"));
        let mut earlier = OpClasses::default();
        for entry in entries.iter_mut() {
            if !entry.is_ready && !earlier.any(|it| entry.class.waits_for(it)) {
                entry.is_ready = true;
                let work = Work::of(entry.priority, entry.class);
                self.ready[work as usize].push_back(JobId(id.0, entry.number));
            }
            if entry.class == OpClass::Exclusive {
                break;
            }
            earlier.add(entry.class);
        }
        if entries.is_empty() {
            self.logs.remove(&id.0);
        }
    }

    fn add(
        &mut self,
        log_id: LogId,
        class: OpClass,
        priority: Priority,
        is_ready: bool,
        job: Option<Job>,
    ) -> JobId {
        let number = self.next_number;
        self.next_number += 1;
        self.logs.entry(log_id).or_default().push_back(Entry {
            number,
            class,
            priority,
            is_ready,
            job,
        });
        JobId(log_id, number)
    }

    /// Gives a priority to all that a new operation would wait for, also through others. Returns whether there is any.
    fn raise(&mut self, log_id: LogId, class: OpClass, priority: Priority) -> bool {
        let (mut later, mut is_blocked) = (OpClasses::default(), false);
        later.add(class);
        for entry in self.logs.get_mut(&log_id).into_iter().flatten().rev() {
            if !later.any(|it| it.waits_for(entry.class)) {
                continue;
            }
            is_blocked = true;
            later.add(entry.class);
            if priority < entry.priority && entry.job.is_some() {
                entry.priority = priority;
                let queue = &mut self.ready[Work::of(priority, entry.class) as usize];
                queue.extend(entry.is_ready.then_some(JobId(log_id, entry.number)));
            }
        }
        is_blocked
    }
}

/// A set of classes.
#[derive(Debug, Default)]
struct OpClasses([Option<OpClass>; 4]);

impl OpClasses {
    const fn add(&mut self, class: OpClass) {
        self.0[class as usize] = Some(class);
    }

    fn any(&self, holds: impl Fn(OpClass) -> bool) -> bool {
        self.0.into_iter().flatten().any(holds)
    }
}

#[cfg(test)]
mod tests {
    use chronik_storage::request::{DiskOp, DiskToken};

    use super::*;
    use crate::pool_tests::{key, read, sync, write};

    /// Queues operations, which are named by their places in the list.
    fn schedule(all: Vec<(DiskOp, Priority)>) -> Schedule {
        let mut schedule = Schedule::default();
        for (token, (op, priority)) in (0..).map(DiskToken).zip(all) {
            let request = DiskRequest {
                token,
                op,
                priority,
            };
            schedule.push(Job { shard: 0, request });
        }
        schedule
    }

    /// Carries out all that this work gets, one at a time.
    fn run(schedule: &mut Schedule, work: Work) -> Vec<u64> {
        let next = || {
            let (id, job) = schedule.take(work)?;
            schedule.finish(id);
            Some(job.request.token.0)
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn an_urgent_sync_passes_those_of_a_trim_and_takes_the_one_of_its_log_along() {
        let trim = (1..=4).map(|log| (sync(&key(log, 0)), Priority::Background));
        let mut all: Vec<_> = trim.collect();
        all.push((sync(&key(3, 0)), Priority::Urgent));
        let mut schedule = schedule(all);
        assert_eq!(run(&mut schedule, Work::Acks), [2, 4]);
        schedule.hurry(LogId(4));
        assert_eq!(run(&mut schedule, Work::Acks), [3]);
        assert_eq!(run(&mut schedule, Work::Syncs), [0, 1]);
        assert!(schedule.is_empty());
    }

    #[test]
    fn consumers_of_a_log_delay_neither_its_followers_nor_its_writes() {
        let file = key(1, 0);
        let mut schedule = schedule(vec![
            (read(&file, 1), Priority::Reader),
            (read(&file, 1), Priority::Urgent),
            (write(&file, 1, b"ab"), Priority::Urgent),
            (sync(&file), Priority::Urgent),
        ]);
        assert_eq!(run(&mut schedule, Work::Acks), [2, 3]);
        assert_eq!(run(&mut schedule, Work::Replicas), [1]);
        assert_eq!(run(&mut schedule, Work::Readers), [0]);
    }

    #[test]
    fn a_removal_waits_for_all_before_it_and_holds_up_all_behind_it() {
        let file = key(1, 0);
        let removal = DiskOp::RemoveSegment { file: file.clone() };
        let mut schedule = schedule(vec![
            (read(&file, 1), Priority::Reader),
            (removal, Priority::Background),
            (write(&file, 1, b"ab"), Priority::Urgent),
        ]);
        assert_eq!(schedule.begin_write(LogId(1)), None);
        assert_eq!(run(&mut schedule, Work::Acks), [0; 0]);
        assert_eq!(run(&mut schedule, Work::Replicas), [0]);
        assert_eq!(run(&mut schedule, Work::Acks), [1, 2]);
        assert!(schedule.begin_write(LogId(1)).is_some());
        assert_eq!(schedule.begin_write(LogId(1)), None);
    }
}
