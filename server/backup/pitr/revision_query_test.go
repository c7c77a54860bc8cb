package pitr

import (
	"slices"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/testseed"
	"metastore.io/metastore/server/backup/failure"
)

// observed is the state of one keyspace at one archived record. Its life field changes when the keyspace is
// recreated or some of its changes are lost.
type observed struct {
	at       time.Time
	life     int
	revision int64
	isPoint  bool
}

// lastPointsWith returns, for each uninterrupted history (life) of the keyspace that contains the revision,
// the time of the last recovery point at or before that revision.
func lastPointsWith(timeline []observed, revision int64) (times []time.Time) {
	points, reached := map[int]time.Time{}, map[int]bool{}
	for _, o := range timeline {
		if o.isPoint && o.revision <= revision {
			points[o.life] = o.at
		}
		reached[o.life] = reached[o.life] || o.revision >= revision
	}
	for life, at := range points {
		if reached[life] {
			times = append(times, at)
		}
	}
	return times
}

// Searches skip most of an archive, and must return the same result as a scan of every record.
func TestSearchAgreesWithTheWholeTimeline(t *testing.T) {
	t.Parallel()
	r, m := testseed.Rand(t), newModel(t, 1000*time.Hour, 12*time.Minute)
	m.segmentsPerPack = 1 + r.IntN(5)
	timelines, lives, origin := map[string][]observed{}, map[string]int{}, uint32(1)
	for range 200 {
		switch r.IntN(40) {
		case 0, 1:
			if m.keyspaces[origin] == nil {
				origin, lives["a"] = origin+1, lives["a"]+1
				m.keyspaces[origin] = &modelKeyspace{name: "a", revision: 1}
			} else {
				delete(m.keyspaces, origin)
			}
		case 2:
			m.keyspaces[0].gap, m.keyspaces[0].revision, lives["default"] = true, m.keyspaces[0].revision+3, lives["default"]+1
		case 3, 4:
			m.restart()
		}
		for _, k := range []*modelKeyspace{m.keyspaces[0], m.keyspaces[origin]} {
			if k != nil {
				k.revision, k.slow = k.revision+int64(r.IntN(2)*r.IntN(4)), max(k.slow, r.IntN(2)*r.IntN(8)*r.IntN(2)*r.IntN(2))
			}
		}
		m.bytesSinceCheckpoint += r.IntN(2) * packFlushThresholdBytes
		at := m.step()
		for _, k := range m.keyspaces {
			timelines[k.name] = append(timelines[k.name], observed{at, lives[k.name], k.revision, m.NewestRecoveryPointTime.Equal(at)})
		}
	}
	for name, timeline := range timelines {
		lifeAt := map[time.Time]int{}
		for _, o := range timeline {
			lifeAt[o.at] = o.life
		}
		for range 20 {
			o := timeline[r.IntN(len(timeline))]
			if o.isPoint {
				m.want(RecoveryTarget{Time: o.at.Add(time.Second)}, name, o.at)
				m.want(RecoveryTarget{Time: o.at, Revision: o.revision}, name, o.at)
			}
			u := RecoveryTarget{Revision: max(o.revision-int64(r.IntN(2)), 1)}
			switch points := lastPointsWith(timeline, u.Revision); {
			case len(points) == 0:
				m.wantRefused(u, name, failure.NoRecoveryPoint, "cannot find")
			case len(points) > 1:
				for _, at := range points {
					m.wantRefused(u, name, failure.NoRecoveryPoint, "--until="+at.Format(TargetTimeFormat))
				}
			case name == "a" && slices.ContainsFunc(timeline, func(o observed) bool { return o.life > lifeAt[points[0]] }):
				m.wantRefused(u, name, failure.NoRecoveryPoint, "abandoned history")
			default:
				m.want(u, name, points[0])
			}
		}
	}
}

// A restored cluster may have had the revision while it was not being archived. The user could mean either
// history.
func TestRevisionThatOnlyAnAbandonedHistoryHas(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		restore   func(*model)
		ambiguous bool
	}{
		"another cluster ID":  {func(m *model) { m.clusterID++ }, true},
		"the same cluster ID": {func(m *model) { m.dataSince = m.clock.Add(time.Second) }, true},
		"a volume snapshot":   {func(m *model) { m.keyspaces[0].gap, m.keyspaces[0].revision = true, 8 }, true},
		"archived up to 5":    {func(m *model) { m.clusterID, m.keyspaces[0].revision = 2, 0 }, true},
		"bumped revisions":    {func(m *model) { m.clusterID, m.keyspaces[0].revision = 2, 1_000_000_003 }, false},
		"a compaction":        {func(m *model) { m.keyspaces[0].gap = true }, false},
	} {
		t.Run(name, func(t *testing.T) {
			m := newModel(t, time.Hour, time.Hour)
			point := m.run(5 * m.interval)
			m.run(5 * m.interval)
			c.restore(m)
			m.run(5 * m.interval)
			if m.want(RecoveryTarget{Revision: 6, Time: point}, "", point); c.ambiguous {
				m.wantRefused(RecoveryTarget{Revision: 6}, "", failure.NoRecoveryPoint, "add --until="+point.Format(TargetTimeFormat))
			} else {
				m.want(RecoveryTarget{Revision: 6}, "", point)
			}
		})
	}
}

// A failover to a member whose data is older than the last record continues the same history.
func TestFailoverContinuesTheHistory(t *testing.T) {
	t.Parallel()
	m := newModel(t, time.Hour, time.Hour)
	m.dataSince = m.clock
	m.run(time.Minute)
	m.dataSince = m.dataSince.Add(time.Second)
	m.restart()
	if m.run(time.Minute); len(m.store.objects("-full")) != 1 {
		t.Errorf("the base snapshots are %v, want one", m.store.objects("-full"))
	}
}

// Points recorded while the clock was ahead are not treated as the latest.
func TestRevisionAfterTheClockWasAhead(t *testing.T) {
	t.Parallel()
	m := newModel(t, time.Hour, time.Hour)
	m.clock = longAgo.AddDate(1, 0, 0)
	m.step()
	m.clock = longAgo
	m.step()
	m.want(RecoveryTarget{Revision: 1}, "", m.step())
}
