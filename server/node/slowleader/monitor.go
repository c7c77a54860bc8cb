// Package slowleader makes a leader hand over if it is much slower than the other voters, because it is starved of CPU
// or far away. Raft keeps such a leader as long as its heartbeats arrive within the election timeout.
//
// A leader pings the voters about once a second. Only if that is slow does it ask them to measure their round trips to
// each other and to itself, and compares these (verdict.go). Overload follows the leadership, so a leader that uses all
// its CPUs or whose uplink is busy stays, and no member hands over while another has recently done so. A leader also
// stays while a follower catches up: that fills its uplink, and the next leader would have to start the snapshot again.
package slowleader

import (
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/raft/peer"
)

const (
	checkInterval = time.Second
	pingTimeout   = time.Second
	// A member measures for surveyDuration. It pauses randomly between pings, so that they do not fall into step with a
	// scheduler's period.
	surveyDuration = 3 * time.Second
	maxPingPause   = 300 * time.Millisecond
	surveyTimeout  = surveyDuration + 3*pingTimeout
	// retryDelay follows each attempt to hand over. A failed one blocks writes for an election timeout.
	retryDelay = 30 * time.Second
	// coolDown is how long a member that has handed over counts as slow, after it last was.
	coolDown = 10 * time.Minute
)

// Cluster is a member's view of its cluster. It is safe for concurrent use.
type Cluster interface {
	Voters() []uint64
	Ping(ctx context.Context, to uint64) error
	CallLatency(ctx context.Context, to uint64) (peer.LatencyReport, error)
	// LeadsAnyGroup reports whether this member is the leader of a Raft group.
	LeadsAnyGroup() bool
	// HasFollowerLaggedSince reports whether this member has been bringing a follower up to date.
	HasFollowerLaggedSince(t time.Time) bool
	// HandOver transfers each group that this member leads to one of the candidates.
	HandOver(ctx context.Context, candidates []uint64) error
	// AvoidLeadership keeps leader balancing from returning groups to this member.
	AvoidLeadership(avoid bool)
}

// Monitor watches one member.
type Monitor struct {
	ID      uint64
	Cluster Cluster
	// WatchSaturation is processors.WatchSaturation.
	WatchSaturation func() func() bool
	Logger          *slog.Logger

	hasHandedOver atomic.Bool
	// lastSlowAt is owned by Run.
	lastSlowAt time.Time
}

// Run checks the member until ctx is canceled.
func (m *Monitor) Run(ctx context.Context) {
	for pause := checkInterval; ; {
		due := time.Now().Add(pause/2 + rand.N(pause))
		if !sleep(ctx, time.Until(due)) {
			return
		}
		pause = m.check(ctx, due)
	}
}

// check returns the mean pause before the next one. due is when it should have started.
func (m *Monitor) check(ctx context.Context, due time.Time) time.Duration {
	if time.Since(m.lastSlowAt) > coolDown && m.hasHandedOver.Swap(false) {
		m.Cluster.AvoidLeadership(false)
	}
	voters := m.Cluster.Voters()
	isOfInterest := m.Cluster.LeadsAnyGroup() || m.hasHandedOver.Load()
	if len(voters) < 3 || !isOfInterest {
		return checkInterval
	}
	trips := askOthers(m.ID, voters, func(id uint64) (time.Duration, error) { return m.ping(ctx, id, due) })
	if quorumRoundTrip(slices.Collect(maps.Values(trips)), len(voters)) < minSlowRoundTrip {
		return checkInterval
	}
	isSaturated := m.WatchSaturation()
	own := make(chan map[uint64]samples, 1)
	go func() { own <- m.sampleAll(ctx) }()
	v := m.survey(ctx, voters).judge(m.ID, len(voters))
	isBusy := v.isDueToQueues(<-own, len(voters)) || isSaturated() || m.Cluster.HasFollowerLaggedSince(due.Add(-checkInterval))
	if len(v.betterIDs) == 0 || isBusy {
		return checkInterval
	}
	m.lastSlowAt = time.Now()
	if m.Cluster.LeadsAnyGroup() {
		m.handOver(ctx, v)
	}
	return retryDelay
}

func (m *Monitor) survey(ctx context.Context, voters []uint64) survey {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	return askOthers(m.ID, voters, func(id uint64) (peer.LatencyReport, error) { return m.Cluster.CallLatency(ctx, id) })
}

func (m *Monitor) handOver(ctx context.Context, v verdict) {
	m.Logger.Warn("this member responds much more slowly than its peers, because it lacks CPU time or is far away; "+
		"transferring leadership", "round-trip", v.roundTrip.String(), "round-trip-between-peers", v.bestRoundTrip.String())
	m.hasHandedOver.Store(true)
	m.Cluster.AvoidLeadership(true)
	if err := m.Cluster.HandOver(ctx, v.betterIDs); err != nil && ctx.Err() == nil {
		m.Logger.Warn("failed to transfer leadership to a faster member; will retry", "error", err)
	}
}

// Measure serves another member's CallLatency.
func (m *Monitor) Measure(ctx context.Context) peer.LatencyReport {
	medians := map[uint64]time.Duration{}
	for id, s := range m.sampleAll(ctx) {
		medians[id] = median(s.roundTrips)
	}
	return peer.LatencyReport{RoundTripByMember: medians, HasHandedOver: m.hasHandedOver.Load()}
}

// sampleAll pings the other voters for surveyDuration.
func (m *Monitor) sampleAll(ctx context.Context) map[uint64]samples {
	return askOthers(m.ID, m.Cluster.Voters(), func(id uint64) (s samples, err error) {
		for end := time.Now().Add(surveyDuration); time.Now().Before(end); {
			trip, err := m.ping(ctx, id, time.Now())
			if err != nil {
				return s, err
			}
			due := time.Now().Add(rand.N(maxPingPause))
			sleep(ctx, time.Until(due))
			s.roundTrips = append(s.roundTrips, trip)
			s.wakeUpDelays = append(s.wakeUpDelays, time.Since(due))
		}
		if len(s.roundTrips) == 0 {
			return s, context.DeadlineExceeded // this process was suspended
		}
		return s, nil
	})
}

// ping returns the time from since until a member has responded, or has been silent for pingTimeout.
func (m *Monitor) ping(ctx context.Context, id uint64, since time.Time) (time.Duration, error) {
	limited, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	err := m.Cluster.Ping(limited, id)
	if limited.Err() != nil {
		err = ctx.Err()
	}
	return time.Since(since), err
}

// askOthers concurrently calls ask for each voter but self, and returns the results of the calls that succeed.
func askOthers[T any](self uint64, voters []uint64, ask func(id uint64) (T, error)) map[uint64]T {
	results := map[uint64]T{}
	var mu sync.Mutex
	var calls sync.WaitGroup
	for _, id := range voters {
		if id == self {
			continue
		}
		calls.Go(func() {
			if result, err := ask(id); err == nil {
				mu.Lock()
				defer mu.Unlock()
				results[id] = result
			}
		})
	}
	calls.Wait()
	return results
}

// sleep returns false if ctx is canceled first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
