//! Steps of the machines, and what follows from what they want.

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_model::ErrorCode;
use chronik_node::{
    Ballot, DirectoryInput, FrontendInput, FrontendOutput, HealthSign, Message, PartitionAnswer,
    PeersInput, QuorumInput, RemoteInput, ShardInput, ShardOutputs, ShardReply, StagingInput,
};
use chronik_storage::journal::scheduler::Input;

use super::mail::Class;
use super::node::{From, Moment, Node};
use super::{HostEvent, Machine, StatusQuestion};
use crate::actor::BrokerId;
use crate::checker::{Rule, Violation};
use crate::clock::WALL_START_MS;
use crate::world::{Note, QuorumStep, ShardStep, Stage};

/// More than leaps and drift add up to, and less than the default retention.
const FAR_OFF_MS: i64 = 5 * 86_400_000;

impl Node {
    pub(super) fn step_quorum(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        mut input: QuorumInput,
    ) {
        if let (QuorumInput::Health(HealthSign::Disk(lap)), Some(volume)) =
            (&mut input, &self.volume)
        {
            volume.enlarge(lap);
        }
        follow(stage, moment, "controller", &input);
        let mut out = Vec::new();
        let heard = if let QuorumInput::Peer { message, .. } = &input {
            message.ballot()
        } else {
            None
        };
        let is_member = self.quorum.raft_members().len() > 1;
        let reports = is_member && matches!(input, QuorumInput::Tick);
        self.quorum.step(moment.now, input, &mut out);
        if reports && let Some(load) = self.load.look(moment.now.mono, &self.shards) {
            self.quorum.step(moment.now, load, &mut out);
        }
        let verdict = stage.watch.after_quorum_step(&QuorumStep {
            broker: moment.broker,
            term: self.quorum.term(),
            leader: self.raft_leader(),
            last_entry: self.quorum.last_entry(),
            heard,
            asked: out.iter().rev().find_map(request_for_votes),
            now: stage.now,
        });
        stage.judge(verdict);
        self.deliver(stage, moment, From::Quorum, out);
        if let Some(term) = self.quorum.deciding_term() {
            let verdict = stage.watch.decides(stage.now, moment.broker, term);
            stage.judge(verdict);
        }
        let deadline = self.quorum.deadline();
        self.arm(stage, moment, Machine::Quorum, deadline);
    }

    pub(super) fn raft_leader(&self) -> Option<BrokerId> {
        BrokerId::of_node(self.quorum.leader()?.0)
    }

    pub(super) fn step_directory(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        input: DirectoryInput,
    ) {
        follow(stage, moment, "directory", &input);
        let mut out = Vec::new();
        self.directory.step(moment.now, input, &mut out);
        self.deliver(stage, moment, From::Directory, out);
        let deadline = self.directory.deadline();
        self.arm(stage, moment, Machine::Directory, deadline);
    }

    /// Puts messages on their way.
    pub(super) fn deliver(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        from: From,
        messages: Vec<Message>,
    ) {
        for message in messages {
            self.check_level(stage, moment, &message);
            match message {
                Message::Shard(shard, input) => {
                    if let (0, ShardInput::View(view, _)) = (shard.0, &input) {
                        let verdict = stage.watch.published(stage.now, moment.broker, view);
                        stage.judge(verdict);
                        stage.show_bucket(view);
                    }
                    self.tell_shard(stage, moment, from, shard.0, input);
                }
                Message::Frontend(frontend, push @ FrontendInput::Push(..)) => {
                    self.push(stage, moment, (from, frontend.0), push);
                }
                Message::Frontend(frontend, input) => {
                    self.tell_frontend(stage, moment, (from, frontend.0), input);
                }
                Message::Status(..) => {}
                Message::Staging(input) => self.tell_staging(stage, moment, *input),
                Message::Suspect(node_id) => {
                    for frontend in 0..self.frontend_count {
                        let input = FrontendInput::Suspect(node_id);
                        self.tell_frontend(stage, moment, (from, frontend), input);
                    }
                }
                Message::Published(view) => {
                    stage.show_bucket(&view);
                    self.tell_staging(stage, moment, StagingInput::View(Arc::clone(&view)));
                    for frontend in 0..self.frontend_count {
                        let input = FrontendInput::View(Arc::clone(&view));
                        self.tell_frontend(stage, moment, (from, frontend), input);
                    }
                    self.tell_remote(stage, moment, from, RemoteInput::View(Arc::clone(&view)));
                    self.view = Some(view);
                }
                Message::Quorum(input) => {
                    if let QuorumInput::Snapshot(written) = &input {
                        let durable = u64::from(written.durable);
                        stage.counters.add("metadata-snapshots", durable);
                    }
                    self.tell_quorum(stage, moment, from, input);
                }
                Message::Directory(input) => {
                    if matches!(input, DirectoryInput::OutOfSpace) {
                        stage.count("out-of-space");
                    }
                    self.tell_directory(stage, moment, from, input);
                }
                Message::Peers(input) => self.tell_peers(stage, moment, from, input),
                Message::Tier(news) => {
                    self.tell_remote(stage, moment, from, RemoteInput::News(news))
                }
                Message::Remote(input) => self.tell_remote(stage, moment, from, *input),
                Message::Process(order) => self.obey(stage, moment, order),
            }
        }
    }

    pub(super) fn step_shard(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        shard: u16,
        input: ShardInput,
    ) {
        follow(stage, moment, "shard", &input);
        if let ShardInput::Pushed(_, Some(frame)) = &input {
            self.check_pushed_stubs(stage, moment, frame);
        }
        // The end of the turn asks for the commit, which then holds all of the turn's requests.
        let mut more_follows = false;
        if let ShardInput::Requests(requests) = &input {
            more_follows = true;
            self.journal.requests += requests.len();
        }
        let ends_turn = matches!(
            input,
            ShardInput::EndTurn
                | ShardInput::Fetched { .. }
                | ShardInput::Pushed(..)
                | ShardInput::Tick
        );
        let is_of_journal = matches!(input, ShardInput::Writing(_) | ShardInput::Committed(_));
        let new_view = if let ShardInput::View(view, _) = &input {
            Some(Arc::clone(view))
        } else {
            None
        };
        let mut out = ShardOutputs::default();
        let machine = &mut self.shards[usize::from(shard)];
        let has_asked = machine.wants_commit() && is_of_journal;
        // As the server does it: a turn that leaves nothing to do is not ended.
        if !matches!(input, ShardInput::EndTurn) || machine.wants_end_turn() {
            machine.step(moment.now, input, &mut out);
        }
        stage.stepped(&ShardStep {
            broker: moment.broker,
            life: moment.life,
            shard,
            machine,
            now: stage.now,
            mono: moment.now.mono,
            wall_ms: moment.now.wall_ms,
            new_view: new_view.as_deref(),
        });
        let true_ms = WALL_START_MS + stage.now.0.cast_signed() / 1_000_000;
        let (earliest_ms, latest_ms) = (moment.now.wall_ms, moment.now.latest_ms());
        if !(earliest_ms - FAR_OFF_MS..=latest_ms + FAR_OFF_MS).contains(&true_ms)
            && stage.has_wrong_clock
            && machine
                .store()
                .slots()
                .any(|it| machine.leader_epoch(it).is_some())
        {
            let what = format!(
                "broker {} deletes by a clock that is days ahead, or stamps by one that is days behind",
                moment.broker.0
            );
            stage.judge(Err(Violation::new(Rule::WrongClock, stage.now, what)));
        }
        let deadline = machine.deadline();
        let wants_commit = machine.wants_commit();
        self.shard_outputs(stage, moment, shard, out);
        self.arm(stage, moment, Machine::Shard(shard), deadline);
        if ends_turn {
            self.ask_for_commit(stage, moment, usize::from(shard % self.frontend_count));
        } else if wants_commit && !more_follows && !has_asked {
            self.tell_journal(stage, moment, Input::Wanted(None));
        }
    }

    pub(super) fn shard_outputs(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        shard: u16,
        mut out: ShardOutputs,
    ) {
        let from = From::Shard(shard);
        for (frontend, replies) in ShardReply::by_frontend(&mut out.replies) {
            let to = (from, frontend.0);
            self.tell_frontend(stage, moment, to, FrontendInput::Shard(replies));
        }
        for request in out.disk {
            let log = request.op.log_id();
            if self.pool.submit(shard, request) {
                self.begin_disk(stage, moment, shard, log);
            }
        }
        for line in out.warnings {
            stage.note(Note::Warns(moment.broker, line.into()));
        }
        self.deliver(stage, moment, from, out.messages);
    }

    pub(super) fn begin_disk(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        shard: u16,
        log: chronik_model::LogId,
    ) {
        let at = self.delays.segment(stage.now);
        moment.at(stage, at, HostEvent::Disk(shard, log));
    }

    pub(super) fn step_frontend(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        frontend: u16,
        input: FrontendInput,
    ) {
        if matches!(input, FrontendInput::View(_)) {
            self.tell_of_view(stage, moment);
        }
        if let FrontendInput::Push(id, frame) = &input {
            self.check_push(stage, moment, (frontend, *id), frame);
        }
        if let FrontendInput::Frame(_, frame) = &input {
            self.check_forwarded_stubs(stage, moment, frame);
        }
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let Some(machine) = self.frontends.get_mut(usize::from(frontend)) else {
                return;
            };
            follow(stage, moment, "frontend", &input);
            let mut out = Vec::new();
            machine.step(moment.now, input, &mut out);
            for output in out {
                self.frontend_output(stage, moment, (frontend, output), &mut inputs);
            }
        }
        if let Some(machine) = self.frontends.get_mut(usize::from(frontend)) {
            drop(machine.take_observations());
            let deadline = machine.deadline();
            self.arm(stage, moment, Machine::Frontend(frontend), deadline);
        }
    }

    fn frontend_output(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        (frontend, output): (u16, FrontendOutput),
        inputs: &mut VecDeque<FrontendInput>,
    ) {
        match output {
            FrontendOutput::Send(id, pieces) => self.send(stage, moment, (frontend, id), pieces),
            FrontendOutput::Close(id, reason) => {
                stage.note(Note::Closes(moment.broker, id, reason));
                inputs.extend(self.close(stage, frontend, id));
            }
            FrontendOutput::Resume(id) => {
                let at = self.delays.message(stage.now, Class::Turn);
                moment.at(stage, at, HostEvent::Read(frontend, id));
            }
            FrontendOutput::Shard(shard, request) => {
                let from = From::Frontend(frontend);
                self.ask_shard(stage, moment, from, (shard.0, request));
                let turn = &mut self.turns[usize::from(frontend)];
                if *turn == 0 {
                    let at = self.delays.message(stage.now, Class::Turn);
                    moment.at(stage, at, HostEvent::EndTurn(frontend));
                }
                *turn |= 1 << shard.0;
            }
            FrontendOutput::Quorum(input) => {
                self.tell_quorum(stage, moment, From::Frontend(frontend), input);
            }
            FrontendOutput::Directory(input) => {
                self.tell_directory(stage, moment, From::Frontend(frontend), input);
            }
            // Nothing is logged here.
            FrontendOutput::Audit(_) | FrontendOutput::Loggers(_) | FrontendOutput::Notice(..) => {}
            FrontendOutput::Tunnel(id, order) => {
                self.order_tunnel(stage, moment, frontend, (id, order));
            }
            FrontendOutput::Status(ticket, None) if self.remote.is_some() => {
                stage.status_questions.push(StatusQuestion {
                    broker: moment.broker,
                    frontend,
                    ticket,
                });
            }
            FrontendOutput::Stage(it) => self.tell_staging(stage, moment, StagingInput::Hold(it)),
            FrontendOutput::Volume(ticket)
            | FrontendOutput::Status(ticket, _)
            | FrontendOutput::Registry(ticket, _)
            | FrontendOutput::Schemas(ticket, _)
            | FrontendOutput::Search(ticket, _) => {
                let answer = PartitionAnswer::Failed(ErrorCode::KafkaStorageError);
                inputs.push_back(FrontendInput::Shard(vec![ShardReply::Partition {
                    ticket,
                    answer,
                }]));
            }
        }
    }

    pub(super) fn end_turn(&mut self, stage: &mut Stage, moment: &Moment, frontend: u16) {
        let asked = std::mem::take(&mut self.turns[usize::from(frontend)]);
        for shard in (0..self.shard_count()).filter(|shard| asked & 1 << shard > 0) {
            let from = From::Frontend(frontend);
            self.tell_shard(stage, moment, from, shard, ShardInput::EndTurn);
        }
    }
}

fn request_for_votes(message: &Message) -> Option<Ballot> {
    let Message::Peers(PeersInput::Vote(message)) = message else {
        return None;
    };
    let ballot = message.ballot();
    ballot.filter(|it| matches!(it, Ballot::PreVoteAsked | Ballot::VoteAsked { .. }))
}

pub(super) fn follow(
    stage: &mut Stage,
    moment: &Moment,
    machine: &str,
    input: &dyn std::fmt::Debug,
) {
    if stage.trace.is_followed() {
        let detail = format!("broker {}: {machine} is told {input:?}", moment.broker.0);
        stage.trace.detail(stage.now, &detail);
    }
}
