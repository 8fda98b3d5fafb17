//! One Fetch here, and one Produce to the source.

use std::collections::BTreeMap;

use chronik_client_core::calls::{self, ACKS_ALL, IsolationLevel};
use chronik_model::batch::{ProducerState, batches};
use chronik_model::{ErrorCode, IntoBTree, Offset, ProducerEpoch, ProducerId, mutant};

use super::parcel::{Limits, Parcel};
use super::route::Route;
use super::{Position, topics_of};
use crate::coordinator::Obstacle::Unmet;
use crate::coordinator::ends::{self, Key, LocatedPartition, Mark};
use crate::coordinator::{Attempt, MirrorCoordinator, Obstacle, State, topics};
use crate::runtime::{Failure, Target};

/// What a round has seen.
#[derive(Debug, Default)]
pub(super) struct Round {
    /// Whether any partition has gone on.
    pub(super) has_moved: bool,
    /// Committed offsets that are not written yet.
    pub(super) behind: i64,
    /// Why a partition has not.
    pub(super) obstacles: BTreeMap<Key, Obstacle>,
}

/// A partition on both sides.
#[derive(Debug)]
struct Pair {
    here: LocatedPartition,
    there: LocatedPartition,
    producer: ProducerId,
    route: Route,
}

impl Round {
    /// `turn` counts the rounds, so that each partition is the first of a Fetch at times.
    pub(super) async fn make(mirror: &MirrorCoordinator, turn: usize) -> Attempt<Self> {
        let mut round = Self::default();
        let mut pairs = round.pairs(mirror).await?;
        let theirs: Vec<_> = pairs.values().map(|it| it.there.clone()).collect();
        let their_ends = ends::marks(&mirror.source, &theirs, Mark::End).await;
        for ((key, pair), end) in pairs.iter().zip(their_ends) {
            let found = async { find(mirror, pair, end?).await };
            round
                .obstacles
                .extend(Box::pin(found).await.err().map(|why| (key.clone(), why)));
        }
        pairs.retain(|key, _| !round.obstacles.contains_key(key));
        let parcels = Box::pin(round.pack(mirror, &pairs, turn)).await;
        Box::pin(round.pass_deleted(mirror, &pairs)).await;
        let note =
            |state: &mut State| note(mirror, state, &parcels, pairs.len()).map(|()| Vec::new());
        if !mutant!(GapNotedLate) {
            mirror.change(note).await?;
        }
        let before = mirror.written.borrow().clone();
        Box::pin(round.send(mirror, &pairs, &parcels)).await;
        if mutant!(GapNotedLate) {
            let after = mirror.written.replace(before);
            mirror.change(note).await?;
            mirror.written.replace(after);
        }
        Ok(round)
    }

    /// A partition that was added on both sides gets its route here.
    async fn pairs(&mut self, mirror: &MirrorCoordinator) -> Attempt<BTreeMap<Key, Pair>> {
        let ours = topics_of(mirror);
        let seen = ends::seen(mirror, &ours).await?;
        let same = ours
            .iter()
            .zip(&seen)
            .filter(|(here, there)| topics::is_same(here, there));
        let mut theirs: BTreeMap<_, _> = same
            .flat_map(|it| LocatedPartition::there(it.1))
            .map(|it| (it.key(), it))
            .into_btree();
        let (stored, mut pairs) = (mirror.stored(), BTreeMap::new());
        for here in LocatedPartition::here(&ours) {
            let key = here.key();
            let (Some(there), Some(topic)) = (
                theirs.remove(&key),
                stored.document.state.write_back.get(&key.0),
            ) else {
                self.obstacles.insert(
                    key,
                    Unmet(format!(
                        "the source does not have {here}. Add partitions there if it has fewer"
                    )),
                );
                continue;
            };
            let Some(route) = topic.routes.get(&key.1).cloned() else {
                let add = |state: &mut State| {
                    let topic = state
                        .write_back
                        .get_mut(&key.0)
                        .ok_or("the topic is not written back")?;
                    topic
                        .routes
                        .entry(key.1)
                        .or_insert_with(|| Route::new(0, 0));
                    Ok(Vec::new())
                };
                mirror.change(add).await?;
                continue;
            };
            let producer = ProducerId(topic.producer);
            pairs.insert(
                key,
                Pair {
                    here,
                    there,
                    producer,
                    route,
                },
            );
        }
        Ok(pairs)
    }

    async fn pack(
        &mut self,
        mirror: &MirrorCoordinator,
        pairs: &BTreeMap<Key, Pair>,
        turn: usize,
    ) -> BTreeMap<Key, Parcel> {
        let mut partitions: Vec<_> = pairs.values().map(|it| it.here.clone()).collect();
        partitions.rotate_left(turn % pairs.len().max(1));
        let positions = mirror.written.borrow().clone();
        let position = |key: &Key| positions.get(key).copied().unwrap_or_default();
        let fetched = ends::fetch(
            &mirror.here,
            &partitions,
            |it| Offset(position(&it.key()).here),
            IsolationLevel::ReadCommitted,
        )
        .await;
        let mut parcels = BTreeMap::new();
        for (key, fetched) in partitions.iter().map(LocatedPartition::key).zip(fetched) {
            let (at, pair) = (position(&key), &pairs[&key]);
            let producer = ProducerState {
                id: pair.producer,
                epoch: ProducerEpoch(0),
                base_sequence: pair.route.sequence(at.there),
            };
            let limits = Limits {
                bytes: if at.narrow_parcels > 0 {
                    0
                } else {
                    JOINED_BYTES
                },
                runs: (NEW_RUNS / pairs.len()).max(1),
            };
            let packed = fetched.and_then(|it| {
                Ok((
                    Parcel::pack(&it, at.here, producer, limits)?,
                    it.last_stable,
                ))
            });
            match packed {
                Ok((parcel, stable)) => {
                    self.behind = self.behind.saturating_add((stable.0 - parcel.next).max(0));
                    parcels.extend((parcel.next > at.here).then_some((key, parcel)));
                }
                Err(why) => drop(self.obstacles.insert(key, why)),
            }
        }
        parcels
    }

    /// A partition that could not be read goes on at its log start, if that has passed its position. Kafka Streams deletes the
    /// records of a repartition topic as soon as it has processed them.
    async fn pass_deleted(&mut self, mirror: &MirrorCoordinator, pairs: &BTreeMap<Key, Pair>) {
        let unread = pairs.iter().filter(|it| self.obstacles.contains_key(it.0));
        let partitions: Vec<_> = unread.map(|it| it.1.here.clone()).collect();
        let starts = ends::marks(&mirror.here, &partitions, Mark::Start).await;
        let mut positions = mirror.written.borrow_mut();
        for (partition, start) in partitions.iter().zip(starts) {
            if let (Some(at), Ok(Offset(start))) = (positions.get_mut(&partition.key()), start)
                && at.here < start
            {
                mirror.handle.warn(format!(
                    "mirror {}: offsets {} to {} of {partition} were deleted here before they were written back",
                    mirror.name,
                    at.here,
                    start - 1
                ));
                at.here = start;
                self.obstacles.remove(&partition.key());
            }
        }
    }

    async fn send(
        &mut self,
        mirror: &MirrorCoordinator,
        pairs: &BTreeMap<Key, Pair>,
        parcels: &BTreeMap<Key, Parcel>,
    ) {
        let filled = parcels.iter().filter(|it| !it.1.batch.is_empty());
        let partitions: Vec<_> = filled.map(|it| pairs[it.0].there.clone()).collect();
        let ask = async |leader: Target, partitions: &[&LocatedPartition]| {
            let batch = |it: &&LocatedPartition| (it.name(), parcels[&it.key()].batch.clone());
            let batches = Vec::from_iter(partitions.iter().map(batch));
            let call = calls::produce(&batches, ACKS_ALL, TIMEOUT_MS);
            let answers = mirror.source.call(&leader, &call).await?.into_iter();
            let answers = answers.map(|(name, it)| (name, Ok((it.error_code, it.base_offset))));
            Ok(answers.collect())
        };
        let answers = ends::of_leaders(&partitions, ask).await;
        let mut answers: BTreeMap<_, _> = partitions
            .iter()
            .map(LocatedPartition::key)
            .zip(answers)
            .into_btree();
        let mut positions = mirror.written.borrow_mut();
        for (key, parcel) in parcels {
            let at = positions.entry(key.clone()).or_default();
            let stored =
                answers
                    .remove(key)
                    .unwrap_or(Ok((0, at.there)))
                    .and_then(|(code, base)| {
                        at.narrow_parcels = match code == ErrorCode::MessageTooLarge.code() {
                            true => NARROW_PARCELS,
                            false => at.narrow_parcels.saturating_sub(1),
                        };
                        Failure::check(code, format_args!("write back {} [{}]", key.0, key.1))?;
                        Ok(base)
                    });
            match stored {
                Ok(base) if base == at.there => {
                    (at.here, at.there, self.has_moved) =
                        (parcel.next, base + parcel.count(), true);
                }
                // The next round looks at the source's log.
                Ok(_) => {}
                Err(why) => drop(self.obstacles.insert(key.clone(), why)),
            }
        }
    }
}

/// Makes the position of a partition fit the source's log end. Unless we have just written up to there, the last batch must be
/// ours, with the sequence number of its offset: then nobody else has written since the first.
async fn find(mirror: &MirrorCoordinator, pair: &Pair, end: Offset) -> Attempt {
    let (partition, route, key) = (&pair.there, &pair.route, pair.here.key());
    if mirror
        .written
        .borrow()
        .get(&key)
        .is_some_and(|it| it.there == end.0)
    {
        return Ok(());
    }
    let lost =
        || format!("{partition} is not written back any more: the source has lost records of it");
    let here = route.here_of(end.0).ok_or_else(lost)?;
    let starts =
        ends::all(ends::marks(&mirror.source, std::slice::from_ref(partition), Mark::Start).await)?;
    if end.0 > route.first && starts.iter().all(|it| *it < end) {
        let bytes = ends::fetch_one(&mirror.source, partition, Offset(end.0 - 1)).await?;
        let last = batches(&bytes).map_while(Result::ok).next();
        let last = last
            .ok_or_else(|| format!("the source has not committed the last batch of {partition}"))?;
        let header = last.header();
        if (header.producer_id(), header.last_sequence())
            != (pair.producer, route.sequence(header.last_offset().0))
        {
            return Err(Unmet(format!(
                "{partition} is not written back any more: somebody else has written to it at the source"
            )));
        }
    }
    let position = Position {
        here,
        there: end.0,
        narrow_parcels: 0,
    };
    mirror.written.borrow_mut().insert(key, position);
    Ok(())
}

/// A gap is in the document before the batch behind it is sent. So the source's log end tells any node where to go on.
fn note(
    mirror: &MirrorCoordinator,
    state: &mut State,
    parcels: &BTreeMap<Key, Parcel>,
    partitions: usize,
) -> Attempt {
    for (key, parcel) in parcels {
        let route = state
            .write_back
            .get_mut(&key.0)
            .and_then(|it| it.routes.get_mut(&key.1));
        let route = route.ok_or("the topic is not written back any more")?;
        let (before, there) = (
            route.clone(),
            mirror.written.borrow().get(key).map_or(0, |it| it.there),
        );
        route.place(there, &parcel.runs)?;
        if *route != before {
            let wanted: Vec<_> = (mirror.committed.borrow())
                .get(key)
                .into_iter()
                .flat_map(|it| it.values().copied())
                .collect();
            route.prune(OLD_RUNS / partitions.max(1), &wanted);
        }
    }
    Ok(())
}

/// A quarter of Kafka's default limit for a batch.
const JOINED_BYTES: usize = 256 << 10;
/// Runs that all partitions together may add in one round, and that they keep when these are written.
const NEW_RUNS: usize = 2_000;
const OLD_RUNS: usize = 2_000;
const NARROW_PARCELS: u32 = 50;
const TIMEOUT_MS: i32 = 10_000;
