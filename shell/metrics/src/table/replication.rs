//! The rows about followers and about Raft.

use crate::family::{Family, counter, gauge, gauges, histogram, put_seconds};

pub(super) const FOLLOWERS: &[Family] = &[
    gauges(
        "chronik_follower_lag_records",
        "Records that a follower lacks of all partitions that this node leads, as far as it has fetched them since it was last fenced",
        &["follower"],
        |s, out| {
            for (node, backlog) in &s.store.shards.followers {
                out.put(&[node.0.into()], backlog.records);
            }
        },
    ),
    gauges(
        "chronik_follower_lag_seconds",
        "Time since a follower was known to have everything, in the partition that is furthest behind; 0 while it lacks nothing",
        &["follower"],
        |s, out| {
            for (node, backlog) in &s.store.shards.followers {
                out.put(&[node.0.into()], backlog.time.as_secs_f64());
            }
        },
    ),
    gauges(
        "kafka_server_replicafetchermanager_maxlag",
        "Committed records that this node lacks of the partition that it is furthest behind in",
        &["clientId"],
        |s, out| out.put(&["Replica".into()], s.store.shards.max_fetch_lag),
    ),
    gauge(
        "kafka_server_replicamanager_reassigningpartitions",
        "Partitions that this node leads and that are being moved",
        |s| s.led(|led| led.adding.is_some()),
    ),
    gauge(
        "chronik_partitions_in_flight",
        "Partitions that this node leads with records beyond the high watermark",
        |s| s.store.shards.partitions_in_flight,
    ),
    gauges(
        "kafka_server_delayedoperationpurgatory_purgatorysize",
        "Batches whose acknowledgement waits for a disk or a follower; Produce only",
        &["delayedOperation"],
        |s, out| out.put(&["Produce".into()], s.store.shards.parked_produces),
    ),
];

pub(super) const RAFT: &[Family] = &[
    histogram(
        "chronik_raft_propose_duration_seconds",
        "Time from the controller's decision until a majority has the entry on disk",
        &[],
        |s, out| put_seconds(out, &[], &s.store.raft.propose_nanos),
    ),
    histogram(
        "chronik_raft_apply_duration_seconds",
        "Time from learning of a commit until all shards of this node have applied it",
        &[],
        |s, out| put_seconds(out, &[], &s.store.raft.apply_nanos),
    ),
    gauge(
        "chronik_raft_commit_index",
        "Last entry that this node knows to be committed",
        |s| s.store.raft.commit_index,
    ),
    gauge(
        "kafka_server_raftmetrics_log_end_offset",
        "End of this node's metadata log",
        |s| s.store.raft.last_index + 1,
    ),
    gauges(
        "kafka_server_raftmetrics_current_vote",
        "Node that this process has voted for in this term; -1 for none",
        &[],
        |s, out| out.put(&[], s.store.raft.vote.map_or(-1, |id| i64::from(id.0))),
    ),
    gauges(
        "kafka_server_raftmetrics_current_state",
        "Role of this node in the controller quorum",
        &["current_state"],
        |s, out| {
            let state = match s.store.quorum.leader {
                Some(_) if s.leads_quorum() => "leader",
                Some(_) => "follower",
                None => "unattached",
            };
            out.put(&[state.into()], u64::from(!s.store.offline));
        },
    ),
    gauges(
        "chronik_raft_leader",
        "Node that leads the quorum; -1 if none is known",
        &[],
        |s, out| out.put(&[], s.store.quorum.leader.map_or(-1, |id| i64::from(id.0))),
    )
    .also(&["kafka_server_raftmetrics_current_leader"]),
    gauge("chronik_raft_term", "Raft's term", |s| s.store.quorum.term)
        .also(&["kafka_server_raftmetrics_current_epoch"]),
    gauges(
        "kafka_server_raftmetrics_high_watermark",
        "End of the committed metadata",
        &[],
        |s, out| out.put(&[], s.store.metadata_end),
    ),
    gauges(
        "kafka_server_raftmetrics_append_records_rate",
        "Records of metadata appended in a second, on average",
        &[],
        |s, out| out.put(&[], s.average.metadata_per_second),
    ),
    gauges(
        "kafka_server_raftmetrics_fetch_records_rate",
        "Records of metadata received from the controller in a second, on average",
        &[],
        |s, out| {
            let rate = s.average.metadata_per_second;
            out.put(&[], if s.leads_quorum() { 0.0 } else { rate });
        },
    ),
    counter(
        "kafka_server_raftchannelmetrics_incoming_byte_total",
        "Bytes from other nodes of the quorum",
        |s| s.store.control.bytes_in,
    ),
    counter(
        "kafka_server_raftchannelmetrics_outgoing_byte_total",
        "Bytes to other nodes of the quorum",
        |s| s.store.control.bytes_out,
    ),
    counter(
        "kafka_server_raftchannelmetrics_request_total",
        "Messages to other nodes of the quorum",
        |s| s.store.control.frames_out,
    ),
    counter(
        "kafka_server_raftchannelmetrics_response_total",
        "Messages from other nodes of the quorum",
        |s| s.store.control.frames_in,
    ),
    gauges(
        "kafka_server_raftmetrics_commit_latency_avg",
        "Milliseconds from a proposal of this node to its commit, on average",
        &[],
        |s, out| out.put(&[], s.average.commit_ms),
    ),
];
