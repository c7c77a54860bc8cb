package sim

import (
	"context"
	"fmt"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

// This file simulates keyspace moves, and clients that continue during a move.

// moveRandom moves a random keyspace to a random group.
func (w *world) moveRandom() {
	if w.healing {
		return
	}
	w.after(jitter(w.adminRand, 1500*millisecond), w.moveRandom)
	r, all := w.randomProcess(), w.oracle.current
	if r == nil || len(all) == 0 || len(w.oracle.groups) == 1 {
		return
	}
	k, to := all[w.adminRand.IntN(len(all))], state.GroupID(1+w.adminRand.IntN(len(w.oracle.groups)))
	w.moving = true
	r.requestInLane(moveLane, fmt.Sprintf("move %s to group %d", k.name, to), func(ctx context.Context) error {
		return r.all.Catalog().MoveKeyspace(ctx, auth.Identity{}, k.name, to)
	}, func(error) {})
}

// handleFor returns the handle that a keyspace's clients use, which follows the keyspace when it moves. It
// returns nil if the process does not know the keyspace.
func (r *process) handleFor(k *keyspace) *driver.Keyspace {
	s := r.findKeyspace(k)
	if r.handles[k.id] == nil && s != nil {
		r.handles[k.id] = r.all.KeyspaceHandle(s)
	}
	return r.handles[k.id]
}

// clientView returns a keyspace as the process's clients see it, or nil if it is not visible to them.
func (r *process) clientView(k *keyspace) *state.Keyspace {
	if k.id == state.DefaultKeyspace {
		return r.first.machine().Keyspace
	}
	h := r.handleFor(k)
	if h == nil || r.all.Machine().KeyspaceByOriginalID(k.id) == nil || h.Keyspace().IsDeleted() {
		return nil
	}
	return h.Keyspace()
}

// keyspaceLeft reports whether the operation's keyspace has left its placement or is about to move.
func (o *op) keyspaceLeft() bool {
	if o.handle == nil {
		return false
	}
	s := o.placement.keyspaceOn(o.process.group(o.placement.group.id).machine())
	return s == nil || s.Info().FrozenForTargetID != 0
}

// retryProposal retries a rejected command at the keyspace's current placement.
func (r *process) retryProposal(o *op) {
	o.retrying = true
	var reply raftgroup.ProposalReply
	r.requestInLane(clientLane, "go on with "+o.String(), func(ctx context.Context) (err error) {
		reply.CommandResult, reply.Term, err = o.handle.Propose(ctx, o.proposed)
		return err
	}, func(err error) {
		switch {
		case o.ended:
		case err != nil:
			r.w.finishOp(o)
		default:
			r.completeAppliedWrite(o, reply)
		}
	})
}

// retryRead retries a read at the keyspace's current placement.
func (r *process) retryRead(o *op) {
	o.retrying = true
	r.requestInLane(clientLane, "go on with "+o.String(), o.handle.ReadBarrier, func(err error) {
		switch {
		case o.ended:
		case err != nil:
			r.w.finishOp(o)
		default:
			r.read(o)
		}
	})
}

// renew sends a lease keep-alive.
func (w *world) renew(h *clientLease) {
	r := w.randomProcess()
	if r == nil {
		return
	}
	do := r.first.driver.RenewLeases
	if h.keyspace != w.oracle.defaultKeyspace {
		in := r.handleFor(h.keyspace)
		if in == nil {
			return
		}
		do = in.RenewLeases
	}
	var began clockReadings
	r.requestInLane(leaseLane, fmt.Sprintf("renew lease %x%s", h.id, h.keyspace), func(ctx context.Context) error {
		began = w.readClocks()
		ttls, err := do(ctx, []lease.ID{h.id})
		if err == nil && ttls[0] == 0 {
			return lease.ErrNotFound
		}
		return err
	}, func(err error) {
		if err == nil {
			h.renewedAt = began
		}
	})
}
