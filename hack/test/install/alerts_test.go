package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"sigs.k8s.io/yaml"
)

// alertTests holds the alerting rule unit tests that TestAlertsFire runs with promtool.
const alertTests = `
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
- name: the first failure since the operator has started
  interval: 1m
  input_series:
  - series: 'metastore_operator_backups_total{namespace="n", cluster="c", outcome="Failed"}'
    values: '_x10 1x120'
  alert_rule_test:
  - &fires
    eval_time: 15m
    alertname: MetaStoreBackupFailed
    exp_alerts: [{exp_labels: {severity: warning, namespace: n, cluster: c}, exp_annotations: {
      summary: A backup of n/c has failed., description: See the Failed condition of the MetaStoreBackup for the cause.,
      runbook_url: 'https://metastore.io/docs/monitoring.md#metastorebackupfailed'}}]
  - {eval_time: 100m, alertname: MetaStoreBackupFailed, exp_alerts: []}
- name: one more failure
  interval: 1m
  input_series:
  - series: 'metastore_operator_backups_total{namespace="n", cluster="c", outcome="Failed"}'
    values: '3x120 4x120'
  alert_rule_test:
  - {eval_time: 110m, alertname: MetaStoreBackupFailed, exp_alerts: []}
  - {<<: *fires, eval_time: 125m}
  - {eval_time: 200m, alertname: MetaStoreBackupFailed, exp_alerts: []}
- name: no failure
  interval: 1m
  input_series:
  - series: 'metastore_operator_backups_total{namespace="n", cluster="c", outcome="Complete"}'
    values: '_x10 1x60'
  alert_rule_test:
  - {eval_time: 15m, alertname: MetaStoreBackupFailed, exp_alerts: []}
- name: a keyspace that is nearly full on one member, one that has room, and one that was full for a moment
  interval: 1m
  input_series:
  - {series: 'metastore_keyspace_size_bytes{job="metastore", namespace="n", cluster="c", pod="c-0", keyspace="a"}', values: '95x60'}
  - {series: 'metastore_keyspace_quota_bytes{job="metastore", namespace="n", cluster="c", pod="c-0", keyspace="a"}', values: '100x60'}
  - {series: 'metastore_keyspace_size_bytes{job="metastore", namespace="n", cluster="c", pod="c-1", keyspace="a"}', values: '85x60'}
  - {series: 'metastore_keyspace_quota_bytes{job="metastore", namespace="n", cluster="c", pod="c-1", keyspace="a"}', values: '100x60'}
  - {series: 'metastore_keyspace_size_bytes{job="metastore", namespace="n", cluster="c", pod="c-0", keyspace="b"}', values: '90x60'}
  - {series: 'metastore_keyspace_quota_bytes{job="metastore", namespace="n", cluster="c", pod="c-0", keyspace="b"}', values: '100x60'}
  - {series: 'metastore_keyspace_size_bytes{job="metastore", namespace="n", cluster="c", pod="c-0", keyspace="c"}', values: '10x11 99x48'}
  - {series: 'metastore_keyspace_quota_bytes{job="metastore", namespace="n", cluster="c", pod="c-0", keyspace="c"}', values: '100x17 200x42'}
  alert_rule_test:
  - {eval_time: 9m, alertname: MetaStoreKeyspaceFull, exp_alerts: []}
  - eval_time: 15m
    alertname: MetaStoreKeyspaceFull
    exp_alerts: [{exp_labels: {severity: warning, namespace: n, cluster: c, keyspace: a}, exp_annotations: {
      summary: Keyspace a of n/c uses 95% of its quota.,
      description: 'Puts are rejected once the quota is reached. Raise the quota with metastore keyspace set, or compact its history. On Kubernetes, raise spec.quota of the MetaStoreKeyspace.',
      runbook_url: 'https://metastore.io/docs/monitoring.md#metastorekeyspacefull'}}]
- name: the quota alerts name the largest prefix, and fire without it
  interval: 1m
  input_series:
  - {series: 'etcd_mvcc_db_total_size_in_use_in_bytes{job="metastore", namespace="n", cluster="c"}', values: '85x40'}
  - {series: 'etcd_server_quota_backend_bytes{job="metastore", namespace="n", cluster="c"}', values: '100x40'}
  - {series: 'metastore_keyspace_size_bytes{job="metastore", namespace="n", cluster="c", keyspace="a"}', values: '95x40'}
  - {series: 'metastore_keyspace_quota_bytes{job="metastore", namespace="n", cluster="c", keyspace="a"}', values: '100x40'}
  - {series: 'metastore_prefix_size_bytes{job="metastore", namespace="n", cluster="c", keyspace="default", prefix="/a/"}', values: '1x20'}
  - {series: 'metastore_prefix_size_bytes{job="metastore", namespace="n", cluster="c", keyspace="default", prefix="/b/"}', values: '2x20'}
  - {series: 'metastore_prefix_size_bytes{job="metastore", namespace="n", cluster="c", keyspace="a", prefix="/t/"}', values: '3x20'}
  - {series: 'metastore_prefix_size_bytes{job="metastore", namespace="n", cluster="d", keyspace="default", prefix="/d/"}', values: '9x40'}
  alert_rule_test:
  - eval_time: 15m
    alertname: MetaStoreQuotaNear
    exp_alerts: [{exp_labels: {severity: warning, namespace: n, cluster: c}, exp_annotations: {
      summary: n/c uses 85% of its quota. The largest prefix of its default keyspace is /b/,
      description: 'Puts are rejected once the quota is reached. Compact the history (spec.server.autoCompaction), delete keys, or raise spec.server.quotaBackendBytes.',
      runbook_url: 'https://metastore.io/docs/monitoring.md#metastorequotanear'}}]
  - eval_time: 15m
    alertname: MetaStoreKeyspaceFull
    exp_alerts: [{exp_labels: {severity: warning, namespace: n, cluster: c, keyspace: a}, exp_annotations: {
      summary: Keyspace a of n/c uses 95% of its quota. Its largest prefix is /t/,
      description: 'Puts are rejected once the quota is reached. Raise the quota with metastore keyspace set, or compact its history. On Kubernetes, raise spec.quota of the MetaStoreKeyspace.',
      runbook_url: 'https://metastore.io/docs/monitoring.md#metastorekeyspacefull'}}]
  - eval_time: 30m
    alertname: MetaStoreQuotaNear
    exp_alerts: [{exp_labels: {severity: warning, namespace: n, cluster: c}, exp_annotations: {
      summary: n/c uses 85% of its quota.,
      description: 'Puts are rejected once the quota is reached. Compact the history (spec.server.autoCompaction), delete keys, or raise spec.server.quotaBackendBytes.',
      runbook_url: 'https://metastore.io/docs/monitoring.md#metastorequotanear'}}]
- name: the key index of c nears its memory limit, that of d does not, and e has no limit
  interval: 1m
  input_series:
  - {series: 'metastore_index_memory_bytes{job="metastore", namespace="n", cluster="c"}', values: '85x20'}
  - {series: 'metastore_index_memory_limit_bytes{job="metastore", namespace="n", cluster="c"}', values: '100x20'}
  - {series: 'metastore_index_memory_bytes{job="metastore", namespace="n", cluster="d"}', values: '85x20'}
  - {series: 'metastore_index_memory_limit_bytes{job="metastore", namespace="n", cluster="d"}', values: '200x20'}
  - {series: 'metastore_index_memory_bytes{job="metastore", namespace="n", cluster="e"}', values: '85x20'}
  - {series: 'metastore_index_memory_limit_bytes{job="metastore", namespace="n", cluster="e"}', values: '0x20'}
  alert_rule_test:
  - eval_time: 15m
    alertname: MetaStoreIndexMemoryNear
    exp_alerts: [{exp_labels: {severity: warning, namespace: n, cluster: c}, exp_annotations: {
      summary: The key index of n/c uses 85% of its memory limit.,
      description: 'Puts are rejected once the limit is reached, even below the quota. Compact the history (spec.server.autoCompaction), delete keys, or raise spec.resources.limits.memory.',
      runbook_url: 'https://metastore.io/docs/monitoring.md#metastoreindexmemorynear'}}]
- name: two prefixes are restricted for ten minutes, one of them in a keyspace with authentication
  interval: 1m
  input_series:
  - {series: 'metastore_quota_protection_restricted_prefixes{job="metastore", namespace="n", cluster="c"}', values: '2x10 0x10'}
  - {series: 'metastore_quota_protection_restricted{job="metastore", namespace="n", cluster="c", keyspace="default", prefix="/w/"}', values: '1x10'}
  - {series: 'metastore_quota_protection_restricted{job="metastore", namespace="n", cluster="c", keyspace="a"}', values: '1x10'}
  alert_rule_test:
  - eval_time: 2m
    alertname: MetaStorePrefixRestricted
    exp_alerts: [{exp_labels: {severity: critical, namespace: n, cluster: c}, exp_annotations: {
      summary: 'Quota protection of n/c refuses new keys in keyspace a, in keyspace default under /w/.',
      description: 'Find the client with metastore usage and metastore top. Stop it and delete its keys, or raise the quota.',
      runbook_url: 'https://metastore.io/docs/monitoring.md#metastoreprefixrestricted'}}]
  - {eval_time: 12m, alertname: MetaStorePrefixRestricted, exp_alerts: []}
- name: a replica that has lost its source, and a current one with a partitioned member
  interval: 1m
  input_series:
  - {series: 'metastore_keyspace_replica_lag_seconds{job="metastore", namespace="n", cluster="c", pod="c-0", keyspace="a"}', values: '0+60x30'}
  - {series: 'metastore_keyspace_replica_failing{job="metastore", namespace="n", cluster="c", pod="c-0", keyspace="a"}', values: '0 1x30'}
  - {series: 'metastore_keyspace_replica_lag_seconds{job="metastore", namespace="n", cluster="c", pod="c-0", keyspace="b"}', values: '1x30'}
  - {series: 'metastore_keyspace_replica_lag_seconds{job="metastore", namespace="n", cluster="c", pod="c-1", keyspace="b"}', values: '0+60x30'}
  - {series: 'metastore_keyspace_replica_failing{job="metastore", namespace="n", cluster="c", pod="c-0", keyspace="b"}', values: '0x30'}
  alert_rule_test:
  - {eval_time: 5m, alertname: MetaStoreReplicaLagging, exp_alerts: []}
  - eval_time: 10m
    alertname: MetaStoreReplicaLagging
    exp_alerts: [{exp_labels: {severity: warning, namespace: n, cluster: c, keyspace: a}, exp_annotations: {
      summary: Keyspace a of n/c is 10m 0s behind its source.,
      description: 'A forced promotion would lose the writes of that period. For the cause, see the Replicating condition, or run metastore replica status.',
      runbook_url: 'https://metastore.io/docs/monitoring.md#metastorereplicalagging'}}]
  - eval_time: 10m
    alertname: MetaStoreReplicaFailing
    exp_alerts: [{exp_labels: {severity: warning, namespace: n, cluster: c, keyspace: a}, exp_annotations: {
      summary: Keyspace a of n/c fails to replicate its source.,
      description: 'For the cause, see the Replicating condition, or run metastore replica status.',
      runbook_url: 'https://metastore.io/docs/monitoring.md#metastorereplicafailing'}}]
- name: a member whose scrub fails, until it is replaced
  interval: 1m
  input_series:
  - {series: 'metastore_scrub_failures_total{job="metastore", namespace="n", pod="c-0"}', values: '0x5 1x10 0x10'}
  alert_rule_test:
  - {eval_time: 4m, alertname: MetaStoreScrubFailed, exp_alerts: []}
  - eval_time: 10m
    alertname: MetaStoreScrubFailed
    exp_alerts: [{exp_labels: {severity: critical, job: metastore, namespace: n, pod: c-0}, exp_annotations: {
      summary: Member n/c-0 has a file that is corrupt or cannot be read.,
      description: 'Bring the other members up, then replace this one. If it is the only one, export its data before you restart it.',
      runbook_url: 'https://metastore.io/docs/monitoring.md#metastorescrubfailed'}}]
  - {eval_time: 20m, alertname: MetaStoreScrubFailed, exp_alerts: []}
- name: a keyspace that two members refuse for half an hour, and one that is seldom refused
  interval: 1m
  input_series:
  - {series: 'metastore_keyspace_refused_requests_total{job="metastore", namespace="n", cluster="c", pod="c-0", keyspace="a"}', values: '0+8x30 240x30'}
  - {series: 'metastore_keyspace_refused_requests_total{job="metastore", namespace="n", cluster="c", pod="c-1", keyspace="a"}', values: '0+8x30 240x30'}
  - {series: 'metastore_keyspace_refused_requests_total{job="metastore", namespace="n", cluster="c", pod="c-0", keyspace="b"}', values: '0+8x60'}
  alert_rule_test:
  - {eval_time: 10m, alertname: MetaStoreKeyspaceRefused, exp_alerts: []}
  - eval_time: 25m
    alertname: MetaStoreKeyspaceRefused
    exp_alerts: [{exp_labels: {severity: warning, namespace: n, cluster: c, keyspace: a}, exp_annotations: {
      summary: Keyspace a of n/c had 160 requests rejected in 10 minutes.,
      description: 'Its clients exceed its limits. Check for a client in a retry loop, or raise the limits with metastore keyspace set. On Kubernetes, raise them in the MetaStoreKeyspace.',
      runbook_url: 'https://metastore.io/docs/monitoring.md#metastorekeyspacerefused'}}]
  - {eval_time: 45m, alertname: MetaStoreKeyspaceRefused, exp_alerts: []}
- name: changes that are behind for a minute, and then for long
  interval: 1m
  input_series:
  - {series: 'metastore_operator_changes_behind_since_timestamp_seconds{namespace="n", schedule="s"}', values: '_ 60 60 stale _x16 1200x30'}
  alert_rule_test:
  - {eval_time: 7m, alertname: MetaStoreChangesBehind, exp_alerts: []}
  - eval_time: 26m
    alertname: MetaStoreChangesBehind
    exp_alerts: [{exp_labels: {severity: warning, namespace: n, schedule: s}, exp_annotations: {
      summary: The change archive of schedule n/s has been lagging for 5 minutes.,
      description: See the ChangesCurrent condition of the MetaStoreBackupSchedule for the cause.,
      runbook_url: 'https://metastore.io/docs/monitoring.md#metastorechangesbehind'}}]
- name: a gap in the changes
  interval: 1m
  input_series:
  - {series: 'metastore_operator_changes_last_gap_timestamp_seconds{namespace="n", schedule="s"}', values: '_x10 600x120'}
  alert_rule_test:
  - eval_time: 11m
    alertname: MetaStoreChangesGap
    exp_alerts: [{exp_labels: {severity: warning, namespace: n, schedule: s}, exp_annotations: {
      summary: The change archive of schedule n/s has a gap.,
      description: Point-in-time recovery is not possible within the gap. Check that the first backup after the gap is complete.,
      runbook_url: 'https://metastore.io/docs/monitoring.md#metastorechangesgap'}}]
  - {eval_time: 71m, alertname: MetaStoreChangesGap, exp_alerts: []}
- name: keyspaces that are not ready, one of them for a moment
  interval: 1m
  input_series:
  - {series: 'metastore_operator_keyspace_not_ready_since_timestamp_seconds{namespace="n", keyspace="a"}', values: '0x60'}
  - {series: 'metastore_operator_keyspace_not_ready_since_timestamp_seconds{namespace="n", keyspace="b"}', values: '0x60'}
  - {series: 'metastore_operator_keyspace_not_ready_since_timestamp_seconds{namespace="n", keyspace="c"}', values: '_x28 1680x5'}
  alert_rule_test:
  - {eval_time: 14m, alertname: MetaStoreKeyspaceNotReady, exp_alerts: []}
  - eval_time: 30m
    alertname: MetaStoreKeyspaceNotReady
    exp_alerts: [{exp_labels: {severity: warning, namespace: n}, exp_annotations: {
      summary: 2 MetaStoreKeyspaces in namespace n have not been Ready for 15 minutes.,
      description: 'For the cause, run kubectl -n n get metastorekeyspaces',
      runbook_url: 'https://metastore.io/docs/monitoring.md#metastorekeyspacenotready'}}]
- name: all members are Pending from minute 10 to 20, so that there are no targets
  interval: 1m
  input_series:
  - {series: 'up{job="metastore", namespace="n", cluster="c", pod="c-0"}', values: '1x9 stale _x9 1x9'}
  - {series: 'metastore_operator_quorum_lost{namespace="n", cluster="c", pod="operator"}', values: '0x9 1x9 0x9'}
  alert_rule_test:
  - {eval_time: 11m, alertname: MetaStoreQuorumLost, exp_alerts: []}
  - &quorumLost
    eval_time: 13m
    alertname: MetaStoreQuorumLost
    exp_alerts: [{exp_labels: {severity: critical, namespace: n, cluster: c}, exp_annotations: {
      summary: n/c has lost quorum because too few members are reachable.,
      description: Bring the pods or nodes of the unreachable members back. No acknowledged write is lost in the meantime.,
      runbook_url: 'https://metastore.io/docs/monitoring.md#metastorequorumlost'}}]
  - {eval_time: 21m, alertname: MetaStoreQuorumLost, exp_alerts: []}
- name: a cluster wakes at minute 10, and its pods stay Pending
  interval: 1m
  input_series:
  - {series: 'metastore_operator_hibernated{namespace="n", cluster="c"}', values: '1x9 0x20'}
  - {series: 'metastore_operator_quorum_lost{namespace="n", cluster="c"}', values: '0x9 1x20'}
  alert_rule_test:
  - {eval_time: 15m, alertname: MetaStoreQuorumLost, exp_alerts: []}
  - {<<: *quorumLost, eval_time: 22m}
- name: members and operator report the same loss, which is one alert that outlasts the operator
  interval: 1m
  input_series:
  - {series: 'up{job="metastore", namespace="n", cluster="c", pod="c-0"}', values: '1x30'}
  - {series: 'up{job="metastore", namespace="n", cluster="c", pod="c-1"}', values: '1x9 0x20'}
  - {series: 'up{job="metastore", namespace="n", cluster="c", pod="c-2"}', values: '1x9 0x20'}
  - {series: 'metastore_operator_quorum_lost{namespace="n", cluster="c", pod="operator"}', values: '0x9 1x9 stale'}
  alert_rule_test:
  - *quorumLost
  - {<<: *quorumLost, eval_time: 21m}
- name: members without an operator lose one of three, and then another
  interval: 1m
  input_series:
  - {series: 'up{job="metastore", namespace="n", cluster="c", pod="c-0"}', values: '1x30'}
  - {series: 'up{job="metastore", namespace="n", cluster="c", pod="c-1"}', values: '1x9 0x20'}
  - {series: 'up{job="metastore", namespace="n", cluster="c", pod="c-2"}', values: '0x30'}
  alert_rule_test:
  - {eval_time: 9m, alertname: MetaStoreQuorumLost, exp_alerts: []}
  - *quorumLost
- name: the operator goes down while a cluster is hibernated, and only that alerts
  interval: 1m
  input_series:
  - {series: 'controller_runtime_max_concurrent_reconciles{controller="metastorecluster"}', values: '4x30 stale'}
  - {series: 'metastore_operator_hibernated{namespace="n", cluster="c"}', values: '1x30 stale'}
  - {series: 'metastore_operator_quorum_lost{namespace="n", cluster="c"}', values: '0x30 stale'}
  - {series: 'metastore_operator_condition_since_timestamp_seconds{namespace="n", cluster="c", condition="Ready", status="False"}', values: '1x30 stale'}
  promql_expr_test:
  - {expr: ALERTS, eval_time: 30m, exp_samples: []}
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 60m
    exp_samples: [{labels: '{alertname="MetaStoreOperatorAbsent"}', value: 1}]
- name: a cluster with a backup schedule is hibernated for an hour and then fails to wake; another is not hibernated
  interval: 1m
  input_series:
  - {series: 'metastore_operator_hibernated{namespace="n", cluster="c"}', values: '1x60 0x60'}
  - {series: 'metastore_operator_condition_since_timestamp_seconds{namespace="n", cluster="c", condition="Ready", status="False"}', values: '1x120'}
  - {series: 'metastore_operator_condition_since_timestamp_seconds{namespace="n", cluster="c", condition="BackupCurrent", status="False"}', values: '1x120'}
  - {series: 'metastore_operator_backups_total{namespace="n", cluster="c", outcome="Failed"}', values: '0x30 1x90'}
  - {series: 'metastore_operator_hibernated{namespace="n", cluster="d"}', values: '0x120'}
  - {series: 'metastore_operator_condition_since_timestamp_seconds{namespace="n", cluster="d", condition="Ready", status="False"}', values: '1x120'}
  promql_expr_test:
  - &onlyTheOther
    expr: &firing count by (alertname, cluster) (ALERTS{alertstate="firing", namespace="n"})
    eval_time: 55m
    exp_samples: [{labels: '{alertname="MetaStoreNotReady", cluster="d"}', value: 1}]
  - {<<: *onlyTheOther, eval_time: 70m}
  - expr: *firing
    eval_time: 100m
    exp_samples:
    - {labels: '{alertname="MetaStoreNotReady", cluster="c"}', value: 1}
    - {labels: '{alertname="MetaStoreBackupOld", cluster="c"}', value: 1}
    - {labels: '{alertname="MetaStoreNotReady", cluster="d"}', value: 1}
`

func TestAlertsFire(t *testing.T) {
	var rule struct {
		Spec map[string]any `json:"spec"`
	}
	if err := yaml.Unmarshal([]byte(readFile(t, "config", "monitoring", "prometheus_rule.yaml")), &rule); err != nil {
		t.Fatal(err)
	}
	rules, err := yaml.Marshal(rule.Spec)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, text := range map[string][]byte{"rules.yaml": rules, "tests.yaml": []byte(alertTests)} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := exec.Command(cachePath(t, "tools", "promtool"), "test", "rules", filepath.Join(dir, "tests.yaml")).
		CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
