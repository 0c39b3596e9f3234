# Alert rules for Prometheus. A server outside of Kubernetes reads this file as it is, with `rule_files`.
# The Helm chart installs the same rules, limited to the nodes of its release: see templates/alerts.yaml.
# docs/operations.md says what to do for each alert.
groups:
  - name: thalweg
    rules:
      # After this time, by default, the replicas of a node are rebuilt on other nodes.
      - alert: ThalwegNodesMissing
        expr: (count(thalweg_ready) or vector(0)) < (max(thalweg_peers_expected) + 1 or vector(1))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value }} Thalweg nodes are responding"
          description: Find out why the other nodes are down, and restart them with their existing disks.
          runbook_url: docs/operations.md#thalwegnodesmissing
      - alert: ThalwegNodeNotReady
        expr: thalweg_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot serve clients"
          description: Read the reason at /readyz on the node's admin port.
          runbook_url: docs/operations.md#thalwegnodenotready
      # Other alerts cover all problems of the excluded topics.
      - alert: ThalwegNodeHasProblem
        expr: thalweg_problems{severity="error",topic!~"encryption_.*|sealing_key_file|issuers|full_streams|compaction|agreement"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports a problem with the topic {{ $labels.topic }}"
          description: "`thalweg status` shows the cause and the remedy."
          runbook_url: docs/operations.md#thalwegnodehasproblem
      # An election takes seconds. Until it ends, the shard can be neither written nor read.
      - alert: ThalwegShardsWithoutLeader
        expr: thalweg_shards_without_leader > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} shards have no leader that {{ $labels.instance }} can reach"
          description: Bring the nodes that hold the other replicas back online.
          runbook_url: docs/operations.md#thalwegshardswithoutleader
      # Records are written and read without it. Nothing expires, so the disks fill up.
      - alert: ThalwegControllerWithoutLeader
        expr: sum(thalweg_controller_leader) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The cluster's controller has no leader"
          description: Bring the controller's voting nodes back online.
          runbook_url: docs/operations.md#thalwegcontrollerwithoutleader
      # Rebuilding begins when a node has been away for 5 minutes, and should end 10 minutes later.
      - alert: ThalwegShardsUnderReplicated
        expr: max(thalweg_shards_under_replicated) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} shards are under-replicated"
          description: Restart or replace the missing nodes. Do not stop another node until all shards are fully replicated.
          runbook_url: docs/operations.md#thalwegshardsunderreplicated
      - alert: ThalwegDiskFullSoon
        expr: thalweg_disk_full_in_seconds < 86400 and thalweg_disk_takes_writes == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full in {{ $value | humanizeDuration }}"
          description: Grow the disk, add nodes, or shorten the retention of large streams.
          runbook_url: docs/operations.md#thalwegdiskfullsoon
      - alert: ThalwegNodeNearCapacity
        expr: thalweg_problems{severity="warning",topic=~"disk_space|disk_forecast|replicas"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running out of capacity ({{ $labels.topic }})"
          description: "`thalweg status` shows the forecast and the remedy."
          runbook_url: docs/operations.md#thalwegnodenearcapacity
      - alert: ThalwegLogTakesNoWrites
        expr: thalweg_disk_takes_writes == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full or has failed"
          description: Grow the disk, or trim or delete large streams.
          runbook_url: docs/operations.md#thalweglogtakesnowrites
      # The store is tried again by itself. The log goes on until it is full.
      - alert: ThalwegStoreTakesNoWrites
        expr: thalweg_store_takes_writes == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The record store of {{ $labels.instance }} is not accepting writes"
          description: Read the reason in the node's log, and grow the disk if it is full.
          runbook_url: docs/operations.md#thalwegstoretakesnowrites
      - alert: ThalwegStoreDamaged
        expr: thalweg_store_damaged == 1
        labels: {severity: critical}
        annotations:
          summary: "The record store of {{ $labels.instance }} has damaged files"
          description: Check that the other nodes are healthy, then replace the disk or set rebuild_damaged_store.
          runbook_url: docs/operations.md#thalwegstoredamaged
      - alert: ThalwegDiskReturnsWrongBytes
        expr: increase(thalweg_corrupt_entries_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found damaged entries"
          description: The entries are repaired from other replicas. Replace the disk before it corrupts more data.
          runbook_url: docs/operations.md#thalwegdiskreturnswrongbytes
      # A repair takes seconds while a node with an intact copy answers.
      - alert: ThalwegDamageNotRepaired
        expr: thalweg_groups_damaged > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot obtain an intact copy of a damaged entry"
          description: Bring the nodes that hold the other replicas back online. Do not delete their disks.
          runbook_url: docs/operations.md#thalwegdamagenotrepaired
      # Every replica of a shard reports it, so one alert stands for all nodes.
      - alert: ThalwegReplicasDisagree
        expr: max(thalweg_agreement_disputed_shards) > 0 or max(thalweg_agreement_catalog_disputed) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Replicas of a shard or of the catalog have different states"
          description: Do not replace a disk yet. `thalweg status` shows the replicas and the remedy.
          runbook_url: docs/operations.md#thalwegreplicasdisagree
      - alert: ThalwegRecordsHidden
        expr: max(thalweg_agreement_hiding_replicas) > 0 or max(thalweg_agreement_failing_repairs) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Shards are waiting for a repair, and readers may miss records until then"
          description: Finish the upgrade, or remove the cause that `thalweg status` shows. Do not drain or replace nodes.
          runbook_url: docs/operations.md#thalwegrecordshidden
      - alert: ThalwegGapNotAcknowledged
        expr: max(thalweg_agreement_unacknowledged_gaps) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A repair has restored records that readers and backups may have missed"
          description: Move back the readers that `thalweg status` names, take a new backup, and acknowledge the gap.
          runbook_url: docs/operations.md#thalweggapnotacknowledged
      # Errors that a client cannot cause: for wrong requests and exceeded limits there are other reasons.
      - alert: ThalwegRequestsFail
        expr: >-
          sum by (instance) (rate(thalweg_kinesis_errors_total{reason=~"InternalFailure.*|ServiceUnavailable.*"}[5m]))
          / sum by (instance) (rate(thalweg_kinesis_requests_total[5m])) > 0.02
          or
          sum by (instance) (rate(thalweg_errors_total{reason=~"UNAVAILABLE|TIMEOUT|OUTCOME_UNKNOWN|DISK_FULL|CORRUPT_DATA|INTERNAL"}[5m]))
          / (sum by (instance) (rate(thalweg_appends_total[5m])) + sum by (instance) (rate(thalweg_read_pages_total[5m]))) > 0.02
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} are failing"
          description: Look for other alerts first, then for `request failed` in the node's log.
          runbook_url: docs/operations.md#thalwegrequestsfail
      # The reasons that are left out are normal steps of the protocol. Others come with elections, and end within seconds.
      - alert: ThalwegKafkaClientsFail
        expr: >-
          sum by (request, reason) (increase(thalweg_kafka_errors_total{reason!~"REBALANCE_IN_PROGRESS|MEMBER_ID_REQUIRED|NOT_COORDINATOR|UNKNOWN_MEMBER_ID|OUT_OF_ORDER_SEQUENCE_NUMBER|UNSUPPORTED_VERSION"}[5m])) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Kafka {{ $labels.request }} requests keep failing with {{ $labels.reason }}"
          description: Look for other alerts first, then for `a Kafka request failed` in the nodes' logs.
          runbook_url: docs/operations.md#thalwegkafkaclientsfail
      # Records are kept for a day at least, so such a consumer has fallen far behind.
      - alert: ThalwegConsumerLosesRecords
        expr: min by (stream, consumer) (thalweg_kinesis_consumer_expires_in_milliseconds) < 3600000
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Records in {{ $labels.stream }} that {{ $labels.consumer }} has not read will expire within an hour"
          description: Increase the stream's retention, then make the consumer faster.
          runbook_url: docs/operations.md#thalwegconsumerlosesrecords
      - alert: ThalwegGroupLosesRecords
        expr: min by (stream, group) (thalweg_consumer_group_loses_records_in_seconds) < 3600
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Records in {{ $labels.stream }} that the consumer group {{ $labels.group }} has not processed will expire within an hour"
          description: Increase the stream's retention, then start more workers or make them faster.
          runbook_url: docs/operations.md#thalweggrouplosesrecords
      - alert: ThalwegGroupBehind
        # Deliveries collect records for as long as they are told.
        # A group is active if its workers collect batches, or if it lags only by Kafka records from before its creation.
        # A group that is only paused has an alert of its own.
        expr: >-
          max by (stream, group) (thalweg_consumer_group_lag_seconds{group!~"(deliver|trigger|queue):.*"}) > 600
          unless on (stream, group) label_replace(
          thalweg_reader_state{kind="group",state=~"active|paused"}
          unless ignoring (state) thalweg_reader_state{kind="group",state="late"}, "group", "$1", "reader", "(.*)")
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The consumer group {{ $labels.group }} of {{ $labels.stream }} is {{ $value | humanizeDuration }} behind"
          description: Look at `thalweg group describe`, and start more workers or make them faster.
          runbook_url: docs/operations.md#thalweggroupbehind
      # A client of Kafka that chooses its partitions itself is no member, and shows only in its successes.
      - alert: ThalwegGroupWithoutWorkers
        expr: >-
          min by (stream, group) (thalweg_consumer_group_members{group!~"(deliver|trigger|queue):.*"}) == 0
          and max by (stream, group) (thalweg_consumer_group_lag_seconds) > 0
          unless on (stream, group) label_replace(
          time() - max_over_time(thalweg_reader_last_success_timestamp_seconds{kind="group"}[2m]) < 120,
          "group", "$1", "reader", "(.*)")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The consumer group {{ $labels.group }} of {{ $labels.stream }} has a backlog but no workers"
          description: Start its workers, or delete the group if it is not needed.
          runbook_url: docs/operations.md#thalweggroupwithoutworkers
      # Another node reports a reader when a leader changes. The range bridges that gap, which would restart the wait.
      - alert: ThalwegRecordsExpired
        expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{state="lost-records"}[2m])) == 1
        labels: {severity: critical}
        annotations:
          summary: "Records in {{ $labels.stream }} expired before the {{ $labels.kind }} {{ $labels.reader }} processed them"
          description: "Increase the stream's retention, and run `thalweg status` to see why the reader is behind."
          runbook_url: docs/operations.md#thalwegrecordsexpired
      - alert: ThalwegJobFails
        expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{kind!="delivery",state="failing"}[2m])) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.reader }} keeps failing"
          description: "`thalweg status` shows the cause. No records are lost until they expire from the stream."
          runbook_url: docs/operations.md#thalwegjobfails
      - alert: ThalwegJobBehind
        expr: >-
          max by (kind, stream, reader) (max_over_time(thalweg_reader_state{kind=~"delivery|trigger|queue|kcl",state="late"}[2m])) == 1
          and max by (kind, stream, reader) (max_over_time(thalweg_reader_lag_seconds[2m])) > 600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.reader }} is more than ten minutes behind"
          description: "Make its receiver faster, or start more workers."
          runbook_url: docs/operations.md#thalwegjobbehind
      - alert: ThalwegJobPaused
        expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{state="paused"}[2m])) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.reader }} has been paused for an hour"
          description: "Resume or delete it. Records continue to expire from the stream while it is paused."
          runbook_url: docs/operations.md#thalwegjobpaused
      - alert: ThalwegJobsHeld
        expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{state="held"}[2m])) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.reader }} is held, because the cluster may be a copy"
          description: "`thalweg status` gives the reason. If this cluster should run the jobs, run `thalweg admin confirm-move`."
          runbook_url: docs/operations.md#thalwegjobsheld
      - alert: ThalwegOwnershipDisputed
        expr: max(thalweg_ownership_disputed) == 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Another cluster owns, or also claims, this cluster's jobs, backups or tiered records"
          description: "`thalweg status` gives the reason and the remedy."
          runbook_url: docs/operations.md#thalwegownershipdisputed
      - alert: ThalwegDeliveryRefusesRecords
        expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{state="refusing"}[2m])) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The delivery {{ $labels.reader }} is writing records to its error output"
          description: "`thalweg deliver describe {{ $labels.reader }}` shows the cause."
          runbook_url: docs/operations.md#thalwegdeliveryrefusesrecords
      - alert: ThalwegDeliveryHasUnmappedFields
        expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{state="unmapped-fields"}[2m])) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Records of the delivery {{ $labels.reader }} have fields that fit no column"
          description: "`thalweg deliver describe {{ $labels.reader }}` shows the details."
          runbook_url: docs/operations.md#thalwegdeliveryhasunmappedfields
      - alert: ThalwegTableNeedsMaintenance
        expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{state="table-warning"}[2m])) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The table of the delivery {{ $labels.reader }} needs maintenance"
          description: "`thalweg deliver describe {{ $labels.reader }}` shows the details."
          runbook_url: docs/operations.md#thalwegtableneedsmaintenance
      - alert: ThalwegTriggerHasDeadLetters
        expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{kind="trigger",state="dead-letters"}[2m])) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The trigger {{ $labels.reader }} has dead-lettered records"
          description: "`thalweg trigger describe {{ $labels.reader }}` shows its dead-letter stream."
          runbook_url: docs/operations.md#thalwegtriggerhasdeadletters
      - alert: ThalwegQueueWithoutWorkers
        expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{kind="queue",state="no-workers"}[2m])) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The queue {{ $labels.reader }} has a backlog but no workers"
          description: "Start its workers, or delete the queue if it is not needed."
          runbook_url: docs/operations.md#thalwegqueuewithoutworkers
      - alert: ThalwegKclWithoutWorkers
        expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{kind="kcl",state="no-workers"}[2m])) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The KCL application {{ $labels.reader }} has a backlog in {{ $labels.stream }} but no workers"
          description: "Start its workers, or delete its lease table if it is not needed."
          runbook_url: docs/operations.md#thalwegkclwithoutworkers
      - alert: ThalwegKclLosesRecords
        expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{kind="kcl",state="expiring"}[2m])) == 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Records in {{ $labels.stream }} that the KCL application {{ $labels.reader }} has not processed will expire within two hours"
          description: "Increase the stream's retention, and run `thalweg status` to see why the application is behind."
          runbook_url: docs/operations.md#thalwegkcllosesrecords
      - alert: ThalwegScheduleBehind
        expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{kind="schedule",state=~"late|no-workers"}[2m])) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The schedule {{ $labels.reader }} is behind"
          description: "Start `thalweg sql worker`, or add workers if one is already running."
          runbook_url: docs/operations.md#thalwegschedulebehind
      - alert: ThalwegDeliveryFails
        expr: sum by (delivery) (increase(thalweg_delivery_failures_total[10m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The delivery {{ $labels.delivery }} cannot write to its destination"
          description: "`thalweg deliver describe {{ $labels.delivery }}` shows the cause. No records are lost until they expire from the stream."
          runbook_url: docs/operations.md#thalwegdeliveryfails
      - alert: ThalwegQueueHasDeadLetters
        expr: sum by (queue) (thalweg_queue_dead_letters) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The queue {{ $labels.queue }} has {{ $value }} dead letters"
          description: "`thalweg queue dead-letters {{ $labels.queue }}` shows why they failed. They expire with the stream's retention."
          runbook_url: docs/operations.md#thalwegqueuehasdeadletters
      - alert: ThalwegQueueFull
        expr: sum by (queue) (thalweg_queue_full_shards) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The queue {{ $labels.queue }} has stopped delivering new records from {{ $value }} shards"
          description: Too many records are in flight or dead-lettered. Fix the workers, then restore or drop the dead letters.
          runbook_url: docs/operations.md#thalwegqueuefull
      - alert: ThalwegStreamFull
        expr: max by (stream) (thalweg_stream_full) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The stream {{ $labels.stream }} has reached its size limit and is rejecting writes"
          description: Raise its `--max-size`, or trim it.
          runbook_url: docs/operations.md#thalwegstreamfull
      - alert: ThalwegTieringBehind
        expr: max by (stream) (thalweg_tiering_behind_seconds) > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Tiering of {{ $labels.stream }} is {{ $value | humanizeDuration }} behind"
          description: Records remain on the local disks, which may fill up. `thalweg tiering describe` shows the cause.
          runbook_url: docs/operations.md#thalwegtieringbehind
      - alert: ThalwegTieredObjectDamaged
        expr: max(thalweg_tiering_damaged) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: An object with tiered records is missing or damaged
          description: Readers cannot read past the object. `thalweg tiering describe` shows which object it is.
          runbook_url: docs/operations.md#thalwegtieredobjectdamaged
      - alert: ThalwegTieringDeletesNothing
        expr: max(thalweg_tiering_deletions_stopped) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Expired tiered objects are not being deleted
          description: The bucket keeps growing. `thalweg tiering describe` shows the cause.
          runbook_url: docs/operations.md#thalwegtieringdeletesnothing
      - alert: ThalwegCompactionFails
        expr: thalweg_compaction_failing_shards > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Compaction of topics is failing on {{ $labels.instance }}"
          description: The topics grow with every write. `thalweg status` shows the cause.
          runbook_url: docs/operations.md#thalwegcompactionfails
      - alert: ThalwegCompactionBehind
        expr: thalweg_compaction_overdue_seconds > 21600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Compaction on {{ $labels.instance }} is {{ $value | humanizeDuration }} overdue"
          description: Compacted topics grow faster than the node compacts them.
          runbook_url: docs/operations.md#thalwegcompactionbehind
      - alert: ThalwegMemoryTakenByState
        expr: thalweg_memory_replicated_bytes > thalweg_memory_limit_bytes / 4
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The replicated state uses more than a quarter of the memory of {{ $labels.instance }}"
          description: Drop dead letters and unused tables, reuse producers, or add memory.
          runbook_url: docs/operations.md#thalwegmemorytakenbystate
      - alert: ThalwegConnectionsRefused
        expr: increase(thalweg_connections_refused_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting new connections"
          description: Raise the open file limit, or make clients reuse their connections.
          runbook_url: docs/operations.md#thalwegconnectionsrefused
      - alert: ThalwegBackupsLate
        expr: max(thalweg_backup_age_seconds) > 2 * max(thalweg_backup_interval_seconds) + 120
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The last scheduled backup began {{ $value | humanizeDuration }} ago"
          description: "`thalweg backup schedule describe` shows the error."
          runbook_url: docs/operations.md#thalwegbackupslate
      # For backups every 30 seconds. It also fires when the other site is lost.
      - alert: ThalwegStandbyBehind
        expr: max(thalweg_standby_behind_seconds) > 120
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "The standby is {{ $value | humanizeDuration }} behind its source"
          description: "A failover now would lose the records written in that time. `thalweg standby status` shows the cause."
          runbook_url: docs/operations.md#thalwegstandbybehind
      # Single failures come with elections, and producers send again.
      - alert: ThalwegVideoUploadsFail
        expr: increase(thalweg_video_upload_errors_total[5m]) > 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Video uploads to {{ $labels.instance }} are failing with {{ $labels.id }}"
          description: The node's log shows the stream and the cause.
          runbook_url: docs/operations.md#thalwegvideouploadsfail
      # Nodes try again every few seconds. Single refusals come with restarts.
      - alert: ThalwegPeersRefused
        expr: increase(thalweg_peer_refusals_total[5m]) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting peer connections because the peer is not the expected node"
          description: The node's log shows which address points to the wrong node. Correct that address.
          runbook_url: docs/operations.md#thalwegpeersrefused
      # Signed requests of clients are refused from a difference of 5 minutes on.
      - alert: ThalwegClocksDiffer
        expr: abs(thalweg_clock_offset_seconds) > 30
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the other nodes by {{ $value | humanizeDuration }}"
          description: Synchronise the machine's clock, for example with chrony.
          runbook_url: docs/operations.md#thalwegclocksdiffer
      # The node takes over a renewed file by itself.
      - alert: ThalwegCertificateExpires
        expr: thalweg_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate `{{ $labels.file }}` of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: Renew the certificate. Clients and other nodes reject it once it has expired.
          runbook_url: docs/operations.md#thalwegcertificateexpires
      # The node runs until it is stopped.
      - alert: ThalwegSealingKeyLost
        expr: thalweg_sealing_key_lost == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has lost its sealing key and will not be able to restart"
          description: Restore the sealing key to sealing_key_file, or replace the node while the other nodes are running.
          runbook_url: docs/operations.md#thalwegsealingkeylost
      # Records continue to expire while they cannot be read, so this alert does not wait.
      - alert: ThalwegEncryptionKeyUnavailable
        expr: thalweg_encryption_problems{reason=~"key_missing|kms_refused"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} lacks an encryption key that a stream needs"
          description: Reads and writes that need the key fail. `thalweg status` names the key.
          runbook_url: docs/operations.md#thalwegencryptionkeyunavailable
      - alert: ThalwegDecryptionFails
        expr: thalweg_encryption_problems{reason="authentication_failed"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has read an encrypted batch that fails authentication"
          description: Stored data has been altered, and readers stop at it. `thalweg status` names its key.
          runbook_url: docs/operations.md#thalwegdecryptionfails
      - alert: ThalwegKmsUnreachable
        expr: thalweg_encryption_problems{reason="kms_unreachable"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach AWS KMS"
          description: The node can use only the data keys that it has cached. Do not restart it.
          runbook_url: docs/operations.md#thalwegkmsunreachable
      - alert: ThalwegEncryptionKeyFileInvalid
        expr: thalweg_encryption_problems{reason="key_file"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has encryption keys only in memory and must not be restarted"
          description: Its key file is invalid, or has lost keys that streams need. `thalweg status` shows what to do.
          runbook_url: docs/operations.md#thalwegencryptionkeyfileinvalid
      # Throttling a short burst is what a quota is for.
      - alert: ThalwegQuotaThrottles
        expr: max by (quota, direction) (rate(thalweg_quota_throttled_seconds_total[5m])) > 0.25
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The quota {{ $labels.quota }} keeps throttling {{ $labels.direction }}s"
          description: "`thalweg quota describe {{ $labels.quota }}` shows the usage. Reduce the traffic, or raise the limit."
          runbook_url: docs/operations.md#thalwegquotathrottles
      - alert: ThalwegQuotaNearlyFull
        expr: >-
          max by (quota) (thalweg_quota_used{resource="stored_bytes"})
          / max by (quota) (thalweg_quota_limit{resource="stored_bytes"}) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The streams of the quota {{ $labels.quota }} use {{ $value | humanizePercentage }} of their storage"
          description: "At the limit, they reject writes. Shorten their retention, or raise the limit."
          runbook_url: docs/operations.md#thalwegquotanearlyfull
      # Only keys and roles that were used recently have this metric.
      - alert: ThalwegAccessKeyExpiring
        expr: min by (key) (thalweg_access_key_expiry_seconds) < 7 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The access key or role {{ $labels.key }} expires within a week, or has expired"
          description: "Move its clients to a new access key and delete it, or extend it."
          runbook_url: docs/operations.md#thalwegaccesskeyexpiring
      - alert: ThalwegIssuerUnreachable
        expr: min by (issuer) (thalweg_oidc_issuer_up) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Nodes cannot fetch the signing keys of {{ $labels.issuer }}"
          description: "Existing sessions continue, but new logins may fail. `thalweg status` shows the cause."
          runbook_url: docs/operations.md#thalwegissuerunreachable
      # A finished upload of a file does not count.
      - alert: ThalwegCameraStopped
        expr: max by (stream) (thalweg_video_stopped) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The camera of {{ $labels.stream }} has stopped sending video"
          description: "`thalweg video ls` shows when the last video arrived. Check the camera and the program that uploads it."
          runbook_url: docs/operations.md#thalwegcamerastopped
