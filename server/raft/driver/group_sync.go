package driver

import (
	"slices"
	"time"

	"metastore.io/metastore/server/raft/driver/membership"
	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/state"
)

// groupSync is the state with which a group's leader reconciles the group with the first group, which owns
// the membership and the keyspace catalog. The leader checks for a difference on every tick and proposes one
// change at a time. groupSync is owned by the raft goroutine.
//
// A leader may crash after any step, so the next leader derives the remaining steps from the state:
//
//	in the first group                      in the other groups
//	a member is added                       add it as a learner
//	a learner is promoted (it has caught    promote it once it has caught up
//	  up in all groups)
//	a member is marked as leaving           remove it; the first group removes it last
//	a keyspace is created for a group       create the keyspace
//	a keyspace is deleted or soft-deleted   do the same
//	a keyspace is undeleted                 serve it again
//	a deletion was prepared, but not made   unfreeze the keyspace
//	a new leader aborts an unfinished move  unfreeze the source
//	a move is complete                      delete the source after a delay
type following struct {
	// waiter waits for the change in flight, and is nil if there is none. ticks counts the ticks since it was
	// proposed.
	waiter *replica.Waiter
	ticks  int
	// synced holds the versions of both catalogs at the last check that found nothing to do. It is not
	// updated while the leader's copy of the first group is behind the group's PlacementFence, because the
	// leader may still have to create a keyspace once it has caught up.
	settled catalogs
	// reads are pending linearizable reads in the other groups. Once they succeed, this member's view of
	// those groups is more recent than the command that marked member readsForMember as leaving.
	reads   []<-chan error
	readFor uint64
	// movedAt records when the leader noticed that a keyspace had moved away. The source is kept for a while,
	// so that all members learn of the move before its rows are removed.
	moved map[state.KeyspaceID]time.Time
	// transferAttempts counts this member's attempts to transfer leadership, and nextTransferTick is the tick
	// of the next attempt.
	passes   int
	nextPass uint64
}

// movedKeyspaceRetention is how long the source group keeps a keyspace after a move.
const movedTime = 10 * time.Second

// catalogVersions identifies a version of the first group's keyspace catalog and of one group's local
// catalog.
type catalogs struct {
	home, own               *state.Machine
	homeChanges, ownChanges uint64
}

// syncWithFirstGroup proposes the next change that this group needs, if this member is its leader. It is
// called on every tick.
func (h *Host) follow() {
	f := &h.following
	if !h.replica.Status().IsLeader() {
		f.settled, f.moved = catalogs{}, nil
		return
	}
	if f.waiter != nil {
		select {
		case <-f.waiter.Done():
		default:
			if f.ticks++; f.ticks < 2*h.c.ElectionTicks {
				return
			}
			h.replica.Proposals.Forget(f.waiter)
		}
		f.waiter, f.ticks = nil, 0
	}
	var err error
	if h.isFirst() {
		err = h.removeLeaving()
	} else {
		err = h.followMembers()
	}
	if err == nil && f.waiter == nil {
		err = h.followCatalog()
	}
	if err != nil {
		h.c.Logger.Debug("failed to sync the group with the first group; will retry", "group", h.c.Group, "error", err)
	}
}

// removeLeaving removes a leaving member from the first group once all other groups have removed it.
func (h *Host) removeLeaving() error {
	leaving := h.machine.Load().Leaving()
	if slices.Contains(leaving, h.c.ID) {
		h.passOn() // another leader has to remove this member
		return nil
	}
	if len(leaving) == 0 {
		return nil
	}
	gone, err := h.goneFromOthers(leaving[0])
	if err == nil && gone {
		h.following.waiter, err = h.replica.Proposals.AddChange(membership.Removal(leaving[0]))
	}
	return err
}

// isRemovedFromOtherGroups reports whether all groups except the first have removed a member. This member may
// not have opened those groups yet or may lag behind in them, so it first performs a linearizable read in
// each.
func (h *Host) goneFromOthers(id uint64) (bool, error) {
	f, others := &h.following, h.c.Groups.others()
	if len(others) < len(h.machine.Load().Groups()) {
		return false, nil
	}
	if f.readFor != id {
		f.reads = f.reads[:0]
		for _, o := range others {
			read, err := o.replica.Reads.Add()
			if err != nil {
				return false, err
			}
			f.reads = append(f.reads, read)
			signal(o.inbox.wake)
		}
		f.readFor = id
	}
	for len(f.reads) > 0 {
		select {
		case err := <-f.reads[0]:
			if err != nil {
				f.readFor = 0 // retry on the next tick
				return false, err
			}
			f.reads = f.reads[1:]
		default:
			return false, nil
		}
	}
	f.readFor = 0
	return !slices.ContainsFunc(others, func(o *Host) bool { return membership.Contains(o.machine.Load().ConfState(), id) }), nil
}

// yieldLeadership transfers leadership to a connected voter that is not leaving. If the transfer fails, for
// example because that voter's disk is stalled, the next attempt picks another voter. The group accepts
// writes between attempts.
func (h *Host) passOn() {
	f := &h.following
	if h.ticks < f.nextPass {
		return
	}
	staying := h.successors()
	if len(staying) == 0 {
		return
	}
	h.replica.TransferLeader(staying[f.passes%len(staying)])
	f.passes++
	f.nextPass = h.ticks + 2*uint64(h.c.ElectionTicks)
}

// syncMembers proposes the next membership change that brings this group closer to the membership of the
// first group.
func (h *Host) followMembers() (err error) {
	home, own, s := h.home(), h.machine.Load(), h.replica.Status()
	n := membership.Syncer{
		Desired: home.Members(), Current: own.ConfState(),
		IsLeaving: func(id uint64) bool {
			return slices.Contains(home.Leaving(), id) || home.Removed(id) || own.Removed(id)
		},
		IsCaughtUp: func(id uint64) bool { return membership.CheckLearnerReady(s, id) == nil },
		IsAlive:    func(id uint64) bool { return h.ticks-h.heard[id] < silentElections*uint64(h.c.ElectionTicks) },
	}
	c, any := n.NextChange()
	switch {
	case !any:
	case c.Kind == state.Remove && c.Member.ID == h.c.ID:
		h.passOn()
	default:
		h.following.waiter, err = h.replica.Proposals.AddChange(c)
	}
	return err
}

// A leaving voter is not removed until the learner that may replace it has caught up, unless that learner has
// sent no message for unresponsiveElectionTimeouts election timeouts.
const silentElections = 30

// syncKeyspaces compares the group's keyspaces with the first group's catalog, and proposes the next missing
// change.
func (h *Host) followCatalog() (err error) {
	home, own := h.home(), h.machine.Load()
	seen, _ := home.Applied()
	now := catalogs{home, own, home.CatalogChanges(), own.CatalogChanges()}
	if h.following.settled == now {
		return nil
	}
	c, any := h.nextMoveStep(home, own)
	if !any && !h.isFirst() {
		c, any = nextPlacement(home, own)
	}
	if any {
		h.following.waiter, err = h.replica.Proposals.Add(c)
	} else if seen >= own.DisplacedAt() && !slices.ContainsFunc(own.Keyspaces(), func(k *state.Keyspace) bool { return k.Info().From != 0 || k.Info().Frozen != 0 }) {
		h.following.settled = now
	}
	return err
}

// nextCleanupCommand returns the next command that cleans up after a keyspace move, or after a deletion that
// was prepared but not committed.
func (h *Host) nextMoveStep(home, own *state.Machine) (c state.Command, any bool) {
	waits := map[state.KeyspaceID]time.Time{}
	for _, k := range own.Keyspaces() {
		i := k.Info()
		gone := i.From == i.ID                                 // it has moved out of the first group
		spared := i.Frozen == i.ID && home.FindID(i.ID) != nil // its deletion was prepared, but not committed
		switch {
		case gone || spared || i.Frozen != 0 && home.Deleted(i.ID):
			seen, known := h.following.moved[i.ID]
			if !known {
				seen = h.c.Runtime.Now()
			}
			if h.c.Runtime.Now().Sub(seen) < movedTime {
				waits[i.ID] = seen
				continue
			}
			if gone {
				return state.AbandonKeyspace(i.ID), true
			}
			if spared {
				return state.FreezeKeyspace(i.ID, i.ID, false), true
			}
			return state.DisplaceKeyspace(home.CatalogAt(), i.ID), true
		case h.isFirst() && i.From != 0 && !h.c.Groups.moves.isActive(i.From) && !home.ReplacesByRestore(k):
			return state.AbandonKeyspace(i.ID), true // the member that ran the move has stopped
		case i.Frozen != 0 && (home.Deleted(i.Frozen) || i.Frozen != i.ID && home.FindRetired(i.Frozen) != nil):
			// The target is deleted, or soft-deleted after forcing a new cluster (see
			// state.Machine.ReconcileGroups). A keyspace that is being deleted has its own ID in Frozen, and stays
			// frozen.
			return state.FreezeKeyspace(i.ID, i.Frozen, false), true
		}
	}
	h.following.moved = waits
	return c, false
}

func nextPlacement(home, own *state.Machine) (c state.Command, any bool) {
	seen, _ := home.Applied() // read first, so that the catalog is at least this recent
	for _, k := range home.Keyspaces() {
		at := max(seen, k.BackAt())
		if i := k.Info(); i.Group == own.Group() && own.FindID(i.ID) == nil && at >= own.DisplacedAt() {
			return state.PlaceKeyspace(at, i), true
		}
	}
	for _, k := range own.Keyspaces() {
		if home.Deleted(k.ID()) && k.Info().Frozen == 0 {
			return state.DisplaceKeyspace(home.CatalogAt(), k.ID()), true
		}
		if retired := home.FindRetired(k.ID()); retired != nil {
			if at := max(seen, retired.RetiredAt()); at >= own.DisplacedAt() {
				return state.ShelveKeyspace(at, retired.Info()), true
			}
		}
	}
	for _, k := range own.Retired() {
		if home.Deleted(k.ID()) {
			return state.DisplaceKeyspace(home.CatalogAt(), k.ID()), true
		}
	}
	return c, false
}
