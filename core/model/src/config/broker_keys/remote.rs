//! Keys of tiered storage (KIP-405). They act on tiered topics only.

use crate::config::key::{ANY, Validator, at_least, config_keys};

config_keys! { REMOTE:
    "chronik.remote.upload.ms" Long ["3600000"] at_least(0), ClusterWide Honoured
        "Milliseconds that the records of a slow partition wait for their upload. A cluster that is recovered from object storage loses about so much.";
    "follower.fetch.last.tiered.offset.enable" Boolean ["true"] ANY, ClusterWide Honoured
        "A new replica of a tiered topic copies only what object storage lacks (KIP-1023).";
    "log.local.retention.bytes" Long ["-2"] at_least(-2), ClusterWide Honoured(NextCheck)
        "Bytes that each replica of a tiered partition keeps on its disk; -2 for as many as retention.bytes.";
    "log.local.retention.ms" Long ["-2"] at_least(-2), ClusterWide Honoured(NextCheck)
        "Milliseconds that records of a tiered topic stay on the disks; -2 for as long as retention.ms.";
    "log.remote.copy.lag.bytes" Long ["-1"] at_least(-1), ClusterWide AcceptedNoEffect
        "Bytes that must follow a segment before its upload.";
    "log.remote.copy.lag.ms" Long ["0"] at_least(-1), ClusterWide AcceptedNoEffect
        "Milliseconds that a closed segment waits for its upload.";
    "remote.fetch.max.wait.ms" Int ["500"] at_least(1), ClusterWide Honoured
        "Milliseconds that a fetch with nothing else to give waits for object storage.";
    "remote.list.offsets.request.timeout.ms" Long ["30000"] at_least(1), ClusterWide Honoured
        "Milliseconds that ListOffsets waits for object storage, unless the request names a time.";
    "remote.log.manager.copy.max.bytes.per.second" Long ["9223372036854775807"] at_least(1), ClusterWide Honoured
        "Bytes per second that a node uploads to object storage.";
    "remote.log.manager.fetch.max.bytes.per.second" Long ["9223372036854775807"] at_least(1), ClusterWide Honoured
        "Bytes per second that the consumers of a node get from object storage.";
    "remote.log.manager.task.interval.ms" Long ["30000"] at_least(1), ReadOnly Honoured
        "Milliseconds between two looks at what a tiered partition has to upload or delete.";
    "remote.log.storage.manager.class.name" String [] Validator::NotEmpty, ReadOnly Honoured
        "Says how rsm.config.* names the bucket: as for Aiven's RemoteStorageManager, or for Kafka's LocalTieredStorage. No class is loaded.";
    "remote.log.storage.manager.impl.prefix" String ["rsm.config."] Validator::NotEmpty, ReadOnly Honoured
        "Prefix of the keys that name the bucket.";
    "remote.log.storage.system.enable" Boolean ["false"] ANY, ReadOnly Honoured
        "Allows tiered topics. With chronik.remote.url it is true unless you set it.";
}
