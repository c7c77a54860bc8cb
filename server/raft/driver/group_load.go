package driver

import (
	"math"
	"sync"
	"time"

	"metastore.io/metastore/server/store/state"
)

// groupWriteLoad is an exponentially decaying sum of the bytes that a group has written.
type groupWriteLoad struct {
	mu                 sync.Mutex
	recentWrittenBytes float64
	updatedAt          time.Time
}

const (
	// writeLoadDecayTime is the time after which written bytes have decayed to 1/e.
	writeLoadDecayTime = time.Minute
	// writeLoadGranularityBytes is the unit to which the recent write loads of Raft groups are rounded down
	// before they are compared, so that small differences are ignored.
	writeLoadGranularityBytes = 4 << 20
)

func (l *groupWriteLoad) addWrittenBytes(bytes int64, now time.Time) (recent float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recentWrittenBytes = l.recentWrittenBytes*math.Exp(-float64(now.Sub(l.updatedAt))/float64(writeLoadDecayTime)) + float64(bytes)
	l.updatedAt = now
	return l.recentWrittenBytes
}

// leastLoadedGroup chooses the Raft group for a new keyspace: the one with the lowest recent write load or,
// if loads are equal, with the fewest keyspaces. The first group is returned as 0, because the keyspace
// catalog stores it that way.
func (g *Groups) leastLoadedGroup() state.GroupID {
	count := g.keyspaceCountByGroup()
	best := state.GroupID(0)
	minLoad := math.Inf(1)
	minCount := 0
	for _, d := range g.Drivers() {
		id := d.cfg.GroupID
		steps := math.Floor(d.writeLoad.addWrittenBytes(0, d.cfg.Runtime.Now()) / writeLoadGranularityBytes)
		winsTie := steps == minLoad && count[id] < minCount
		isLessLoaded := steps < minLoad || winsTie
		if d.raftGroup.Status().LeaderID != 0 && isLessLoaded {
			best = id
			minLoad = steps
			minCount = count[id]
		}
	}
	if best == state.FirstGroup {
		return 0
	}
	return best
}
