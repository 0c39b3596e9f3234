--- # NOTES.txt
5 Thalweg node(s) are starting as streams-thalweg in the namespace default. To wait until they are ready, run:

  kubectl -n default rollout status statefulset/streams-thalweg

Clients in this Kubernetes cluster connect to https://streams-thalweg.default.svc:4567
and must trust ca.crt from the secret streams-tls.
Kafka clients in this Kubernetes cluster must use another port: bootstrap.servers=streams-thalweg-0.streams-thalweg-nodes.default.svc:9092,streams-thalweg-1.streams-thalweg-nodes.default.svc:9092,streams-thalweg-2.streams-thalweg-nodes.default.svc:9092
Kafka clients outside Kubernetes use bootstrap.servers=streams-thalweg-0.streams.example:4567 (you can add the other pods in the same format).
The secret streams-key contains an admin access key. Create a separate access key for each application:
`kubectl -n default exec streams-thalweg-0 -- thalweg admin access-key create --allow read,write --streams orders`
Keep a copy of the secret streams-encryption: encrypted records and their backups cannot be read without it.
`kubectl -n default exec streams-thalweg-0 -- thalweg admin encryption status` shows which streams are encrypted.
Warning: apply.allowLoss lets this and later upgrades delete data. To confirm a single plan, use apply.confirmPlan instead.
To see what the definitions changed, run `kubectl -n default logs job/streams-thalweg-apply`.
After a rollback, the log of job/streams-thalweg-apply-rollback lists the drift: changes that were skipped because they delete data.

Create a stream, write a record, and read it:

  kubectl -n default exec streams-thalweg-0 -- thalweg stream create orders --shards 4
  kubectl -n default exec streams-thalweg-0 -- thalweg put orders hello --key k
  kubectl -n default exec streams-thalweg-0 -- thalweg tail orders --from oldest --no-follow

To see records, hot shards and reader lag in the console, forward the port and open https://localhost:4567/console/:

  kubectl -n default port-forward streams-thalweg-0 4567

To get a login link, run:

  kubectl -n default exec streams-thalweg-0 -- thalweg console --print --url https://localhost:4567/console/
--- # admission-policy.yaml
# `kubectl scale` and autoscalers use the subresource `scale`. `helm upgrade` does not: it drains nodes, then changes
# the StatefulSet itself.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: streams-thalweg.default
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: "default"}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        resources: [statefulsets/scale]
        resourceNames: [streams-thalweg]
        operations: [UPDATE]
  validations:
    # Kubernetes leaves `replicas` out when it is 0.
    - expression: object.spec.?replicas.orValue(0) >= oldObject.spec.?replicas.orValue(0)
      reason: Forbidden
      message: >-
        this would stop nodes before they hand over their replicas. To drain them first, run
        `helm upgrade streams CHART --namespace default --reuse-values --set replicas=N`
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: streams-thalweg.default
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
spec:
  policyName: streams-thalweg.default
  validationActions: [Deny]
--- # alerts.yaml
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: streams-thalweg
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
    release: prometheus
spec:
  groups:
    - name: streams-thalweg
      rules:
        - alert: ThalwegNodesMissing
          annotations:
            description: Find out why the other nodes are down, and restart them with their
              existing disks.
            runbook_url: https://handbook.example/thalweg#thalwegnodesmissing
            summary: Only {{ $value }} Thalweg nodes are responding
          expr: (count(thalweg_ready{namespace="default",job="streams-thalweg-nodes"}) or
            vector(0)) < 5
          for: 5m
          labels:
            severity: warning
        - alert: ThalwegNodeNotReady
          annotations:
            description: Read the reason at /readyz on the node's admin port.
            runbook_url: https://handbook.example/thalweg#thalwegnodenotready
            summary: '{{ $labels.pod }} cannot serve clients'
          expr: thalweg_ready{namespace="default",job="streams-thalweg-nodes"} == 0
          for: 10m
          labels:
            severity: warning
        - alert: ThalwegNodeHasProblem
          annotations:
            description: '`thalweg status` shows the cause and the remedy.'
            runbook_url: https://handbook.example/thalweg#thalwegnodehasproblem
            summary: '{{ $labels.pod }} reports a problem with the topic {{ $labels.topic
              }}'
          expr: thalweg_problems{namespace="default",job="streams-thalweg-nodes",severity="error",topic!~"encryption_.*|sealing_key_file|issuers|full_streams|compaction|agreement"}
            > 0
          for: 5m
          labels:
            severity: warning
        - alert: ThalwegShardsWithoutLeader
          annotations:
            description: Bring the nodes that hold the other replicas back online.
            runbook_url: https://handbook.example/thalweg#thalwegshardswithoutleader
            summary: '{{ $value }} shards have no leader that {{ $labels.pod }} can reach'
          expr: thalweg_shards_without_leader{namespace="default",job="streams-thalweg-nodes"}
            > 0
          for: 2m
          labels:
            severity: critical
        - alert: ThalwegControllerWithoutLeader
          annotations:
            description: Bring the controller's voting nodes back online.
            runbook_url: https://handbook.example/thalweg#thalwegcontrollerwithoutleader
            summary: The cluster's controller has no leader
          expr: sum(thalweg_controller_leader{namespace="default",job="streams-thalweg-nodes"})
            == 0
          for: 5m
          labels:
            severity: critical
        - alert: ThalwegShardsUnderReplicated
          annotations:
            description: Restart or replace the missing nodes. Do not stop another node until
              all shards are fully replicated.
            runbook_url: https://handbook.example/thalweg#thalwegshardsunderreplicated
            summary: '{{ $value }} shards are under-replicated'
          expr: max(thalweg_shards_under_replicated{namespace="default",job="streams-thalweg-nodes"})
            > 0
          for: 15m
          labels:
            severity: warning
        - alert: ThalwegDiskFullSoon
          annotations:
            description: Grow the disk, add nodes, or shorten the retention of large streams.
            runbook_url: https://handbook.example/thalweg#thalwegdiskfullsoon
            summary: The disk of {{ $labels.pod }} will be full in {{ $value | humanizeDuration
              }}
          expr: thalweg_disk_full_in_seconds{namespace="default",job="streams-thalweg-nodes"}
            < 86400 and thalweg_disk_takes_writes{namespace="default",job="streams-thalweg-nodes"}
            == 1
          for: 30m
          labels:
            severity: warning
        - alert: ThalwegNodeNearCapacity
          annotations:
            description: '`thalweg status` shows the forecast and the remedy.'
            runbook_url: https://handbook.example/thalweg#thalwegnodenearcapacity
            summary: '{{ $labels.pod }} is running out of capacity ({{ $labels.topic }})'
          expr: thalweg_problems{namespace="default",job="streams-thalweg-nodes",severity="warning",topic=~"disk_space|disk_forecast|replicas"}
            > 0
          for: 30m
          labels:
            severity: warning
        - alert: ThalwegLogTakesNoWrites
          annotations:
            description: Grow the disk, or trim or delete large streams.
            runbook_url: https://handbook.example/thalweg#thalweglogtakesnowrites
            summary: The disk of {{ $labels.pod }} is full or has failed
          expr: thalweg_disk_takes_writes{namespace="default",job="streams-thalweg-nodes"}
            == 0
          for: 1m
          labels:
            severity: critical
        - alert: ThalwegStoreTakesNoWrites
          annotations:
            description: Read the reason in the node's log, and grow the disk if it is full.
            runbook_url: https://handbook.example/thalweg#thalwegstoretakesnowrites
            summary: The record store of {{ $labels.pod }} is not accepting writes
          expr: thalweg_store_takes_writes{namespace="default",job="streams-thalweg-nodes"}
            == 0
          for: 5m
          labels:
            severity: warning
        - alert: ThalwegStoreDamaged
          annotations:
            description: Check that the other nodes are healthy, then replace the disk or
              set rebuild_damaged_store.
            runbook_url: https://handbook.example/thalweg#thalwegstoredamaged
            summary: The record store of {{ $labels.pod }} has damaged files
          expr: thalweg_store_damaged{namespace="default",job="streams-thalweg-nodes"} ==
            1
          labels:
            severity: critical
        - alert: ThalwegDiskReturnsWrongBytes
          annotations:
            description: The entries are repaired from other replicas. Replace the disk before
              it corrupts more data.
            runbook_url: https://handbook.example/thalweg#thalwegdiskreturnswrongbytes
            summary: '{{ $labels.pod }} has found damaged entries'
          expr: increase(thalweg_corrupt_entries_total{namespace="default",job="streams-thalweg-nodes"}[1h])
            > 0
          labels:
            severity: warning
        - alert: ThalwegDamageNotRepaired
          annotations:
            description: Bring the nodes that hold the other replicas back online. Do not
              delete their disks.
            runbook_url: https://handbook.example/thalweg#thalwegdamagenotrepaired
            summary: '{{ $labels.pod }} cannot obtain an intact copy of a damaged entry'
          expr: thalweg_groups_damaged{namespace="default",job="streams-thalweg-nodes"} >
            0
          for: 10m
          labels:
            severity: critical
        - alert: ThalwegReplicasDisagree
          annotations:
            description: Do not replace a disk yet. `thalweg status` shows the replicas and
              the remedy.
            runbook_url: https://handbook.example/thalweg#thalwegreplicasdisagree
            summary: Replicas of a shard or of the catalog have different states
          expr: max(thalweg_agreement_disputed_shards{namespace="default",job="streams-thalweg-nodes"})
            > 0 or max(thalweg_agreement_catalog_disputed{namespace="default",job="streams-thalweg-nodes"})
            > 0
          for: 1m
          labels:
            severity: critical
        - alert: ThalwegRecordsHidden
          annotations:
            description: Finish the upgrade, or remove the cause that `thalweg status` shows.
              Do not drain or replace nodes.
            runbook_url: https://handbook.example/thalweg#thalwegrecordshidden
            summary: Shards are waiting for a repair, and readers may miss records until then
          expr: max(thalweg_agreement_hiding_replicas{namespace="default",job="streams-thalweg-nodes"})
            > 0 or max(thalweg_agreement_failing_repairs{namespace="default",job="streams-thalweg-nodes"})
            > 0
          for: 5m
          labels:
            severity: critical
        - alert: ThalwegGapNotAcknowledged
          annotations:
            description: Move back the readers that `thalweg status` names, take a new backup,
              and acknowledge the gap.
            runbook_url: https://handbook.example/thalweg#thalweggapnotacknowledged
            summary: A repair has restored records that readers and backups may have missed
          expr: max(thalweg_agreement_unacknowledged_gaps{namespace="default",job="streams-thalweg-nodes"})
            > 0
          for: 1m
          labels:
            severity: warning
        - alert: ThalwegRequestsFail
          annotations:
            description: Look for other alerts first, then for `request failed` in the node's
              log.
            runbook_url: https://handbook.example/thalweg#thalwegrequestsfail
            summary: '{{ $value | humanizePercentage }} of the requests to {{ $labels.pod
              }} are failing'
          expr: sum by (pod) (rate(thalweg_kinesis_errors_total{namespace="default",job="streams-thalweg-nodes",reason=~"InternalFailure.*|ServiceUnavailable.*"}[5m]))
            / sum by (pod) (rate(thalweg_kinesis_requests_total{namespace="default",job="streams-thalweg-nodes"}[5m]))
            > 0.02 or sum by (pod) (rate(thalweg_errors_total{namespace="default",job="streams-thalweg-nodes",reason=~"UNAVAILABLE|TIMEOUT|OUTCOME_UNKNOWN|DISK_FULL|CORRUPT_DATA|INTERNAL"}[5m]))
            / (sum by (pod) (rate(thalweg_appends_total{namespace="default",job="streams-thalweg-nodes"}[5m]))
            + sum by (pod) (rate(thalweg_read_pages_total{namespace="default",job="streams-thalweg-nodes"}[5m])))
            > 0.02
          for: 10m
          labels:
            severity: warning
        - alert: ThalwegKafkaClientsFail
          annotations:
            description: Look for other alerts first, then for `a Kafka request failed` in
              the nodes' logs.
            runbook_url: https://handbook.example/thalweg#thalwegkafkaclientsfail
            summary: Kafka {{ $labels.request }} requests keep failing with {{ $labels.reason
              }}
          expr: sum by (request, reason) (increase(thalweg_kafka_errors_total{namespace="default",job="streams-thalweg-nodes",reason!~"REBALANCE_IN_PROGRESS|MEMBER_ID_REQUIRED|NOT_COORDINATOR|UNKNOWN_MEMBER_ID|OUT_OF_ORDER_SEQUENCE_NUMBER|UNSUPPORTED_VERSION"}[5m]))
            > 5
          for: 10m
          labels:
            severity: warning
        - alert: ThalwegConsumerLosesRecords
          annotations:
            description: Increase the stream's retention, then make the consumer faster.
            runbook_url: https://handbook.example/thalweg#thalwegconsumerlosesrecords
            summary: Records in {{ $labels.stream }} that {{ $labels.consumer }} has not read
              will expire within an hour
          expr: min by (stream, consumer) (thalweg_kinesis_consumer_expires_in_milliseconds{namespace="default",job="streams-thalweg-nodes"})
            < 3600000
          for: 1m
          labels:
            severity: critical
        - alert: ThalwegGroupLosesRecords
          annotations:
            description: Increase the stream's retention, then start more workers or make
              them faster.
            runbook_url: https://handbook.example/thalweg#thalweggrouplosesrecords
            summary: Records in {{ $labels.stream }} that the consumer group {{ $labels.group
              }} has not processed will expire within an hour
          expr: min by (stream, group) (thalweg_consumer_group_loses_records_in_seconds{namespace="default",job="streams-thalweg-nodes"})
            < 3600
          for: 1m
          labels:
            severity: critical
        - alert: ThalwegGroupBehind
          annotations:
            description: Look at `thalweg group describe`, and start more workers or make
              them faster.
            runbook_url: https://handbook.example/thalweg#thalweggroupbehind
            summary: The consumer group {{ $labels.group }} of {{ $labels.stream }} is {{
              $value | humanizeDuration }} behind
          expr: max by (stream, group) (thalweg_consumer_group_lag_seconds{namespace="default",job="streams-thalweg-nodes",group!~"(deliver|trigger|queue):.*"})
            > 600 unless on (stream, group) label_replace( thalweg_reader_state{namespace="default",job="streams-thalweg-nodes",kind="group",state=~"active|paused"}
            unless ignoring (state) thalweg_reader_state{namespace="default",job="streams-thalweg-nodes",kind="group",state="late"},
            "group", "$1", "reader", "(.*)")
          for: 15m
          labels:
            severity: warning
        - alert: ThalwegGroupWithoutWorkers
          annotations:
            description: Start its workers, or delete the group if it is not needed.
            runbook_url: https://handbook.example/thalweg#thalweggroupwithoutworkers
            summary: The consumer group {{ $labels.group }} of {{ $labels.stream }} has a
              backlog but no workers
          expr: min by (stream, group) (thalweg_consumer_group_members{namespace="default",job="streams-thalweg-nodes",group!~"(deliver|trigger|queue):.*"})
            == 0 and max by (stream, group) (thalweg_consumer_group_lag_seconds{namespace="default",job="streams-thalweg-nodes"})
            > 0 unless on (stream, group) label_replace( time() - max_over_time(thalweg_reader_last_success_timestamp_seconds{namespace="default",job="streams-thalweg-nodes",kind="group"}[2m])
            < 120, "group", "$1", "reader", "(.*)")
          for: 5m
          labels:
            severity: warning
        - alert: ThalwegRecordsExpired
          annotations:
            description: Increase the stream's retention, and run `thalweg status` to see
              why the reader is behind.
            runbook_url: https://handbook.example/thalweg#thalwegrecordsexpired
            summary: Records in {{ $labels.stream }} expired before the {{ $labels.kind }}
              {{ $labels.reader }} processed them
          expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{namespace="default",job="streams-thalweg-nodes",state="lost-records"}[2m]))
            == 1
          labels:
            severity: critical
        - alert: ThalwegJobFails
          annotations:
            description: '`thalweg status` shows the cause. No records are lost until they
              expire from the stream.'
            runbook_url: https://handbook.example/thalweg#thalwegjobfails
            summary: The {{ $labels.kind }} {{ $labels.reader }} keeps failing
          expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{namespace="default",job="streams-thalweg-nodes",kind!="delivery",state="failing"}[2m]))
            == 1
          for: 10m
          labels:
            severity: warning
        - alert: ThalwegJobBehind
          annotations:
            description: Make its receiver faster, or start more workers.
            runbook_url: https://handbook.example/thalweg#thalwegjobbehind
            summary: The {{ $labels.kind }} {{ $labels.reader }} is more than ten minutes
              behind
          expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{namespace="default",job="streams-thalweg-nodes",kind=~"delivery|trigger|queue|kcl",state="late"}[2m]))
            == 1 and max by (kind, stream, reader) (max_over_time(thalweg_reader_lag_seconds{namespace="default",job="streams-thalweg-nodes"}[2m]))
            > 600
          for: 15m
          labels:
            severity: warning
        - alert: ThalwegJobPaused
          annotations:
            description: Resume or delete it. Records continue to expire from the stream while
              it is paused.
            runbook_url: https://handbook.example/thalweg#thalwegjobpaused
            summary: The {{ $labels.kind }} {{ $labels.reader }} has been paused for an hour
          expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{namespace="default",job="streams-thalweg-nodes",state="paused"}[2m]))
            == 1
          for: 1h
          labels:
            severity: warning
        - alert: ThalwegJobsHeld
          annotations:
            description: '`thalweg status` gives the reason. If this cluster should run the
              jobs, run `thalweg admin confirm-move`.'
            runbook_url: https://handbook.example/thalweg#thalwegjobsheld
            summary: The {{ $labels.kind }} {{ $labels.reader }} is held, because the cluster
              may be a copy
          expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{namespace="default",job="streams-thalweg-nodes",state="held"}[2m]))
            == 1
          for: 5m
          labels:
            severity: warning
        - alert: ThalwegOwnershipDisputed
          annotations:
            description: '`thalweg status` gives the reason and the remedy.'
            runbook_url: https://handbook.example/thalweg#thalwegownershipdisputed
            summary: Another cluster owns, or also claims, this cluster's jobs, backups or
              tiered records
          expr: max(thalweg_ownership_disputed{namespace="default",job="streams-thalweg-nodes"})
            == 1
          for: 3m
          labels:
            severity: critical
        - alert: ThalwegDeliveryRefusesRecords
          annotations:
            description: '`thalweg deliver describe {{ $labels.reader }}` shows the cause.'
            runbook_url: https://handbook.example/thalweg#thalwegdeliveryrefusesrecords
            summary: The delivery {{ $labels.reader }} is writing records to its error output
          expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{namespace="default",job="streams-thalweg-nodes",state="refusing"}[2m]))
            == 1
          for: 1m
          labels:
            severity: warning
        - alert: ThalwegDeliveryHasUnmappedFields
          annotations:
            description: '`thalweg deliver describe {{ $labels.reader }}` shows the details.'
            runbook_url: https://handbook.example/thalweg#thalwegdeliveryhasunmappedfields
            summary: Records of the delivery {{ $labels.reader }} have fields that fit no
              column
          expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{namespace="default",job="streams-thalweg-nodes",state="unmapped-fields"}[2m]))
            == 1
          for: 1m
          labels:
            severity: warning
        - alert: ThalwegTableNeedsMaintenance
          annotations:
            description: '`thalweg deliver describe {{ $labels.reader }}` shows the details.'
            runbook_url: https://handbook.example/thalweg#thalwegtableneedsmaintenance
            summary: The table of the delivery {{ $labels.reader }} needs maintenance
          expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{namespace="default",job="streams-thalweg-nodes",state="table-warning"}[2m]))
            == 1
          for: 5m
          labels:
            severity: warning
        - alert: ThalwegTriggerHasDeadLetters
          annotations:
            description: '`thalweg trigger describe {{ $labels.reader }}` shows its dead-letter
              stream.'
            runbook_url: https://handbook.example/thalweg#thalwegtriggerhasdeadletters
            summary: The trigger {{ $labels.reader }} has dead-lettered records
          expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{namespace="default",job="streams-thalweg-nodes",kind="trigger",state="dead-letters"}[2m]))
            == 1
          for: 5m
          labels:
            severity: warning
        - alert: ThalwegQueueWithoutWorkers
          annotations:
            description: Start its workers, or delete the queue if it is not needed.
            runbook_url: https://handbook.example/thalweg#thalwegqueuewithoutworkers
            summary: The queue {{ $labels.reader }} has a backlog but no workers
          expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{namespace="default",job="streams-thalweg-nodes",kind="queue",state="no-workers"}[2m]))
            == 1
          for: 10m
          labels:
            severity: warning
        - alert: ThalwegKclWithoutWorkers
          annotations:
            description: Start its workers, or delete its lease table if it is not needed.
            runbook_url: https://handbook.example/thalweg#thalwegkclwithoutworkers
            summary: The KCL application {{ $labels.reader }} has a backlog in {{ $labels.stream
              }} but no workers
          expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{namespace="default",job="streams-thalweg-nodes",kind="kcl",state="no-workers"}[2m]))
            == 1
          for: 5m
          labels:
            severity: warning
        - alert: ThalwegKclLosesRecords
          annotations:
            description: Increase the stream's retention, and run `thalweg status` to see
              why the application is behind.
            runbook_url: https://handbook.example/thalweg#thalwegkcllosesrecords
            summary: Records in {{ $labels.stream }} that the KCL application {{ $labels.reader
              }} has not processed will expire within two hours
          expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{namespace="default",job="streams-thalweg-nodes",kind="kcl",state="expiring"}[2m]))
            == 1
          for: 3m
          labels:
            severity: critical
        - alert: ThalwegScheduleBehind
          annotations:
            description: Start `thalweg sql worker`, or add workers if one is already running.
            runbook_url: https://handbook.example/thalweg#thalwegschedulebehind
            summary: The schedule {{ $labels.reader }} is behind
          expr: max by (kind, stream, reader) (max_over_time(thalweg_reader_state{namespace="default",job="streams-thalweg-nodes",kind="schedule",state=~"late|no-workers"}[2m]))
            == 1
          for: 10m
          labels:
            severity: warning
        - alert: ThalwegDeliveryFails
          annotations:
            description: '`thalweg deliver describe {{ $labels.delivery }}` shows the cause.
              No records are lost until they expire from the stream.'
            runbook_url: https://handbook.example/thalweg#thalwegdeliveryfails
            summary: The delivery {{ $labels.delivery }} cannot write to its destination
          expr: sum by (delivery) (increase(thalweg_delivery_failures_total{namespace="default",job="streams-thalweg-nodes"}[10m]))
            > 0
          for: 10m
          labels:
            severity: warning
        - alert: ThalwegQueueHasDeadLetters
          annotations:
            description: '`thalweg queue dead-letters {{ $labels.queue }}` shows why they
              failed. They expire with the stream''s retention.'
            runbook_url: https://handbook.example/thalweg#thalwegqueuehasdeadletters
            summary: The queue {{ $labels.queue }} has {{ $value }} dead letters
          expr: sum by (queue) (thalweg_queue_dead_letters{namespace="default",job="streams-thalweg-nodes"})
            > 0
          for: 5m
          labels:
            severity: warning
        - alert: ThalwegQueueFull
          annotations:
            description: Too many records are in flight or dead-lettered. Fix the workers,
              then restore or drop the dead letters.
            runbook_url: https://handbook.example/thalweg#thalwegqueuefull
            summary: The queue {{ $labels.queue }} has stopped delivering new records from
              {{ $value }} shards
          expr: sum by (queue) (thalweg_queue_full_shards{namespace="default",job="streams-thalweg-nodes"})
            > 0
          for: 5m
          labels:
            severity: warning
        - alert: ThalwegStreamFull
          annotations:
            description: Raise its `--max-size`, or trim it.
            runbook_url: https://handbook.example/thalweg#thalwegstreamfull
            summary: The stream {{ $labels.stream }} has reached its size limit and is rejecting
              writes
          expr: max by (stream) (thalweg_stream_full{namespace="default",job="streams-thalweg-nodes"})
            == 1
          for: 1m
          labels:
            severity: critical
        - alert: ThalwegTieringBehind
          annotations:
            description: Records remain on the local disks, which may fill up. `thalweg tiering
              describe` shows the cause.
            runbook_url: https://handbook.example/thalweg#thalwegtieringbehind
            summary: Tiering of {{ $labels.stream }} is {{ $value | humanizeDuration }} behind
          expr: max by (stream) (thalweg_tiering_behind_seconds{namespace="default",job="streams-thalweg-nodes"})
            > 300
          for: 10m
          labels:
            severity: warning
        - alert: ThalwegTieredObjectDamaged
          annotations:
            description: Readers cannot read past the object. `thalweg tiering describe` shows
              which object it is.
            runbook_url: https://handbook.example/thalweg#thalwegtieredobjectdamaged
            summary: An object with tiered records is missing or damaged
          expr: max(thalweg_tiering_damaged{namespace="default",job="streams-thalweg-nodes"})
            == 1
          for: 1m
          labels:
            severity: critical
        - alert: ThalwegTieringDeletesNothing
          annotations:
            description: The bucket keeps growing. `thalweg tiering describe` shows the cause.
            runbook_url: https://handbook.example/thalweg#thalwegtieringdeletesnothing
            summary: Expired tiered objects are not being deleted
          expr: max(thalweg_tiering_deletions_stopped{namespace="default",job="streams-thalweg-nodes"})
            == 1
          for: 1h
          labels:
            severity: warning
        - alert: ThalwegCompactionFails
          annotations:
            description: The topics grow with every write. `thalweg status` shows the cause.
            runbook_url: https://handbook.example/thalweg#thalwegcompactionfails
            summary: Compaction of topics is failing on {{ $labels.pod }}
          expr: thalweg_compaction_failing_shards{namespace="default",job="streams-thalweg-nodes"}
            > 0
          for: 15m
          labels:
            severity: warning
        - alert: ThalwegCompactionBehind
          annotations:
            description: Compacted topics grow faster than the node compacts them.
            runbook_url: https://handbook.example/thalweg#thalwegcompactionbehind
            summary: Compaction on {{ $labels.pod }} is {{ $value | humanizeDuration }} overdue
          expr: thalweg_compaction_overdue_seconds{namespace="default",job="streams-thalweg-nodes"}
            > 21600
          for: 15m
          labels:
            severity: warning
        - alert: ThalwegMemoryTakenByState
          annotations:
            description: Drop dead letters and unused tables, reuse producers, or add memory.
            runbook_url: https://handbook.example/thalweg#thalwegmemorytakenbystate
            summary: The replicated state uses more than a quarter of the memory of {{ $labels.pod
              }}
          expr: thalweg_memory_replicated_bytes{namespace="default",job="streams-thalweg-nodes"}
            > thalweg_memory_limit_bytes{namespace="default",job="streams-thalweg-nodes"}
            / 4
          for: 15m
          labels:
            severity: warning
        - alert: ThalwegConnectionsRefused
          annotations:
            description: Raise the open file limit, or make clients reuse their connections.
            runbook_url: https://handbook.example/thalweg#thalwegconnectionsrefused
            summary: '{{ $labels.pod }} is rejecting new connections'
          expr: increase(thalweg_connections_refused_total{namespace="default",job="streams-thalweg-nodes"}[5m])
            > 0
          for: 5m
          labels:
            severity: warning
        - alert: ThalwegBackupsLate
          annotations:
            description: '`thalweg backup schedule describe` shows the error.'
            runbook_url: https://handbook.example/thalweg#thalwegbackupslate
            summary: The last scheduled backup began {{ $value | humanizeDuration }} ago
          expr: max(thalweg_backup_age_seconds{namespace="default",job="streams-thalweg-nodes"})
            > 2 * max(thalweg_backup_interval_seconds{namespace="default",job="streams-thalweg-nodes"})
            + 120
          for: 2m
          labels:
            severity: warning
        - alert: ThalwegStandbyBehind
          annotations:
            description: A failover now would lose the records written in that time. `thalweg
              standby status` shows the cause.
            runbook_url: https://handbook.example/thalweg#thalwegstandbybehind
            summary: The standby is {{ $value | humanizeDuration }} behind its source
          expr: max(thalweg_standby_behind_seconds{namespace="default",job="streams-thalweg-nodes"})
            > 120
          for: 3m
          labels:
            severity: critical
        - alert: ThalwegVideoUploadsFail
          annotations:
            description: The node's log shows the stream and the cause.
            runbook_url: https://handbook.example/thalweg#thalwegvideouploadsfail
            summary: Video uploads to {{ $labels.pod }} are failing with {{ $labels.id }}
          expr: increase(thalweg_video_upload_errors_total{namespace="default",job="streams-thalweg-nodes"}[5m])
            > 2
          for: 10m
          labels:
            severity: warning
        - alert: ThalwegPeersRefused
          annotations:
            description: The node's log shows which address points to the wrong node. Correct
              that address.
            runbook_url: https://handbook.example/thalweg#thalwegpeersrefused
            summary: '{{ $labels.pod }} is rejecting peer connections because the peer is
              not the expected node'
          expr: increase(thalweg_peer_refusals_total{namespace="default",job="streams-thalweg-nodes"}[5m])
            > 5
          for: 5m
          labels:
            severity: warning
        - alert: ThalwegClocksDiffer
          annotations:
            description: Synchronise the machine's clock, for example with chrony.
            runbook_url: https://handbook.example/thalweg#thalwegclocksdiffer
            summary: The clock of {{ $labels.pod }} differs from the other nodes by {{ $value
              | humanizeDuration }}
          expr: abs(thalweg_clock_offset_seconds{namespace="default",job="streams-thalweg-nodes"})
            > 30
          for: 10m
          labels:
            severity: warning
        - alert: ThalwegCertificateExpires
          annotations:
            description: Renew the certificate. Clients and other nodes reject it once it
              has expired.
            runbook_url: https://handbook.example/thalweg#thalwegcertificateexpires
            summary: The certificate `{{ $labels.file }}` of {{ $labels.pod }} expires in
              {{ $value | humanizeDuration }}
          expr: thalweg_certificate_expiry_timestamp_seconds{namespace="default",job="streams-thalweg-nodes"}
            - time() < 14 * 86400
          labels:
            severity: warning
        - alert: ThalwegSealingKeyLost
          annotations:
            description: Restore the sealing key to sealing_key_file, or replace the node
              while the other nodes are running.
            runbook_url: https://handbook.example/thalweg#thalwegsealingkeylost
            summary: '{{ $labels.pod }} has lost its sealing key and will not be able to restart'
          expr: thalweg_sealing_key_lost{namespace="default",job="streams-thalweg-nodes"}
            == 1
          for: 1m
          labels:
            severity: critical
        - alert: ThalwegEncryptionKeyUnavailable
          annotations:
            description: Reads and writes that need the key fail. `thalweg status` names the
              key.
            runbook_url: https://handbook.example/thalweg#thalwegencryptionkeyunavailable
            summary: '{{ $labels.pod }} lacks an encryption key that a stream needs'
          expr: thalweg_encryption_problems{namespace="default",job="streams-thalweg-nodes",reason=~"key_missing|kms_refused"}
            > 0
          labels:
            severity: critical
        - alert: ThalwegDecryptionFails
          annotations:
            description: Stored data has been altered, and readers stop at it. `thalweg status`
              names its key.
            runbook_url: https://handbook.example/thalweg#thalwegdecryptionfails
            summary: '{{ $labels.pod }} has read an encrypted batch that fails authentication'
          expr: thalweg_encryption_problems{namespace="default",job="streams-thalweg-nodes",reason="authentication_failed"}
            > 0
          labels:
            severity: critical
        - alert: ThalwegKmsUnreachable
          annotations:
            description: The node can use only the data keys that it has cached. Do not restart
              it.
            runbook_url: https://handbook.example/thalweg#thalwegkmsunreachable
            summary: '{{ $labels.pod }} cannot reach AWS KMS'
          expr: thalweg_encryption_problems{namespace="default",job="streams-thalweg-nodes",reason="kms_unreachable"}
            > 0
          for: 2m
          labels:
            severity: critical
        - alert: ThalwegEncryptionKeyFileInvalid
          annotations:
            description: Its key file is invalid, or has lost keys that streams need. `thalweg
              status` shows what to do.
            runbook_url: https://handbook.example/thalweg#thalwegencryptionkeyfileinvalid
            summary: '{{ $labels.pod }} has encryption keys only in memory and must not be
              restarted'
          expr: thalweg_encryption_problems{namespace="default",job="streams-thalweg-nodes",reason="key_file"}
            > 0
          for: 1m
          labels:
            severity: critical
        - alert: ThalwegQuotaThrottles
          annotations:
            description: '`thalweg quota describe {{ $labels.quota }}` shows the usage. Reduce
              the traffic, or raise the limit.'
            runbook_url: https://handbook.example/thalweg#thalwegquotathrottles
            summary: The quota {{ $labels.quota }} keeps throttling {{ $labels.direction }}s
          expr: max by (quota, direction) (rate(thalweg_quota_throttled_seconds_total{namespace="default",job="streams-thalweg-nodes"}[5m]))
            > 0.25
          for: 15m
          labels:
            severity: warning
        - alert: ThalwegQuotaNearlyFull
          annotations:
            description: At the limit, they reject writes. Shorten their retention, or raise
              the limit.
            runbook_url: https://handbook.example/thalweg#thalwegquotanearlyfull
            summary: The streams of the quota {{ $labels.quota }} use {{ $value | humanizePercentage
              }} of their storage
          expr: max by (quota) (thalweg_quota_used{namespace="default",job="streams-thalweg-nodes",resource="stored_bytes"})
            / max by (quota) (thalweg_quota_limit{namespace="default",job="streams-thalweg-nodes",resource="stored_bytes"})
            > 0.9
          for: 5m
          labels:
            severity: warning
        - alert: ThalwegAccessKeyExpiring
          annotations:
            description: Move its clients to a new access key and delete it, or extend it.
            runbook_url: https://handbook.example/thalweg#thalwegaccesskeyexpiring
            summary: The access key or role {{ $labels.key }} expires within a week, or has
              expired
          expr: min by (key) (thalweg_access_key_expiry_seconds{namespace="default",job="streams-thalweg-nodes"})
            < 7 * 86400
          for: 5m
          labels:
            severity: warning
        - alert: ThalwegIssuerUnreachable
          annotations:
            description: Existing sessions continue, but new logins may fail. `thalweg status`
              shows the cause.
            runbook_url: https://handbook.example/thalweg#thalwegissuerunreachable
            summary: Nodes cannot fetch the signing keys of {{ $labels.issuer }}
          expr: min by (issuer) (thalweg_oidc_issuer_up{namespace="default",job="streams-thalweg-nodes"})
            == 0
          for: 10m
          labels:
            severity: warning
        - alert: ThalwegCameraStopped
          annotations:
            description: '`thalweg video ls` shows when the last video arrived. Check the
              camera and the program that uploads it.'
            runbook_url: https://handbook.example/thalweg#thalwegcamerastopped
            summary: The camera of {{ $labels.stream }} has stopped sending video
          expr: max by (stream) (thalweg_video_stopped{namespace="default",job="streams-thalweg-nodes"})
            == 1
          for: 5m
          labels:
            severity: warning
--- # backup.yaml
apiVersion: batch/v1
kind: CronJob
metadata:
  name: streams-thalweg-backup
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata:
          labels:
            app.kubernetes.io/component: backup
            app.kubernetes.io/part-of: streams-thalweg
            owner: data
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          automountServiceAccountToken: false
          serviceAccountName: streams
          imagePullSecrets:
            - name: registry
          nodeSelector:
            disk: ssd
          tolerations:
            - effect: NoSchedule
              key: dedicated
              operator: Equal
              value: streams
          securityContext:
            runAsNonRoot: true
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: thalweg
              image: registry.example/streams/thalweg@sha256:(made at the installation)
              imagePullPolicy: Always
              command: [thalweg]
              args:
                - backup
                - create
                - /backups/nightly
              env:
                - {name: THALWEG_ENDPOINT, value: "streams-thalweg.default.svc:4567"}
                - {name: THALWEG_INNER_DOMAIN, value: streams-thalweg-nodes.default.svc}
                - {name: THALWEG_CREDENTIALS, value: /etc/thalweg-access-key/credentials}
                - {name: THALWEG_TLS_AUTHORITY, value: /etc/thalweg-tls/ca.crt}
                - {name: THALWEG_TLS_CERTIFICATE, value: /etc/thalweg-tls/tls.crt}
                - {name: THALWEG_TLS_KEY, value: /etc/thalweg-tls/tls.key}
              envFrom:
                - secretRef:
                    name: storage
              # The reason of a failure is shown with the pod.
              terminationMessagePolicy: FallbackToLogsOnError
              resources:
                requests: {cpu: 50m, memory: 64Mi}
                limits: {memory: 512Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: access-key, mountPath: /etc/thalweg-access-key, readOnly: true}
                - {name: tls, mountPath: /etc/thalweg-tls, readOnly: true}
                - mountPath: /backups
                  name: backups
          volumes:
            - name: access-key
              secret: {secretName: streams-key}
            - name: tls
              secret: {secretName: streams-tls}
            - name: backups
              persistentVolumeClaim:
                claimName: backups
--- # check.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: streams-thalweg-check
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-1"
    # After a failure the job stays, with the reason in its log.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/component: check
        app.kubernetes.io/part-of: streams-thalweg
        owner: data
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      imagePullSecrets:
        - name: registry
      nodeSelector:
        disk: ssd
      tolerations:
        - effect: NoSchedule
          key: dedicated
          operator: Equal
          value: streams
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: thalweg
          image: registry.example/streams/thalweg@sha256:(made at the installation)
          imagePullPolicy: Always
          command: [thalweg]
          args:
            - server
            - --check
          env:
            - name: THALWEG_NODE_ID
              value: auto
            - name: THALWEG_DATA_DIR
              value: /data
            - name: THALWEG_ACCOUNT
              value: "123456789012"
            - name: THALWEG_ACCOUNT_LIMITS
              value: kinesis
            - name: THALWEG_CACHE_BYTES
              value: "100000000"
            - name: THALWEG_HOT_TAIL_BYTES
              value: 128MiB
            - name: THALWEG_NODE_DEAD_AFTER
              value: 10min
            - name: THALWEG_ON_DEMAND_MERGE_AFTER
              value: 1h 30min
            - name: THALWEG_ON_DEMAND_RESHARDS_PER_MINUTE
              value: "5"
            - name: THALWEG_ON_DEMAND_SPLIT_AFTER
              value: 1min
            - name: THALWEG_REBUILD_DAMAGED_STORE
              value: "true"
            - name: THALWEG_REGION
              value: eu-central-1
            - name: THALWEG_REGIONS
              value: separate
            - name: THALWEG_RESERVE_BYTES
              value: 512MiB
            - name: THALWEG_RETENTION_INTERVAL
              value: 30s
            - name: THALWEG_SEGMENT_BYTES
              value: 64MiB
          # The reason of a failure is shown with the pod.
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
      volumes:
        - {name: data, emptyDir: {}}
--- # config.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: streams-thalweg
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
data:
  thalweg.toml: |
    account = "123456789012"
    account_limits = "kinesis"
    auth = "required"
    cache_bytes = 100000000
    hot_tail_bytes = "128MiB"
    node_dead_after = "10min"
    on_demand_merge_after = "1h 30min"
    on_demand_reshards_per_minute = 5
    on_demand_split_after = "1min"
    rebuild_damaged_store = true
    region = "eu-central-1"
    regions = "separate"
    reserve_bytes = "512MiB"
    retention_interval = "30s"
    segment_bytes = "64MiB"
--- # converge.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: streams-thalweg-definitions
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
# The bytes as they are, because `--set-file` may bring any encoding.
binaryData:
  definitions-67eedc9f.yaml: (made at the installation)
---
apiVersion: batch/v1
kind: Job
metadata:
  name: streams-thalweg-apply
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-weight: "0"
    # The job stays until the next one replaces it, with the plan or the error in its log.
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  backoffLimit: 5
  podFailurePolicy:
    rules:
      - {action: FailJob, onExitCodes: {"containerName":"rollout","operator":"In","values":[4]}, onPodConditions: []}
      - {action: FailJob, onExitCodes: {"operator":"In","values":[2]}, onPodConditions: []}
  template:
    metadata:
      labels:
        app.kubernetes.io/component: apply
        app.kubernetes.io/part-of: streams-thalweg
        owner: data
      annotations:
        checksum/definitions: "(made at the installation)"
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - apply
        - /etc/thalweg-definitions/definitions-67eedc9f.yaml
        - --output
        - table
        - --timeout
        - 4min
        - --yes
        command:
        - thalweg
        env:
        - name: THALWEG_ENDPOINT
          value: streams-thalweg.default.svc:4567
        - name: THALWEG_INNER_DOMAIN
          value: streams-thalweg-nodes.default.svc
        - name: THALWEG_CREDENTIALS
          value: /etc/thalweg-access-key/credentials
        - name: THALWEG_TLS_AUTHORITY
          value: /etc/thalweg-tls/ca.crt
        - name: THALWEG_TLS_CERTIFICATE
          value: /etc/thalweg-tls/tls.crt
        - name: THALWEG_TLS_KEY
          value: /etc/thalweg-tls/tls.key
        - name: THALWEG_CONFIRM_HINT
          value: repeat the upgrade with apply.confirmPlan={}.1
        - name: SHOP
          valueFrom:
            secretKeyRef:
              key: secret
              name: shop
        envFrom:
        - secretRef:
            name: set-up
        image: registry.example/streams/thalweg@sha256:(made at the installation)
        imagePullPolicy: Always
        name: thalweg
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /etc/thalweg-access-key
          name: access-key
          readOnly: true
        - mountPath: /etc/thalweg-tls
          name: tls
          readOnly: true
        - mountPath: /etc/thalweg-definitions
          name: definitions
        - mountPath: /tmp
          name: tmp
      enableServiceLinks: false
      imagePullSecrets:
      - name: registry
      initContainers:
      - args:
        - stream
        - check
        - --wait
        - 2h
        - --hint
        - see `kubectl -n default rollout status statefulset/streams-thalweg`
        - streams-thalweg-0.streams-thalweg-nodes.default.svc
        command:
        - thalweg
        env:
        - name: THALWEG_ENDPOINT
          value: streams-thalweg.default.svc:4567
        - name: THALWEG_INNER_DOMAIN
          value: streams-thalweg-nodes.default.svc
        - name: THALWEG_CREDENTIALS
          value: /etc/thalweg-access-key/credentials
        - name: THALWEG_TLS_AUTHORITY
          value: /etc/thalweg-tls/ca.crt
        - name: THALWEG_TLS_CERTIFICATE
          value: /etc/thalweg-tls/tls.crt
        - name: THALWEG_TLS_KEY
          value: /etc/thalweg-tls/tls.key
        - name: THALWEG_ROLLOUT_REVISION
          value: (revision)
        image: registry.example/streams/thalweg@sha256:(made at the installation)
        imagePullPolicy: Always
        name: rollout
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /etc/thalweg-access-key
          name: access-key
          readOnly: true
        - mountPath: /etc/thalweg-tls
          name: tls
          readOnly: true
      nodeSelector:
        disk: ssd
      restartPolicy: Never
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      tolerations:
      - effect: NoSchedule
        key: dedicated
        operator: Equal
        value: streams
      volumes:
      - name: access-key
        secret:
          secretName: streams-key
      - name: tls
        secret:
          secretName: streams-tls
      - configMap:
          name: streams-thalweg-definitions
        name: definitions
      - emptyDir: {}
        name: tmp
---
apiVersion: batch/v1
kind: Job
metadata:
  name: streams-thalweg-schedule
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-weight: "1"
    # The job stays until the next one replaces it, with the plan or the error in its log.
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  backoffLimit: 5
  podFailurePolicy:
    rules:
      - {action: FailJob, onExitCodes: {"containerName":"rollout","operator":"In","values":[4]}, onPodConditions: []}
      - {action: FailJob, onExitCodes: {"operator":"In","values":[2,4]}, onPodConditions: []}
  template:
    metadata:
      labels:
        app.kubernetes.io/component: schedule
        app.kubernetes.io/part-of: streams-thalweg
        owner: data
      annotations:
        checksum/definitions: "(made at the installation)"
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - backup
        - schedule
        - put
        - s3://backups/site-b
        - --output
        - table
        - --timeout
        - 2min
        - --every
        - 10s
        - --keep
        - 7d
        - --connection
        - lake
        - --yes
        command:
        - thalweg
        env:
        - name: THALWEG_ENDPOINT
          value: streams-thalweg.default.svc:4567
        - name: THALWEG_INNER_DOMAIN
          value: streams-thalweg-nodes.default.svc
        - name: THALWEG_CREDENTIALS
          value: /etc/thalweg-access-key/credentials
        - name: THALWEG_TLS_AUTHORITY
          value: /etc/thalweg-tls/ca.crt
        - name: THALWEG_TLS_CERTIFICATE
          value: /etc/thalweg-tls/tls.crt
        - name: THALWEG_TLS_KEY
          value: /etc/thalweg-tls/tls.key
        - name: THALWEG_CONFIRM_HINT
          value: repeat the upgrade with apply.confirmPlan={}.1
        image: registry.example/streams/thalweg@sha256:(made at the installation)
        imagePullPolicy: Always
        name: thalweg
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /etc/thalweg-access-key
          name: access-key
          readOnly: true
        - mountPath: /etc/thalweg-tls
          name: tls
          readOnly: true
      enableServiceLinks: false
      imagePullSecrets:
      - name: registry
      initContainers:
      - args:
        - stream
        - check
        - --wait
        - 2h
        - --hint
        - see `kubectl -n default rollout status statefulset/streams-thalweg`
        - streams-thalweg-0.streams-thalweg-nodes.default.svc
        command:
        - thalweg
        env:
        - name: THALWEG_ENDPOINT
          value: streams-thalweg.default.svc:4567
        - name: THALWEG_INNER_DOMAIN
          value: streams-thalweg-nodes.default.svc
        - name: THALWEG_CREDENTIALS
          value: /etc/thalweg-access-key/credentials
        - name: THALWEG_TLS_AUTHORITY
          value: /etc/thalweg-tls/ca.crt
        - name: THALWEG_TLS_CERTIFICATE
          value: /etc/thalweg-tls/tls.crt
        - name: THALWEG_TLS_KEY
          value: /etc/thalweg-tls/tls.key
        - name: THALWEG_ROLLOUT_REVISION
          value: (revision)
        image: registry.example/streams/thalweg@sha256:(made at the installation)
        imagePullPolicy: Always
        name: rollout
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /etc/thalweg-access-key
          name: access-key
          readOnly: true
        - mountPath: /etc/thalweg-tls
          name: tls
          readOnly: true
      nodeSelector:
        disk: ssd
      restartPolicy: Never
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      tolerations:
      - effect: NoSchedule
        key: dedicated
        operator: Equal
        value: streams
      volumes:
      - name: access-key
        secret:
          secretName: streams-key
      - name: tls
        secret:
          secretName: streams-tls
---
apiVersion: batch/v1
kind: Job
metadata:
  name: streams-thalweg-apply-rollback
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
  annotations:
    helm.sh/hook: post-rollback
    helm.sh/hook-weight: "0"
    # The job stays until the next one replaces it, with the plan or the error in its log.
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  backoffLimit: 5
  podFailurePolicy:
    rules:
      - {action: FailJob, onExitCodes: {"containerName":"rollout","operator":"In","values":[4]}, onPodConditions: []}
      - {action: FailJob, onExitCodes: {"operator":"In","values":[2]}, onPodConditions: []}
  template:
    metadata:
      labels:
        app.kubernetes.io/component: apply-rollback
        app.kubernetes.io/part-of: streams-thalweg
        owner: data
      annotations:
        checksum/definitions: "(made at the installation)"
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - apply
        - /etc/thalweg-definitions/definitions-67eedc9f.yaml
        - --output
        - table
        - --timeout
        - 4min
        - --no-loss
        command:
        - thalweg
        env:
        - name: THALWEG_ENDPOINT
          value: streams-thalweg.default.svc:4567
        - name: THALWEG_INNER_DOMAIN
          value: streams-thalweg-nodes.default.svc
        - name: THALWEG_CREDENTIALS
          value: /etc/thalweg-access-key/credentials
        - name: THALWEG_TLS_AUTHORITY
          value: /etc/thalweg-tls/ca.crt
        - name: THALWEG_TLS_CERTIFICATE
          value: /etc/thalweg-tls/tls.crt
        - name: THALWEG_TLS_KEY
          value: /etc/thalweg-tls/tls.key
        - name: THALWEG_CONFIRM_HINT
          value: repeat the upgrade with apply.confirmPlan={}.1
        - name: SHOP
          valueFrom:
            secretKeyRef:
              key: secret
              name: shop
        envFrom:
        - secretRef:
            name: set-up
        image: registry.example/streams/thalweg@sha256:(made at the installation)
        imagePullPolicy: Always
        name: thalweg
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /etc/thalweg-access-key
          name: access-key
          readOnly: true
        - mountPath: /etc/thalweg-tls
          name: tls
          readOnly: true
        - mountPath: /etc/thalweg-definitions
          name: definitions
        - mountPath: /tmp
          name: tmp
      enableServiceLinks: false
      imagePullSecrets:
      - name: registry
      initContainers:
      - args:
        - stream
        - check
        - --wait
        - 2h
        - --hint
        - see `kubectl -n default rollout status statefulset/streams-thalweg`
        - streams-thalweg-0.streams-thalweg-nodes.default.svc
        command:
        - thalweg
        env:
        - name: THALWEG_ENDPOINT
          value: streams-thalweg.default.svc:4567
        - name: THALWEG_INNER_DOMAIN
          value: streams-thalweg-nodes.default.svc
        - name: THALWEG_CREDENTIALS
          value: /etc/thalweg-access-key/credentials
        - name: THALWEG_TLS_AUTHORITY
          value: /etc/thalweg-tls/ca.crt
        - name: THALWEG_TLS_CERTIFICATE
          value: /etc/thalweg-tls/tls.crt
        - name: THALWEG_TLS_KEY
          value: /etc/thalweg-tls/tls.key
        - name: THALWEG_ROLLOUT_REVISION
          value: (revision)
        image: registry.example/streams/thalweg@sha256:(made at the installation)
        imagePullPolicy: Always
        name: rollout
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /etc/thalweg-access-key
          name: access-key
          readOnly: true
        - mountPath: /etc/thalweg-tls
          name: tls
          readOnly: true
      nodeSelector:
        disk: ssd
      restartPolicy: Never
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      tolerations:
      - effect: NoSchedule
        key: dedicated
        operator: Equal
        value: streams
      volumes:
      - name: access-key
        secret:
          secretName: streams-key
      - name: tls
        secret:
          secretName: streams-tls
      - configMap:
          name: streams-thalweg-definitions
        name: definitions
      - emptyDir: {}
        name: tmp
---
apiVersion: batch/v1
kind: Job
metadata:
  name: streams-thalweg-schedule-rollback
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
  annotations:
    helm.sh/hook: post-rollback
    helm.sh/hook-weight: "1"
    # The job stays until the next one replaces it, with the plan or the error in its log.
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  backoffLimit: 5
  podFailurePolicy:
    rules:
      - {action: FailJob, onExitCodes: {"containerName":"rollout","operator":"In","values":[4]}, onPodConditions: []}
      - {action: FailJob, onExitCodes: {"operator":"In","values":[2,4]}, onPodConditions: []}
  template:
    metadata:
      labels:
        app.kubernetes.io/component: schedule-rollback
        app.kubernetes.io/part-of: streams-thalweg
        owner: data
      annotations:
        checksum/definitions: "(made at the installation)"
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - backup
        - schedule
        - put
        - s3://backups/site-b
        - --output
        - table
        - --timeout
        - 2min
        - --every
        - 10s
        - --keep
        - 7d
        - --connection
        - lake
        - --no-loss
        command:
        - thalweg
        env:
        - name: THALWEG_ENDPOINT
          value: streams-thalweg.default.svc:4567
        - name: THALWEG_INNER_DOMAIN
          value: streams-thalweg-nodes.default.svc
        - name: THALWEG_CREDENTIALS
          value: /etc/thalweg-access-key/credentials
        - name: THALWEG_TLS_AUTHORITY
          value: /etc/thalweg-tls/ca.crt
        - name: THALWEG_TLS_CERTIFICATE
          value: /etc/thalweg-tls/tls.crt
        - name: THALWEG_TLS_KEY
          value: /etc/thalweg-tls/tls.key
        - name: THALWEG_CONFIRM_HINT
          value: repeat the upgrade with apply.confirmPlan={}.1
        image: registry.example/streams/thalweg@sha256:(made at the installation)
        imagePullPolicy: Always
        name: thalweg
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /etc/thalweg-access-key
          name: access-key
          readOnly: true
        - mountPath: /etc/thalweg-tls
          name: tls
          readOnly: true
      enableServiceLinks: false
      imagePullSecrets:
      - name: registry
      initContainers:
      - args:
        - stream
        - check
        - --wait
        - 2h
        - --hint
        - see `kubectl -n default rollout status statefulset/streams-thalweg`
        - streams-thalweg-0.streams-thalweg-nodes.default.svc
        command:
        - thalweg
        env:
        - name: THALWEG_ENDPOINT
          value: streams-thalweg.default.svc:4567
        - name: THALWEG_INNER_DOMAIN
          value: streams-thalweg-nodes.default.svc
        - name: THALWEG_CREDENTIALS
          value: /etc/thalweg-access-key/credentials
        - name: THALWEG_TLS_AUTHORITY
          value: /etc/thalweg-tls/ca.crt
        - name: THALWEG_TLS_CERTIFICATE
          value: /etc/thalweg-tls/tls.crt
        - name: THALWEG_TLS_KEY
          value: /etc/thalweg-tls/tls.key
        - name: THALWEG_ROLLOUT_REVISION
          value: (revision)
        image: registry.example/streams/thalweg@sha256:(made at the installation)
        imagePullPolicy: Always
        name: rollout
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /etc/thalweg-access-key
          name: access-key
          readOnly: true
        - mountPath: /etc/thalweg-tls
          name: tls
          readOnly: true
      nodeSelector:
        disk: ssd
      restartPolicy: Never
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      tolerations:
      - effect: NoSchedule
        key: dedicated
        operator: Equal
        value: streams
      volumes:
      - name: access-key
        secret:
          secretName: streams-key
      - name: tls
        secret:
          secretName: streams-tls
--- # dashboard.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: streams-thalweg-dashboard
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
    grafana: "yes"
    grafana_dashboard: "1"
data:
  thalweg.json: |
    {
      "title": "Thalweg",
      "uid": "thalweg",
      "schemaVersion": 39,
      "editable": true,
      "refresh": "30s",
      "time": {
        "from": "now-3h",
        "to": "now"
      },
      "templating": {
        "list": [
          {
            "name": "source",
            "label": "data source",
            "type": "datasource",
            "query": "prometheus"
          },
          {
            "name": "namespace",
            "type": "query",
            "datasource": {
              "type": "prometheus",
              "uid": "${source}"
            },
            "query": {
              "query": "label_values(thalweg_ready, namespace)",
              "refId": "namespace"
            },
            "refresh": 2,
            "sort": 1
          },
          {
            "name": "job",
            "type": "query",
            "datasource": {
              "type": "prometheus",
              "uid": "${source}"
            },
            "query": {
              "query": "label_values(thalweg_ready{namespace=\"$namespace\"}, job)",
              "refId": "job"
            },
            "refresh": 2,
            "sort": 1
          }
        ]
      },
      "panels": [
        {
          "id": 1,
          "type": "timeseries",
          "title": "Ready nodes",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 0,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "none",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum(thalweg_ready{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "ready"
            },
            {
              "refId": "B",
              "expr": "count(thalweg_ready{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "running"
            }
          ],
          "description": "A running node that is not ready reports the reason at /readyz on its admin port."
        },
        {
          "id": 2,
          "type": "timeseries",
          "title": "Shards with a problem",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 0,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "none",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "max(thalweg_shards_under_replicated{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "under-replicated"
            },
            {
              "refId": "B",
              "expr": "max(thalweg_shards_without_leader{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "without a leader"
            }
          ],
          "description": "A shard without a leader can be neither written nor read."
        },
        {
          "id": 3,
          "type": "timeseries",
          "title": "Records written",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 8,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "rps",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum by (pod) (rate(thalweg_append_records_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval]))",
              "legendFormat": "{{pod}}"
            }
          ],
          "description": "Acknowledged by the leaders on each node."
        },
        {
          "id": 4,
          "type": "timeseries",
          "title": "Bytes written and read",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 8,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "Bps",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum(rate(thalweg_append_bytes_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval]))",
              "legendFormat": "written"
            },
            {
              "refId": "B",
              "expr": "sum(rate(thalweg_read_bytes_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval]))",
              "legendFormat": "read"
            }
          ]
        },
        {
          "id": 5,
          "type": "timeseries",
          "title": "Errors by reason",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 16,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "ops",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum by (reason) (rate(thalweg_errors_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval])) > 0",
              "legendFormat": "{{reason}}"
            }
          ]
        },
        {
          "id": 6,
          "type": "timeseries",
          "title": "Log sync latency, 99th percentile",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 16,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "histogram_quantile(0.99, sum by (pod, le) (rate(thalweg_wal_sync_seconds_bucket{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval])))",
              "legendFormat": "{{pod}}"
            }
          ],
          "description": "A write waits for a sync on a majority of its replicas."
        },
        {
          "id": 7,
          "type": "timeseries",
          "title": "Disk space used",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 24,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "bytes",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "thalweg_store_bytes{namespace=\"$namespace\",job=\"$job\"} + thalweg_wal_bytes{namespace=\"$namespace\",job=\"$job\"}",
              "legendFormat": "{{pod}}"
            }
          ],
          "description": "Record store and write-ahead log."
        },
        {
          "id": 8,
          "type": "timeseries",
          "title": "Payload not yet in the record store",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 24,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "bytes",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "thalweg_wal_hot_tail_bytes{namespace=\"$namespace\",job=\"$job\"}",
              "legendFormat": "{{pod}}"
            }
          ],
          "description": "If it keeps growing, the disk is too slow for the writes."
        },
        {
          "id": 9,
          "type": "timeseries",
          "title": "Kinesis consumer lag",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 32,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "ms",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "max by (stream, consumer) (thalweg_kinesis_consumer_lag_milliseconds{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "{{stream}}: {{consumer}}"
            },
            {
              "refId": "B",
              "expr": "max by (stream) (thalweg_kinesis_iterator_age_milliseconds{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "{{stream}}: GetRecords"
            }
          ]
        },
        {
          "id": 10,
          "type": "timeseries",
          "title": "Throttled by shard limits",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 32,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "ops",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum by (stream) (rate(thalweg_kinesis_write_provisioned_throughput_exceeded_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval]))",
              "legendFormat": "{{stream}}: records written"
            },
            {
              "refId": "B",
              "expr": "sum by (stream) (rate(thalweg_kinesis_read_provisioned_throughput_exceeded_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval]))",
              "legendFormat": "{{stream}}: reads"
            }
          ]
        },
        {
          "id": 11,
          "type": "timeseries",
          "title": "Write and read latency, 99th percentile",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 40,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "histogram_quantile(0.99, sum by (le) (rate(thalweg_append_seconds_bucket{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval])))",
              "legendFormat": "writes"
            },
            {
              "refId": "B",
              "expr": "histogram_quantile(0.99, sum by (le) (rate(thalweg_commit_seconds_bucket{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval])))",
              "legendFormat": "commits"
            },
            {
              "refId": "C",
              "expr": "histogram_quantile(0.99, sum by (le) (rate(thalweg_read_seconds_bucket{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval])))",
              "legendFormat": "reads"
            }
          ],
          "description": "Write latency is the time from the arrival of a batch to its acknowledgement. Read latency is the time to read one page of records, excluding any wait for new records."
        },
        {
          "id": 12,
          "type": "timeseries",
          "title": "Requests by operation",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 40,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "reqps",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum by (operation) (rate(thalweg_kinesis_requests_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval])) > 0",
              "legendFormat": "{{operation}}"
            },
            {
              "refId": "B",
              "expr": "sum by (method) (rate(thalweg_grpc_requests_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval])) > 0",
              "legendFormat": "{{method}}"
            }
          ],
          "description": "Kinesis requests and gRPC calls. A gRPC stream counts once."
        },
        {
          "id": 13,
          "type": "timeseries",
          "title": "Failed requests by reason",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 48,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "reqps",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum by (operation, reason) (rate(thalweg_kinesis_errors_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval])) > 0",
              "legendFormat": "{{operation}}: {{reason}}"
            },
            {
              "refId": "B",
              "expr": "sum by (method, reason) (rate(thalweg_grpc_errors_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval])) > 0",
              "legendFormat": "{{method}}: {{reason}}"
            }
          ],
          "description": "Includes requests that were rejected because of a client error."
        },
        {
          "id": 14,
          "type": "timeseries",
          "title": "Time until a disk is full",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 48,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "thalweg_disk_full_in_seconds{namespace=\"$namespace\",job=\"$job\"} < 30 * 86400",
              "legendFormat": "{{pod}}"
            }
          ],
          "description": "Estimated from the growth in the last hour."
        },
        {
          "id": 15,
          "type": "timeseries",
          "title": "Client connections",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 56,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "thalweg_connections{namespace=\"$namespace\",job=\"$job\"}",
              "legendFormat": "{{pod}}"
            }
          ]
        },
        {
          "id": 16,
          "type": "timeseries",
          "title": "Clock offset",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 56,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s"
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "thalweg_clock_offset_seconds{namespace=\"$namespace\",job=\"$job\"}",
              "legendFormat": "{{pod}}"
            }
          ],
          "description": "How far the clock of a node is ahead of the median of all nodes."
        },
        {
          "id": 17,
          "type": "timeseries",
          "title": "Consumer groups: age of the oldest unprocessed record",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 64,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "max by (stream, group) (thalweg_consumer_group_lag_seconds{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "{{stream}}: {{group}}"
            }
          ],
          "description": "If this age keeps growing, the group is processing records more slowly than they arrive."
        },
        {
          "id": 18,
          "type": "timeseries",
          "title": "Consumer groups: workers",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 64,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "max by (stream, group) (thalweg_consumer_group_members{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "{{stream}}: {{group}}"
            },
            {
              "refId": "B",
              "expr": "max by (stream, group) (thalweg_consumer_group_idle_members{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "{{stream}}: {{group}}, without a shard"
            }
          ],
          "description": "Running more workers than shards does not increase throughput."
        },
        {
          "id": 19,
          "type": "timeseries",
          "title": "Tiering: delay",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 72,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "max by (stream) (thalweg_tiering_behind_seconds{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "{{stream}}"
            }
          ],
          "description": "How long records have waited to move to object storage. While this grows, the local disks fill up."
        },
        {
          "id": 20,
          "type": "timeseries",
          "title": "Tiering: bytes written and read",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 72,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "Bps",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum(rate(thalweg_tiering_written_bytes_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval]))",
              "legendFormat": "written"
            },
            {
              "refId": "B",
              "expr": "sum(rate(thalweg_tiering_read_bytes_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval]))",
              "legendFormat": "read"
            }
          ],
          "description": "Traffic between the nodes and the object storage."
        },
        {
          "id": 21,
          "type": "timeseries",
          "title": "Tiering: stored bytes",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 80,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "bytes",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum by (stream) (thalweg_stream_tiered_bytes{namespace=\"$namespace\",job=\"$job\"}) > 0",
              "legendFormat": "{{stream}}"
            }
          ],
          "description": "The size of each stream in object storage."
        },
        {
          "id": 22,
          "type": "timeseries",
          "title": "Tiering: errors",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 80,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "ops",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum by (operation) (rate(thalweg_tiering_errors_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval]))",
              "legendFormat": "{{operation}}"
            }
          ],
          "description": "`thalweg tiering describe` shows the cause."
        },
        {
          "id": 23,
          "type": "timeseries",
          "title": "Backups: age of the last scheduled backup",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 88,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "max(thalweg_backup_age_seconds{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "age"
            },
            {
              "refId": "B",
              "expr": "max(thalweg_backup_interval_seconds{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "interval"
            }
          ],
          "description": "The age should stay near the interval. `thalweg backup schedule describe` shows any error."
        },
        {
          "id": 24,
          "type": "timeseries",
          "title": "Standby: time behind the source",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 88,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "max(thalweg_standby_behind_seconds{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "behind"
            }
          ],
          "description": "A failover now would lose the records written in this time."
        },
        {
          "id": 25,
          "type": "timeseries",
          "title": "Kafka: requests",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 96,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "reqps",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum by (request) (rate(thalweg_kafka_requests_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval]))",
              "legendFormat": "{{request}}"
            }
          ],
          "description": "Kafka groups appear in the panels for consumer groups."
        },
        {
          "id": 26,
          "type": "timeseries",
          "title": "Kafka: errors",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 96,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "ops",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum by (request, reason) (rate(thalweg_kafka_errors_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval]))",
              "legendFormat": "{{request}}: {{reason}}"
            }
          ],
          "description": "Some errors, such as REBALANCE_IN_PROGRESS, are normal steps of the protocol."
        },
        {
          "id": 27,
          "type": "timeseries",
          "title": "Quotas: traffic and limits",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 104,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "Bps",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum by (quota, direction) (rate(thalweg_quota_bytes_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval]))",
              "legendFormat": "{{quota}}: {{direction}}"
            },
            {
              "refId": "B",
              "expr": "max by (quota, resource) (thalweg_quota_limit{namespace=\"$namespace\",job=\"$job\",resource=~\".*_per_second\"})",
              "legendFormat": "{{quota}}: limit of {{resource}}"
            }
          ],
          "description": "Uncompressed bytes through all APIs."
        },
        {
          "id": 28,
          "type": "timeseries",
          "title": "Quotas: time throttled",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 104,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "percentunit",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "max by (quota, direction) (rate(thalweg_quota_throttled_seconds_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval]))",
              "legendFormat": "{{quota}}: {{direction}}"
            }
          ],
          "description": "The share of time in which a quota throttled clients, on the node where it did so most."
        },
        {
          "id": 29,
          "type": "timeseries",
          "title": "Quotas: storage, streams and shards used",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 112,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "percentunit",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "max by (quota, resource) (thalweg_quota_used{namespace=\"$namespace\",job=\"$job\"}) / max by (quota, resource) (thalweg_quota_limit{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "{{quota}}: {{resource}}"
            }
          ],
          "description": "At 100%, the cluster rejects further writes, streams or shards."
        },
        {
          "id": 30,
          "type": "timeseries",
          "title": "Shared pools: clients held back",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 112,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "ops",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum by (pool, tenant) (rate(thalweg_memory_pool_held_back_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval])) > 0",
              "legendFormat": "{{tenant}}: {{pool}}"
            }
          ],
          "description": "Requests that waited for a pool that all clients share, or were refused, by access key or address."
        },
        {
          "id": 31,
          "type": "timeseries",
          "title": "Access keys: time until expiry",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 120,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "clamp_min(min by (key) (thalweg_access_key_expiry_seconds{namespace=\"$namespace\",job=\"$job\"}), 0)",
              "legendFormat": "{{key}}"
            }
          ],
          "description": "Access keys and roles that have an expiry and were used recently."
        },
        {
          "id": 32,
          "type": "timeseries",
          "title": "Token issuers: reachable",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 120,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "none",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "min by (issuer) (thalweg_oidc_issuer_up{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "{{issuer}}"
            }
          ],
          "description": "0 while any node cannot fetch the issuer's signing keys."
        },
        {
          "id": 33,
          "type": "timeseries",
          "title": "Token exchanges",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 128,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "reqps",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum by (outcome) (rate(thalweg_oidc_exchanges_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval]))",
              "legendFormat": "{{outcome}}"
            }
          ],
          "description": "The audit log names the failed check of each refused token."
        },
        {
          "id": 34,
          "type": "timeseries",
          "title": "Video: age of the newest fragment",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 128,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "s",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "max by (stream) (thalweg_video_newest_fragment_age_seconds{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "{{stream}}"
            }
          ],
          "description": "For a live camera, this stays near the length of one fragment."
        },
        {
          "id": 35,
          "type": "timeseries",
          "title": "Compaction: shards due and failing",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 136,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum(thalweg_compaction_due_shards{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "due"
            },
            {
              "refId": "B",
              "expr": "sum(thalweg_compaction_failing_shards{namespace=\"$namespace\",job=\"$job\"})",
              "legendFormat": "failing"
            }
          ],
          "description": "`thalweg status` shows why a shard fails."
        },
        {
          "id": 36,
          "type": "timeseries",
          "title": "Compaction: records removed",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 136,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "ops",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum(rate(thalweg_compaction_removed_records_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval]))",
              "legendFormat": "removed"
            }
          ],
          "description": "Records that a newer record of the same key has replaced, and expired tombstones."
        },
        {
          "id": 37,
          "type": "timeseries",
          "title": "Encryption: problems",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 0,
            "y": 144,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "short",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum by (pod, reason) (thalweg_encryption_problems{namespace=\"$namespace\",job=\"$job\"}) > 0",
              "legendFormat": "{{pod}} {{reason}}"
            }
          ],
          "description": "`thalweg admin encryption status` shows the keys and the streams."
        },
        {
          "id": 38,
          "type": "timeseries",
          "title": "Encryption: throughput",
          "datasource": {
            "type": "prometheus",
            "uid": "${source}"
          },
          "gridPos": {
            "x": 12,
            "y": 144,
            "w": 12,
            "h": 8
          },
          "fieldConfig": {
            "defaults": {
              "unit": "Bps",
              "min": 0
            },
            "overrides": []
          },
          "targets": [
            {
              "refId": "A",
              "expr": "sum by (operation) (rate(thalweg_encryption_bytes_total{namespace=\"$namespace\",job=\"$job\"}[$__rate_interval]))",
              "legendFormat": "{{operation}}"
            }
          ],
          "description": "A batch is encrypted once, and decrypted for each reader."
        }
      ]
    }
--- # disruption-budget.yaml
# One node at a time. A budget for a single node would only block the drain of its machine.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: streams-thalweg
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels:
      app.kubernetes.io/name: thalweg
      app.kubernetes.io/instance: streams
--- # ingress.yaml
# For the Kinesis API. gRPC clients connect to the nodes themselves.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: streams-thalweg
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
  annotations:
    example.org/size: 10m
spec:
  ingressClassName: nginx
  tls:
    - hosts: [kinesis.example]
      secretName: kinesis-tls
  rules:
    - host: kinesis.example
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: streams-thalweg
                port: {name: public}
--- # network-policy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: streams-thalweg
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: thalweg
      app.kubernetes.io/instance: streams
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: admin, protocol: TCP}]
    # Nodes forward requests to each other on the port for clients, and the chart's own jobs are clients.
    - ports: [{port: public, protocol: TCP}, {port: kafka, protocol: TCP}]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: thalweg
              app.kubernetes.io/instance: streams
        - podSelector:
            matchLabels: {app.kubernetes.io/part-of: streams-thalweg}
        - podSelector:
            matchLabels:
              streams: "yes"
    # The peer port gives full control of the cluster, so it is open to the cluster's nodes only.
    - ports: [{port: peer, protocol: TCP}]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: thalweg
              app.kubernetes.io/instance: streams
--- # service-account.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: streams
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
  annotations:
    example.org/role: backups
# Tokens for a cloud and for `oidc.serviceAccounts` are mounted all the same.
automountServiceAccountToken: false
--- # service-monitor.yaml
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: streams-thalweg
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
    release: prometheus
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: thalweg
      app.kubernetes.io/instance: streams
  endpoints:
    # Only the service of the nodes has this port.
    - port: admin
      path: /metrics
      interval: 15s
      # With IPv4 and IPv6, Prometheus finds each pod twice. At the pod's first address, both are the same target.
      relabelings:
        - sourceLabels: [__meta_kubernetes_pod_ip]
          regex: "([0-9.]+)"
          targetLabel: __address__
          replacement: "${1}:4569"
        - sourceLabels: [__meta_kubernetes_pod_ip]
          regex: "(.*:.*)"
          targetLabel: __address__
          replacement: "[${1}]:4569"
      authorization: {credentials: {name: streams-metrics, key: token}}
--- # services.yaml
# Clients connect here: the Kinesis API and gRPC, on one port.
apiVersion: v1
kind: Service
metadata:
  name: streams-thalweg
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
  annotations:
    example.org/internal: "true"
spec:
  type: LoadBalancer
  loadBalancerClass: example.org/inner
  loadBalancerSourceRanges:
    - 10.0.0.0/8
  trafficDistribution: PreferSameZone
  ipFamilyPolicy: PreferDualStack
  selector:
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/instance: streams
  ports:
    - {name: public, protocol: TCP, port: 4567, targetPort: public, nodePort: 30567}
---
# The nodes' names. Published before a node is ready, because nodes find each other by them to get ready.
apiVersion: v1
kind: Service
metadata:
  name: streams-thalweg-nodes
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
spec:
  clusterIP: None
  ipFamilyPolicy: PreferDualStack
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/instance: streams
  ports:
    - {name: public, protocol: TCP, port: 4567, targetPort: public}
    - {name: peer, protocol: TCP, port: 4568, targetPort: peer}
    - {name: admin, protocol: TCP, port: 4569, targetPort: admin}
    - {name: kafka, protocol: TCP, port: 9092, targetPort: kafka}
---
# For clients outside of the cluster: each node at a name of its own.
apiVersion: v1
kind: Service
metadata:
  name: streams-thalweg-0
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
  annotations:
    external-dns.alpha.kubernetes.io/hostname: streams-thalweg-0.streams.example
    example.org/note: outside
spec:
  type: LoadBalancer
  loadBalancerSourceRanges:
    - 192.0.2.0/24
  ipFamilyPolicy: PreferDualStack
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/instance: streams
    statefulset.kubernetes.io/pod-name: streams-thalweg-0
  ports:
    - {name: public, protocol: TCP, port: 4567, targetPort: public}
---
# For clients outside of the cluster: each node at a name of its own.
apiVersion: v1
kind: Service
metadata:
  name: streams-thalweg-1
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
  annotations:
    external-dns.alpha.kubernetes.io/hostname: streams-thalweg-1.streams.example
    example.org/note: outside
spec:
  type: LoadBalancer
  loadBalancerSourceRanges:
    - 192.0.2.0/24
  ipFamilyPolicy: PreferDualStack
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/instance: streams
    statefulset.kubernetes.io/pod-name: streams-thalweg-1
  ports:
    - {name: public, protocol: TCP, port: 4567, targetPort: public}
---
# For clients outside of the cluster: each node at a name of its own.
apiVersion: v1
kind: Service
metadata:
  name: streams-thalweg-2
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
  annotations:
    external-dns.alpha.kubernetes.io/hostname: streams-thalweg-2.streams.example
    example.org/note: outside
spec:
  type: LoadBalancer
  loadBalancerSourceRanges:
    - 192.0.2.0/24
  ipFamilyPolicy: PreferDualStack
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/instance: streams
    statefulset.kubernetes.io/pod-name: streams-thalweg-2
  ports:
    - {name: public, protocol: TCP, port: 4567, targetPort: public}
---
# For clients outside of the cluster: each node at a name of its own.
apiVersion: v1
kind: Service
metadata:
  name: streams-thalweg-3
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
  annotations:
    external-dns.alpha.kubernetes.io/hostname: streams-thalweg-3.streams.example
    example.org/note: outside
spec:
  type: LoadBalancer
  loadBalancerSourceRanges:
    - 192.0.2.0/24
  ipFamilyPolicy: PreferDualStack
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/instance: streams
    statefulset.kubernetes.io/pod-name: streams-thalweg-3
  ports:
    - {name: public, protocol: TCP, port: 4567, targetPort: public}
---
# For clients outside of the cluster: each node at a name of its own.
apiVersion: v1
kind: Service
metadata:
  name: streams-thalweg-4
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
  annotations:
    external-dns.alpha.kubernetes.io/hostname: streams-thalweg-4.streams.example
    example.org/note: outside
spec:
  type: LoadBalancer
  loadBalancerSourceRanges:
    - 192.0.2.0/24
  ipFamilyPolicy: PreferDualStack
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/instance: streams
    statefulset.kubernetes.io/pod-name: streams-thalweg-4
  ports:
    - {name: public, protocol: TCP, port: 4567, targetPort: public}
--- # sql-workers.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: streams-thalweg-sql
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/component: sql, app.kubernetes.io/part-of: streams-thalweg}
  template:
    metadata:
      labels:
        app.kubernetes.io/component: sql
        app.kubernetes.io/part-of: streams-thalweg
        owner: data
    spec:
      restartPolicy: Always
      enableServiceLinks: false
      automountServiceAccountToken: false
      imagePullSecrets:
        - name: registry
      nodeSelector:
        disk: ssd
      tolerations:
        - effect: NoSchedule
          key: dedicated
          operator: Equal
          value: streams
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: thalweg
          image: registry.example/streams/thalweg@sha256:(made at the installation)
          imagePullPolicy: Always
          command: [thalweg]
          args:
            - sql
            - worker
            - --memory
            - 512MiB
          env:
            - {name: THALWEG_ENDPOINT, value: "streams-thalweg.default.svc:4567"}
            - {name: THALWEG_INNER_DOMAIN, value: streams-thalweg-nodes.default.svc}
            - {name: THALWEG_CREDENTIALS, value: /etc/thalweg-access-key/credentials}
            - {name: THALWEG_TLS_AUTHORITY, value: /etc/thalweg-tls/ca.crt}
            - {name: THALWEG_TLS_CERTIFICATE, value: /etc/thalweg-tls/tls.crt}
            - {name: THALWEG_TLS_KEY, value: /etc/thalweg-tls/tls.key}
          # The reason of a failure is shown with the pod.
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 1536Mi
            requests:
              cpu: 100m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: access-key, mountPath: /etc/thalweg-access-key, readOnly: true}
            - {name: tls, mountPath: /etc/thalweg-tls, readOnly: true}
            - mountPath: /tmp
              name: tmp
      volumes:
        - name: access-key
          secret: {secretName: streams-key}
        - name: tls
          secret: {secretName: streams-tls}
        - emptyDir: {}
          name: tmp
--- # statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  annotations:
    thalweg/confirmed-plan: plan-0123456789ab
  labels:
    app.kubernetes.io/instance: streams
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: thalweg
    app.kubernetes.io/version: 0.4.0
    helm.sh/chart: thalweg-0.4.0
    owner: data
  name: streams-thalweg
spec:
  minReadySeconds: 5
  podManagementPolicy: Parallel
  replicas: 5
  selector:
    matchLabels:
      app.kubernetes.io/instance: streams
      app.kubernetes.io/name: thalweg
  serviceName: streams-thalweg-nodes
  template:
    metadata:
      annotations:
        example.org/note: kept
        thalweg/config: 718fd6d84468a5d6
      labels:
        app.kubernetes.io/instance: streams
        app.kubernetes.io/name: thalweg
        owner: data
        team: data
    spec:
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: disk
                operator: Exists
      automountServiceAccountToken: false
      containers:
      - args:
        - server
        - --config
        - /etc/thalweg/thalweg.toml
        command:
        - thalweg
        env:
        - name: POD
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.name
        - name: THALWEG_NODE_ID
          value: auto
        - name: THALWEG_DATA_DIR
          value: /data/node
        - name: THALWEG_PUBLIC_ADDRESS
          value: '[::]:4567'
        - name: THALWEG_PEER_ADDRESS
          value: '[::]:4568'
        - name: THALWEG_ADMIN_ADDRESS
          value: '[::]:4569'
        - name: THALWEG_ADVERTISE_PUBLIC
          value: $(POD).streams.example:4567
        - name: THALWEG_INNER_DOMAIN
          value: streams-thalweg-nodes.default.svc
        - name: THALWEG_KAFKA_INNER_ADDRESS
          value: '[::]:9092'
        - name: THALWEG_ADVERTISE_PEER
          value: $(POD).streams-thalweg-nodes.default.svc:4568
        - name: THALWEG_SEEDS
          value: streams-thalweg-0.streams-thalweg-nodes.default.svc:4568,streams-thalweg-1.streams-thalweg-nodes.default.svc:4568,streams-thalweg-2.streams-thalweg-nodes.default.svc:4568
        - name: THALWEG_ZONE
          valueFrom:
            fieldRef:
              apiVersion: v1
              fieldPath: metadata.labels['topology.kubernetes.io/zone']
        - name: THALWEG_ACCESS_KEY_FILE
          value: /etc/thalweg-access-key/credentials
        - name: THALWEG_SEALING_KEY_FILE
          value: /etc/thalweg-sealing-key/keys
        - name: THALWEG_ENCRYPTION_KEY_FILE
          value: /etc/thalweg-encryption-keys/keys
        - name: THALWEG_METRICS_TOKEN_FILE
          value: /etc/thalweg-metrics-token/token
        - name: THALWEG_TLS_CERTIFICATE
          value: /etc/thalweg-tls/tls.crt
        - name: THALWEG_TLS_KEY
          value: /etc/thalweg-tls/tls.key
        - name: THALWEG_TLS_AUTHORITY
          value: /etc/thalweg-tls/ca.crt
        - name: THALWEG_TLS_NODES
          value: optional
        - name: THALWEG_TLS_CLIENTS
          value: certificate
        - name: THALWEG_OIDC_KUBERNETES_DIR
          value: /etc/thalweg-kubernetes
        - name: THALWEG_OIDC_AUTHORITY_FILE
          value: /etc/thalweg-oidc-authority/ca.crt
        - name: DEPLOYMENT_REVISION
          value: (revision)
        - name: THALWEG_LOG
          value: info,thalweg_raft=debug
        - name: TZ
          value: Europe/Berlin
        image: registry.example/streams/thalweg@sha256:(made at the installation)
        imagePullPolicy: Never
        lifecycle:
          preStop:
            httpGet:
              path: /prestop
              port: admin
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /livez
            port: admin
          periodSeconds: 10
          terminationGracePeriodSeconds: 120
          timeoutSeconds: 5
        name: thalweg
        ports:
        - containerPort: 4567
          name: public
          protocol: TCP
        - containerPort: 4568
          name: peer
          protocol: TCP
        - containerPort: 4569
          name: admin
          protocol: TCP
        - containerPort: 9092
          name: kafka
          protocol: TCP
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /readyz
            port: admin
          periodSeconds: 2
          timeoutSeconds: 2
        resources:
          limits:
            memory: 4Gi
          requests:
            cpu: "2"
            memory: 4Gi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 300
          httpGet:
            path: /livez
            port: admin
          periodSeconds: 2
          terminationGracePeriodSeconds: 120
        volumeMounts:
        - mountPath: /data
          name: data
        - mountPath: /etc/thalweg
          name: config
          readOnly: true
        - mountPath: /etc/thalweg-access-key
          name: access-key
          readOnly: true
        - mountPath: /etc/thalweg-tls
          name: tls
          readOnly: true
        - mountPath: /etc/thalweg-sealing-key
          name: sealing-key
          readOnly: true
        - mountPath: /etc/thalweg-encryption-keys
          name: encryption-keys
          readOnly: true
        - mountPath: /etc/thalweg-metrics-token
          name: metrics-token
          readOnly: true
        - mountPath: /etc/thalweg-oidc-authority
          name: oidc-authority
          readOnly: true
        - mountPath: /etc/thalweg-kubernetes
          name: kubernetes
          readOnly: true
        - mountPath: /notes
          name: notes
      enableServiceLinks: false
      imagePullSecrets:
      - name: registry
      nodeSelector:
        disk: ssd
      priorityClassName: important
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: streams
      terminationGracePeriodSeconds: 3720
      tolerations:
      - effect: NoSchedule
        key: dedicated
        operator: Equal
        value: streams
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/instance: streams
            app.kubernetes.io/name: thalweg
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - configMap:
          name: streams-thalweg
        name: config
      - name: access-key
        secret:
          secretName: streams-key
      - name: tls
        secret:
          secretName: streams-tls
      - name: sealing-key
        secret:
          secretName: streams-sealing
      - name: encryption-keys
        secret:
          secretName: streams-encryption
      - name: metrics-token
        secret:
          secretName: streams-metrics
      - name: oidc-authority
        secret:
          items:
          - key: ca.crt
            path: ca.crt
          secretName: issuer-authority
      - name: kubernetes
        projected:
          sources:
          - serviceAccountToken:
              expirationSeconds: 3600
              path: token
          - configMap:
              items:
              - key: ca.crt
                path: ca.crt
              name: kube-root-ca.crt
      - configMap:
          name: notes
        name: notes
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 1Ti
      storageClassName: fast
      volumeMode: Filesystem
    status:
      phase: Pending
