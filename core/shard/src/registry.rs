//! The leader of the schema registry's topic. Its log elects the writer: of all nodes that decided on one end, the first appends.

use chronik_messages::{Asker, PartitionAnswer, error_code};
use chronik_model::batch::BatchHeader;
use chronik_model::{ErrorCode, mutant};
use chronik_protocol::own::registry::{Append, End};
use chronik_storage::{LogSlot, store};

use super::mirror::LedMirror;
use super::parked::{Parked, ParkedAnswer};
use super::replicas::Replicas;

impl Replicas {
    /// Tells the high watermark. With a checked batch it appends first, and the answer waits until the batch is committed.
    pub(super) fn keep_registry(
        &mut self,
        asker: Asker,
        slot: LogSlot,
        append: Option<&Append>,
    ) -> Result<Option<PartitionAnswer>, ErrorCode> {
        let led = self.led(slot);
        if !(led.is_open() || (mutant!(DeposedEndTold) && append.is_none())) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let mut end = End {
            topic_id: led.partition.topic_id,
            leader_epoch: led.replica.leader_epoch(),
            offset: self.online(slot)?.log_end,
        };
        let Some(append) = append else {
            // Until then the high watermark may lie before an append that the last leader has answered.
            if !led.replica.is_caught_up() && !mutant!(LaggingEndTold) {
                return Err(ErrorCode::OffsetNotAvailable);
            }
            end.offset = led.replica.high_watermark();
            return Ok(Some(PartitionAnswer::RegistryEnd(Box::new(end))));
        };
        if led.has_mirror(LedMirror::refuses_producers) || !led.replica.has_min_isr() {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        // The loser hears of it when it can read what has won.
        if mutant!(SchemaAppendedAnywhere) {
            end.offset = append.at.offset;
        }
        let answer = if append.at == end {
            self.append_decided(slot, append)?;
            end.offset = self.held_log(slot).log_end;
            PartitionAnswer::RegistryEnd(Box::new(end))
        } else {
            PartitionAnswer::Failed(ErrorCode::OffsetOutOfRange)
        };
        let led = self.led_mut(slot);
        if end.offset <= led.replica.high_watermark() || mutant!(SchemaAnsweredEarly) {
            return Ok(Some(answer));
        }
        led.parked.park(Parked::Answer(ParkedAnswer {
            asker,
            answer,
            until: end.offset,
            deadline: None,
        }));
        Ok(None)
    }

    fn append_decided(&mut self, slot: LogSlot, append: &Append) -> Result<(), ErrorCode> {
        let writable = self.store.check_writable(slot);
        writable.map_err(|error| error_code::of_store(&error))?;
        let header = BatchHeader::parse(&append.batch).expect("the frontend has checked it");
        let batch = store::LogAppend {
            header: &header,
            batch: &append.batch,
            leader_epoch: append.at.leader_epoch,
            append_time_ms: None,
        };
        let placed = self.store.append(slot, &batch);
        placed.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let traffic = &mut self.led_mut(slot).traffic;
        traffic.appended(&header, append.batch.len());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use chronik_messages::{PartitionOp, ShardInput, ShardReply, ShardRequest};
    use chronik_model::batch::{BatchBuilder, BatchSpec};
    use chronik_model::{LeaderEpoch, Now, Offset, TopicPartition};
    use chronik_test_cluster::Cluster;

    use super::*;
    use crate::testing::{committed, empty_shard, first_partition, ticket, whole_view};
    use crate::{Shard, ShardOutputs};

    type Told = Vec<Result<End, ErrorCode>>;

    struct Bench(Shard, TopicPartition, u64);

    impl Bench {
        fn on(replicas: &[i32]) -> Self {
            let mut cluster = Cluster::new(&[]);
            let topic = cluster.create_on("_schemas", &[replicas], &[]);
            let mut bench = Self(empty_shard(), first_partition(topic), 0);
            bench.step(whole_view(&cluster.view));
            bench.commit();
            bench
        }

        fn step(&mut self, input: ShardInput) -> Told {
            let mut out = ShardOutputs::default();
            self.0.step(Now::default(), input, &mut out);
            let told = |reply| {
                let ShardReply::Partition { answer, .. } = reply else {
                    return None;
                };
                if let PartitionAnswer::RegistryEnd(end) = answer {
                    return Some(Ok(*end));
                }
                Some(Err(answer.marker_result()))
            };
            out.replies.into_iter().filter_map(told).collect()
        }

        fn commit(&mut self) -> Told {
            let mut told = Vec::new();
            for frame in self.0.seal() {
                self.2 += 1;
                told.extend(self.step(committed(self.2, frame)));
            }
            told
        }

        /// Appends one record at an end, or else asks for the end.
        fn ask(&mut self, at: Option<End>) -> Told {
            let mut builder = BatchBuilder::new(BatchSpec::default());
            builder.append(5, Some(b"key"), None, &[]).unwrap();
            let batch = builder.finish().unwrap().into();
            self.step(ShardInput::Requests(vec![ShardRequest::Partition {
                asker: Asker::Request(ticket(1)),
                partition: self.1,
                op: PartitionOp::Registry(at.map(|at| Box::new(Append { at, batch }))),
            }]))
        }
    }

    #[test]
    fn of_two_appends_at_one_end_the_first_wins_and_both_hear_of_it_after_the_commit() {
        let mut bench = Bench::on(&[1]);
        let start = bench.ask(None)[0].unwrap();
        assert_eq!(bench.ask(Some(start)), []);
        assert_eq!(bench.ask(Some(start)), []);
        assert_eq!(bench.ask(None), [Ok(start)]);
        let offset = Offset(1);
        let end = End { offset, ..start };
        assert_eq!(bench.commit(), [Ok(end), Err(ErrorCode::OffsetOutOfRange)]);
        assert_eq!(bench.ask(None), [Ok(end)]);
    }

    #[test]
    fn an_end_that_another_leader_has_told_appends_nothing() {
        let mut bench = Bench::on(&[1]);
        let end = bench.ask(None)[0].unwrap();
        let leader_epoch = LeaderEpoch(end.leader_epoch.0 + 1);
        let other = End {
            leader_epoch,
            ..end
        };
        assert_eq!(bench.ask(Some(other)), [Err(ErrorCode::OffsetOutOfRange)]);
        assert_eq!((bench.commit(), bench.ask(None)), (vec![], vec![Ok(end)]));
    }

    #[test]
    fn an_append_waits_for_the_followers() {
        let mut bench = Bench::on(&[1, 2]);
        let end = bench.ask(None)[0].unwrap();
        assert_eq!((bench.ask(Some(end)), bench.commit()), (vec![], vec![]));
        assert_eq!(bench.ask(None), [Ok(end)]);
    }
}
