package driver

import (
	"context"
	"errors"
	"slices"

	"metastore.io/metastore/server/raft/raftgroup"
)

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
