package pitr

import (
	"context"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

func TestClockThatJumpsAheadPrunesNothing(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		m := newModel(t, time.Hour, 10*time.Minute)
		first := m.run(m.interval)
		m.run(30 * time.Minute)
		for range 3 {
			if m.clock = m.clock.Add(10_000 * time.Hour); restart {
				m.restart()
			}
			m.run(5 * time.Minute)
		}
		m.want(RecoveryTarget{Time: first}, "", first)
		if log := m.log.String(); !strings.Contains(log, "the clock jumped ahead") || strings.Contains(log, "deleting") {
			t.Errorf("the log is\n%s", log)
		}

		kept := m.run(time.Hour)
		m.run(time.Hour)
		m.want(RecoveryTarget{Time: kept}, "", kept)
		m.wantRefused(RecoveryTarget{Time: first}, "", failure.NoRecoveryPoint, m.Status().OldestRecoveryPointTime.Format(TargetTimeFormat))
		if !strings.Contains(m.log.String(), "deleting an expired base snapshot") {
			t.Errorf("the log does not mention the deletion:\n%s", &m.log)
		}
	}
}

// Generations with future timestamps expire normally once the clock is correct again.
func TestGenerationsFromWrongClockExpire(t *testing.T) {
	t.Parallel()
	m := newModel(t, 20*time.Minute, 10*time.Minute)
	m.clock = longAgo.AddDate(1, 0, 0)
	m.run(15 * time.Minute)
	m.clock = longAgo
	if m.run(time.Hour); len(m.store.objects("/20210")) > 0 {
		t.Errorf("%v is left", m.store.objects("/20210"))
	}
}

// SeaweedFS silently truncates a listing after a number of entries that includes delete markers.
func TestListingsThatEndEarly(t *testing.T) {
	t.Parallel()
	m := newModel(t, 10*time.Minute, 5*time.Minute)
	m.segmentsPerPack, m.store.listLimit = 8, 10
	for range 20 {
		m.want(RecoveryTarget{UseLatest: true}, "", m.run(7*time.Minute))
		m.restart()
	}
	if s := m.Status(); s.GapCount > 0 || len(m.store.objects("-full")) > 4 {
		t.Errorf("the status is %+v, with the base snapshots %v", s, m.store.objects("-full"))
	}

	// Even a listing that lacks the active generation does not trigger a new base snapshot.
	m.store.listLimit = 1
	must(t)(nil, m.pruneExpiredGenerations(t.Context()))
	if m.currentGeneration().hasMissingPack {
		t.Error("the round counts as lost")
	}
}

func TestLatestNeedsNewestGeneration(t *testing.T) {
	t.Parallel()
	m := newModel(t, time.Hour, time.Minute)
	early := m.run(30 * time.Second)
	m.run(time.Minute)
	must(t)(nil, m.archive.deleteGeneration(t.Context(), m.currentGeneration().dir))
	m.wantRefused(RecoveryTarget{UseLatest: true}, "", failure.Corrupt, "newest generation is missing")
	m.want(RecoveryTarget{Time: early}, "", early)
}

// No matter when the archiver replaces the recent segments with a pack, a restore sees one or the other.
func TestPackIsStoredDuringARestore(t *testing.T) {
	t.Parallel()
	for listings := range 8 {
		m := newModel(t, time.Hour, time.Hour)
		last := m.run(time.Minute)
		m.store.afterList = func(string) {
			if listings--; listings == -1 {
				must(t)(nil, m.flushPack(t.Context()))
				m.dropReplaced()
			}
		}
		m.want(RecoveryTarget{UseLatest: true}, "", last)
	}
}

// A second archiver that runs briefly must not hide the segments that the regular archiver uploads
// afterwards.
func TestShortLivedSecondArchiver(t *testing.T) {
	t.Parallel()
	m := newModel(t, time.Hour, time.Hour)
	m.run(time.Minute)
	regular := m.Archiver
	m.restart()
	m.BaseSnapshotStartedAt = time.Time{}
	m.run(time.Minute)
	m.Archiver = regular
	m.want(RecoveryTarget{UseLatest: true}, "", m.run(time.Minute))
}

// The first archiver deletes the segments that the second one has resumed after, and then stops.
func TestSecondArchiverOutlivesTheFirst(t *testing.T) {
	t.Parallel()
	m := newModel(t, time.Hour, time.Hour)
	m.run(time.Minute)
	first := m.Archiver
	m.restart()
	second := m.Archiver
	m.run(time.Minute)
	m.Archiver = first
	m.run(time.Minute)
	must(t)(nil, m.flushPack(t.Context()))
	m.dropReplaced()
	m.Archiver = second
	m.want(RecoveryTarget{UseLatest: true}, "", m.run(time.Minute))
	must(t)(m.archive.VerifyAll(t.Context()))
}

// An archiver that is killed during a generation's first upload leaves an empty directory.
func TestEmptyGenerationIsNotAGap(t *testing.T) {
	t.Parallel()
	m := newModel(t, time.Hour, time.Hour)
	m.run(time.Minute)
	m.store.set(path.Join("all", newGenerationDir(m.ArchivedDurationMillis+1, segmentInfo{firstRecordAt: m.clock, id: 1}).packsDir(),
		"x"+destination.TempFileInfix), []byte("x"))
	m.restart()
	must(t)(nil, m.pruneExpiredGenerations(t.Context()))
	if m.want(RecoveryTarget{UseLatest: true}, "", m.run(time.Minute)); m.Status().GapCount > 0 {
		t.Errorf("the status is %+v", m.Status())
	}
}

func TestArchiveOfFormat1IsContinued(t *testing.T) {
	t.Parallel()
	m := newModel(t, 10*time.Minute, 5*time.Minute)
	for _, file := range goldenObjects(t, goldenArchives[legacyFormatVersion]) {
		m.store.set("all/changes/"+filepath.Base(file), read(t, file))
	}
	old := longAgo.Add(3001 * time.Millisecond)
	m.restart()
	m.clusterID, m.keyspaces[0].revision, m.keyspaces[0].slow = m.ClusterID, 4, 2
	during := m.run(m.interval)
	m.want(RecoveryTarget{UseLatest: true}, "", during) // the first base snapshot in format 2 is not complete yet
	m.run(5 * time.Minute)
	if m.want(RecoveryTarget{Time: old}, "", old); m.Status().GapCount > 0 || m.Status().OldestRecoveryPointTime.After(old) {
		t.Errorf("the status is %+v", m.Status())
	}

	// Older versions must reject the newest object that they can see because of its format. They check the
	// length first, so the object must have at least 45 bytes.
	m.restart()
	legacy := m.store.objects("/changes/")
	if b := m.store.dirs["all/changes"][filepath.Base(legacy[len(legacy)-1])]; len(legacy) != 4 || len(b) < 45 ||
		b[len(segmentMagic)] != segmentFormatVersion {
		t.Errorf("the directory of format 1 has %v", legacy)
	}
	if m.run(15 * time.Minute); len(m.store.objects("/changes/")) > 0 {
		t.Errorf("%v has not expired", m.store.objects("/changes/"))
	}
}

// Format 1 generations expire one by one, so that the archive does not grow after an upgrade.
func TestFormat1GenerationsExpire(t *testing.T) {
	t.Parallel()
	m := newModel(t, 30*time.Minute, 10*time.Minute)
	for i := range uint64(40) {
		at := longAgo.Add(time.Duration(i-40) * time.Minute)
		m.store.set(segmentInfo{
			dir: legacyFormatDirName, firstRecordAt: at, lastRecordAt: at, id: i + 1, parentID: i,
			startsBaseSnapshot: i%10 == 0, completesBaseSnapshot: i%10 == 1,
		}.objectName("all"), []byte("unread"))
	}
	m.clock = m.clock.Add(10_000 * time.Hour)
	m.restart()
	m.run(15 * time.Minute)
	must(t)(nil, m.pruneExpiredGenerations(t.Context()))
	if left := m.store.objects("/changes/"); len(left) != 21 || !strings.Contains(left[0], "T134000") {
		t.Errorf("want the last two rounds and the fence, have %v", left)
	}
}

func TestArchiverNoticesDeletionWithinOneUpload(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		remove func(Archive, context.Context) error
		gaps   int64
	}{
		"archive":   {Archive.Delete, 1},
		"head file": {func(a Archive, ctx context.Context) error { return a.Store.Delete(ctx, a.headFilePath()) }, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newModel(t, 48*time.Hour, 24*time.Hour)
			m.clock = time.Now().Add(-time.Hour)
			m.run(time.Minute)
			ctx, stopPruning := context.WithCancel(t.Context())
			go m.runPruning(ctx)
			synctest.Wait()
			must(t)(nil, c.remove(m.archive, ctx))
			m.run(m.interval)
			time.Sleep(m.config.FlushInterval)
			synctest.Wait()
			stopPruning()
			synctest.Wait()
			m.want(RecoveryTarget{UseLatest: true}, "", m.run(m.interval))
			must(t)(m.archive.VerifyAll(t.Context()))
			if s := m.Status(); s.GapCount != c.gaps {
				t.Errorf("without the %s, the status is %+v", name, s)
			}
		})
	}
}
