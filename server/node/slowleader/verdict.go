package slowleader

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"metastore.io/metastore/server/raft/peer"
)

const (
	// A leader is slow if its round trip to a quorum takes at least minSlowRoundTrip, and slowFactor times as long as
	// another voter's would. A smaller gain is not worth a leader change, which pauses writes and extends all leases.
	minSlowRoundTrip = 50 * time.Millisecond
	slowFactor       = 5

	unreachable = time.Duration(math.MaxInt64)
)

// survey holds the reports of the other voters that have responded.
type survey map[uint64]peer.LatencyReport

// verdict compares a member with the other voters.
type verdict struct {
	// roundTrip is the member's round trip to a quorum, and bestRoundTrip that of the first of betterIDs.
	roundTrip, bestRoundTrip time.Duration
	// betterIDs lists the voters that would be much faster leaders, fastest first.
	betterIDs []uint64
}

// judge uses only what the others have measured, because a starved member's pings are fast whenever it runs.
func (s survey) judge(self uint64, voterCount int) (v verdict) {
	var own []time.Duration
	byCandidate := map[uint64]time.Duration{}
	for id, report := range s {
		if report.HasHandedOver {
			return verdict{} // the slowness has followed the leadership
		}
		own = append(own, s.roundTrip(id, self))
		var trips []time.Duration
		for other := range s {
			if other != id {
				trips = append(trips, max(s.roundTrip(id, other), s.roundTrip(other, id)))
			}
		}
		byCandidate[id] = quorumRoundTrip(trips, voterCount)
	}
	v.roundTrip = quorumRoundTrip(own, voterCount)
	if v.roundTrip < minSlowRoundTrip || v.roundTrip == unreachable {
		return v
	}
	maps.DeleteFunc(byCandidate, func(_ uint64, trip time.Duration) bool { return trip > v.roundTrip/slowFactor })
	v.betterIDs = slices.SortedFunc(maps.Keys(byCandidate), func(a, b uint64) int {
		return cmp.Or(cmp.Compare(byCandidate[a], byCandidate[b]), cmp.Compare(a, b))
	})
	if len(v.betterIDs) > 0 {
		v.bestRoundTrip = byCandidate[v.betterIDs[0]]
	}
	return v
}

// samples holds a member's pings to one voter, and how late the member woke up after each. Neither is empty.
type samples struct{ roundTrips, wakeUpDelays []time.Duration }

// isDueToQueues reports whether the member is neither far away, since some of its own pings were fast, nor starved,
// since it wakes up in time. Its pings then wait behind bursts of its own traffic, as the next leader's would.
func (v verdict) isDueToQueues(own map[uint64]samples, voterCount int) bool {
	var fastest []time.Duration
	for _, s := range own {
		if median(s.wakeUpDelays) > v.roundTrip/slowFactor {
			return false
		}
		fastest = append(fastest, slices.Min(s.roundTrips))
	}
	return quorumRoundTrip(fastest, voterCount) < v.roundTrip/2
}

func median(all []time.Duration) time.Duration { return slices.Sorted(slices.Values(all))[len(all)/2] }

func (s survey) roundTrip(from, to uint64) time.Duration {
	if trip, ok := s[from].RoundTripByMember[to]; ok {
		return trip
	}
	return unreachable
}

// quorumRoundTrip returns how long a leader with these round trips to other voters waits for a quorum.
func quorumRoundTrip(trips []time.Duration, voterCount int) time.Duration {
	needed := voterCount / 2
	if needed == 0 || len(trips) < needed {
		return unreachable
	}
	slices.Sort(trips)
	return trips[needed-1]
}
