package driver

import (
	"slices"
	"time"

	"metastore.io/metastore/server/raft/driver/membership"
	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/state"
)

// following is how the leader of a group makes the group follow the first one. It looks for
// a change at each tick, and makes one at a time. It belongs to the raft goroutine.
//
// Every step can be the last one before a crash. The next leader finds what is missing:
//
//	a member is added in the first group      the others add it as a learner
//	a learner is promoted in the first group, the others promote it once it has their log
//	  after it had caught up in all groups
//	a member is said to leave                 the others remove it, and then the first group does
//	a keyspace is created in another group    that group makes it
//	a keyspace is deleted                     its group deletes it, or retires it if it can come back
//	a deleted keyspace comes back             its group takes it up again
//	a keyspace is about to be deleted         its group lets clients go on if nothing follows
//	a keyspace is being moved                 the next leader gives up the move, and ends the
//	                                            freeze
//	a keyspace has moved                      the group that it has left deletes it after a while
type following struct {
	// waiter waits for the change that is under way; nil: none. ticks is how long that has taken.
	waiter *replica.Waiter
	ticks  int
	// settled holds both catalogues as they were when nothing was left to do. A leader that lags behind the
	// group's DisplacedAt does not know that yet: it may have to place a keyspace once it has caught up.
	settled catalogs
	// reads are linearizable reads from the other groups. When they have succeeded, this member
	// knows those groups as of a time after the command that the member readFor is to leave.
	reads   []<-chan error
	readFor uint64
	// moved maps each keyspace that has moved away to the time at which the leader noticed
	// this. They stay for a while, so that all members can hear of the move before the rows go.
	moved map[state.KeyspaceID]time.Time
	// passes counts how often this member has tried to give the leadership away, and nextPass is
	// the tick of the next try.
	passes   int
	nextPass uint64
}

// movedTime is how long a keyspace stays in the group that it has left.
const movedTime = 10 * time.Second

// catalogs are the states of two catalogues.
type catalogs struct {
	home, own               *state.Machine
	homeChanges, ownChanges uint64
}

// follow is called at each tick.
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
		h.c.Logger.Debug("the group could not follow the first one yet", "group", h.c.Group, "error", err)
	}
}

// removeLeaving removes a member from the first group once it is in no other.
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

// goneFromOthers tells whether a member is in no other group. This member may not have opened
// them yet, or know an old state of them; so it first reads from each.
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
				f.readFor = 0 // the next tick reads again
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

// passOn gives the leadership to another voter that stays and is connected. If that fails, for
// example because its disk hangs, the next try asks another one. Between two tries the group takes
// writes.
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

// followMembers proposes the next change that the group needs to have the members of the first one.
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

// An old voter waits until the newcomer that may replace it has the group's log. After
// silentElections election timeouts without a word from the newcomer, it may leave anyway.
const silentElections = 30

// followCatalog compares the group's keyspaces with the first group's catalogue, and proposes the
// next missing change.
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

// nextMoveStep returns the next command with which the leader cleans up after a move.
func (h *Host) nextMoveStep(home, own *state.Machine) (c state.Command, any bool) {
	waits := map[state.KeyspaceID]time.Time{}
	for _, k := range own.Keyspaces() {
		i := k.Info()
		gone := i.From == i.ID                                 // it has moved away from the first group
		spared := i.Frozen == i.ID && home.FindID(i.ID) != nil // it was about to be deleted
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
			return state.AbandonKeyspace(i.ID), true // its mover has stopped
		case i.Frozen != 0 && (home.Deleted(i.Frozen) || i.Frozen != i.ID && home.FindRetired(i.Frozen) != nil):
			// A retired target: see state.Machine.GoOnWith. A keyspace that is being deleted is frozen for itself.
			return state.FreezeKeyspace(i.ID, i.Frozen, false), true
		}
	}
	h.following.moved = waits
	return c, false
}

func nextPlacement(home, own *state.Machine) (c state.Command, any bool) {
	seen, _ := home.Applied() // before the catalogue is read, which may be newer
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
