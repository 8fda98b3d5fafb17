//! The machine of tiered storage, which only brokers with a bucket have.

use std::time::Duration;

use chronik_node::{Remote, RemoteConfig, RemoteInput, RemoteOutput, TierNews};
use chronik_tier::replica::Space;
use chronik_tier::{ObjectDone, ObjectError};

use super::mail::Class;
use super::node::{From, Moment, Node};
use super::steps::follow;
use super::{Host, HostEvent, Machine, State};
use crate::world::{Stage, StoreRequest};

/// A write may arrive after the sweep that its failure has called for.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

impl Host {
    /// The machine of a new process.
    pub(super) fn new_remote(&mut self) -> Option<Remote> {
        let tiering = self.setup.tiering.as_ref()?;
        Some(Remote::new(RemoteConfig {
            shard_count: self.hardware.threads.shards,
            seed: self.product_rng.next_u64(),
            cluster_id: self.cluster_id(),
            upload_bytes: tiering.reads.memory_bytes,
            rounds: tiering.rounds,
            reads: tiering.reads,
            retry_policy: tiering.reads.retry_policy,
            sweep_interval: SWEEP_INTERVAL,
        }))
    }

    /// Tells the machine how full the disk is.
    pub(super) fn tell_remote_of_space(&mut self, stage: &mut Stage, space: Space) {
        let moment = self.moment(stage);
        if let (State::Up(node), Some(bucket)) = (&mut self.state, &stage.bucket) {
            let is_short = bucket.short_disk == Some(self.id);
            let space = space.max(if is_short { Space::Short } else { space });
            stage
                .counters
                .add("bucket-short-disks", (space > Space::Enough).into());
            node.tell_remote(stage, &moment, From::Journal, RemoteInput::Space(space));
        }
    }

    /// The bucket answers one of its lives.
    pub(crate) fn hear_bucket(&mut self, stage: &mut Stage, life: u32, done: ObjectDone) {
        let moment = self.moment(stage);
        let has_failed = matches!(
            done.result,
            Err(ObjectError::Failed(_) | ObjectError::Denied(_))
        );
        stage.counters.add("bucket-failures", has_failed.into());
        if let State::Up(node) = &mut self.state
            && life == self.life
        {
            node.tell_remote(stage, &moment, From::Disk, RemoteInput::Object(done));
        }
    }
}

impl Node {
    pub(super) fn tell_remote(
        &mut self,
        stage: &mut Stage,
        moment: &Moment,
        from: From,
        input: RemoteInput,
    ) {
        if self.remote.is_some() {
            let at = self.delays.message(stage.now, Class::Main);
            let (line, at) = self.to_remote.put(0, self.place(from), input, at);
            moment.at(stage, at, HostEvent::Remote(line));
        }
    }

    pub(super) fn step_remote(&mut self, stage: &mut Stage, moment: &Moment, input: RemoteInput) {
        let Some(remote) = &mut self.remote else {
            return;
        };
        follow(stage, moment, "remote", &input);
        if matches!(input, RemoteInput::News(TierNews::Read(_))) {
            stage.count("bucket-fetches");
        }
        let mut out = RemoteOutput::default();
        remote.step(moment.now, input, &mut out);
        let deadline = remote.deadline();
        let sender = (moment.broker, moment.life);
        let own = out.objects.into_iter().map(|it| (None, it));
        let others = out.attached.into_iter().map(|it| (Some(it.0), it.1));
        for (attached, request) in own.chain(others) {
            stage.count("bucket-requests");
            match &mut stage.bucket {
                Some(bucket) => bucket.submit(stage.now, sender, request),
                None => stage.store_requests.push(StoreRequest {
                    sender,
                    attached,
                    request,
                }),
            }
        }
        if let Some(bucket) = &mut stage.bucket {
            bucket.arm(&mut stage.schedule);
        }
        self.deliver(stage, moment, From::Remote, out.messages);
        self.arm(stage, moment, Machine::Remote, deadline);
    }
}
