# Alerts for the members of all clusters and for the operator. Each one has its
# section in docs/monitoring.md. Thresholds are those of etcd's own alerts where
# the meaning is etcd's.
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
        summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has no leader: writes fail."
        description: "Check that more than half of the members run, and that they reach each other at port 2380."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorenoleader
    # A Pending pod is no target, so only the operator can count it. A cluster that wakes may wait for new nodes.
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
        summary: "Too few members of {{ $labels.namespace }}/{{ $labels.cluster }} answer for a quorum."
        description: "Bring their pods or nodes back. No acknowledged write is lost meanwhile."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorequorumlost
    - alert: MetaStoreMemberDown
      expr: |-
        up{job="metastore"} == 0
      for: 5m
      labels:
        severity: warning
      annotations:
        summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} does not answer."
        description: "Look at its pod and at the server's exit code. If its data are lost, the operator replaces it while the others have a quorum."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorememberdown
    - alert: MetaStoreLeaderChanges
      expr: |-
        max by (namespace, cluster) (increase(etcd_server_leader_changes_seen_total{job="metastore"}[15m])) > 4
      for: 5m
      labels:
        severity: warning
      annotations:
        summary: "The leader of {{ $labels.namespace }}/{{ $labels.cluster }} changed {{ $value | humanize }} times in 15 minutes."
        description: "Look for slow disks, a slow network or too little CPU: each of them delays heartbeats."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreleaderchanges
    - alert: MetaStoreProposalsFail
      expr: |-
        sum by (namespace, cluster) (rate(etcd_server_proposals_failed_total{job="metastore"}[5m])) > 0.1
      for: 15m
      labels:
        severity: warning
      annotations:
        summary: "Writes of {{ $labels.namespace }}/{{ $labels.cluster }} fail: {{ $value | humanize }} a second."
        description: "Check whether the leader changes, and whether its disk or CPU is overloaded."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreproposalsfail
    - alert: MetaStoreSlowDisk
      expr: |-
        histogram_quantile(0.99, sum by (namespace, cluster, pod, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="metastore"}[5m]))) > 0.5
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} needs {{ $value | humanizeDuration }} to write its log to disk (99th percentile)."
        description: "Give the volume a faster storage class, or take other load off the disk."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreslowdisk
    - alert: MetaStoreSlowEngine
      expr: |-
        histogram_quantile(0.99, sum by (namespace, cluster, pod, le) (rate(etcd_disk_backend_commit_duration_seconds_bucket{job="metastore"}[5m]))) > 0.25
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} needs {{ $value | humanizeDuration }} to write a batch into its engine (99th percentile)."
        description: "With engine RocksDB, look at the disk; with engine Memory, at the CPU."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreslowengine
    - alert: MetaStoreSlowNetwork
      expr: |-
        histogram_quantile(0.99, sum by (namespace, cluster, pod, le) (rate(etcd_network_peer_round_trip_time_seconds_bucket{job="metastore"}[5m]))) > 0.15
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} needs {{ $value | humanizeDuration }} for a round trip to another member (99th percentile)."
        description: "Look for an overloaded node or link. If the members are meant to be far apart, raise spec.server.heartbeatIntervalMillis and spec.server.electionTimeoutMillis."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreslownetwork
    - alert: MetaStoreSlowRequests
      expr: |-
        histogram_quantile(0.99, sum by (namespace, cluster, type, le) (rate(etcd_server_request_duration_seconds_bucket{job="metastore"}[5m]))) > 1
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "Requests of type {{ $labels.type }} on {{ $labels.namespace }}/{{ $labels.cluster }} take {{ $value | humanizeDuration }} (99th percentile)."
        description: "Look for clients that read large ranges without a limit, then at disk and CPU."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreslowrequests
    - alert: MetaStoreQuotaNear
      expr: |-
        max by (namespace, cluster) (etcd_mvcc_db_total_size_in_use_in_bytes{job="metastore"} / etcd_server_quota_backend_bytes{job="metastore"}) > 0.8
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "{{ $labels.namespace }}/{{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its quota."
        description: "Puts are refused when the quota is reached. Compact the history (spec.server.autoCompaction), delete keys, or raise spec.server.quotaBackendBytes."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorequotanear
    - alert: MetaStoreKeyspaceFull
      expr: |-
        max by (namespace, cluster, keyspace) (metastore_keyspace_size_bytes{job="metastore"} / metastore_keyspace_quota_bytes{job="metastore"}) > 0.9
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "The keyspace {{ $labels.keyspace }} of {{ $labels.namespace }}/{{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its quota."
        description: "Puts are refused when the quota is reached. Raise the quota with metastore keyspace set, or have old values compacted. On Kubernetes, raise spec.quota of the MetaStoreKeyspace."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorekeyspacefull
    - alert: MetaStoreKeyspaceRefused
      expr: |-
        sum by (namespace, cluster, keyspace) (increase(metastore_keyspace_refused_requests_total{job="metastore"}[10m])) > 100
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "The keyspace {{ $labels.keyspace }} of {{ $labels.namespace }}/{{ $labels.cluster }} was refused {{ $value | humanize }} requests in ten minutes."
        description: "Its clients ask for more than its limits allow. Look for a client that repeats itself, or raise the limits with metastore keyspace set. On Kubernetes, raise them in the MetaStoreKeyspace."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorekeyspacerefused
    - alert: MetaStoreFilesNear
      expr: |-
        process_open_fds{job="metastore"} / process_max_fds{job="metastore"} > 0.8
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "Member {{ $labels.pod }} of {{ $labels.namespace }}/{{ $labels.cluster }} has {{ $value | humanizePercentage }} of the files open that it may have."
        description: "Look for a client that opens a connection for each request."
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
        description: "The message of its condition Ready says why."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorenotready
    - alert: MetaStoreStalled
      expr: |-
        metastore_operator_condition_since_timestamp_seconds{condition="Stalled", status="True"} > 0
      for: 5m
      labels:
        severity: critical
      annotations:
        summary: "{{ $labels.namespace }}/{{ $labels.cluster }} waits for a person."
        description: "The message of its condition Stalled says what to do."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorestalled
    - alert: MetaStoreStorageUnhealthy
      expr: |-
        metastore_operator_condition_since_timestamp_seconds{condition="StorageHealthy", status="False"} > 0
      for: 5m
      labels:
        severity: critical
      annotations:
        summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has an alarm or a full volume."
        description: "Look at its condition StorageHealthy. If the alarm NOSPACE stays, delete keys or raise spec.server.quotaBackendBytes."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorestorageunhealthy
    - alert: MetaStoreOperationLong
      expr: |-
        time() - metastore_operator_operation_since_timestamp_seconds > 3600
      for: 1m
      labels:
        severity: warning
      annotations:
        summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has been at one step of {{ $labels.operation }} for {{ $value | humanizeDuration }}."
        description: "status.operation says which step. A new member with much data to copy may need that long; a pod that no node has room for waits for ever."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreoperationlong
    - alert: MetaStoreRepairs
      expr: |-
        sum by (namespace, cluster) (increase(metastore_operator_repairs_total[1h])) > 2
      for: 1m
      labels:
        severity: warning
      annotations:
        summary: "{{ $value | humanize }} members of {{ $labels.namespace }}/{{ $labels.cluster }} were given up within an hour."
        description: "Look for what destroys their data. To stop the operator from giving up more, set spec.repair.mode to Manual."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorerepairs
    - alert: MetaStoreCertificateEnds
      expr: |-
        metastore_operator_certificate_not_after_timestamp_seconds - time() < 604800
      for: 15m
      labels:
        severity: warning
      annotations:
        summary: "A certificate of {{ $labels.namespace }}/{{ $labels.cluster }} expires in {{ $value | humanizeDuration }}."
        description: "Renew it if it is from your own Secret. Otherwise the condition TLSReady says why it was not renewed."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorecertificateends
    - alert: MetaStoreKeyspaceNotReady
      expr: |-
        count by (namespace) (time() - metastore_operator_keyspace_not_ready_since_timestamp_seconds > 900) > 0
      for: 1m
      labels:
        severity: warning
      annotations:
        summary: "{{ $value }} MetaStoreKeyspaces of {{ $labels.namespace }} have not been Ready for a quarter of an hour."
        description: "kubectl -n {{ $labels.namespace }} get metastorekeyspaces says why."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorekeyspacenotready
    - alert: MetaStoreBackupOld
      expr: |-
        metastore_operator_condition_since_timestamp_seconds{condition="BackupCurrent", status="False"} > 0
        unless on (namespace, cluster) max_over_time(metastore_operator_hibernated[15m]) > 0
      for: 15m
      labels:
        severity: warning
      annotations:
        summary: "{{ $labels.namespace }}/{{ $labels.cluster }} has no backup as recent as its schedule promises."
        description: "See why the last ones failed: kubectl -n {{ $labels.namespace }} get metastorebackups"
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
        description: "The condition Failed of the MetaStoreBackup says why."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorebackupfailed
    - alert: MetaStoreChangesBehind
      expr: |-
        max by (namespace, schedule) (metastore_operator_changes_behind_since_timestamp_seconds) > 0
      for: 5m
      labels:
        severity: warning
      annotations:
        summary: "The changes of schedule {{ $labels.namespace }}/{{ $labels.schedule }} have been behind for five minutes."
        description: "The condition ChangesCurrent of the MetaStoreBackupSchedule says why."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorechangesbehind
    - alert: MetaStoreChangesGap
      expr: |-
        time() - max by (namespace, schedule) (metastore_operator_changes_last_gap_timestamp_seconds) < 3600
      labels:
        severity: warning
      annotations:
        summary: "The changes of schedule {{ $labels.namespace }}/{{ $labels.schedule }} have a gap."
        description: "The moments in the gap cannot be restored. Check that the backup after it is complete."
        runbook_url: https://metastore.io/docs/monitoring.md#metastorechangesgap
    - alert: MetaStoreOperatorErrors
      expr: |-
        sum by (controller) (rate(controller_runtime_reconcile_errors_total{controller=~"metastore.*"}[10m])) > 0.1
      for: 15m
      labels:
        severity: warning
      annotations:
        summary: "The operator's controller {{ $labels.controller }} fails {{ $value | humanize }} times a second."
        description: "The operator's log says why. If a call is forbidden, the installed roles are of another version than the operator."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreoperatorerrors
    - alert: MetaStoreOperatorAbsent
      expr: |-
        absent(controller_runtime_max_concurrent_reconciles{controller="metastorecluster"})
      for: 10m
      labels:
        severity: warning
      annotations:
        summary: "No operator is seen: clusters go on serving, but nothing is repaired, updated or scaled."
        description: "Look at the operator's pods and at their log."
        runbook_url: https://metastore.io/docs/monitoring.md#metastoreoperatorabsent
