//! A request from its arrival to its reply: queued, decided by its handler, and answered once committed.

use chronik_model::rng::Rng;
use chronik_model::{Mono, Offset, mutant};

use super::elections::Election;
use super::{Context, Controller, Outcome, offset_of};
use crate::controller_io::ControllerOutput;
use crate::failover::Failover;
use crate::image::MetadataImage;
use crate::logins::requests::LoginRequest;
use crate::members::unregister::unregister;
use crate::moves::requests::{elect_leaders, reassign};
use crate::record::{MetadataRecord, encode_batch};
use crate::replica_room::ReplicaRoom;
use crate::request::{ControllerReply, ControllerRequest};
use crate::tables::Flush;
use crate::{brokers, configs, producer_ids, tables, topics, topics_create};

/// Requests that may wait at once, before and after they are proposed.
const MAX_WAITING: usize = 10_000;
/// How long the reply to a client waits for brokers that have not applied the change.
pub(super) const SPREAD_MS: i64 = 500;

#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) offset: Offset,
    /// Until this time the reply also waits for all brokers that serve: the next request of the client may go to any of them.
    pub(super) spread_until: Mono,
    pub(super) ticket: u64,
    pub(super) reply: ControllerReply,
}

impl Controller {
    pub(super) fn request(
        &mut self,
        ticket: u64,
        request: ControllerRequest,
        out: &mut Vec<ControllerOutput>,
    ) {
        if let Some(reply) = self.answer_at_once(&request) {
            let offset = Offset::ZERO;
            out.push(ControllerOutput::Reply {
                ticket,
                reply,
                offset,
            });
        } else if self.active.is_some() {
            self.decide(ticket, &request, out);
        } else if self.consensus.leading_term().is_none() {
            self.reply_not_controller(ticket, out);
        } else if self.early.len() < MAX_WAITING {
            self.early.push_back((ticket, request));
        } else {
            let offset = self.image.offset();
            out.push(ControllerOutput::Reply {
                ticket,
                reply: ControllerReply::Overloaded,
                offset,
            });
        }
    }

    /// The reply to a request that is not about the metadata. It waits for nothing: a quorum that can not commit is described too.
    fn answer_at_once(&mut self, request: &ControllerRequest) -> Option<ControllerReply> {
        let now = self.now;
        if let ControllerRequest::Load(report) = request {
            if let Some((failover, image)) = self.failover() {
                failover.hear_load(now, image, report);
            }
            Some(ControllerReply::Partitions(Vec::new()))
        } else if matches!(request, ControllerRequest::Rates) {
            let rates = self.failover().and_then(|(it, image)| it.rates(now, image));
            Some(ControllerReply::Rates(rates))
        } else {
            let asks = matches!(request, ControllerRequest::DescribeQuorum);
            asks.then(|| ControllerReply::DescribeQuorum(self.log_ends()))
        }
    }

    /// The reply to a registration or a raise that the members of the quorum do not allow.
    fn refusal_by_members(
        &mut self,
        request: &ControllerRequest,
        out: &mut Vec<ControllerOutput>,
    ) -> Option<ControllerReply> {
        if let ControllerRequest::RegisterBroker(request) = request {
            let error = self.make_room_for(request, out).err()?;
            return Some(ControllerReply::RegisterBroker(Err(error)));
        }
        let ControllerRequest::RaiseLevel(request) = request else {
            return None;
        };
        let error = self.objection_to(request.level)?;
        Some(ControllerReply::Partitions(vec![Err(error)]))
    }

    /// Computes and proposes the records of a request. Its reply waits for everything it was
    /// decided on, also when it changes nothing.
    pub(super) fn decide(
        &mut self,
        ticket: u64,
        request: &ControllerRequest,
        out: &mut Vec<ControllerOutput>,
    ) {
        self.decide_after(ticket, request, None, out);
    }

    /// The same. `flushes` are those that the request has waited for, if it has.
    pub(super) fn decide_after(
        &mut self,
        ticket: u64,
        request: &ControllerRequest,
        flushes: Option<&[Flush]>,
        out: &mut Vec<ControllerOutput>,
    ) {
        let (applied, now) = (self.image.offset(), self.clocks());
        let refused = |reply| ControllerOutput::Reply {
            ticket,
            reply,
            offset: applied,
        };
        if let Some(reply) = self.refusal_by_members(request, out) {
            return out.push(refused(reply));
        }
        let Some(active) = &mut self.active else {
            return self.reply_not_controller(ticket, out);
        };
        if active.waiting.len() + active.elections.len() + active.flushing.len() >= MAX_WAITING {
            return out.push(refused(ControllerReply::Overloaded));
        }
        let context = Context {
            image: &active.pending,
            settings: &self.config.settings,
            validator: &*self.config.validator,
            node_id: self.config.node_id,
            now,
            failover: active.failover.as_ref(),
            replica_limits: &self.replica_limits,
        };
        let next_offset = offset_of(self.consensus.last_index()).next();
        let mut outcome = handle(&context, &mut active.rng, request, next_offset);
        if let Some(flushes) = flushes {
            tables::withhold(&active.pending, request, flushes, &mut outcome);
        } else if let Some(asks) =
            tables::flushes_before(&active.pending, request, &outcome.records)
        {
            return self.await_flushes(ticket, request, asks, out);
        }
        let Outcome { records, reply } = outcome;
        let alters_configs = matches!(request, ControllerRequest::AlterConfigs(_));
        if let Some(failover) = active.failover.as_mut().filter(|_| alters_configs) {
            failover.note_configs(&records);
        }
        let reassigns = matches!(request, ControllerRequest::Reassign(_));
        if let Some(failover) = active.failover.as_mut().filter(|_| reassigns) {
            failover.note_reassignment();
        }
        if records.is_empty() && changes_access(request) {
            self.propose(encode_batch(&[]), &[], out);
        } else if !self.propose_decided(records, out) {
            return out.push(refused(ControllerReply::TooLarge));
        }
        if alters_configs || reassigns {
            self.supervise(out);
        }
        self.reply_when_committed(ticket, request, (reply, applied), out);
    }

    /// `applied` is the offset of the committed image on which the request has arrived.
    fn reply_when_committed(
        &mut self,
        ticket: u64,
        request: &ControllerRequest,
        (reply, applied): (ControllerReply, Offset),
        out: &mut Vec<ControllerOutput>,
    ) {
        let Some(active) = &mut self.active else {
            return self.reply_not_controller(ticket, out);
        };
        if let Some(election) = Election::under_way(ticket, request, &reply, &active.pending) {
            return active.elections.push(election);
        }
        let offset = active.pending.offset();
        let mut hasty = mutant!(MetadataAnsweredEarly);
        if matches!(request, ControllerRequest::AllocateProducerIds(_)) {
            hasty |= mutant!(ProducerIdsAnsweredEarly);
        }
        if hasty || offset <= applied {
            out.push(ControllerOutput::Reply {
                ticket,
                reply,
                offset: applied,
            });
        } else {
            let is_own = is_of_a_node(request);
            assert!(active.waiting.back().is_none_or(|it| it.offset <= offset));
            active.waiting.push_back(Waiting {
                offset,
                spread_until: self.now.plus_ms(if is_own { 0 } else { SPREAD_MS }),
                ticket,
                reply,
            });
        }
    }

    /// Proposes the records of a request as one entry; whether they fit into one. The history never makes a request too
    /// large: where it does not fit, it follows in entries of its own.
    fn propose_decided(
        &mut self,
        mut records: Vec<MetadataRecord>,
        out: &mut Vec<ControllerOutput>,
    ) -> bool {
        let most = self.config.settings.max_entry_bytes;
        let (mut data, mut history) = (encode_batch(&records), Vec::new());
        if data.len() > most {
            let is_history =
                |record: &MetadataRecord| matches!(record, MetadataRecord::ConfigChanged(_));
            (history, records) = records.into_iter().partition(is_history);
            data = encode_batch(&records);
        }
        if data.len() > most {
            return false;
        }
        if !records.is_empty() {
            self.propose(data, &records, out);
        }
        self.propose_all(&history, out);
        true
    }

    pub(super) fn release_replies(&mut self, out: &mut Vec<ControllerOutput>) {
        let Some(active) = &mut self.active else {
            return;
        };
        let applied = self.image.offset();
        let is_due = |waiting: &mut Waiting| {
            let is_spread = |failover: &Failover| {
                waiting.spread_until <= self.now
                    || failover.is_known_to_all(&self.image, &self.gone, waiting.offset)
            };
            waiting.offset <= applied && active.failover.as_ref().is_none_or(is_spread)
        };
        while let Some(Waiting {
            offset,
            ticket,
            reply,
            ..
        }) = active.waiting.pop_front_if(is_due)
        {
            out.push(ControllerOutput::Reply {
                ticket,
                reply,
                offset,
            });
        }
        if active.pending.offset() <= applied {
            // Nothing is in flight: share the structure of the committed image again.
            let summary =
                |it: &MetadataImage| (it.level(), it.topic_count(), it.next_producer_id());
            debug_assert_eq!(
                summary(&active.pending),
                summary(&self.image),
                "replay differs from what was proposed"
            );
            active.pending = (*self.image).clone();
        }
    }

    pub(super) fn reply_not_controller(&self, ticket: u64, out: &mut Vec<ControllerOutput>) {
        let leader = self
            .consensus
            .leader()
            .filter(|leader| *leader != self.config.node_id);
        let reply = ControllerReply::NotController { leader };
        out.push(ControllerOutput::Reply {
            ticket,
            reply,
            offset: self.image.offset(),
        });
    }
}

/// Whether a node asks for itself. No client can then go on at a broker that lacks the change.
const fn is_of_a_node(request: &ControllerRequest) -> bool {
    matches!(
        request,
        ControllerRequest::RegisterBroker(_)
            | ControllerRequest::AllocateProducerIds(_)
            | ControllerRequest::Tier(_)
            | ControllerRequest::FlushTables(_)
    )
}

/// Whether a request gets an entry even if it changes nothing. A deposed controller may have missed the very ACL, quota or
/// user that the request takes back, and only a commit shows that it is not deposed.
const fn changes_access(request: &ControllerRequest) -> bool {
    matches!(
        request,
        ControllerRequest::Acls(_)
            | ControllerRequest::AlterQuotas(..)
            | ControllerRequest::Login(LoginRequest::AlterUsers(..))
    )
}

fn handle(
    context: &Context<'_>,
    rng: &mut Rng,
    request: &ControllerRequest,
    next_offset: Offset,
) -> Outcome {
    match request {
        ControllerRequest::RegisterBroker(request) => {
            brokers::register(context, request, next_offset)
        }
        ControllerRequest::UnregisterBroker(node_id) => unregister(context.image, *node_id),
        ControllerRequest::Acls(request) => crate::acls::alter(context.image, request),
        ControllerRequest::DescribeQuorum
        | ControllerRequest::Load(_)
        | ControllerRequest::Rates => {
            unreachable!("it is answered at once")
        }
        ControllerRequest::CreateTopics(request) => {
            topics_create::create_topics(context, rng, request, ReplicaRoom::OF_BROKERS)
        }
        ControllerRequest::BeginRestore(request, restore) => {
            crate::restore::begin(context, rng, request, *restore)
        }
        ControllerRequest::FinishRestore(topics) => crate::restore::finish(context, topics),
        ControllerRequest::AlterQuotas(changes, user) => {
            crate::quotas::alter(context, changes, user.as_deref())
        }
        ControllerRequest::SetTransactionVersion(version) => crate::features::set(*version),
        ControllerRequest::RaiseLevel(request) => crate::level::raise(context, *request),
        ControllerRequest::Turn(request) => {
            crate::restart_lock::decide(context, *request, next_offset)
        }
        ControllerRequest::Mirror(request) => {
            crate::mirrors::changes::decide(context, rng, request, next_offset)
        }
        ControllerRequest::Tier(request) => {
            crate::tiers::decide(context, rng, request, next_offset)
        }
        ControllerRequest::Table(topic_id, change) => tables::change(context, *topic_id, change),
        ControllerRequest::FlushTables(topics) => {
            Outcome::unchanged(ControllerReply::Partitions(vec![Ok(()); topics.len()]))
        }
        ControllerRequest::Reassign(request) => reassign(context, request),
        ControllerRequest::Login(request) => crate::logins::requests::decide(context, request),
        ControllerRequest::ElectLeaders(request) => elect_leaders(context, request),
        ControllerRequest::DeleteTopics(request) => topics::delete_topics(context, request),
        ControllerRequest::CreatePartitions(request) => {
            topics::create_partitions(context, rng, request)
        }
        ControllerRequest::AlterConfigs(request) => configs::alter_configs(context, request),
        ControllerRequest::AllocateProducerIds(request) => {
            producer_ids::allocate(context, rng, request)
        }
    }
}
