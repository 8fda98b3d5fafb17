//! Keys without a counterpart here: thread pools, Java plug-ins, ZooKeeper.

use crate::config::key::{ANY, Validator, at_least, config_keys};

config_keys! { ACCEPTED:
    "auto.include.jmx.reporter" Boolean ["true"] ANY, ReadOnly AcceptedNoEffect
        "Reports metrics over JMX.";
    "background.threads" Int ["10"] at_least(1), ClusterWide AcceptedNoEffect
        "Threads for background work.";
    "client.quota.callback.class" Class [] ANY, ReadOnly Honoured
        "Java class that decides quotas; any value stops the start.";
    "config.providers" List [""] ANY, ClusterWide Honoured(Never)
        "Names of the config providers that fill in values at the start. A value that is set at run time has no effect.";
    "control.plane.listener.name" String [] ANY, ReadOnly AcceptedNoEffect
        "Listener for the controller in ZooKeeper mode.";
    "controlled.shutdown.enable" Boolean ["true"] ANY, ReadOnly AcceptedNoEffect
        "Moves leaders away before a stop, which always happens here.";
    "controlled.shutdown.max.retries" Int ["3"] ANY, ReadOnly AcceptedNoEffect
        "Attempts to move leaders away before a stop.";
    "controlled.shutdown.retry.backoff.ms" Long ["5000"] ANY, ReadOnly AcceptedNoEffect
        "Milliseconds between attempts to move leaders away.";
    "controller.performance.always.log.threshold.ms" Long ["2000"] at_least(0), ReadOnly AcceptedNoEffect Internal
        "Milliseconds from which a slow event of the controller is always logged.";
    "controller.performance.sample.period.ms" Long ["60000"] at_least(100), ReadOnly AcceptedNoEffect Internal
        "Milliseconds between two reports on slow events of the controller.";
    "delete.records.purgatory.purge.interval.requests" Int ["1"] ANY, ReadOnly AcceptedNoEffect
        "Answered requests after which waiting DeleteRecords are tidied up.";
    "fetch.purgatory.purge.interval.requests" Int ["1000"] ANY, ReadOnly AcceptedNoEffect
        "Answered requests after which waiting fetches are tidied up.";
    "inter.broker.protocol.version" String ["4.4"] ANY, ReadOnly AcceptedNoEffect
        "Protocol between the brokers of old clusters; tools read it as the version of the cluster.";
    "kafka.metrics.polling.interval.secs" Int ["10"] at_least(1), ReadOnly AcceptedNoEffect
        "Seconds between two polls of metrics by Java reporters.";
    "kafka.metrics.reporters" List [""] ANY, ReadOnly AcceptedNoEffect
        "Java classes that report old metrics.";
    "metric.reporters" List ["org.apache.kafka.common.metrics.JmxReporter"] ANY, ClusterWide AcceptedNoEffect
        "Java classes that report metrics.";
    "metrics.num.samples" Int ["2"] at_least(1), ReadOnly AcceptedNoEffect
        "Samples that a metric is computed from.";
    "metrics.recording.level" String ["INFO"] ANY, ReadOnly AcceptedNoEffect
        "Level of metrics that are recorded.";
    "metrics.sample.window.ms" Long ["30000"] at_least(1), ReadOnly AcceptedNoEffect
        "Milliseconds of one metrics sample.";
    "num.io.threads" Int ["8"] at_least(1), ClusterWide AcceptedNoEffect
        "Threads that handle requests; there is one shard per core here.";
    "num.network.threads" Int ["3"] at_least(1), ClusterWide AcceptedNoEffect
        "Threads that serve sockets; there is one shard per core here.";
    "num.recovery.threads.per.data.dir" Int ["2"] at_least(1), ClusterWide AcceptedNoEffect
        "Threads that recover a data directory at start.";
    "num.replica.alter.log.dirs.threads" Int [] ANY, ReadOnly AcceptedNoEffect
        "Threads that move replicas between data directories.";
    "producer.purgatory.purge.interval.requests" Int ["1000"] ANY, ReadOnly AcceptedNoEffect
        "Answered requests after which waiting produce requests are tidied up.";
    "remote.log.index.file.cache.total.size.bytes" Long ["1073741824"] at_least(1), ClusterWide AcceptedNoEffect
        "Bytes of remote indexes kept locally.";
    "remote.log.index.file.cache.ttl.ms" Long ["900000"] at_least(-1), ReadOnly AcceptedNoEffect Internal
        "Milliseconds that an unused remote index is kept locally.";
    "remote.log.manager.copier.thread.pool.size" Int ["10"] at_least(1), ClusterWide AcceptedNoEffect
        "Threads that copy segments to remote storage.";
    "remote.log.manager.copy.quota.window.num" Int ["11"] at_least(1), ReadOnly AcceptedNoEffect
        "Windows over which the copy quota is measured.";
    "remote.log.manager.copy.quota.window.size.seconds" Int ["1"] at_least(1), ReadOnly AcceptedNoEffect
        "Seconds in one window of the copy quota.";
    "remote.log.manager.expiration.thread.pool.size" Int ["10"] at_least(1), ClusterWide AcceptedNoEffect
        "Threads that delete expired remote segments.";
    "remote.log.manager.fetch.quota.window.num" Int ["11"] at_least(1), ReadOnly AcceptedNoEffect
        "Windows over which the fetch quota is measured.";
    "remote.log.manager.fetch.quota.window.size.seconds" Int ["1"] at_least(1), ReadOnly AcceptedNoEffect
        "Seconds in one window of the fetch quota.";
    "remote.log.manager.follower.thread.pool.size" Int ["2"] at_least(1), ClusterWide AcceptedNoEffect
        "Threads that follow remote segments of partitions led elsewhere.";
    "remote.log.manager.task.retry.backoff.max.ms" Long ["30000"] at_least(1), ReadOnly AcceptedNoEffect Internal
        "Longest wait in milliseconds before tiering is tried again.";
    "remote.log.manager.task.retry.backoff.ms" Long ["500"] at_least(1), ReadOnly AcceptedNoEffect Internal
        "First wait in milliseconds before tiering is tried again.";
    "remote.log.manager.task.retry.jitter" Double ["0.2"] Validator::Fraction { min: 0.0, max: 0.5 }, ReadOnly AcceptedNoEffect Internal
        "Share by which those waits are spread.";
    "remote.log.manager.thread.pool.size" Int ["2"] at_least(1), ReadOnly AcceptedNoEffect
        "Threads of tiering.";
    "remote.log.metadata.custom.metadata.max.bytes" Int ["128"] at_least(0), ReadOnly AcceptedNoEffect
        "Bytes of metadata that a storage plug-in may add.";
    "remote.log.metadata.manager.class.name" String ["org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager"] Validator::NotEmpty, ReadOnly AcceptedNoEffect
        "Java class that keeps track of remote segments.";
    "remote.log.metadata.manager.class.path" String [] ANY, ReadOnly AcceptedNoEffect
        "Where that class is loaded from.";
    "remote.log.metadata.manager.impl.prefix" String ["rlmm.config."] Validator::NotEmpty, ReadOnly AcceptedNoEffect
        "Prefix of that class's own keys.";
    "remote.log.metadata.manager.listener.name" String [] Validator::NotEmpty, ReadOnly AcceptedNoEffect
        "Listener that class connects to.";
    "remote.log.reader.max.pending.tasks" Int ["100"] at_least(1), ReadOnly AcceptedNoEffect
        "Remote reads that may wait.";
    "remote.log.reader.threads" Int ["10"] at_least(1), ClusterWide AcceptedNoEffect
        "Threads that read from remote storage.";
    "remote.log.storage.manager.class.path" String [] ANY, ReadOnly AcceptedNoEffect
        "Where that class is loaded from.";
    "remote.storage.enable" Boolean ["false"] ANY, ReadOnly AcceptedNoEffect
        "A topic key that is found in broker files. Set it for each topic.";
    "security.providers" String [] ANY, ReadOnly AcceptedNoEffect
        "Java classes that provide security algorithms.";
    "unstable.api.versions.enable" Boolean ["false"] ANY, ReadOnly AcceptedNoEffect Internal
        "Offers versions of APIs that are not finished.";
    "unstable.feature.versions.enable" Boolean ["false"] ANY, ReadOnly AcceptedNoEffect Internal
        "Offers versions of features that are not finished.";
}

config_keys! {
    /// Whole families of keys, each known by the prefix that is its name here. Some of them are secrets, and nobody can
    /// say which: none is shown, as Kafka does with keys that it does not know.
    FAMILIES:
    "rlmm.config." Password [] ANY, ReadOnly AcceptedNoEffect
        "Keys of the Java class that keeps track of remote segments.";
    "rsm.config." Password [] ANY, ReadOnly Honoured
        "Address and keys of the bucket, under the names of Aiven's plug-in for tiered storage.";
    "zookeeper." Password [] ANY, ReadOnly AcceptedNoEffect
        "Keys of ZooKeeper mode.";
}
