package pitr

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/backup/codec"
)

// archiveCost runs an archiver for the given number of days. It returns the cost of the last day, the cost of
// a restart, and the maximum number of requests for a restore within that day.
func archiveCost(t *testing.T, days, idleKeyspaces int, interval time.Duration) (day, restart storeCost, restoreRequests int) {
	m := newModel(t, 400*24*time.Hour, 24*time.Hour)
	m.config.Compression = codec.CompressionZstd
	m.interval = MaxRecoveryPointLag
	m.run(time.Duration(days-1) * 24 * time.Hour)
	for i := range idleKeyspaces {
		m.keyspaces[uint32(i+1)] = &modelKeyspace{name: fmt.Sprint("tenant-", i), revision: int64(i + 1)}
	}
	m.interval = interval
	m.store.takeCost()
	noon := m.run(12 * time.Hour)
	revision := m.keyspaces[0].revision
	last := m.run(12*time.Hour - time.Minute)
	day = m.store.takeCost()
	m.restart()
	restart = m.store.takeCost()
	for u, at := range map[RecoveryTarget]time.Time{
		{UseLatest: true}: last, {Time: noon}: noon, {Revision: revision}: noon,
		{Revision: m.keyspaces[0].revision - 1}: last.Add(-interval),
	} {
		m.want(u, "", at)
		restoreRequests = max(restoreRequests, m.store.takeCost().requests)
	}
	t.Logf("%d days, %d idle keyspaces, a segment every %s: the last day %+v, a restart %+v, a restore %d requests",
		days, idleKeyspaces, interval, day, restart, restoreRequests)
	return day, restart, restoreRequests
}

var (
	costDays      = flag.Int("cost.days", 2, "age of the archive in TestSoakArchiveCost")
	costKeyspaces = flag.Int("cost.keyspaces", 200, "idle keyspaces in TestSoakArchiveCost")
	costInterval  = flag.Duration("cost.every", 10*time.Second, "time between two segments in TestSoakArchiveCost")
)

func TestSoakArchiveCost(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	young, _, youngRestore := archiveCost(t, 1, 0, *costInterval)
	old, restart, oldRestore := archiveCost(t, *costDays, 0, *costInterval)
	idle, _, idleRestore := archiveCost(t, 1, *costKeyspaces, *costInterval)
	// The later day also deletes the recent segments of the day before.
	if old.requests > young.requests+segmentsPerPack+10 || old.listedEntries > 1000+2**costDays || restart.listedEntries > 1000+*costDays {
		t.Errorf("a day costs %+v at first and %+v later; a restart costs %+v", young, old, restart)
	}
	if idle.putBytes > young.putBytes*3/2 {
		t.Errorf("a day writes %d bytes, and %d with idle keyspaces", young.putBytes, idle.putBytes)
	}
	if most := max(youngRestore, oldRestore, idleRestore); most > 1000 {
		t.Errorf("a restore takes %d requests", most)
	}
}
