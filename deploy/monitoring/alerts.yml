# Alert rules for Prometheus. Each cluster is one job, whose name begins with "chronik".
groups:
  - name: chronik
    rules:
      - alert: ChronikNodeDown
        expr: up{job=~"chronik.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: Start the node, and stop no other until it has caught up.

      - alert: ChronikNoController
        expr: sum by (job) (kafka_controller_kafkacontroller_activecontrollercount{job=~"chronik.*"}) != 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} controllers"
          description: No leader can be elected. Bring a majority of the voters back.

      - alert: ChronikOfflinePartitions
        expr: max by (job) (chronik_offline_partitions) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} can not be read or written"
          description: Start the nodes that were in sync last.

      - alert: ChronikUnderMinIsr
        expr: sum by (job) (kafka_server_replicamanager_underminisrpartitioncount{job=~"chronik.*"}) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} refuse acks=all"
          description: Bring their other replicas back.

      - alert: ChronikUnderReplicated
        expr: sum by (job) (kafka_server_replicamanager_underreplicatedpartitions{job=~"chronik.*"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have a replica out of sync"
          description: Stop no other node. Check the node that is away or lags.

      - alert: ChronikNodeSetAside
        expr: max by (job, node_id, sickness) (chronik_set_aside) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node_id }} of {{ $labels.job }} is demoted: {{ $labels.sickness }}"
          description: >-
            {{ if and (ne $labels.sickness "full-disk") (ne $labels.sickness "unreachable") }}It took
            {{ with printf "max(chronik_set_aside_measured_seconds{job='%s',node_id='%s',of='own'})" $labels.job $labels.node_id | query }}{{ . | first | value | humanizeDuration }}{{ end }},
            and the others
            {{ with printf "max(chronik_set_aside_measured_seconds{job='%s',node_id='%s',of='others'})" $labels.job $labels.node_id | query }}{{ . | first | value | humanizeDuration }}{{ end }}.{{ end }}
            Records of
            {{ with printf "max(chronik_set_aside_partitions{job='%s',node_id='%s'})" $labels.job $labels.node_id | query }}{{ . | first | value }}{{ end }}
            partitions have one copy less. Stop no other node, and check this one's disk, CPU and network.

      - alert: ChronikFollowerLags
        expr: max by (job, follower) (chronik_follower_lag_seconds) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.follower }} of {{ $labels.job }} is {{ $value | humanizeDuration }} behind"
          description: acks=all waits for it while it is in the ISR. Unless partitions are moving to it, check its disk and its network.

      - alert: ChronikIsrFlaps
        expr: changes(kafka_server_replicamanager_isrshrinks_total{job=~"chronik.*"}[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "Followers of {{ $labels.instance }} fall out of sync again and again"
          description: Its log names the follower. Check that disk and that network.

      - alert: ChronikControllerFlaps
        expr: max by (job) (changes(chronik_raft_term[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has elected a controller {{ $value }} times in 15 minutes"
          description: Check the network between the voters, and whether their hosts pause.

      - alert: ChronikUncleanElection
        expr: increase(kafka_controller_controllerstats_uncleanleaderelections_total{job=~"chronik.*"}[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} became a leader although it may lack records"
          description: Acknowledged records may be lost. Its log names the partitions.

      - alert: ChronikDirectoryOffline
        expr: chronik_offline_directories > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has failed"
          description: Stop the node, repair or replace the disk, and start it again.

      - alert: ChronikDiskFills
        expr: chronik_disk_free_bytes / chronik_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left"
          description: Producers are refused at 64 MiB. Shorten the retention, or add space.

      - alert: ChronikDiskSlow
        expr: histogram_quantile(0.99, rate(chronik_journal_commit_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Commits of {{ $labels.instance }} take {{ $value | humanizeDuration }} at p99"
          description: Every acknowledgement waits for that disk. Look for other users of it.

      - alert: ChronikEventLoopStalls
        expr: max by (job, instance) (chronik_event_loop_stall_seconds) > 5
        labels: {severity: warning}
        annotations:
          summary: "An event loop of {{ $labels.instance }} stood still for {{ $value | humanizeDuration }}"
          description: Its clients got no answer meanwhile. Check the CPU limit, swapping and the disk.

      - alert: ChronikThreadFrozen
        expr: chronik_frozen_threads > 0
        labels: {severity: critical}
        annotations:
          summary: "A thread of {{ $labels.instance }} has work and stands still"
          description: Its log names the thread. Check the disk, then restart the node.

      - alert: ChronikWorkBlocked
        expr: max by (job) (chronik_cluster_work{state="blocked"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A join, move, drain or recovery of {{ $labels.job }} is blocked"
          description: Run "chronik cluster status", which says by what.

      - alert: ChronikMemoryBudgetFull
        expr: chronik_memory_used_bytes / chronik_memory_limit_bytes > 0.95
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.instance }} wait for memory"
          description: Raise chronik.memory.bytes.

      - alert: ChronikStateNearLimit
        expr: chronik_state_bytes / chronik_state_limit_bytes > 0.75
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.kind }} of {{ $labels.instance }} are near their memory limit"
          description: Run "chronik doctor", which says whose they are.

      - alert: ChronikOpenFiles
        expr: process_open_fds{job=~"chronik.*"} / process_max_fds > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near its limit of open files"
          description: Raise the limit, or find the client that leaks connections.

      - alert: ChronikTransactionHangs
        expr: sum by (job) (chronik_partitions_with_late_transactions) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A transaction hangs in {{ $value }} partitions of {{ $labels.job }}"
          description: read_committed consumers and compaction stand still there. `chronik cluster status` prints the command that aborts it.

      - alert: ChronikGroupLags
        expr: max by (job, group, topic) (chronik_group_topic_lag_seconds) > 600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}"
          description: Add consumers, or delete the group if it is not used any more.

      - alert: ChronikGroupLagUnknown
        expr: max by (job, group, topic) (chronik_group_topic_lag_unknown_partitions) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "The lag of {{ $labels.group }} is unknown in {{ $value }} partitions of {{ $labels.topic }}"
          description: A member has never committed there, or the leader does not answer. `chronik group describe` shows which.

      # A cluster without tables or mirrors has none of their series, and counts as 0.
      - alert: ChronikTableNotWritten
        expr: (max by (job, topic) (chronik_table_state{state=~"stopped|waiting"}) or on () vector(0)) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The table of {{ $labels.topic }} is not being written"
          description: Retention waits for it only within chronik.retention.hold.ms and .bytes. Run "chronik table status", which says why and what to do.

      # A writer that starts reports 0 until it has read its table, which increase() would take for a new gap.
      - alert: ChronikTableMissesRecords
        expr: (max by (job, topic) (chronik_table_missed_offsets_total) - max by (job, topic) (max_over_time(chronik_table_missed_offsets_total[1d] offset 15m)) or on () vector(0)) > 0
        labels: {severity: warning}
        annotations:
          summary: "The table of {{ $labels.topic }} has missed {{ $value }} offsets"
          description: The topic has dropped them before the table had them. Raise its retention, or chronik.retention.hold.bytes and .ms.

      - alert: ChronikTableColumnsChanged
        expr: (max by (job, topic) (chronik_table_unaccepted_changes) or on () vector(0)) > 0
        labels: {severity: warning}
        annotations:
          summary: "Queries of the table of {{ $labels.topic }} may be wrong since its columns have changed"
          description: Check the queries against "chronik table status", and then run "chronik table accept".

      - alert: ChronikMirrorStopped
        expr: (sum by (job, mirror, topic) (chronik_mirror_partitions{state=~"stopped|diverged"}) or on () vector(0)) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Mirror {{ $labels.mirror }} does not copy {{ $value }} partitions of {{ $labels.topic }}"
          description: Run "chronik mirror status", which says why and what to do.

      - alert: ChronikMirrorLags
        expr: (max by (job, mirror) (chronik_mirror_lag_seconds) or on () vector(0)) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Mirror {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind its source"
          description: A failover would lose that much. A first copy and a paused mirror count too. Run "chronik mirror status".

      - alert: ChronikMirrorOffsetsOld
        expr: (max by (job, mirror) (chronik_mirror_offsets_age_seconds) or on () vector(0)) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Mirror {{ $labels.mirror }} has offsets of groups that are {{ $value | humanizeDuration }} old"
          description: After a failover, consumers would read that much again. "chronik mirror status" says what holds the offsets back.

      - alert: ChronikMirrorOrphans
        expr: (max by (job, mirror) (chronik_mirror_orphaned_topics) or on () vector(0)) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The source of mirror {{ $labels.mirror }} has deleted {{ $value }} topics, or created them again"
          description: A new topic of the same name is not copied until you delete the old one here. "chronik mirror status" names them.

      - alert: ChronikMirrorNearRetention
        expr: (sum by (job, mirror, topic) (chronik_mirror_partitions_at_risk) or on () vector(0)) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The source of mirror {{ $labels.mirror }} may soon delete records of {{ $labels.topic }} that are not copied"
          description: Raise retention.ms at the source, or the mirror's rate.

      - alert: ChronikMirrorMissedRecords
        expr: (sum by (job, mirror, topic) (chronik_mirror_missed_offsets_total) or on () vector(0)) > 0
        labels: {severity: critical}
        annotations:
          summary: "The source of mirror {{ $labels.mirror }} deleted {{ $value }} offsets of {{ $labels.topic }} before they were copied"
          description: The node's log names them. The count begins anew with the partition's next leader.

      - alert: ChronikMirrorSetRecordsAside
        expr: (sum by (job, mirror, topic) (chronik_mirror_aside_records_total) or on () vector(0)) > 0
        labels: {severity: warning}
        annotations:
          summary: "The source of mirror {{ $labels.mirror }} has lost {{ $value }} records of {{ $labels.topic }}"
          description: They are in the topic {{ $labels.topic }}.aside. The count begins anew with the partition's next leader.

      - alert: ChronikMirrorLateRecords
        expr: (max by (job, mirror) (chronik_mirror_late_records) or on () vector(0)) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} records reached the source of mirror {{ $labels.mirror }} after the promotion"
          description: A producer still writes there. "chronik mirror status" names the topics in which the records were quarantined.

      # A cluster without a bucket has none of these series, and counts as 0.
      - alert: ChronikRemoteFails
        expr: (chronik_remote_failing or on () vector(0)) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can not use object storage"
          description: Its disk keeps all new records, and old ones may be unreadable. "chronik remote status" says why.

      - alert: ChronikRemoteUploadsLag
        expr: (chronik_remote_overdue_partitions + chronik_remote_held_back_partitions or on () vector(0)) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The uploads of {{ $value }} partitions of {{ $labels.instance }} are behind"
          description: Object storage lacks their newest records. "chronik remote status" names an open transaction that holds them back.

      - alert: ChronikRemoteDiskFills
        expr: (chronik_remote_disk_full_seconds or on () vector(86400)) < 7200
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses records for tiered topics in {{ $value | humanizeDuration }}"
          description: Its uploads do not keep up. Repair the object store, or enlarge the disk.

      - alert: ChronikRemoteGap
        expr: (chronik_remote_gaps or on () vector(0)) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} have offsets that are neither in object storage nor on its disk"
          description: Run "chronik doctor", which names them and says what to do.

      # Below 10 kB/s the direct bytes cost next to nothing. Only they have a cause, so the first "or" keeps the series of both sides.
      - alert: ChronikStagingSendsDirectly
        expr: >-
          ((sum by (job, topic) (rate(chronik_staging_direct_bytes_total[5m])) > 10000)
          / sum by (job, topic) (rate(chronik_staging_direct_bytes_total[5m]) or rate(chronik_staging_saved_bytes_total[5m]))
          or on () vector(0)) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The staged topic {{ $labels.topic }} sends {{ $value | humanizePercentage }} of its bytes between racks directly"
          description: That costs money, and no records. "chronik doctor" names the cause.

      - alert: ChronikDeadLettersBlocked
        expr: chronik_share_blocked_dead_letters > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} can not write {{ $value }} dead letters"
          description: Their partitions stop at share.partition.max.record.locks. "chronik doctor" names the group and the reason.

      # The counts move between nodes with the state, which increase() would take for a loss.
      - alert: ChronikShareGroupLosesRecords
        expr: (time() - max by (job, group, topic) (chronik_group_topic_last_loss_timestamp_seconds) or on () vector(86400)) < 3600
        labels: {severity: warning}
        annotations:
          summary: "Share group {{ $labels.group }} has lost records of {{ $labels.topic }} in the last hour"
          description: They have used up their attempts, or were deleted unfinished. "chronik doctor" says which, and what to do.
