package driver

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/fnv"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// Keyspace serves the clients of one keyspace. Host itself serves the clients of the default one.
// A Keyspace stays the same when its keyspace moves to another group.
type Keyspace struct {
	groups *Groups
	// origin is the ID by which clients know the keyspace: its first one.
	origin state.KeyspaceID
	at     atomic.Pointer[site]
}

// site is the group in which a keyspace is stored.
type site struct {
	*Host
	id state.KeyspaceID
	// termBase is state.KeyspaceInfo.TermBase.
	termBase uint64
	// last is the newest state that was seen. It answers calls after the keyspace was deleted
	// here. Once the keyspace is deleted everywhere, only state.Keyspace.Remains is left of it.
	last atomic.Pointer[state.Keyspace]
}

// movePause is between two looks whether a keyspace has moved.
const movePause = 2 * time.Millisecond

// InKeyspace is Groups.In.
func (h *Host) InKeyspace(k *state.Keyspace) *Keyspace { return h.c.Groups.In(k) }

// Origin is the ID by which clients know a keyspace.
func (g *Groups) Origin(id state.KeyspaceID) state.KeyspaceID { return g.Machine().OriginOf(id) }

func (g *Groups) siteOf(k *state.Keyspace) *site {
	s := &site{Host: g.hostOf(k), id: k.ID()}
	if c := g.Machine().FindID(k.ID()); c != nil {
		s.termBase = c.Info().TermBase
	}
	s.last.Store(k)
	return s
}

// state is the current state at this site.
func (s *site) state() *state.Keyspace {
	if now := s.machine.Load().FindID(s.id); now != nil && now.HasKeys() {
		if was := s.last.Load(); was != now && !was.Gone() {
			s.last.CompareAndSwap(was, now)
		}
		return now
	}
	return s.last.Load()
}

// renew lets go of an outdated state, also of what giveUp has left if the keyspace is back.
func (s *site) renew() {
	was := s.last.Load()
	if now := s.machine.Load().FindID(s.id); now != nil && now.HasKeys() && now != was {
		s.last.CompareAndSwap(was, now)
	}
}

// left tells whether the keyspace was deleted here, or is moving away.
func (s *site) left() bool {
	now := s.machine.Load().FindID(s.id) // nil also after a snapshot without it
	return now == nil || !now.HasKeys() || now.Info().Frozen != 0 || now.Info().From != 0
}

// currentSite returns the present site of the keyspace, as far as this member knows.
func (k *Keyspace) currentSite() *site {
	s := k.at.Load()
	if !s.left() {
		return s
	}
	c := k.groups.Machine().Current(k.origin)
	if c == nil || c.ID() == s.id {
		return s
	}
	if there := k.groups.withKeys(c); there.Ready() {
		k.groups.passTokens()
		s = k.groups.siteOf(there)
		k.at.Store(s)
	}
	return s
}

// awaitMove waits until a keyspace that has left a site can be used again, at another site or
// at the old one. If the keyspace was deleted, the error is state.ErrKeyspaceNotFound.
func (k *Keyspace) awaitMove(ctx context.Context, from *site) error {
	first := k.groups.First()
	ctx, cancel := first.limit(ctx)
	defer cancel()
	for {
		if err := first.ReadBarrier(ctx); err != nil {
			return k.moveError(ctx, err)
		}
		c := k.groups.Machine().Current(k.origin)
		if c == nil {
			return state.ErrKeyspaceNotFound
		}
		if c.ID() != from.id {
			if _, err := k.groups.settle(ctx, c); err != nil {
				return k.moveError(ctx, err)
			}
		}
		if s := k.currentSite(); s != from || !s.left() {
			return nil
		}
		if err := first.pause(ctx, movePause); err != nil {
			return k.moveError(ctx, err)
		}
	}
}

func (k *Keyspace) moveError(ctx context.Context, err error) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return replica.ErrTimeout
	}
	return err
}

// refused tells whether a command was refused because the keyspace was not there any more.
func refused(r state.Result) bool {
	return errors.Is(r.Err, state.ErrKeyspaceMoving) || errors.Is(r.Err, state.ErrKeyspaceNotFound)
}

// Keyspace is the current state of the keyspace.
func (k *Keyspace) Keyspace() *state.Keyspace { return k.currentSite().state() }

// Info returns the keyspace's entry in the catalogue.
func (k *Keyspace) Info() *state.KeyspaceInfo {
	if c := k.groups.Machine().Current(k.origin); c != nil {
		return c.Info()
	}
	return k.Keyspace().Info()
}

// Status is like Host.Status. To its clients, the keyspace is a cluster of its own, with an ID of
// its own.
func (k *Keyspace) Status() replica.Status {
	at := k.currentSite()
	s := at.Host.Status()
	s.ClusterID = clusterIDOf(s.ClusterID, k.origin)
	s.Term += at.termBase
	return s
}

func clusterIDOf(cluster uint64, id state.KeyspaceID) uint64 {
	sum := fnv.New64a()
	_, _ = sum.Write(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, cluster), uint32(id))) // a hash does not fail
	return sum.Sum64()
}

// Hub is the watch hub of the keyspace.
func (k *Keyspace) Hub() *watch.Hub { return k.groups.hubs.hubFor(k.Keyspace, k.origin) }

// Propose is Host.Propose for a command in the keyspace.
func (k *Keyspace) Propose(ctx context.Context, c state.Command) (state.Result, uint64, error) {
	for {
		at := k.currentSite()
		c.Keyspace = at.id
		r, term, err := at.Propose(ctx, c)
		if err != nil || !refused(r) {
			return r, term + at.termBase, err
		}
		if err := k.awaitMove(ctx, at); err != nil {
			return k.failed(err)
		}
	}
}

// failed returns the outcome of a command for a keyspace that could not be reached.
func (k *Keyspace) failed(err error) (state.Result, uint64, error) {
	if errors.Is(err, state.ErrKeyspaceNotFound) {
		return state.Result{Err: err}, 0, nil
	}
	return state.Result{}, 0, err
}

// ProposeThen is Host.ProposeThen for a command in the keyspace.
func (k *Keyspace) ProposeThen(w *replica.Waiter, c state.Command, receiver replica.Receiver) error {
	at := k.currentSite()
	c.Keyspace = at.id
	return at.ProposeThen(w, c, &keyspaceReceiver{Receiver: receiver, waiter: w, k: k, at: at, command: c})
}

// keyspaceReceiver proposes a command again if its keyspace has moved, unless its client has given
// up: newer commands may have come in between.
type keyspaceReceiver struct {
	replica.Receiver
	waiter  *replica.Waiter
	k       *Keyspace
	at      *site
	command state.Command
}

// Receive implements replica.Receiver.
func (r *keyspaceReceiver) Receive(reply replica.Reply) {
	if reply.Err != nil || !refused(reply.Result) {
		r.Receiver.Receive(reply)
		return
	}
	ctx, cancel := context.WithCancel(r.at.ctx)
	r.waiter.OnEnd(cancel)
	r.at.workers.Add(1)
	go func() { // the goroutine that applies must not wait
		defer r.at.workers.Done()
		defer cancel()
		ctx := ctx
		if deadline := r.waiter.Deadline; !deadline.IsZero() {
			var stop context.CancelFunc
			ctx, stop = context.WithDeadline(ctx, deadline)
			defer stop()
		}
		result, term, err := r.k.Propose(ctx, r.command)
		r.Receiver.Receive(replica.Reply{Result: result, Term: term, Err: err})
	}()
}

// ReadBarrier is Host.ReadBarrier. A keyspace that is moving can be read once it has arrived.
func (k *Keyspace) ReadBarrier(ctx context.Context) error {
	for {
		at := k.currentSite()
		if err := at.ReadBarrier(ctx); err != nil || !at.left() {
			return err
		}
		if err := k.awaitMove(ctx, at); err != nil {
			if errors.Is(err, state.ErrKeyspaceNotFound) {
				return nil // the caller learns it from Keyspace
			}
			return err
		}
	}
}

// CanReadNow is Host.CanReadNow, but false while the keyspace moves.
func (k *Keyspace) CanReadNow() bool {
	at := k.currentSite()
	return at.Host.CanReadNow() && !at.left()
}

// RenewLease is Host.RenewLease for a lease of the keyspace.
func (k *Keyspace) RenewLease(ctx context.Context, id lease.ID) (ttlSeconds int64, err error) {
	return onSite(ctx, k, func(at *site) (int64, error) { return at.renewLease(ctx, at.id, id) })
}

// LeaseRemaining is Host.LeaseRemaining for a lease of the keyspace.
func (k *Keyspace) LeaseRemaining(ctx context.Context, id lease.ID) (time.Duration, error) {
	return onSite(ctx, k, func(at *site) (time.Duration, error) { return at.leaseRemaining(ctx, at.id, id) })
}

// onSite calls do with the present site of the keyspace. If the keyspace has moved meanwhile,
// onSite calls do again with the new site.
func onSite[T any](ctx context.Context, k *Keyspace, do func(*site) (T, error)) (T, error) {
	for {
		at := k.currentSite()
		r, err := do(at)
		if !errors.Is(err, state.ErrKeyspaceNotFound) {
			return r, err
		}
		if err := k.awaitMove(ctx, at); err != nil {
			return r, err
		}
	}
}

// RenewLeaseAtOnce is Host.RenewLeaseAtOnce for a lease of the keyspace.
func (k *Keyspace) RenewLeaseAtOnce(id lease.ID) (ttlSeconds int64, ok bool) {
	at := k.currentSite()
	if at.left() {
		return 0, false
	}
	return at.renewLeaseAtOnce(at.state().Leases(), id)
}

// Defragment does nothing: the rows that a keyspace has given up go by themselves, and their
// space belongs to all keyspaces.
func (k *Keyspace) Defragment() error { return nil }

// Current is Host.Current.
func (k *Keyspace) Current() bool { return k.currentSite().Host.Current() }

// BecomesCurrent is Host.BecomesCurrent.
func (k *Keyspace) BecomesCurrent() <-chan struct{} { return k.currentSite().Host.BecomesCurrent() }

// LogEnd is Host.LogEnd.
func (k *Keyspace) LogEnd() (index, term uint64) { return k.currentSite().Host.LogEnd() }

// LeaderChanged is Host.LeaderChanged.
func (k *Keyspace) LeaderChanged() <-chan struct{} { return k.currentSite().Host.LeaderChanged() }

// ChangeMembers is Host.ChangeMembers of the first group. Like the next three methods, it is about
// the whole cluster.
func (k *Keyspace) ChangeMembers(ctx context.Context, c state.MemberChange) ([]state.Member, error) {
	return k.groups.First().ChangeMembers(ctx, c)
}

// MoveLeader is Host.MoveLeader of the first group.
func (k *Keyspace) MoveLeader(ctx context.Context, target uint64) error {
	return k.groups.First().MoveLeader(ctx, target)
}

// MemberLevels is Host.MemberLevels of the first group.
func (k *Keyspace) MemberLevels(ctx context.Context) []state.MemberLevel {
	return k.groups.First().MemberLevels(ctx)
}

// FinishUpgrade is Host.FinishUpgrade of the first group.
func (k *Keyspace) FinishUpgrade(ctx context.Context) (state.Level, error) {
	return k.groups.First().FinishUpgrade(ctx)
}

// Keyspace is the current state of the default keyspace. Installing a snapshot replaces it.
func (h *Host) Keyspace() *state.Keyspace { return h.machine.Load().Keyspace }

// Info is empty for the default keyspace.
func (h *Host) Info() *state.KeyspaceInfo { return h.Keyspace().Info() }

// Defragment gives unused space back to the operating system.
func (h *Host) Defragment() error { return h.machine.Load().Defragment() }
