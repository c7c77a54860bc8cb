package driver

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/raft/raftgroup"
)

// followerLag tracks whether a leader is bringing a follower up to date, with a snapshot or with old entries. The raft
// goroutine owns all fields but lastSeenAt.
type followerLag struct {
	ticksSinceCheck int
	// commitIndex and isLagging are those of the last check.
	commitIndex uint64
	isLagging   bool
	lastSeenAt  atomic.Pointer[time.Time]
}

// checkFollowerLag is called on every tick. A connected follower lags if it lacks an entry that was committed an
// election timeout ago.
func (d *Driver) checkFollowerLag() {
	l := &d.followerLag
	if l.ticksSinceCheck++; l.ticksSinceCheck < d.cfg.ElectionTicks {
		return
	}
	s := d.raftGroup.Status()
	l.isLagging = false
	for id, match := range s.MatchIndexByMember {
		if id != s.ID && match < l.commitIndex && !d.transport.ConnectedSince(id).IsZero() {
			l.isLagging = true
			l.lastSeenAt.Store(new(d.cfg.Runtime.Now()))
		}
	}
	l.ticksSinceCheck = 0
	l.commitIndex = s.CommitIndex
}

// HasFollowerLaggedSince reports whether a follower has lagged in a group that this member led.
func (g *Groups) HasFollowerLaggedSince(t time.Time) bool {
	return slices.ContainsFunc(g.Drivers(), func(d *Driver) bool {
		at := d.followerLag.lastSeenAt.Load()
		return at != nil && at.After(t)
	})
}

// LeadsAnyGroup reports whether this member is the leader of a Raft group.
func (g *Groups) LeadsAnyGroup() bool {
	return slices.ContainsFunc(g.Drivers(), func(d *Driver) bool { return d.raftGroup.Status().IsLeader() })
}

// AvoidLeadership says whether leader balancing should pass over this member.
func (g *Groups) AvoidLeadership(avoid bool) {
	for _, d := range g.Drivers() {
		d.inbox.scheduleCallback(func(r *raftgroup.Group) error {
			r.AvoidLeadership(avoid)
			return nil
		})
	}
}

// HandOver transfers the groups that this slow member leads to faster ones, the candidates.
func (g *Groups) HandOver(ctx context.Context, candidates []uint64) (err error) {
	for _, d := range g.Drivers() {
		if d.raftGroup.Status().IsLeader() {
			err = errors.Join(err, d.handOver(ctx, candidates))
		}
	}
	return err
}

func (d *Driver) handOver(ctx context.Context, candidates []uint64) error {
	able := d.leaderTransferCandidates()
	i := slices.IndexFunc(able, func(id uint64) bool { return slices.Contains(candidates, id) })
	if i < 0 {
		return raftgroup.ErrBadTransferee
	}
	d.counters.slowLeaderTransferCount.Add(1)
	return d.MoveLeader(ctx, able[i])
}
