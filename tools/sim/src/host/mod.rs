//! One broker as the world sees it: a disk and clocks that outlive its processes, and what its process
//! does now. The machines of `chronik_node` run unchanged. The host carries their messages,
//! and stands in for threads, sockets and files.

mod audit;
mod event;
mod faults;
mod io;
mod journal;
mod levels;
mod life;
mod links;
mod listeners;
mod load;
mod logs;
mod mail;
mod memory;
mod node;
mod pool;
mod process;
mod pushes;
mod remote;
mod rot;
mod sickness;
mod sockets;
mod staging;
mod start;
mod steps;
mod survey;
#[cfg(test)]
mod tests;
mod tunnels;
mod volume;

pub use event::{HostEvent, Machine};
pub(crate) use faults::harms_both_checkpoints;
pub use logs::Span;
pub use rot::Rot;
pub(crate) use start::{client_address, cluster_id, resolve};
pub(crate) use survey::StatusQuestion;

use std::rc::Rc;

use chronik_model::Mono;
use chronik_model::rng::Rng;
use chronik_node::LinkId;
use chronik_sim_disk::SimDisk;

use crate::actor::BrokerId;
use crate::clock::Clocks;
use crate::network::{Piece, Port, Socket, Times, WireId};
use crate::plan::Fault;
use crate::random::{Purpose, Seed};
use crate::run::{Hardware, Setup};
use crate::world::Stage;
use mail::Delays;
use node::{Moment, Node};
use process::Ending;
use sickness::Sickness;

/// What there is of a broker.
#[derive(Debug)]
enum State {
    /// Its machine is without power.
    Dark,
    /// Its machine is up, its process is not.
    Idle,
    /// Its process recovers, registers, serves or stops.
    Up(Box<Node>),
}

/// One broker's machine: its disk, its clocks, and its process if it has one.
#[derive(Debug)]
pub struct Host {
    id: BrokerId,
    setup: Rc<Setup>,
    clocks: Clocks,
    disk: SimDisk,
    state: State,
    /// Processes there have been.
    life: u32,
    serves: bool,
    /// Nothing happens in it before this time.
    paused_until: Mono,
    /// Its frontends and shards do nothing before this time.
    stalled_until: Mono,
    /// No write of its journal returns before this time.
    hangs_until: Mono,
    /// What [`FaultKind::WrongClock`](crate::plan::FaultKind::WrongClock) has added to its wall clock.
    clock_error_ms: i64,
    /// Of the last start.
    hardware: Hardware,
    sickness: Sickness,
    /// An older copy of the disk, for a rollback.
    backup: Option<SimDisk>,
    /// The bits that have turned over on this disk.
    rotten: Vec<Rot>,
    /// Everything on the disk takes this many times as long.
    disk_factor: u64,
    /// No checkpoint is written until the journal is full, or the faults end.
    holds_checkpoints: bool,
    /// Times of the disk, and what of its work is lost.
    disk_rng: Rng,
    schedule_rng: Rng,
    /// What the product draws from the operating system.
    product_rng: Rng,
    /// A crash that waits for the right moment.
    ambush: Option<Ambush>,
    /// Somebody will replace it, as its directory is offline.
    replacing: bool,
    /// What of the disk was damaged. A start without checkpoints reads every segment, and cuts a log
    /// where it is damaged; so only one of the two is, as there is one copy of each.
    damaged: Option<Damaged>,
}

/// What a disk damages in a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Damaged {
    Segments,
    Checkpoints,
}

/// A crash in the middle of something.
#[derive(Debug, Clone, Copy)]
struct Ambush {
    fault: Fault,
    wanted: Wanted,
    /// Its event is in the schedule.
    sprung: bool,
}

/// What a crash waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Journal,
    Segment,
    Recovery,
}

impl Host {
    /// A broker with an empty disk that was never started.
    #[must_use]
    pub fn new(id: BrokerId, setup: Rc<Setup>, seed: Seed) -> Self {
        Self {
            id,
            clocks: Clocks::new(setup.pace.skew_ppm),
            setup,
            disk: SimDisk::default(),
            state: State::Idle,
            life: 0,
            serves: false,
            paused_until: Mono(0),
            stalled_until: Mono(0),
            hangs_until: Mono(0),
            clock_error_ms: 0,
            hardware: Hardware::roomy(1, 1),
            sickness: Sickness::default(),
            backup: None,
            rotten: Vec::new(),
            disk_factor: 1,
            holds_checkpoints: false,
            disk_rng: seed.stream(Purpose::Disk, id.0),
            schedule_rng: seed.stream(Purpose::Schedule, id.0),
            product_rng: seed.stream(Purpose::Product, id.0),
            ambush: None,
            replacing: false,
            damaged: None,
        }
    }

    /// Whether clients can be served.
    #[must_use]
    pub const fn serves(&self) -> bool {
        self.serves
    }

    /// Whether its data directory is offline, for as long as the process lives.
    #[must_use]
    pub fn is_offline(&self) -> bool {
        match &self.state {
            State::Up(node) => node.directory.is_offline(),
            State::Dark | State::Idle => false,
        }
    }

    /// Whether it has a process.
    #[must_use]
    pub const fn is_up(&self) -> bool {
        matches!(self.state, State::Up(_))
    }

    /// Until when it stands still: an event loop that serves clients, or the rest of the process.
    pub(crate) fn paused_until(&self, now: Mono, is_event_loop: bool) -> Mono {
        let until = self.paused_until.max(self.sickness.still_until(now));
        if is_event_loop {
            until.max(self.stalled_until)
        } else {
            until
        }
    }

    pub(crate) fn cluster_id(&self) -> String {
        cluster_id(self.setup.cluster)
    }

    pub(crate) const fn life(&self) -> u32 {
        self.life
    }

    fn moment(&self, stage: &Stage) -> Moment {
        let mut now = self.clocks.read(stage.now);
        if let State::Up(node) = &self.state {
            now = node.time.map_or(now, |time| time.correct(now));
        }
        Moment {
            broker: self.id,
            life: self.life,
            clocks: self.clocks,
            now,
        }
    }

    /// Something from the network.
    pub(crate) fn receive(&mut self, stage: &mut Stage, wire: WireId, piece: Piece) {
        let moment = self.moment(stage);
        match &mut self.state {
            State::Dark => {
                stage.on_network(|network, times| network.send_again(times, wire, piece));
            }
            State::Idle => refuse(stage, wire),
            State::Up(node) => {
                let socket = stage.network.socket(wire);
                let port = stage.network.called(wire).map(|(_, port)| port);
                match (piece, socket) {
                    // Nobody is registered before voters have been heard.
                    (Piece::Open, _) if port == Some(Port::Quorum) && node.hears_voters() => {
                        node.accept_voter(stage, wire);
                    }
                    (Piece::Open, _)
                        if let Some(Port::Clients(listener)) = port
                            && self.serves
                            && node.ending < Ending::Draining =>
                    {
                        node.accept(stage, &moment, wire, listener);
                    }
                    (piece, Some(Socket::Frontend(frontend, id))) => {
                        node.receive(stage, &moment, (frontend, id), piece);
                    }
                    (piece, Some(Socket::Quorum(number))) => {
                        node.hear_link(stage, &moment, LinkId::Accepted(number), piece);
                    }
                    (Piece::Open | Piece::Bytes(_) | Piece::End, None) => refuse(stage, wire),
                }
                node.carry_memory_news(stage, &moment);
            }
        }
    }

    /// Something from the network on a connection that a life of this broker has opened.
    pub(crate) fn hear(
        &mut self,
        stage: &mut Stage,
        (life, number): (u32, u64),
        wire: WireId,
        piece: Piece,
    ) {
        let moment = self.moment(stage);
        if let State::Up(node) = &mut self.state
            && life == self.life
        {
            let id = LinkId::Opened(number);
            if stage.network.is_refused(wire) {
                node.refused(stage, &moment, id);
            } else {
                node.hear_link(stage, &moment, id, piece);
            }
        }
    }

    /// Something of one of its lives is due.
    #[expect(clippy::too_many_lines, reason = "one arm for each kind of event")]
    pub(crate) fn happen(&mut self, stage: &mut Stage, life: u32, event: HostEvent) {
        if life != self.life {
            return;
        }
        if let HostEvent::Die { power } = event {
            let Some(ambush) = self.ambush.take() else {
                return;
            };
            let mut rng = Rng::new(ambush.fault.seed);
            self.die(stage, power, ambush.fault.lasts_ns, &mut rng);
            return;
        }
        let moment = self.moment(stage);
        let State::Up(node) = &mut self.state else {
            return;
        };
        node.delays.disk_factor = self.disk_factor;
        node.delays.disk_delay_ns = self.sickness.disk_delay_ns(stage.now);
        match event {
            HostEvent::Shard(line) if node.is_trim_early(line) => {
                moment.at(stage, stage.now.plus_ms(1), event);
            }
            HostEvent::Shard(line) => {
                if let Some((shard, input)) = node.take_for_shard(line) {
                    node.step_shard(stage, &moment, shard, input);
                }
            }
            HostEvent::Frontend(line) => {
                if let Some((frontend, input)) = node.take_for_frontend(line) {
                    node.step_frontend(stage, &moment, frontend, input);
                }
            }
            HostEvent::Quorum(line) => {
                if let Some(input) = node.take_for_quorum(line) {
                    node.step_quorum(stage, &moment, input);
                }
            }
            HostEvent::Peers(line) => {
                if let Some(input) = node.take_for_peers(line) {
                    node.step_peers(stage, &moment, input);
                }
            }
            HostEvent::Remote(line) => {
                if let Some((_, input)) = node.to_remote.take(line) {
                    node.step_remote(stage, &moment, input);
                }
            }
            HostEvent::Staging => node.serve_staging(stage, &moment),
            HostEvent::EndTurn(frontend) => node.end_turn(stage, &moment, frontend),
            HostEvent::Tunnel(frontend) => node.serve_tunnel(stage, &moment, frontend),
            HostEvent::Read(frontend, id) => node.read(stage, &moment, frontend, id),
            HostEvent::Sent(frontend, id) => node.sent(stage, &moment, (frontend, id)),
            HostEvent::Disk(..) | HostEvent::CommitEnd(_) if self.hangs_until > stage.now => {
                // It looks again, as all faults may end before.
                moment.at(stage, self.hangs_until.min(stage.now.plus_ms(500)), event);
            }
            HostEvent::Disk(shard, log) => {
                node.disk_operation(stage, &moment, &mut self.disk, (shard, log));
            }
            HostEvent::CommitBegin => node.commit_begin(stage, &moment),
            HostEvent::LoopCommit => {
                stage.count("commits-of-event-loops");
                node.commit(stage, &moment, None);
            }
            HostEvent::LoopAsks(index) => node.ask_for_commit(stage, &moment, index),
            HostEvent::CommitEnd(number) => node.commit_end(stage, &moment, &mut self.disk, number),
            HostEvent::Tick(machine) => node.tick(stage, &moment, machine),
            HostEvent::Directory(line) => {
                if let Some(input) = node.take_for_directory(line) {
                    node.step_directory(stage, &moment, input);
                }
            }
            HostEvent::CheckpointEnd if self.holds_checkpoints => {
                self.holds_checkpoints = !node.journal.is_full() && node.ending == Ending::No;
                moment.at(stage, stage.now.plus_ms(50), event);
            }
            HostEvent::CheckpointEnd => node.checkpoint_end(stage, &moment, &mut self.disk),
            HostEvent::MarkEnd => node.mark_end(stage, &moment, &mut self.disk),
            HostEvent::Die { .. } => {}
        }
        self.after_step(stage, &moment);
    }

    fn delays(&mut self) -> Delays {
        let rng = Rng::new(self.schedule_rng.next_u64());
        Delays::new(self.setup.pace.clone(), rng)
    }
}

fn refuse(stage: &mut Stage, wire: WireId) {
    stage.on_network(|network, times: &mut Times<'_>| network.close_down(times, wire));
}
