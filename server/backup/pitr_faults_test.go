package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// archivedMember is a member together with its archiver.
type archivedMember struct {
	*testArchiver
	client *clientv3.Client
	dest   string
}

func startArchivedMember(t *testing.T) archivedMember {
	t.Helper()
	endpoint, client := startMember(t, 0)
	dest := t.TempDir()
	return archivedMember{startArchiver(t, archiverOptions(dest, ClusterConnection{Endpoints: []string{endpoint}})), client, dest}
}

// put writes a value and archives a recovery point. It returns a function that checks that a target selects
// this point.
func (f archivedMember) put(value string) (moment time.Time, want func(pitr.RecoveryTarget)) {
	f.t.Helper()
	must(f.t)(f.client.Put(f.t.Context(), "k", value))
	f.NewestRecoveryPointTime = time.Time{} // force a new point even if the clock went backwards
	moment, keys := f.flushedPoint(), currentKeys(f.t, f.client)
	return moment, func(u pitr.RecoveryTarget) {
		f.t.Helper()
		wantPoint(f.t, f.dest, withTarget(u), moment, map[string]string{"": keys})
	}
}

// Points recorded while the clock was ahead do not hide later points.
func TestClockThatWasAhead(t *testing.T) {
	t.Parallel()
	for _, ahead := range []time.Duration{30 * time.Minute, 1000 * time.Hour} {
		for _, restart := range []bool{false, true} {
			f, right := startArchivedMember(t), time.Now().Add(-10*time.Minute)
			f.clock = right
			f.put("old")
			f.clock = right.Add(ahead)
			f.put("ahead")
			_, _, err := restoreUntil(t, f.dest, withTarget(pitr.RecoveryTarget{UseLatest: true}), nil)
			if failure.ReasonOf(err) != failure.NoRecoveryPoint || !strings.Contains(err.Error(), "a clock is wrong") {
				t.Errorf("the newest moment lies in the future: %v", err)
			}
			if f.clock = right.Add(time.Minute); restart {
				f.start(f.o)
			}
			moment, want := f.put("new")
			want(pitr.RecoveryTarget{Time: moment})
			want(pitr.RecoveryTarget{UseLatest: true})
		}
	}
}

// An archiver that starts with a clock that is behind does not hide correct points.
func TestClockThatWasBehind(t *testing.T) {
	t.Parallel()
	f := startArchivedMember(t)
	first, _ := f.put("first")
	f.clock = f.clock.Add(10 * time.Minute)
	moment, want := f.put("second")
	f.clock = first
	f.start(f.o)
	f.put("behind")
	f.clock = moment.Add(10 * time.Minute)
	_, wantLast := f.put("last")
	want(pitr.RecoveryTarget{Time: moment})
	wantLast(pitr.RecoveryTarget{UseLatest: true})
}

func TestBusyMemberIsPolledSooner(t *testing.T) {
	t.Parallel()
	const momentPause, freshBytes = time.Second, 512 << 10 // these values match maxPollInterval and targetBytesPerPoll in package pitr
	f := startArchivedMember(t)
	f.nextPoint()
	for _, c := range []struct {
		valueBytes      int
		least, maxBytes time.Duration
	}{{1, momentPause, momentPause}, {2 * freshBytes, momentPause / 4, momentPause / 2}, {1, momentPause, momentPause}} {
		must(t)(f.client.Put(t.Context(), "k", strings.Repeat("v", c.valueBytes)))
		f.clock = f.clock.Add(momentPause)
		if pause, err := f.Poll(t.Context()); err != nil || pause < c.least || pause > c.maxBytes {
			t.Errorf("after %d bytes, the pause is %s: %v", c.valueBytes, pause, err)
		}
	}
}

func TestSecondArchiverHidesNoPoints(t *testing.T) {
	t.Parallel()
	f := startArchivedMember(t)
	f.o.BaseSnapshotInterval = 24 * time.Hour
	f.start(f.o)
	second := startArchiver(t, f.o)
	f.put("old")
	second.clock = second.clock.Add(time.Second)
	second.flushedPoint()
	f.clock = f.clock.Add(2 * f.o.Retention)
	moment, want := f.put("new")
	must(t)(nil, f.Prune(t.Context()))
	want(pitr.RecoveryTarget{Time: moment})
	want(pitr.RecoveryTarget{UseLatest: true})

	second.clock = f.clock.Add(10 * time.Minute) // the second archiver was paused
	second.flushedPoint()
	must(t)(nil, second.Prune(t.Context()))
	want(pitr.RecoveryTarget{Time: moment})
}

func TestNewRecipientsTriggerBaseSnapshot(t *testing.T) {
	t.Parallel()
	f := startArchivedMember(t)
	o, identity := f.o, ""
	for _, value := range []string{"old", "new"} {
		o.Codec.AgeRecipientsFile, identity = newAgeKey(t)
		f.start(o)
		moment, _ := f.put(value)
		wantPoint(t, f.dest, func(o *RestoreOptions) {
			o.RecoveryTarget.UseLatest, o.Codec.AgeIdentityFile = true, identity
		}, moment, map[string]string{"": currentKeys(t, f.client)})
		if f.start(o); f.NeedsBaseSnapshot() {
			t.Error("the same recipients get another copy")
		}
	}
}

func TestDeletedChangesAreAGap(t *testing.T) {
	t.Parallel()
	f := startArchivedMember(t)
	_, want := f.put("old")
	must(t)(nil, DeleteIncomplete(t.Context(), "all", f.o.Destination, ""))
	want(pitr.RecoveryTarget{UseLatest: true})

	must(t)(nil, Delete(t.Context(), "all", f.o.Destination, ""))
	f.put("lost")
	must(t)(nil, f.Prune(t.Context()))
	_, want = f.put("new")
	must(t)(nil, f.Prune(t.Context()))
	if s := f.Status(); s.GapCount != 1 || f.NeedsBaseSnapshot() {
		t.Errorf("the status is %+v, want one gap and no further copy", s)
	}
	want(pitr.RecoveryTarget{UseLatest: true})
}

func TestSegmentDeletedWhileArchiverStopped(t *testing.T) {
	t.Parallel()
	for gone := range 2 { // delete the base snapshot in one run, and a later segment in the other
		f := startArchivedMember(t)
		for range 3 {
			f.put("old")
		}
		all, err := f.config.Archive.ListObjectNames(t.Context())
		must(t)(nil, err)
		must(t)(nil, f.config.Archive.Store.Delete(t.Context(), all[gone]))
		f.start(f.o)
		_, want := f.put("new")
		if want(pitr.RecoveryTarget{UseLatest: true}); f.Status().GapCount != 1 {
			t.Errorf("without segment %d, the status is %+v", gone, f.Status())
		}
	}
}

// Restoring a point reads only that point's generation.
func TestPointAtEndOfBaseSnapshot(t *testing.T) {
	t.Parallel()
	f := startArchivedMember(t)
	f.put("old")
	all, err := f.config.Archive.ListObjectNames(t.Context())
	must(t)(nil, err)
	f.BeginBaseSnapshot(t.Context())
	moment, keys := f.nextPoint(), currentKeys(t, f.client)
	f.put("later")
	must(t)(nil, os.WriteFile(filepath.Join(f.dest, all[0]), []byte("damaged"), 0o600))
	wantPoint(t, f.dest, withTarget(pitr.RecoveryTarget{Time: moment}), moment, map[string]string{"": keys})
}

func TestTenantDoesNotGetTheDefaultKeyspace(t *testing.T) {
	t.Parallel()
	l, dest := startMultiTenantCluster(t, config.EngineMemory, 1), t.TempDir()
	f := startArchiver(t, archiverOptions(dest, l.asOwner()))
	keyspaces := metastorepb.NewKeyspacesClient(connect(t, l.asOwner()).ActiveConnection())
	must(t)(keyspaces.Delete(t.Context(), &metastorepb.KeyspaceDeleteRequest{Name: "tenant"}))
	gone := f.flushedPoint()
	must(t)(keyspaces.Undelete(t.Context(), &metastorepb.KeyspaceUndeleteRequest{Name: "tenant"}))
	_, err := LoadIntoKeyspace(t.Context(), LoadOptions{
		BackupName: "all", Source: f.o.Destination, RecoveryTarget: pitr.RecoveryTarget{Time: gone},
		Connection: l.asTenant("root"), ScratchDir: t.TempDir(), Logger: discardLogger,
	})
	wantReason(t, "a time at which the cluster had no other keyspace", err, failure.NoRecoveryPoint)
}

func TestRevisionAfterAKeyRotation(t *testing.T) {
	t.Parallel()
	f := startArchivedMember(t)
	o, identity := f.o, ""
	var last time.Time
	for _, value := range []string{"old", "new"} {
		o.Codec.AgeRecipientsFile, identity = newAgeKey(t)
		f.start(o)
		last, _ = f.put(value)
	}
	_, _, err := restoreUntil(t, f.dest, func(o *RestoreOptions) { o.RecoveryTarget.Revision, o.Codec.AgeIdentityFile = 3, identity }, nil)
	if failure.ReasonOf(err) != failure.WrongKey || !strings.Contains(err.Error(), "add --until="+last.Format(pitr.TargetTimeFormat)) {
		t.Errorf("without the old key: %v", err)
	}
	wantPoint(t, f.dest, func(o *RestoreOptions) {
		o.RecoveryTarget, o.Codec.AgeIdentityFile = pitr.RecoveryTarget{Revision: 3, Time: last}, identity
	}, last, map[string]string{"": currentKeys(t, f.client)})
}
