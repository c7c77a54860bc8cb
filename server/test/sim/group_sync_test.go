package sim

import (
	"fmt"
	"slices"

	"metastore.io/metastore/server/store/state"
)

// This file checks that all groups converge on the first group's membership and catalog.

// pendingGroupSync describes what an additional group still has to adopt from the first group, or returns "".
// All members must have applied the newest index of each group.
func (w *world) pendingGroupSync() string {
	for _, m := range w.members {
		if !w.isMember(m.id) {
			continue
		}
		if reason := m.process.unfinishedKeyspace(); reason != "" {
			return reason
		}
	}
	if len(w.oracle.groups) == 1 {
		return ""
	}
	first := w.oracle.groups[0]
	for _, t := range w.oracle.groups[1:] {
		if !slices.Equal(t.conf.Voters, first.conf.Voters) || !slices.Equal(t.conf.Learners, first.conf.Learners) {
			return fmt.Sprintf("group %d has the members %+v, and the first group %+v", t.id, t.conf, first.conf)
		}
	}
	for _, m := range w.members {
		if !w.isMember(m.id) {
			continue
		}
		if reason := m.process.misplacedKeyspace(); reason != "" {
			return reason
		}
	}
	return w.leaderImbalance()
}

// unfinishedKeyspace describes a leftover of a move, a restore or an import, or returns "".
func (r *process) unfinishedKeyspace() string {
	for _, g := range r.groups {
		for _, k := range g.machine().Keyspaces() {
			if i := k.Info(); i.ReplacesID != 0 || i.FrozenForTargetID != 0 || i.Importing {
				return fmt.Sprintf("member %s has a keyspace that is not finished: %+v", g, *i)
			}
		}
	}
	return ""
}

// misplacedKeyspace describes a keyspace that is not in the group that the catalog names, or a member that is
// still being removed. It returns "" if there is neither.
func (r *process) misplacedKeyspace() string {
	home := r.first.machine()
	if ids := home.LeavingMemberIDs(); len(ids) > 0 {
		return fmt.Sprintf("the members %v are leaving", ids)
	}
	for _, g := range r.groups[1:] {
		here, listed := g.machine(), 0
		for _, k := range home.Keyspaces() {
			if k.Info().Group != g.id {
				continue
			}
			if listed++; here.KeyspaceByID(k.ID()) == nil {
				return fmt.Sprintf("member %s does not have the keyspace %q", g, k.Info().Name)
			}
		}
		if n := len(here.Keyspaces()); n != listed {
			return fmt.Sprintf("member %s has %d keyspaces, and the catalogue %d", g, n, listed)
		}
		for _, k := range here.SoftDeletedKeyspaces() {
			if home.SoftDeletedKeyspaceByID(k.ID()) == nil {
				return fmt.Sprintf("member %s keeps the deleted keyspace %q", g, k.Info().Name)
			}
		}
	}
	return ""
}

// leaderImbalance describes a member that leads too many groups, or returns "".
func (w *world) leaderImbalance() string {
	led := map[uint64]int{}
	for _, t := range w.oracle.groups {
		g := w.leaderOf(t.id)
		if g == nil {
			return fmt.Sprintf("group %d has no leader", t.id)
		}
		led[g.r.m.id]++
	}
	for _, a := range w.oracle.groups[0].conf.Voters {
		for _, b := range w.oracle.groups[0].conf.Voters {
			if led[a] > led[b]+1 {
				return fmt.Sprintf("member %d leads %d groups, and member %d leads %d", a, led[a], b, led[b])
			}
		}
	}
	return ""
}

// checkMembers checks that an additional group has not removed a member that remains in the cluster.
func (t *groupOracle) checkMembers(w *world, m *state.Machine) {
	for _, id := range t.groups[0].conf.Voters {
		if m.IsMemberRemoved(id) && !slices.Contains(t.leaving, id) {
			w.failf("group %d has removed member %d, which stays in the cluster", t.id, id)
		}
	}
}
