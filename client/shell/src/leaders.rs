//! Questions about many partitions: each leader gets one request, and all are under way together.

use std::collections::BTreeMap;

use chronik_client_core::calls::{ByPartition, PartitionName};
use chronik_client_core::{BrokerError, Call, Target, is_transient};
use chronik_model::ErrorCode;

use crate::client::Client;
use crate::connection::InFlight;
use crate::error::{ClientError, ClientResult};
use crate::retry::Retry;

/// The most partitions of one request.
const PARTITIONS_PER_REQUEST: usize = 1_000;

/// Why a leader has not told what it was asked about a partition.
#[derive(Debug, Clone)]
pub enum Unanswered {
    /// With this code.
    Refused(i16),
    /// The request has no answer.
    Failed(ClientError),
}

impl Unanswered {
    /// `what` ends the word "cannot".
    pub fn into_error(self, what: impl Into<String>) -> ClientError {
        match self {
            Self::Refused(code) => ClientError::refused(what, code, None),
            Self::Failed(error) => error,
        }
    }
}

impl Client {
    /// Asks each target once about its partitions, of which none comes twice. `calls` makes the same number of calls for any of
    /// them, which the target carries out in order. Each partition has all its answers, or the first failure.
    pub fn call_leaders<T, C: Call<Answer = ByPartition<T>>>(
        &mut self,
        partitions: &[(PartitionName, Target)],
        calls: impl Fn(&Self, &[PartitionName]) -> Vec<C>,
    ) -> Vec<Result<Vec<T>, Unanswered>> {
        let mut by_target: BTreeMap<&Target, Vec<usize>> = BTreeMap::new();
        for (at, (_, target)) in partitions.iter().enumerate() {
            by_target.entry(target).or_default().push(at);
        }
        let (mut all, mut asked) = (Vec::new(), Vec::new());
        for (target, places) in &by_target {
            for places in places.chunks(PARTITIONS_PER_REQUEST) {
                let names = Vec::from_iter(places.iter().map(|at| partitions[*at].0.clone()));
                all.extend(
                    calls(self, &names)
                        .into_iter()
                        .map(|it| ((*target).clone(), it)),
                );
                asked.resize(all.len(), places);
            }
        }
        let mut found = Vec::from_iter(partitions.iter().map(|_| Ok(Vec::new())));
        for (places, mut answer) in asked.into_iter().zip(self.call_all(&all, InFlight::READS)) {
            for &at in places {
                let ((name, target), Ok(values)) = (&partitions[at], &mut found[at]) else {
                    continue;
                };
                let told = answer.as_mut().map(|it| it.remove(name));
                match told.map(|it| it.unwrap_or(Err(BrokerError::LEFT_OUT.code))) {
                    Ok(Ok(value)) => values.push(value),
                    Ok(Err(code)) => {
                        self.note_code(target, code);
                        if code == ErrorCode::FencedLeaderEpoch.code() {
                            self.forget_topic(&name.0);
                        }
                        found[at] = Err(Unanswered::Refused(code));
                    }
                    Err(error) => found[at] = Err(Unanswered::Failed(error.clone())),
                }
            }
        }
        found
    }

    /// [`Self::call_leaders`] with one call. It finds the leaders, and asks again about the partitions whose error `may_pass`. A
    /// refusal says "cannot `what` TOPIC \[INDEX\]".
    pub fn ask_leaders<T, C: Call<Answer = ByPartition<T>>>(
        &mut self,
        partitions: &[PartitionName],
        what: &str,
        may_pass: fn(&ClientError) -> bool,
        call: impl Fn(&Self, &[PartitionName]) -> C,
    ) -> ClientResult<BTreeMap<PartitionName, T>> {
        let (mut retry, mut found) = (Retry::within(self.timeout()), BTreeMap::new());
        let mut open = partitions.to_vec();
        open.sort();
        open.dedup();
        loop {
            let routed = self.route(std::mem::take(&mut open))?;
            let answers = self.call_leaders(&routed, |it, names| vec![call(it, names)]);
            let mut failure = None;
            for ((name, _), answer) in routed.into_iter().zip(answers) {
                let describe =
                    |it: Unanswered| it.into_error(format!("{what} {} [{}]", name.0, name.1.0));
                match answer.map_err(describe) {
                    Ok(mut values) => found.extend(values.pop().map(|it| (name, it))),
                    Err(error) if may_pass(&error) => {
                        failure.get_or_insert(error);
                        open.push(name);
                    }
                    Err(error) => return Err(error),
                }
            }
            match failure {
                None => return Ok(found),
                Some(error) if !retry.again() => return Err(error),
                Some(_) => open.iter().for_each(|it| self.forget_topic(&it.0)),
            }
        }
    }

    /// Each partition with its leader.
    ///
    /// # Errors
    /// Those of [`Self::leader`].
    pub fn route(
        &mut self,
        partitions: Vec<PartitionName>,
    ) -> ClientResult<Vec<(PartitionName, Target)>> {
        self.learn_topics(partitions.iter().map(|it| &it.0))?;
        let routed = partitions.into_iter().map(|name| {
            let leader = self.leader(&name.0, name.1)?;
            Ok((name, Target::Broker(leader)))
        });
        routed.collect()
    }

    /// One of several targets has refused a partition. If its leader may have moved, that target is asked where,
    /// unless it knows less than this client.
    pub(crate) fn note_code(&self, target: &Target, code: i16) {
        if let Target::Broker(node) = target
            && is_transient(code)
            && code != ErrorCode::UnknownLeaderEpoch.code()
        {
            self.note_refusal(*node);
        }
    }
}
