package backup

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/tools/check"
)

// longAgo is the start of the archivers' fake clocks. It is in the past, so that no restore waits for a
// segment.
var longAgo = time.Date(2020, 1, 2, 14, 0, 0, 0, time.UTC)

// testArchiver is an archiver that a test drives step by step, on a fake clock.
type testArchiver struct {
	pitr.ArchiverStepper
	o      ArchiverOptions
	config pitr.ArchiverConfig
	t      *testing.T
	clock  time.Time
}

func archiverOptions(dest string, m ClusterConnection) ArchiverOptions {
	return ArchiverOptions{
		ArchiveName: "all", Destination: destination.Location{URL: dest}, Connection: m, Codec: CodecOptions{Compression: CompressionZstd},
		FlushInterval: time.Second, Retention: time.Hour, BaseSnapshotInterval: time.Hour, Logger: discardLogger,
	}
}

func startArchiver(t *testing.T, o ArchiverOptions) *testArchiver {
	t.Helper()
	f := &testArchiver{t: t, clock: longAgo}
	f.start(o)
	t.Cleanup(func() { f.config.Source.Close() })
	return f
}

// start restarts the archiver. Records that were not flushed are lost.
func (f *testArchiver) start(o ArchiverOptions) {
	f.t.Helper()
	if f.Archiver != nil {
		f.config.Source.Close()
	}
	var err error
	f.config, err = o.archiverConfig()
	must(f.t)(nil, err)
	f.o, f.ArchiverStepper = o, pitr.NewArchiverStepper(f.config, func() time.Time { return f.clock }, 3)
	must(f.t)(nil, f.Resume(f.t.Context()))
}

// nextPoint advances the clock by a second and polls until there is a new recovery point and no base snapshot
// is in progress.
func (f *testArchiver) nextPoint() time.Time {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	defer cancel()
	f.clock = f.clock.Add(time.Second)
	for !f.NewestRecoveryPointTime.After(f.clock) || f.BaseSnapshotInProgress() {
		if f.NeedsBaseSnapshot() {
			f.BeginBaseSnapshot(ctx)
		}
		if _, err := f.Poll(ctx); ctx.Err() != nil {
			f.t.Fatalf("there is no new moment: %v", err)
		}
	}
	return f.NewestRecoveryPointTime
}

// flushedPoint is like nextPoint, but also uploads the segment.
func (f *testArchiver) flushedPoint() time.Time {
	f.t.Helper()
	at := f.nextPoint()
	must(f.t)(nil, f.Flush(f.t.Context()))
	must(f.t)(nil, f.DeleteMergedSegments(f.t.Context()))
	return at
}

func must(t *testing.T) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

var allKeys = &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}

func formatKeys(r *pb.RangeResponse) string {
	text := fmt.Sprint("revision ", r.Header.Revision, ":")
	for _, kv := range r.Kvs {
		text += fmt.Sprintf(" %s=%.20s(%d %d %d %x)", kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease)
	}
	return text
}

// currentKeys formats the keys that a client currently sees.
func currentKeys(t *testing.T, c *clientv3.Client) string {
	t.Helper()
	r, err := pb.NewKVClient(c.ActiveConnection()).Range(t.Context(), allKeys)
	must(t)(nil, err)
	return formatKeys(r)
}

// restoreUntil restores a recovery point and returns the formatted keys of each keyspace. If inspect is not
// nil, it is called with the restored state.
func restoreUntil(
	t *testing.T, dest string, change func(*RestoreOptions), inspect func(*state.Machine),
) (map[string]string, *pitr.RecoveryPoint, error) {
	t.Helper()
	o := restoreOptions("all", dest, filepath.Join(t.TempDir(), "data"))
	change(&o)
	done, err := Restore(t.Context(), o)
	if err != nil {
		return nil, nil, err
	}
	keys := map[string]string{}
	must(t)(check.Run(check.Options{DataDir: o.MemberConfig.DataDir, OnCheckPassed: func(m *state.Machine) error {
		for _, k := range append(m.Keyspaces(), m.Keyspace) {
			r, err := k.Range(allKeys)
			must(t)(nil, err)
			keys[k.Info().Name] = formatKeys(r)
		}
		if inspect != nil {
			inspect(m)
		}
		return nil
	}}))
	return keys, done.RecoveryPoint, nil
}

func withTarget(u pitr.RecoveryTarget) func(*RestoreOptions) {
	return func(o *RestoreOptions) { o.RecoveryTarget = u }
}

// wantPoint checks that a restore selects the given point and has the given keys. The default keyspace has
// the empty name.
func wantPoint(t *testing.T, dest string, change func(*RestoreOptions), moment time.Time, want map[string]string) {
	t.Helper()
	got, chosen, err := restoreUntil(t, dest, change, nil)
	if err != nil || !chosen.Time.Equal(moment) || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("the restore has %v with\n%v, %v; want %s with\n%v", chosen, got, err, moment, want)
	}
}
