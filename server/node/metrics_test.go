package node

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"metastore.io/metastore/server/node/config"
)

// gathered returns the sum of all values of a metric, using the observation count for a histogram. A name of
// the form name{value} selects only the series that have value in a label.
func gathered(t *testing.T, r *prometheus.Registry, name string) float64 {
	t.Helper()
	return sumOf(gather(t, r), name)
}

func gather(t *testing.T, r *prometheus.Registry) []*dto.MetricFamily {
	t.Helper()
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	return families
}

func sumOf(families []*dto.MetricFamily, name string) float64 {
	name, label, _ := strings.Cut(strings.TrimSuffix(name, "}"), "{")
	var sum float64
	for _, f := range families {
		for _, m := range f.Metric {
			if f.GetName() == name && hasLabel(m, label) {
				sum += m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
			}
		}
	}
	return sum
}

func hasLabel(m *dto.Metric, value string) bool {
	for _, l := range m.Label {
		if l.GetValue() == value {
			return true
		}
	}
	return value == ""
}

// wantMoved calls do, and waits until each of the metrics is larger than before.
func wantMoved(t *testing.T, r *prometheus.Registry, do func(), names ...string) {
	t.Helper()
	before := gather(t, r)
	do()
	after := gather(t, r)
	for _, n := range names {
		if was := sumOf(before, n); sumOf(after, n) <= was {
			waitMetric(t, r, n, func(v float64) bool { return v > was })
		}
	}
}

// waitMetric waits until a metric has an accepted value. A metric may change only after the response has been
// sent.
func waitMetric(t *testing.T, r *prometheus.Registry, name string, wanted func(float64) bool) {
	t.Helper()
	wait := time.NewTicker(50 * time.Millisecond) // Poll slowly, because gathering all metrics takes milliseconds.
	defer wait.Stop()
	deadline := time.After(30 * time.Second)
	for v := gathered(t, r, name); !wanted(v); v = gathered(t, r, name) {
		select {
		case <-wait.C:
		case <-deadline:
			t.Fatalf("%s stays at %v", name, v)
		}
	}
}

func clientOf(t *testing.T, address string) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// Each metric changes when the event that it measures occurs.
func TestMetricsOfOneMember(t *testing.T) {
	t.Parallel()
	eachEngine(t, func(t *testing.T, engine string) {
		config := singleMemberConfig(engine, t.TempDir())
		config.SlowApplyThreshold = 1 // With a threshold of 1 ns, every apply counts as slow.
		n := startReady(t, config)[0]
		c := clientOf(t, n.servers.ClientAddress().String())
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		for _, step := range metricSteps(ctx, t, c) {
			t.Run(step.what, func(t *testing.T) { wantMoved(t, n.metrics.Registry, step.do, step.moves...) })
		}
		waitMetric(t, n.metrics.Registry, "etcd_mvcc_db_open_read_transactions", func(n float64) bool { return n == 0 })
	})
}

type metricStep struct {
	what  string
	do    func()
	moves []string
}

func metricSteps(ctx context.Context, t *testing.T, c *clientv3.Client) []metricStep {
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	put := func() { _, err := c.Put(ctx, "k", "v"); must(nil, err) }
	endpoint := c.Endpoints()[0]
	return []metricStep{
		{"put", put, []string{
			"etcd_mvcc_put_total", "etcd_debugging_mvcc_total_put_size_in_bytes", "etcd_debugging_mvcc_keys_total",
			"etcd_debugging_mvcc_current_revision",
			"etcd_disk_wal_write_duration_seconds", "etcd_disk_wal_fsync_duration_seconds", "etcd_disk_wal_write_bytes_total",
			"etcd_disk_backend_commit_duration_seconds", "etcd_debugging_disk_backend_commit_write_duration_seconds",
			"etcd_server_proposals_committed_total", "etcd_server_proposals_applied_total",
			"etcd_server_apply_duration_seconds", "etcd_server_slow_apply_total",
			"etcd_server_request_duration_seconds{Put}", "etcd_server_client_requests_total{unary}", "grpc_server_handled_total{Put}",
			"etcd_network_client_grpc_received_bytes_total", "etcd_network_client_grpc_sent_bytes_total",
		}},
		{"range", func() { _, err := c.Get(ctx, "k"); must(nil, err) },
			[]string{"etcd_mvcc_range_total", "etcd_server_range_duration_seconds{true}", "etcd_server_request_duration_seconds{Range}"}},
		{"range of a revision to come", func() {
			if _, err := c.Get(ctx, "k", clientv3.WithRev(1e6)); err == nil {
				t.Error("a revision to come was read")
			}
		}, []string{"etcd_server_range_duration_seconds{false}", "etcd_server_request_duration_seconds{false}"}},
		{"transaction", func() {
			_, err := c.Txn(ctx).Then(clientv3.OpPut("k", "2"), clientv3.OpPut("l", "2")).Commit()
			must(nil, err)
		},
			[]string{"etcd_mvcc_txn_total", "etcd_server_request_duration_seconds{Txn}"}},
		{"read-only transaction", func() { _, err := c.Txn(ctx).Then(clientv3.OpGet("k")).Commit(); must(nil, err) },
			[]string{"etcd_server_request_duration_seconds{ReadonlyTxn}"}},
		{"delete", func() { _, err := c.Delete(ctx, "l"); must(nil, err) }, []string{"etcd_mvcc_delete_total"}},
		{"watch", func() {
			w := c.Watch(ctx, "k", clientv3.WithRev(1))
			<-w
			must(nil, c.RequestProgress(ctx))
			<-w
		}, []string{
			"etcd_debugging_mvcc_watch_stream_total", "etcd_debugging_mvcc_watcher_total",
			"etcd_debugging_mvcc_events_total", "etcd_server_client_requests_total{stream}",
			"etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds",
			"etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds",
			"etcd_debugging_server_watch_send_loop_control_stream_duration_seconds",
			"etcd_debugging_server_watch_send_loop_progress_duration_seconds",
		}},
		{"lease", func() {
			l, err := c.Grant(ctx, 600)
			must(nil, err)
			must(c.KeepAliveOnce(ctx, l.ID))
			must(c.Grant(ctx, 1)) // This lease is left to expire.
		}, []string{
			"etcd_debugging_lease_granted_total", "etcd_debugging_lease_ttl_total", "etcd_debugging_lease_renewed_total",
			"etcd_debugging_server_lease_expired_total", "etcd_debugging_lease_revoked_total",
		}},
		{"compaction", func() {
			put()
			r, err := c.Put(ctx, "k", "v")
			must(nil, err)
			_, err = c.Compact(ctx, r.Header.Revision)
			must(nil, err)
		}, []string{
			"etcd_debugging_mvcc_compact_revision", "etcd_debugging_mvcc_db_compaction_keys_total",
			"etcd_debugging_mvcc_db_compaction_last",
			"etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
			"etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
			"etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
		}},
		{"hashes", func() {
			_, err := c.HashKV(ctx, endpoint, 0)
			must(nil, err)
			_, err = pb.NewMaintenanceClient(c.ActiveConnection()).Hash(ctx, &pb.HashRequest{})
			must(nil, err)
		}, []string{"etcd_mvcc_hash_duration_seconds", "etcd_mvcc_hash_rev_duration_seconds"}},
		{"defragment", func() {
			_, err := c.Defragment(ctx, endpoint)
			must(nil, err)
		}, []string{"etcd_disk_backend_defrag_duration_seconds"}},
		{"snapshot", func() {
			r, err := c.Snapshot(ctx)
			must(nil, err)
			must(io.Copy(io.Discard, r))
			must(nil, r.Close())
		}, []string{"etcd_disk_backend_snapshot_duration_seconds"}},
		{"flush", func() {
			for range 100 {
				put()
			}
		}, []string{"etcd_snap_fsync_duration_seconds", "etcd_debugging_snap_save_total_duration_seconds"}},
		{"promotion", func() {
			if _, err := c.MemberPromote(ctx, 77); err == nil {
				t.Error("an unknown member was promoted")
			}
		}, []string{"etcd_server_learner_promote_failures{membership: ID not found}"}},
		{"alarm", func() {
			_, err := pb.NewMaintenanceClient(c.ActiveConnection()).
				Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 5, Alarm: pb.AlarmType_NOSPACE})
			must(nil, err)
		}, []string{"etcd_debugging_server_alarms{NOSPACE}"}},
		{"users", func() { _, err := c.UserAdd(ctx, "u", "p"); must(nil, err) }, []string{"etcd_debugging_auth_revision"}},
	}
}

// The metrics whose values never change describe this member correctly.
func TestConstantMetrics(t *testing.T) {
	t.Parallel()
	n := startReady(t, singleMemberConfig(config.EngineMemory, t.TempDir()))[0]
	self := fmt.Sprintf("%x", n.firstGroupDriver.Status().ID)
	names := []string{
		"etcd_server_id{" + self + "}", "etcd_network_known_peers{" + self + "}", "etcd_server_go_version",
		"etcd_server_has_leader", "etcd_server_is_leader", "process_start_time_seconds", "go_goroutines",
		"etcd_server_feature_enabled{TxnModeWriteWithSharedBuffer}",
	}
	if runtime.GOOS == "linux" {
		names = append(names, "os_fd_used", "os_fd_limit")
	}
	for _, name := range names {
		if gathered(t, n.metrics.Registry, name) <= 0 {
			t.Errorf("%s is not set", name)
		}
	}
}

// Network metrics change on both sides, including when a member needs a snapshot because it was down for too
// long.
func TestMetricsOfThreeMembers(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	for i := range configs {
		// Keep enough log entries that the first writes need no snapshot. Otherwise the leader would retain
		// its log for the member that had just received one, and that member would not need a snapshot later.
		configs[i].SnapshotCount, configs[i].SnapshotCatchUpEntries = 10, 250
	}
	nodes := startReady(t, configs...)
	c := clientOf(t, configs[0].ListenClientURLs[0].Host)
	r, away := nodes[0].metrics.Registry, fmt.Sprintf("%x", nodes[2].firstGroupDriver.Status().ID)
	write := func() {
		for i := range 200 {
			if _, err := c.Put(t.Context(), fmt.Sprint("k", i), strings.Repeat("v", 1000)); err != nil {
				t.Fatal(err)
			}
		}
	}
	wantMoved(t, r, write, "etcd_network_peer_sent_bytes_total{"+away+"}", "etcd_network_peer_received_bytes_total{"+away+"}",
		"etcd_network_peer_round_trip_time_seconds{"+away+"}")
	waitMetric(t, r, "etcd_network_active_peers", func(n float64) bool { return n == 2 })
	wantMoved(t, r, func() {
		if err := nodes[2].Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
	}, "etcd_network_disconnected_peers_total{"+away+"}")
	waitMetric(t, r, "etcd_network_active_peers", func(n float64) bool { return n == 1 })
	ours, theirs := nodes[0].storage.WAL.Group(1), nodes[1].storage.WAL.Group(1)
	missed := max(ours.LastIndex(), theirs.LastIndex()) + 1
	for writes := 0; min(ours.FirstIndex(), theirs.FirstIndex()) <= missed; writes++ {
		if writes == 100 {
			t.Fatal("the logs are not shortened")
		}
		write()
	}
	other := nodes[1].metrics.Registry
	sent := func(name string) float64 { // Sum over both members, because either may be the leader.
		return gathered(t, r, name+"{"+away+"}") + gathered(t, other, name+"{"+away+"}")
	}
	const successes, durations = "etcd_network_snapshot_send_success", "etcd_network_snapshot_send_total_duration_seconds"
	successesBefore, durationsBefore := sent(successes), sent(durations)
	back := startReady(t, configs[2])[0].metrics.Registry
	until(t, "a sent snapshot is counted", func() bool { return sent(successes) > successesBefore && sent(durations) > durationsBefore })
	for _, name := range []string{
		"etcd_network_snapshot_receive_success", "etcd_network_snapshot_receive_total_duration_seconds",
		"etcd_snap_db_fsync_duration_seconds", "etcd_snap_db_save_total_duration_seconds",
	} {
		waitMetric(t, back, name, func(n float64) bool { return n > 0 })
	}
	for _, reg := range []*prometheus.Registry{back, r, other} {
		for _, name := range []string{
			"etcd_network_snapshot_send_inflights_total", "etcd_network_snapshot_receive_inflights_total",
			"etcd_server_snapshot_apply_in_progress_total",
		} {
			waitMetric(t, reg, name, func(n float64) bool { return n == 0 })
		}
	}
}
