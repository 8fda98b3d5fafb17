//! Batches of partitions, from their leaders.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use chronik_client_core::calls::{
    self, FetchOptions, FetchPosition, FetchedRecords, PartitionName,
};
use chronik_client_core::{ReadAhead, Target, Upcoming};
use chronik_model::batch::Aborted;
use chronik_model::{ErrorCode, Offset, PartitionIndex, TopicName};

use crate::args::Isolation;
use crate::client::Client;
use crate::connection::InFlight;
use crate::error::ClientResult;

/// The most rounds for one batch. A leader answers with what it has, while that batch is on its way from a bucket.
const MAX_ROUNDS: usize = 16;
/// A reader that goes backwards is sent what lies before its batch too. After so many rounds it asks for that batch itself, as
/// the others may not fit its memory, and would be fetched again and again.
const WIDE_ROUNDS: usize = 2;

/// How partitions are read. It asks once: how long to wait for another leader is its caller's choice.
#[derive(Debug, Clone, Copy)]
pub struct Reader {
    /// Whether it stops at an open transaction, and is told of aborted ones.
    pub isolation: Isolation,
    /// Of one read, with all its partitions. The first batch of a Fetch comes whole, even if it is larger.
    pub max_bytes: i32,
    /// How long a leader waits for a record to arrive.
    pub wait: Duration,
}

/// What a leader has answered for one partition.
#[derive(Debug)]
pub enum Fetched {
    /// There may be none, and the last may be cut off.
    Batches {
        /// As they are stored.
        bytes: Bytes,
        /// The transactions among them that were aborted.
        aborted: Vec<Aborted>,
        /// Where the first open transaction begins; without one, the high watermark.
        stable_end: Offset,
    },
    /// The partition does not have the offset.
    OutOfRange,
    /// Any other error code.
    Refused(i16),
}

impl Reader {
    /// Reads one partition from an offset. `None` if the leader leaves it out, as it does for a client above its quota.
    ///
    /// # Errors
    /// Those of [`Client::call`].
    pub fn read(
        self,
        client: &mut Client,
        leader: Target,
        topic: &TopicName,
        (index, from): (PartitionIndex, Offset),
    ) -> ClientResult<Option<Fetched>> {
        let position = FetchPosition::new((topic.clone(), index), from, self.max_bytes);
        let answer = self.read_all(client, &[(position, leader)]).pop();
        answer.expect("each position has an answer")
    }

    /// [`Self::read`] for each position, in one round trip. A target gets one Fetch, and another for each time that a partition
    /// comes again. It serves its first position first.
    pub fn read_all(
        self,
        client: &mut Client,
        positions: &[(FetchPosition, Target)],
    ) -> Vec<ClientResult<Option<Fetched>>> {
        let (mut repeats, mut fetches) = (BTreeMap::new(), BTreeMap::<_, Vec<usize>>::new());
        for (at, (position, target)) in positions.iter().enumerate() {
            let times: &mut usize = repeats.entry(&position.key).or_default();
            fetches.entry((*times, target)).or_default().push(at);
            *times += 1;
        }
        let all_bytes = positions.iter().map(|it| i64::from(it.0.max_bytes)).sum();
        let calls = fetches.iter().map(|((_, target), places)| {
            let mut own = Vec::from_iter(places.iter().map(|at| positions[*at].0.clone()));
            for position in &mut own {
                position.id = client.kept_id(&position.key.0).unwrap_or(position.id);
            }
            let options = FetchOptions {
                isolation: self.isolation.into(),
                wait: self.wait,
                ..FetchOptions::up_to(self.share_bytes(&own, all_bytes))
            };
            ((*target).clone(), calls::fetch(options, &own))
        });
        let answers = client.call_all(&Vec::from_iter(calls), InFlight::READS);
        let mut found = Vec::from_iter(positions.iter().map(|_| Ok(None)));
        for (places, mut answer) in fetches.values().zip(answers) {
            for &at in places {
                let (position, target) = &positions[at];
                let told = answer.as_mut().map(|it| match it.error_code {
                    0 => it.partitions.remove(&position.key),
                    code => Some(Err(code)),
                });
                if let Ok(Some(Err(code))) = &told {
                    client.note_code(target, *code);
                }
                found[at] = told.map(|it| it.map(fetched)).map_err(|it| it.clone());
            }
        }
        found
    }

    /// What `digest` makes of the batches at each offset. Each has a Fetch of its own, so its first batch comes whole, and all are
    /// under way together. `None` where the leader is not in memory, or has not sent them.
    pub fn sample_each<T: 'static>(
        self,
        client: &mut Client,
        places: &[(PartitionName, Offset)],
        digest: fn(&[u8]) -> T,
    ) -> Vec<Option<T>> {
        let mut found = Vec::from_iter(places.iter().map(|_| None));
        let (mut calls, mut asked) = (Vec::new(), Vec::new());
        for ((name, from), place) in places.iter().zip(&mut found) {
            let Some(leader) = client.known_leader(&name.0, name.1) else {
                continue;
            };
            let options = FetchOptions {
                isolation: self.isolation.into(),
                wait: self.wait,
                ..FetchOptions::up_to(self.max_bytes)
            };
            let position = FetchPosition::new(name.clone(), *from, self.max_bytes);
            let call = calls::fetch(options, &[position])
                .map(move |it| Some(digest(&it.partitions.into_values().next()?.ok()?.records)));
            calls.push((Target::Broker(leader), call));
            asked.push(place);
        }
        for (place, answer) in asked
            .into_iter()
            .zip(client.call_all(&calls, InFlight::READS))
        {
            *place = answer.ok().flatten();
        }
        found
    }

    /// Fetches until `ahead` has the batch at `from` of the first of `upcoming`, and with it what the others need next. If that
    /// fails, the caller reads by itself, and learns why.
    pub fn read_ahead(
        isolation: Isolation,
        client: &mut Client,
        ahead: &mut ReadAhead,
        (upcoming, from): (&[Upcoming], Offset),
        target_of: &dyn Fn(&Client, &PartitionName) -> Option<Target>,
    ) {
        let Some(needed) = upcoming.first().map(|it| &it.partition) else {
            return;
        };
        let reader = Self {
            isolation,
            max_bytes: i32::try_from(ahead.limits().round_bytes).unwrap_or(i32::MAX),
            wait: Duration::ZERO,
        };
        let mut upcoming = Cow::Borrowed(upcoming);
        for round in 0..MAX_ROUNDS {
            if !ahead.lacks(needed, from) || target_of(client, needed).is_none() {
                return;
            }
            if round == WIDE_ROUNDS
                && let Some(first) = upcoming.to_mut().first_mut()
                && let Some(range) = first.ranges.first_mut()
            {
                (range.start, first.is_backwards) = (from, false);
            }
            let planned = ahead.plan(&upcoming, |it| target_of(client, it).is_some());
            let routed = |it: FetchPosition| target_of(client, &it.key).map(|target| (it, target));
            let positions = Vec::from_iter(planned.into_iter().filter_map(routed));
            let (answers, mut has_any) = (reader.read_all(client, &positions), false);
            for ((position, _), answer) in positions.into_iter().zip(answers) {
                match answer {
                    Ok(Some(Fetched::Batches { bytes, aborted, .. })) => {
                        has_any |= ahead.put(&position, &bytes, aborted);
                    }
                    Ok(None) => {}
                    Ok(Some(Fetched::OutOfRange | Fetched::Refused(_))) | Err(_) => {
                        ahead.fail(position.key);
                    }
                }
            }
            if !has_any {
                return;
            }
        }
    }

    /// The part of [`Self::max_bytes`] for some of the positions. All of them together ask for `all_bytes`.
    fn share_bytes(self, some: &[FetchPosition], all_bytes: i64) -> i32 {
        let own_bytes: i128 = some.iter().map(|it| i128::from(it.max_bytes)).sum();
        let share = own_bytes * i128::from(self.max_bytes) / i128::from(all_bytes.max(1));
        i32::try_from(share).unwrap_or(i32::MAX).max(1)
    }
}

fn fetched(answer: Result<FetchedRecords, i16>) -> Fetched {
    match answer {
        Ok(it) => Fetched::Batches {
            bytes: it.records,
            aborted: it.aborted,
            stable_end: it.last_stable,
        },
        Err(code) if code == ErrorCode::OffsetOutOfRange.code() => Fetched::OutOfRange,
        Err(code) => Fetched::Refused(code),
    }
}
