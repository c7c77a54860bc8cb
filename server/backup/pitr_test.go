package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/hack/test/testseed"
	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

func changeRandomly(t *testing.T, r *rand.Rand, c *clientv3.Client) {
	t.Helper()
	key, ctx := fmt.Sprint("k", r.IntN(12)), t.Context()
	switch r.IntN(6) {
	case 0:
		must(t)(c.Delete(ctx, key, clientv3.WithPrefix()))
	case 1:
		must(t)(c.Txn(ctx).Then(clientv3.OpPut(key, "one"), clientv3.OpPut("x"+key, "two")).Commit())
	case 2:
		put, err := c.Put(ctx, key, "compacted")
		must(t)(nil, err)
		must(t)(c.Compact(ctx, put.Header.Revision))
	default:
		must(t)(c.Put(ctx, key, fmt.Sprint(r.Int())))
	}
}

// Every recovery point is restored exactly, regardless of archiver restarts, base snapshots and compactions.
func TestEachPointIsRestored(t *testing.T) {
	t.Parallel()
	r, dest := testseed.Rand(t), t.TempDir()
	endpoint, client := startMember(t, 5)
	clients := map[string]*clientv3.Client{"": client}
	o := archiverOptions(dest, ClusterConnection{Endpoints: []string{endpoint}})
	recipients, identity := newAgeKey(t)
	o.BaseSnapshotInterval, o.Codec.AgeRecipientsFile = 5*time.Second, recipients
	f := startArchiver(t, o)
	want := map[time.Time]map[string]string{}
	for i := range 16 {
		switch i {
		case 3, 12:
			clients["a"] = addKeyspace(t, endpoint, client, "a", 3)
		case 9:
			must(t)(metastorepb.NewKeyspacesClient(client.ActiveConnection()).
				Delete(t.Context(), &metastorepb.KeyspaceDeleteRequest{Name: "a"}))
			delete(clients, "a")
		}
		keys := map[string]string{}
		for _, name := range []string{"", "a"} {
			if c := clients[name]; c != nil {
				for range r.IntN(5) {
					changeRandomly(t, r, c)
				}
				keys[name] = currentKeys(t, c)
			}
		}
		want[f.nextPoint()] = keys
		if r.IntN(2) == 0 {
			must(t)(nil, f.Flush(t.Context()))
			if r.IntN(2) == 0 && i < 8 { // limit the restarts: members delay compaction for only a few archivers
				f.start(o)
			}
		}
	}
	must(t)(nil, f.Flush(t.Context()))
	if s := f.Status(); s.GapCount != 0 || !s.BaseSnapshotComplete {
		t.Errorf("the status is %+v", s)
	}
	for moment, keys := range want {
		wantPoint(t, dest, func(o *RestoreOptions) {
			o.RecoveryTarget.Time, o.Codec.AgeIdentityFile = moment.Add(500*time.Millisecond), identity
		}, moment, keys)
	}
	_, _, err := restoreUntil(t, dest, withTarget(pitr.RecoveryTarget{UseLatest: true}), nil)
	wantReason(t, "without the key", err, failure.WrongKey)
	for _, key := range []string{"", identity} {
		done, err := VerifyArchive(t.Context(), VerifyOptions{
			BackupName: "all", Source: o.Destination, Codec: CodecOptions{AgeIdentityFile: key}, Logger: discardLogger,
		})
		if err != nil || len(done.RecoveryWindows) != 1 || !done.RecoveryWindows[0].End.Equal(f.NewestRecoveryPointTime) {
			t.Errorf("with the key %q, verify says %+v, %v; want one span until %s", key, done, err, f.NewestRecoveryPointTime)
		}
	}
}

func TestRestoreToARevision(t *testing.T) {
	t.Parallel()
	endpoint, client := startMember(t, 1)
	a, dest := addKeyspace(t, endpoint, client, "a", 2), t.TempDir()
	f := startArchiver(t, archiverOptions(dest, ClusterConnection{Endpoints: []string{endpoint}}))
	first, before := f.flushedPoint(), currentKeys(t, client)
	byRev := map[int64]string{3: currentKeys(t, a)}
	for rev := int64(4); rev <= 6; rev++ {
		must(t)(a.Txn(t.Context()).Then(clientv3.OpPut(fmt.Sprint("n", rev), "v"), clientv3.OpDelete(fmt.Sprint("n", rev-1))).Commit())
		must(t)(client.Put(t.Context(), "other", fmt.Sprint(rev)))
		byRev[rev] = currentKeys(t, a)
	}
	second := f.flushedPoint()
	of := func(rev int64) func(*RestoreOptions) {
		return func(o *RestoreOptions) { o.RecoveryTarget.Revision, o.TargetRevisionKeyspace = rev, "a" }
	}
	for rev := int64(3); rev <= 5; rev++ {
		wantPoint(t, dest, of(rev), first, map[string]string{"": before, "a": byRev[rev]})
	}
	wantPoint(t, dest, of(6), second, map[string]string{"": currentKeys(t, client), "a": byRev[6]})
	for rev, nearest := range map[int64]string{2: "nearest recovery points: revision 3", 7: "nearest recovery points: revision 6"} {
		_, _, err := restoreUntil(t, dest, of(rev), nil)
		if failure.ReasonOf(err) != failure.NoRecoveryPoint || !strings.HasSuffix(err.Error(), nearest) {
			t.Errorf("revision %d: %v; want %q", rev, err, nearest)
		}
	}
}

// A revision selects the last point at which the keyspace had it, so that other keyspaces lose as little as
// possible. The printed flags select the same point after the archive has grown.
func TestRevisionOfIdleKeyspace(t *testing.T) {
	t.Parallel()
	endpoint, client := startMember(t, 1)
	a, dest := addKeyspace(t, endpoint, client, "a", 1), t.TempDir()
	f := startArchiver(t, archiverOptions(dest, ClusterConnection{Endpoints: []string{endpoint}}))
	step := func() (time.Time, map[string]string) {
		must(t)(a.Put(t.Context(), "order", f.clock.String()))
		return f.flushedPoint(), map[string]string{"": currentKeys(t, client), "a": currentKeys(t, a)}
	}
	step()
	pinned, pinnedKeys := step()
	wantPoint(t, dest, withTarget(pitr.RecoveryTarget{Revision: 2}), pinned, pinnedKeys)
	last, lastKeys := step()
	must(t)(client.Delete(t.Context(), "k0"))
	step()
	wantPoint(t, dest, withTarget(pitr.RecoveryTarget{Revision: 2}), last, lastKeys)
	wantPoint(t, dest, withTarget(pitr.RecoveryTarget{Revision: 2, Time: pinned}), pinned, pinnedKeys)
	_, _, err := restoreUntil(t, dest, withTarget(pitr.RecoveryTarget{Revision: 3, Time: pinned}), nil)
	wantReason(t, "a revision that came long after the time", err, failure.NoRecoveryPoint)
}

func TestPointHasLeasesUsersAndSettings(t *testing.T) {
	t.Parallel()
	endpoint, client := startMember(t, 0)
	a, dest := addKeyspace(t, endpoint, client, "a", 1), t.TempDir()
	f := startArchiver(t, archiverOptions(dest, ClusterConnection{Endpoints: []string{endpoint}}))
	f.nextPoint()
	granted, err := a.Grant(t.Context(), 4000)
	must(t)(nil, err)
	must(t)(a.Put(t.Context(), "leased", "v", clientv3.WithLease(granted.ID)))
	must(t)(a.RoleAdd(t.Context(), "kept"))
	f.nextPoint()
	must(t)(metastorepb.NewKeyspacesClient(client.ActiveConnection()).Set(t.Context(),
		&metastorepb.KeyspaceSetRequest{Name: "a", Settings: &metastorepb.KeyspaceSettings{QuotaProtection: new(int64(1))}}))
	wanted := f.nextPoint()
	must(t)(a.Revoke(t.Context(), granted.ID))
	must(t)(a.RoleAdd(t.Context(), "later"))
	f.flushedPoint()

	_, _, err = restoreUntil(t, dest, withTarget(pitr.RecoveryTarget{Time: wanted}), func(m *state.Machine) {
		k, id := m.KeyspaceByName("a"), lease.ID(granted.ID)
		l, _ := k.Leases().Lookup(id)
		got := fmt.Sprintf("%d %s %v %d", l.TTLSeconds, k.LeaseKeys(id), k.Auth().RoleNames(), k.Info().Settings.QuotaBytes>>30)
		if want := "4000 [leased] [kept] 2"; got != want {
			t.Errorf("the lease's time and keys, the roles and the quota are %s, want %s", got, want)
		}
		if k.Info().Settings.QuotaProtection != 1 {
			t.Error("the quota protection setting is lost")
		}
	})
	must(t)(nil, err)
	done, err := VerifyArchive(t.Context(), VerifyOptions{
		BackupName: "all", Source: destination.Location{URL: dest}, RunRestoreTest: true, ScratchDir: t.TempDir(), Logger: discardLogger,
	})
	if err != nil || done.Manifest.VerificationMethod != VerifyByRestoreTest || done.Manifest.KeyspacesTar.KeyspaceCount != 1 {
		t.Errorf("the restore test: %+v, %v", done, err)
	}
}

// An archiver that was stopped while its next changes were compacted reports a gap and takes a base snapshot.
// Points before and after the gap can be restored.
func TestGap(t *testing.T) {
	t.Parallel()
	endpoint, client := startMember(t, 3)
	dest := t.TempDir()
	o := archiverOptions(dest, ClusterConnection{Endpoints: []string{endpoint}})
	f := startArchiver(t, o)
	before, oldKeys := f.flushedPoint(), currentKeys(t, client)
	must(t)(client.Delete(t.Context(), "k0"))
	put, err := client.Put(t.Context(), "k1", "new")
	must(t)(nil, err)
	f.nextPoint() // catch up, so that the member does not delay the compaction for the archiver
	must(t)(client.Compact(t.Context(), put.Header.Revision))
	must(t)(client.Defragment(t.Context(), endpoint)) // Defragment waits for the compaction to finish

	f.clock = f.clock.Add(time.Hour - time.Minute)
	f.start(o)
	after := f.flushedPoint()
	if f.start(o); f.Status().GapCount != 1 {
		t.Errorf("the status is %+v, want one gap", f.Status())
	}
	wantPoint(t, dest, withTarget(pitr.RecoveryTarget{Time: before.Add(pitr.MaxRecoveryPointLag)}), before, map[string]string{"": oldKeys})
	wantPoint(t, dest, withTarget(pitr.RecoveryTarget{UseLatest: true}), after, map[string]string{"": currentKeys(t, client)})
	berlin := time.FixedZone("", 3600)
	for wanted, nearest := range map[time.Time]string{
		longAgo.Add(-time.Minute): "nearest recovery points: 2020-01-02T14:00:01.001Z",
		longAgo.Add(time.Minute).
			In(berlin): "nearest recovery points: 2020-01-02T15:00:01.001+01:00 and 2020-01-02T15:59:03.001+01:00",
		after.Add(pitr.MaxRecoveryPointLag + time.Second): "nearest recovery points: 2020-01-02T14:59:03.001Z",
	} {
		_, _, err := restoreUntil(t, dest, withTarget(pitr.RecoveryTarget{Time: wanted}), nil)
		if failure.ReasonOf(err) != failure.NoRecoveryPoint || !strings.HasSuffix(err.Error(), nearest) {
			t.Errorf("%s: %v; want %q", wanted, err, nearest)
		}
	}
}

// A tenant archives its own keyspace and restores it to an earlier point. Revisions keep increasing, and both
// histories can be restored. The cluster owner's archiver sees no gap either, even when members stop.
func TestTenantPointInTimeRestore(t *testing.T) {
	t.Parallel()
	l, dest := startMultiTenantCluster(t, config.EngineMemory, 3), t.TempDir()
	client, ownDest := connect(t, l.asTenant("root")), t.TempDir()
	owner, tenant := startArchiver(t, archiverOptions(dest, l.asOwner())), startArchiver(t, archiverOptions(ownDest, l.asTenant("root")))
	must(t)(client.Put(t.Context(), "k", "good"))
	good := tenant.flushedPoint()
	owner.flushedPoint()
	must(t)(client.Put(t.Context(), "k", "bad"))
	bad, badKeys := owner.flushedPoint(), currentKeys(t, client)
	tenant.flushedPoint()

	load := func(from string, u pitr.RecoveryTarget) (value string, rev int64) {
		t.Helper()
		must(t)(LoadIntoKeyspace(t.Context(), LoadOptions{
			BackupName: "all", Source: destination.Location{URL: from}, RecoveryTarget: u,
			Connection: l.asTenant("root"), ScratchDir: t.TempDir(), Logger: discardLogger,
		}))
		r, err := client.Get(t.Context(), "k")
		must(t)(nil, err)
		return string(r.Kvs[0].Value), r.Header.Revision
	}
	if value, rev := load(ownDest, pitr.RecoveryTarget{Time: good}); value != "good" || rev <= 3 {
		t.Errorf("the keyspace has %s at revision %d; want good at a higher revision than before", value, rev)
	}
	// The tenant connects to the last member.
	if i := slices.Index(l.endpoints, owner.config.Source.(*memberChangeFeed).currentMember.endpoint); i < len(l.nodes)-1 {
		must(t)(nil, l.nodes[i].Stop(t.Context()))
	}
	after := owner.flushedPoint()
	tenant.flushedPoint()
	if owner.Status().GapCount+tenant.Status().GapCount != 0 {
		t.Errorf("there are gaps: %+v, %+v", owner.Status(), tenant.Status())
	}
	wantPoint(t, dest, withTarget(pitr.RecoveryTarget{Time: after}), after,
		map[string]string{"": "revision 1:", "tenant": currentKeys(t, client)})
	wantPoint(t, dest, withTarget(pitr.RecoveryTarget{Time: bad}), bad, map[string]string{"": "revision 1:", "tenant": badKeys})
	if value, _ := load(dest, pitr.RecoveryTarget{Revision: 3}); value != "bad" {
		t.Errorf("revision 3 of the old history has %s", value)
	}

	addUsers(t, client)
	_, err := startArchiver(t, archiverOptions(t.TempDir(), l.asTenant("writer"))).Poll(t.Context())
	wantReason(t, "a user without the role root", err, failure.AccessDenied)
}

// After a restore, a different cluster serves at the same address.
func TestAnotherClusterBeginsANewHistory(t *testing.T) {
	t.Parallel()
	dest := t.TempDir()
	first, oldClient := startMember(t, 3)
	f := startArchiver(t, archiverOptions(dest, ClusterConnection{Endpoints: []string{first}}))
	before := f.flushedPoint()
	second, newClient := startMember(t, 1)
	f.start(archiverOptions(dest, ClusterConnection{Endpoints: []string{second}}))
	after := f.flushedPoint()
	wantPoint(t, dest, withTarget(pitr.RecoveryTarget{Time: before}), before, map[string]string{"": currentKeys(t, oldClient)})
	wantPoint(t, dest, withTarget(pitr.RecoveryTarget{Revision: 4, Time: after}), before, map[string]string{"": currentKeys(t, oldClient)})
	wantPoint(t, dest, withTarget(pitr.RecoveryTarget{UseLatest: true}), after, map[string]string{"": currentKeys(t, newClient)})
	_, _, err := restoreUntil(t, dest, func(o *RestoreOptions) {
		o.RecoveryTarget.Time, o.ExpectedClusterID = before, fmt.Sprintf("%x", f.ClusterID)
	}, nil)
	wantReason(t, "a moment of the cluster before", err, failure.WrongCluster)

	// The second cluster reaches a revision that the first cluster also had.
	for _, value := range []string{"3", "4"} {
		must(t)(newClient.Put(t.Context(), "k", value))
	}
	again := f.flushedPoint()
	_, _, err = restoreUntil(t, dest, withTarget(pitr.RecoveryTarget{Revision: 4}), nil)
	for _, choice := range []time.Time{before, again} {
		if failure.ReasonOf(err) != failure.NoRecoveryPoint ||
			!strings.Contains(err.Error(), "--until="+choice.Format(pitr.TargetTimeFormat)) {
			t.Errorf("a revision of two histories: %v; want the choice %s", err, choice)
		}
	}
	wantPoint(t, dest, withTarget(pitr.RecoveryTarget{Revision: 4, Time: before}), before, map[string]string{"": currentKeys(t, oldClient)})
	wantPoint(t, dest, func(o *RestoreOptions) {
		o.RecoveryTarget.Revision, o.ExpectedClusterID = 4, fmt.Sprintf("%x", f.ClusterID)
	}, again, map[string]string{"": currentKeys(t, newClient)})
}

// The restored cluster keeps its ID, and has an identical change at the archiver's position.
func TestRestoreThatKeepsTheClusterID(t *testing.T) {
	t.Parallel()
	dest := t.TempDir()
	var f *testArchiver
	for _, key := range []string{"abandoned", "live"} {
		endpoint, client := startMember(t, 0, func(c *config.Config) { c.InitialClusterToken = "same" })
		must(t)(client.Put(t.Context(), key, "v"))
		must(t)(client.Put(t.Context(), "heartbeat", "1"))
		if o := archiverOptions(dest, ClusterConnection{Endpoints: []string{endpoint}}); f == nil {
			f = startArchiver(t, o)
		} else {
			f.clock = f.clock.Add(10 * time.Minute)
			f.start(o)
		}
		wantPoint(t, dest, withTarget(pitr.RecoveryTarget{UseLatest: true}), f.flushedPoint(),
			map[string]string{"": currentKeys(t, client)})
	}
}

// A base snapshot is kept as long as a point in the recovery window depends on it.
func TestOldChangesAreDeleted(t *testing.T) {
	t.Parallel()
	endpoint, client := startMember(t, 1)
	dest := t.TempDir()
	o := archiverOptions(dest, ClusterConnection{Endpoints: []string{endpoint}})
	o.BaseSnapshotInterval, o.Retention = 4*time.Second, 6*time.Second
	f := startArchiver(t, o)
	var moments []time.Time
	var keys []string
	for i := range 14 {
		must(t)(client.Put(t.Context(), fmt.Sprint("n", i), "v"))
		moments, keys = append(moments, f.flushedPoint()), append(keys, currentKeys(t, client))
		must(t)(nil, f.Prune(t.Context()))
	}
	oldest := len(moments) - 7
	wantPoint(t, dest, withTarget(pitr.RecoveryTarget{Time: moments[oldest]}), moments[oldest], map[string]string{"": keys[oldest]})
	_, _, err := restoreUntil(t, dest, withTarget(pitr.RecoveryTarget{Time: moments[0]}), nil)
	if from := f.Status().OldestRecoveryPointTime; failure.ReasonOf(err) != failure.NoRecoveryPoint ||
		!strings.HasSuffix(err.Error(), from.Format(pitr.TargetTimeFormat)) {
		t.Errorf("the first moment: %v; want that %s is the nearest", err, from)
	}

	f.clock = f.clock.Add(1000 * time.Hour) // the cluster was lost long ago
	must(t)(nil, f.Prune(t.Context()))
	wantPoint(t, dest, withTarget(pitr.RecoveryTarget{UseLatest: true}), moments[13], map[string]string{"": keys[13]})
	must(t)(nil, Delete(t.Context(), "all", o.Destination, ""))
	if left := listDir(t, dest); len(left) > 0 {
		t.Errorf("after the deletion, %v is left", left)
	}
}

// Run reports a missing destination and recovers from it, and flushes its buffered records when it is
// stopped.
func TestArchiverRun(t *testing.T) {
	t.Parallel()
	endpoint, client := startMember(t, 1)
	dest := filepath.Join(t.TempDir(), "later")
	archiver, err := NewArchiver(archiverOptions(dest, ClusterConnection{Endpoints: []string{endpoint}}))
	must(t)(nil, err)
	const pollInterval = 10 * time.Millisecond
	f := pitr.ArchiverStepper{Archiver: archiver}
	f.SetPollInterval(pollInterval)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- f.Run(ctx) }()
	until := func(what string, is func(pitr.ArchiverStatus) bool) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(pollInterval) {
			answer, s := httptest.NewRecorder(), pitr.ArchiverStatus{}
			f.StatusHandler().ServeHTTP(answer, httptest.NewRequestWithContext(ctx, http.MethodGet, "/status", nil))
			if must(t)(nil, json.Unmarshal(answer.Body.Bytes(), &s)); is(s) {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("%s: the status is %+v", what, s)
			}
		}
	}
	until("the folder is missing", func(s pitr.ArchiverStatus) bool { return s.FailureReason == failure.DestinationMissing })
	must(t)(nil, os.Mkdir(dest, 0o700))
	must(t)(client.Put(t.Context(), "k", "v"))
	until("the put is stored", func(s pitr.ArchiverStatus) bool {
		return s.NewestRecoveryPointRevision == 3 && s.FailureReason == "" && s.BaseSnapshotComplete && !s.OldestRecoveryPointTime.IsZero()
	})

	// The segment for this time has not been uploaded yet.
	must(t)(client.Put(t.Context(), "k", "last"))
	wanted := time.Now().Add(2 * time.Second)
	_, chosen, err := restoreUntil(t, dest, withTarget(pitr.RecoveryTarget{Time: wanted}), nil)
	if err != nil || chosen.Time.After(wanted) || f.Status().NewestRecoveryPointTime.Before(chosen.Time) || time.Now().Before(wanted) {
		t.Errorf("a restore to %s has %v, %v", wanted, chosen, err)
	}
	stop()
	if err := <-ended; err != nil || f.BufferedBytes() > 0 {
		t.Errorf("it ends with %v, and has not stored %d bytes", err, f.BufferedBytes())
	}
}
