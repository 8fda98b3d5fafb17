//! The sticky assignor. A member is a thread, and the threads of one process share their state on disk.
//!
//! The numbers of active tasks of two members differ by at most one, and the odd tasks are spread over the processes. Within
//! that, a task goes where its state is. Standby tasks then fill up the members with the fewest tasks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_model::{IntoBTree, mutant};

use crate::layout::Layout;
use crate::task::{Role, Task, Tasks};

/// A member as the assignor sees it.
#[derive(Debug, Clone, Copy)]
pub struct Candidate<'a> {
    /// Its process.
    pub process_id: &'a str,
    /// Its last target.
    pub previous: &'a Tasks,
    /// How far the state on its disk is.
    pub offsets: &'a BTreeMap<Task, i64>,
}

/// The target of each of `members`, in their order. A task with state gets `standbys` standby tasks, or one in every other
/// process if there are fewer.
#[must_use]
pub fn assign(layout: &Layout, members: &[Candidate<'_>], standbys: usize) -> Vec<Tasks> {
    if members.is_empty() {
        return Vec::new();
    }
    let mut board = Board::new(members);
    let mut jobs = jobs(layout, members);
    board.place_active(&mut jobs);
    let active = jobs.len();
    jobs.retain(|job| job.has_state);
    board.place_standbys(&mut jobs, active, standbys.min(board.processes.len() - 1));
    board.targets
}

/// Why a member has the state of a task, the best reason first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Active,
    Standby,
    OnDisk(Reverse<i64>),
}

/// A task while it is being placed.
struct Job {
    task: Task,
    has_state: bool,
    /// With the indexes of the members, sorted.
    claims: Vec<(Claim, usize)>,
    /// The processes that it has been given to. The first has it active.
    processes: Vec<usize>,
}

impl Job {
    fn fits(&self, process: usize) -> bool {
        !self.processes.contains(&process) || mutant!(StandbyBesideActive)
    }
}

/// In the order of partitions, so that a member which has to give up tasks keeps some of each subtopology.
fn jobs(layout: &Layout, members: &[Candidate<'_>]) -> Vec<Job> {
    let mut claims: BTreeMap<&Task, Vec<(Claim, usize)>> = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        let held = member.previous.iter().map(|(task, role)| match role {
            Role::Active => (task, Claim::Active),
            Role::Standby => (task, Claim::Standby),
        });
        let on_disk = (member.offsets.iter()).map(|(task, at)| (task, Claim::OnDisk(Reverse(*at))));
        for (task, claim) in held.chain(on_disk) {
            claims.entry(task).or_default().push((claim, index));
        }
    }
    let mut jobs = Vec::new();
    for (id, part) in &layout.parts {
        for partition in 0..part.tasks {
            let subtopology = Arc::clone(id);
            let task = Task {
                subtopology,
                partition,
            };
            let mut claims = claims.get(&task).cloned().unwrap_or_default();
            claims.sort_unstable();
            jobs.push(Job {
                task,
                has_state: part.has_state,
                claims,
                processes: Vec::new(),
            });
        }
    }
    jobs.sort_by_key(|job| job.task.partition);
    jobs
}

#[derive(Default)]
struct Process {
    /// The number of tasks and the index of each of its members.
    members: BTreeSet<(usize, usize)>,
    tasks: usize,
}

impl Process {
    /// The number of tasks and the index of its member with the fewest.
    fn idlest(&self) -> (usize, usize) {
        *self.members.first().expect("a process has a member")
    }

    /// The least of these takes the next task: by its idlest member, and then by its tasks for each member.
    fn load(&self) -> (usize, u64) {
        let share = ((self.tasks as u64) << 32) / self.members.len() as u64;
        (self.idlest().0, share)
    }
}

/// The assignment so far.
struct Board {
    /// By member.
    targets: Vec<Tasks>,
    /// By member.
    process_of: Vec<usize>,
    processes: Vec<Process>,
    by_load: BTreeSet<((usize, u64), usize)>,
}

impl Board {
    fn new(members: &[Candidate<'_>]) -> Self {
        let mut indexes = BTreeMap::new();
        let mut processes: Vec<Process> = Vec::new();
        let mut process_of = Vec::with_capacity(members.len());
        for (index, member) in members.iter().enumerate() {
            let process = *indexes.entry(member.process_id).or_insert(processes.len());
            processes.resize_with(indexes.len(), Process::default);
            processes[process].members.insert((0, index));
            process_of.push(process);
        }
        Self {
            targets: vec![Tasks::new(); members.len()],
            process_of,
            by_load: processes.iter().map(Process::load).zip(0..).into_btree(),
            processes,
        }
    }

    fn place_active(&mut self, jobs: &mut [Job]) {
        let members = self.targets.len();
        let (even, mut odd) = (jobs.len() / members, jobs.len() % members);
        let share = |process: &Process| (odd * process.members.len()).div_ceil(members);
        let mut odd_of: Vec<usize> = self.processes.iter().map(share).collect();
        // The first round leaves tasks where they are. The second moves them to the best process that has their state.
        for stays in [true, false] {
            for job in jobs.iter_mut().filter(|job| job.processes.is_empty()) {
                let claims = job
                    .claims
                    .iter()
                    .filter(|it| !stays || it.0 == Claim::Active);
                let mut wanted = claims.flat_map(|(_, member)| {
                    let sibling = self.processes[self.process_of[*member]].idlest().1;
                    [Some(*member), (!stays).then_some(sibling)]
                        .into_iter()
                        .flatten()
                });
                let has_room = |member: &usize| {
                    let may_be_odd = odd > 0 && odd_of[self.process_of[*member]] > 0;
                    self.targets[*member].len() < even + usize::from(may_be_odd)
                };
                let Some(member) = wanted.find(has_room) else {
                    continue;
                };
                if self.targets[member].len() == even {
                    odd -= 1;
                    odd_of[self.process_of[member]] -= 1;
                }
                self.give(job, member, Role::Active);
            }
        }
        // Dealing one subtopology after the other gives each member its share of each.
        let mut rest: Vec<&mut Job> =
            (jobs.iter_mut().filter(|it| it.processes.is_empty())).collect();
        rest.sort_by(|left, right| left.task.cmp(&right.task));
        for job in rest {
            let member = self.idlest(job);
            self.give(job, member, Role::Active);
        }
    }

    /// `copies` is below the number of processes.
    fn place_standbys(&mut self, jobs: &mut [Job], active: usize, copies: usize) {
        let most = (active + jobs.len() * copies).div_ceil(self.targets.len());
        for job in jobs.iter_mut() {
            while job.processes.len() <= copies
                && let Some(member) = self.claimant(job, most)
            {
                self.give(job, member, Role::Standby);
            }
        }
        for job in jobs {
            while job.processes.len() <= copies {
                // No standby moves to a member that is as busy as its present one.
                let idlest = self.idlest(job);
                let claimant = self.claimant(job, self.targets[idlest].len() + 1);
                self.give(job, claimant.unwrap_or(idlest), Role::Standby);
            }
        }
    }

    /// The member with the best claim among those that may take the task and have fewer tasks than `limit`.
    fn claimant(&self, job: &Job, limit: usize) -> Option<usize> {
        let mut members = job.claims.iter().map(|(_, member)| *member);
        members.find(|it| self.targets[*it].len() < limit && job.fits(self.process_of[*it]))
    }

    /// The member with the fewest tasks among those that may take the task.
    fn idlest(&self, job: &Job) -> usize {
        let mut processes = self.by_load.iter().map(|(_, process)| *process);
        let process = processes.find(|process| job.fits(*process));
        self.processes[process.expect("there are more processes than standbys")]
            .idlest()
            .1
    }

    fn give(&mut self, job: &mut Job, member: usize, role: Role) {
        let index = self.process_of[member];
        let (process, target) = (&mut self.processes[index], &mut self.targets[member]);
        self.by_load.remove(&(process.load(), index));
        process.members.remove(&(target.len(), member));
        target.entry(job.task.clone()).or_insert(role);
        process.members.insert((target.len(), member));
        process.tasks += 1;
        self.by_load.insert((process.load(), index));
        job.processes.push(index);
    }
}
