package sim

import (
	"context"
	"fmt"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// This file simulates keyspace moves, and clients that continue during a move.

// moveRandom moves a random keyspace to a random group.
func (w *world) moveAny() {
	if w.calm {
		return
	}
	w.after(about(w.admins, 1500*millisecond), w.moveAny)
	r, all := w.anyProcess(), w.truth.current
	if r == nil || len(all) == 0 || len(w.truth.groups) == 1 {
		return
	}
	k, to := all[w.admins.IntN(len(all))], state.GroupID(1+w.admins.IntN(len(w.truth.groups)))
	w.moving = true
	r.ask(moveLane, fmt.Sprintf("move %s to group %d", k.name, to), func(ctx context.Context) error {
		return r.all.Move(ctx, auth.Identity{}, k.name, to)
	}, func(error) {})
}

// handleFor returns the handle that a keyspace's clients use, which follows the keyspace when it moves. It
// returns nil if the process does not know the keyspace.
func (r *process) hostFor(k *keyspace) *driver.Keyspace {
	s := r.find(k)
	if r.hosts[k.id] == nil && s != nil {
		r.hosts[k.id] = r.all.Handle(s)
	}
	return r.hosts[k.id]
}

// clientView returns a keyspace as the process's clients see it, or nil if it is not visible to them.
func (r *process) seen(k *keyspace) *state.Keyspace {
	if k.id == state.DefaultKeyspace {
		return r.first.machine().Keyspace
	}
	h := r.hostFor(k)
	if h == nil || r.all.Machine().FindByOrigin(k.id) == nil || h.Keyspace().IsDeleted() {
		return nil
	}
	return h.Keyspace()
}

// keyspaceLeft reports whether the operation's keyspace has left its placement or is about to move.
func (o *op) hasLeft() bool {
	if o.host == nil {
		return false
	}
	s := o.at.of(o.process.in(o.at.group.id).machine())
	return s == nil || s.Info().FrozenFor != 0
}

// retryProposal retries a rejected command at the keyspace's current placement.
func (r *process) proposeAgain(o *op) {
	o.waits = true
	var reply replica.Reply
	r.ask(clientLane, "go on with "+o.String(), func(ctx context.Context) (err error) {
		reply.Result, reply.Term, err = o.host.Propose(ctx, o.proposed)
		return err
	}, func(err error) {
		switch {
		case o.ended:
		case err != nil:
			r.w.end(o)
		default:
			r.took(o, reply)
		}
	})
}

// retryRead retries a read at the keyspace's current placement.
func (r *process) readAgain(o *op) {
	o.waits = true
	r.ask(clientLane, "go on with "+o.String(), o.host.ReadBarrier, func(err error) {
		switch {
		case o.ended:
		case err != nil:
			r.w.end(o)
		default:
			r.read(o)
		}
	})
}

// renew sends a lease keep-alive.
func (w *world) renew(h *clientLease) {
	r := w.anyProcess()
	if r == nil {
		return
	}
	do := r.first.host.RenewLease
	if h.in != w.truth.first {
		in := r.hostFor(h.in)
		if in == nil {
			return
		}
		do = in.RenewLease
	}
	var began clocks
	r.ask(leaseLane, fmt.Sprintf("renew lease %x%s", h.id, h.in), func(ctx context.Context) error {
		began = w.readClocks()
		_, err := do(ctx, h.id)
		return err
	}, func(err error) {
		if err == nil {
			h.promised = began
		}
	})
}
