# Alerts for the members of all clusters and for the operator. Each alert has a
# runbook section in docs/monitoring.md. Alerts that have an equivalent in etcd
# use etcd's thresholds.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: metastore-operator
  namespace: metastore-system
  labels:
    app.kubernetes.io/name: metastore-operator
    app.kubernetes.io/instance: metastore
spec:
  groups:
  - name: metastore-members
    rules:
    - alert: MetaStoreNoLeader
      expr: |-
        max by (namespace, cluster) (etcd_server_has_leader{job="metastore"}) == 0
      for: 1m
      labels:
        severity: critical
      annotations:
        summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has no leader, so writes are failing."
        description: "Check that a majority of the members are running, and that they can reach each other on port 2380."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorenoleader
    # A Pending pod is not a scrape target, so only the operator can count it. A cluster that is
    # resuming from hibernation may be waiting for new nodes.
    - alert: MetaStoreQuorumLost
      expr: |-
        sum by (namespace, cluster) (up{job="metastore"}) < (count by (namespace, cluster) (up{job="metastore"}) + 1) / 2
        or
        max by (namespace, cluster) (metastore_operator_quorum_lost) > 0
        unless on (namespace, cluster) max_over_time(metastore_operator_hibernated[10m]) > 0
      for: 2m
      labels:
        severity: critical
      annotations:
        summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has lost quorum because too few members are reachable."
        description: "Bring the pods or nodes of the unreachable members back. No acknowledged write is lost in the meantime."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorequorumlost
    - alert: MetaStoreMemberDown
      expr: |-
        up{job="metastore"} == 0
      for: 5m
      labels:
        severity: warning
      annotations:
        summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} is down."
        description: "Check its pod and the server's exit code. If its data is lost, the operator replaces the member, provided that the others have quorum."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorememberdown
    - alert: MetaStoreLeaderChanges
      expr: |-
        max by (namespace, cluster) (increase(etcd_server_leader_changes_seen_total{job="metastore"}[15m])) > 4
      for: 5m
      labels:
        severity: warning
      annotations:
        summary: "The leader of {{ $labels.namespace }}/{{ $labels.cluster }} changed {{ $value | humanize }} times in 15 minutes."
        description: "Check for slow disks, network latency or CPU starvation, all of which delay heartbeats."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreleaderchanges
    - alert: MetaStoreProposalsFail
      expr: |-
        sum by (namespace, cluster) (rate(etcd_server_proposals_failed_total{job="metastore"}[5m])) > 0.1
      for: 15m
      labels:
        severity: warning
      annotations:
        summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has {{ $value | humanize }} failed write proposals per second."
        description: "Check for leader changes, and whether the leader's disk or CPU is overloaded."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreproposalsfail
    - alert: MetaStoreSlowDisk
      expr: |-
        histogram_quantile(0.99, sum by (namespace, cluster, pod, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="metastore"}[5m]))) > 0.5
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} has a 99th percentile WAL fsync latency of {{ $value | humanizeDuration }}."
        description: "Use a faster StorageClass, or move other workloads off the disk."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreslowdisk
    - alert: MetaStoreSlowEngine
      expr: |-
        histogram_quantile(0.99, sum by (namespace, cluster, pod, le) (rate(etcd_disk_backend_commit_duration_seconds_bucket{job="metastore"}[5m]))) > 0.25
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} has a 99th percentile storage engine commit latency of {{ $value | humanizeDuration }}."
        description: "With the RocksDB engine, check the disk. With the Memory engine, check the CPU."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreslowengine
    - alert: MetaStoreSlowNetwork
      expr: |-
        histogram_quantile(0.99, sum by (namespace, cluster, pod, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket{job="metastore"}[5m]))) > 0.15
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} has a 99th percentile peer round-trip time of {{ $value | humanizeDuration }}."
        description: "Check for an overloaded node or network link. If the members are geographically distributed, raise spec.server.heartbeatIntervalMillis and spec.server.electionTimeoutMillis."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreslownetwork
    - alert: MetaStoreSlowRequests
      expr: |-
        histogram_quantile(0.99, sum by (namespace, cluster, type, le) (rate(etcd_server_request_duration_seconds_bucket{job="metastore"}[5m]))) > 1
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "Requests of type {{ $labels.type }} on {{ $labels.namespace }}/{{ $labels.cluster }} take {{ $value | humanizeDuration }} (99th percentile)."
        description: "Check for clients that read large ranges without a limit, then check disk and CPU load."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreslowrequests
    - alert: MetaStoreQuotaNear
      expr: |-
        max by (namespace, cluster) (etcd_mvcc_db_total_size_in_use_in_bytes{job="metastore"} / etcd_server_quota_backend_bytes{job="metastore"}) > 0.8
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: |-
          {{ $labels.namespace }}/{{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its quota.{{ with printf `topk(1, metastore_prefix_size_bytes{job="metastore", namespace=%q, cluster=%q, keyspace="default"})` $labels.namespace $labels.cluster | query }}{{ with . | first | label "prefix" }} The largest prefix of its default keyspace is {{ . }}{{ end }}{{ end }}
        description: "Puts are rejected once the quota is reached. Compact the history (spec.server.autoCompaction), delete keys, or raise spec.server.quotaBackendBytes."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorequotanear
    - alert: MetaStoreIndexMemoryNear
      expr: |-
        max by (namespace, cluster) (metastore_index_memory_bytes{job="metastore"} / (metastore_index_memory_limit_bytes{job="metastore"} > 0)) > 0.8
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "The key index of {{ $labels.namespace }}/{{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its memory limit."
        description: "Puts are rejected once the limit is reached, even below the quota. Compact the history (spec.server.autoCompaction), delete keys, or raise spec.resources.limits.memory."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreindexmemorynear
    - alert: MetaStorePrefixRestricted
      expr: |-
        max by (namespace, cluster) (metastore_quota_protection_restricted_prefixes{job="metastore"}) > 0
      for: 1m
      labels:
        severity: critical
      annotations:
        summary: |-
          Quota protection of {{ $labels.namespace }}/{{ $labels.cluster }} refuses new keys{{ range $i, $r := printf `max by (keyspace, prefix) (metastore_quota_protection_restricted{job="metastore", namespace=%q, cluster=%q})` $labels.namespace $labels.cluster | query | sortByLabel "prefix" | sortByLabel "keyspace" }}{{ if $i }},{{ end }} in keyspace {{ $r.Labels.keyspace }}{{ with $r.Labels.prefix }} under {{ . }}{{ end }}{{ end }}.
        description: "Find the client with metastore usage and metastore top. Stop it and delete its keys, or raise the quota."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreprefixrestricted
    - alert: MetaStoreKeyspaceFull
      expr: |-
        max by (namespace, cluster, keyspace) (metastore_keyspace_size_bytes{job="metastore"} / metastore_keyspace_quota_bytes{job="metastore"}) > 0.9
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: |-
          Keyspace {{ $labels.keyspace }} of {{ $labels.namespace }}/{{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its quota.{{ with printf `topk(1, metastore_prefix_size_bytes{job="metastore", namespace=%q, cluster=%q, keyspace=%q})` $labels.namespace $labels.cluster $labels.keyspace | query }}{{ with . | first | label "prefix" }} Its largest prefix is {{ . }}{{ end }}{{ end }}
        description: "Puts are rejected once the quota is reached. Raise the quota with metastore keyspace set, or compact its history. On Kubernetes, raise spec.quota of the MetaStoreKeyspace."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorekeyspacefull
    - alert: MetaStoreKeyspaceRefused
      expr: |-
        sum by (namespace, cluster, keyspace) (increase(metastore_keyspace_refused_requests_total{job="metastore"}[10m])) > 100
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "Keyspace {{ $labels.keyspace }} of {{ $labels.namespace }}/{{ $labels.cluster }} had {{ $value | humanize }} requests rejected in 10 minutes."
        description: "Its clients exceed its limits. Check for a client in a retry loop, or raise the limits with metastore keyspace set. On Kubernetes, raise them in the MetaStoreKeyspace."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorekeyspacerefused
    - alert: MetaStoreReplicaLagging
      expr: |-
        min by (namespace, cluster, keyspace) (metastore_keyspace_replica_lag_seconds{job="metastore"}) > 30
      for: 5m
      labels:
        severity: warning
      annotations:
        summary: "Keyspace {{ $labels.keyspace }} of {{ $labels.namespace }}/{{ $labels.cluster }} is {{ $value | humanizeDuration }} behind its source."
        description: "A forced promotion would lose the writes of that period. For the cause, see the Replicating condition, or run metastore replica status."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorereplicalagging
    - alert: MetaStoreReplicaFailing
      expr: |-
        min by (namespace, cluster, keyspace) (metastore_keyspace_replica_failing{job="metastore"}) > 0
      for: 5m
      labels:
        severity: warning
      annotations:
        summary: "Keyspace {{ $labels.keyspace }} of {{ $labels.namespace }}/{{ $labels.cluster }} fails to replicate its source."
        description: "For the cause, see the Replicating condition, or run metastore replica status."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorereplicafailing
    - alert: MetaStoreScrubFailed
      expr: |-
        metastore_scrub_failures_total{job="metastore"} > 0
      labels:
        severity: critical
      annotations:
        summary: "Member {{ $labels.namespace }}/{{ $labels.pod }} has a file that is corrupt or cannot be read."
        description: "Bring the other members up, then replace this one. If it is the only one, export its data before you restart it."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorescrubfailed
    - alert: MetaStoreFilesNear
      expr: |-
        process_open_fds{job="metastore"} / process_max_fds{job="metastore"} > 0.6
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its file descriptor limit."
        description: "Check for a client that opens a new connection for each request."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorefilesnear
  - name: metastore-operator
    rules:
    - alert: MetaStoreNotReady
      expr: |-
        time() - metastore_operator_condition_since_timestamp_seconds{condition="Ready", status!="True"} > 900
        unless on (namespace, cluster) max_over_time(metastore_operator_hibernated[15m]) > 0
      for: 1m
      labels:
        severity: warning
      annotations:
        summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has not been Ready for {{ $value | humanizeDuration }}."
        description: "See the message of its Ready condition for the cause."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorenotready
    - alert: MetaStoreStalled
      expr: |-
        metastore_operator_condition_since_timestamp_seconds{condition="Stalled", status="True"} > 0
      for: 5m
      labels:
        severity: critical
      annotations:
        summary: "{{ $labels.namespace }}/{{ $labels.cluster }} is stalled and needs manual intervention."
        description: "See the message of its Stalled condition for what to do."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorestalled
    - alert: MetaStoreStorageUnhealthy
      expr: |-
        metastore_operator_condition_since_timestamp_seconds{condition="StorageHealthy", status="False"} > 0
      for: 5m
      labels:
        severity: critical
      annotations:
        summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has an active alarm or a full volume."
        description: "Check its StorageHealthy condition. If the NOSPACE alarm persists, delete keys or raise spec.server.quotaBackendBytes."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorestorageunhealthy
    - alert: MetaStoreOperationLong
      expr: |-
        time() - metastore_operator_operation_since_timestamp_seconds > 3600
      for: 1m
      labels:
        severity: warning
      annotations:
        summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has been at the same step of operation {{ $labels.operation }} for {{ $value | humanizeDuration }}."
        description: "See status.operation for the step. A new member may need this long to replicate a large dataset, but an unschedulable pod waits indefinitely."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreoperationlong
    - alert: MetaStoreRepairs
      expr: |-
        sum by (namespace, cluster) (increase(metastore_operator_repairs_total[1h])) > 2
      for: 1m
      labels:
        severity: warning
      annotations:
        summary: "{{ $value | humanize }} members of {{ $labels.namespace }}/{{ $labels.cluster }} were replaced within an hour."
        description: "Find out why members are losing their data. To stop automatic replacement, set spec.repair.mode to Manual."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorerepairs
    - alert: MetaStoreCertificateEnds
      expr: |-
        metastore_operator_certificate_not_after_timestamp_seconds - time() < 604800
      for: 15m
      labels:
        severity: warning
      annotations:
        summary: "A certificate of {{ $labels.namespace }}/{{ $labels.cluster }} expires in {{ $value | humanizeDuration }}."
        description: "If you provide the certificate in your own Secret, renew it. Otherwise see the TLSReady condition for why it was not renewed."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorecertificateends
    - alert: MetaStoreKeyspaceNotReady
      expr: |-
        count by (namespace) (time() - metastore_operator_keyspace_not_ready_since_timestamp_seconds > 900) > 0
      for: 1m
      labels:
        severity: warning
      annotations:
        summary: "{{ $value }} MetaStoreKeyspaces in namespace {{ $labels.namespace }} have not been Ready for 15 minutes."
        description: "For the cause, run kubectl -n {{ $labels.namespace }} get metastorekeyspaces"
        runbook_url: https://metastore.io/docs/monitoring.md#metastorekeyspacenotready
    - alert: MetaStoreBackupOld
      expr: |-
        metastore_operator_condition_since_timestamp_seconds{condition="BackupCurrent", status="False"} > 0
        unless on (namespace, cluster) max_over_time(metastore_operator_hibernated[15m]) > 0
      for: 15m
      labels:
        severity: warning
      annotations:
        summary: "A scheduled backup of {{ $labels.namespace }}/{{ $labels.cluster }} is overdue."
        description: "Check why the latest backups failed: kubectl -n {{ $labels.namespace }} get metastorebackups"
        runbook_url: https://metastore.io/docs/monitoring.md#metastorebackupold
    - alert: MetaStoreBackupFailed
      expr: |-
        sum by (namespace, cluster) (
          increase(metastore_operator_backups_total{outcome="Failed"}[1h]) > 0
          or
          metastore_operator_backups_total{outcome="Failed"} > 0
          unless metastore_operator_backups_total{outcome="Failed"} offset 1h
        ) > 0
        unless on (namespace, cluster) max_over_time(metastore_operator_hibernated[1h]) > 0
      for: 1m
      labels:
        severity: warning
      annotations:
        summary: "A backup of {{ $labels.namespace }}/{{ $labels.cluster }} has failed."
        description: "See the Failed condition of the MetaStoreBackup for the cause."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorebackupfailed
    - alert: MetaStoreChangesBehind
      expr: |-
        max by (namespace, schedule) (metastore_operator_changes_behind_since_timestamp_seconds) > 0
      for: 5m
      labels:
        severity: warning
      annotations:
        summary: "The change archive of schedule {{ $labels.namespace }}/{{ $labels.schedule }} has been lagging for 5 minutes."
        description: "See the ChangesCurrent condition of the MetaStoreBackupSchedule for the cause."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorechangesbehind
    - alert: MetaStoreChangesGap
      expr: |-
        time() - max by (namespace, schedule) (metastore_operator_changes_last_gap_timestamp_seconds) < 3600
      labels:
        severity: warning
      annotations:
        summary: "The change archive of schedule {{ $labels.namespace }}/{{ $labels.schedule }} has a gap."
        description: "Point-in-time recovery is not possible within the gap. Check that the first backup after the gap is complete."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorechangesgap
    - alert: MetaStoreOperatorErrors
      expr: |-
        sum by (controller) (rate(controller_runtime_reconcile_errors_total{controller=~"metastore.*"}[10m])) > 0.1
      for: 15m
      labels:
        severity: warning
      annotations:
        summary: "The operator's {{ $labels.controller }} controller has {{ $value | humanize }} reconcile errors per second."
        description: "See the operator's log for the cause. Forbidden errors mean that the installed RBAC roles do not match the operator's version."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreoperatorerrors
    - alert: MetaStoreOperatorAbsent
      expr: |-
        absent(controller_runtime_max_concurrent_reconciles{controller="metastorecluster"})
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "The operator is down or not being scraped. Without it, clusters keep serving but are not repaired, updated or scaled."
        description: "Check the operator's pods and their logs."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreoperatorabsent
