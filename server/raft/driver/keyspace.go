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

// Keyspace is a handle that serves the requests for one keyspace; the default keyspace is served by the
// Driver itself. A handle stays valid when its keyspace moves to another group.
type Keyspace struct {
	groups *Groups
	// origin is the ID that the keyspace was created with. Clients keep seeing it after a move has assigned a
	// new ID.
	origin state.KeyspaceID
	at     atomic.Pointer[site]
}

// location is the group that stores a keyspace, and the keyspace's ID there.
type site struct {
	*Host
	id state.KeyspaceID
	// termBase is state.KeyspaceInfo.TermBase.
	termBase uint64
	// lastState is the most recent state that was seen. It serves requests after the keyspace was deleted
	// from this group. Once the keyspace is deleted from all groups, it is reduced to state.Keyspace.DeletedStub.
	last atomic.Pointer[state.Keyspace]
}

// movePollInterval is the time between checks whether a move has finished.
const movePause = 2 * time.Millisecond

// KeyspaceHandle calls Groups.Handle.
func (h *Host) InKeyspace(k *state.Keyspace) *Keyspace { return h.c.Groups.In(k) }

// Origin returns the ID that a keyspace was created with, which is the ID that clients see.
func (g *Groups) Origin(id state.KeyspaceID) state.KeyspaceID { return g.Machine().OriginOf(id) }

func (g *Groups) siteOf(k *state.Keyspace) *site {
	s := &site{Host: g.hostOf(k), id: k.ID()}
	if c := g.Machine().FindID(k.ID()); c != nil {
		s.termBase = c.Info().TermBase
	}
	s.last.Store(k)
	return s
}

// state returns the keyspace's current state in this group.
func (s *site) state() *state.Keyspace {
	if now := s.machine.Load().FindID(s.id); now != nil && now.HasKeys() {
		if was := s.last.Load(); was != now && !was.Gone() {
			s.last.CompareAndSwap(was, now)
		}
		return now
	}
	return s.last.Load()
}

// refresh replaces an outdated lastState, including what releaseKeys left if the keyspace has since been
// undeleted.
func (s *site) renew() {
	was := s.last.Load()
	if now := s.machine.Load().FindID(s.id); now != nil && now.HasKeys() && now != was {
		s.last.CompareAndSwap(was, now)
	}
}

// isStale reports whether the keyspace was deleted from this group or is moving away.
func (s *site) left() bool {
	now := s.machine.Load().FindID(s.id) // also nil after installing a snapshot that lacks the keyspace
	return now == nil || !now.HasKeys() || now.Info().Frozen != 0 || now.Info().From != 0
}

// currentLocation returns the keyspace's location, as far as this member knows.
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

// awaitMove waits until a keyspace whose location is stale is usable again, either in another group or in the
// same one. It returns state.ErrKeyspaceNotFound if the keyspace was deleted.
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

// isMisrouted reports whether a command was rejected because the keyspace is moving or no longer in the
// group.
func refused(r state.Result) bool {
	return errors.Is(r.Err, state.ErrKeyspaceMoving) || errors.Is(r.Err, state.ErrKeyspaceNotFound)
}

// Keyspace returns the current state of the keyspace.
func (k *Keyspace) Keyspace() *state.Keyspace { return k.currentSite().state() }

// Info returns the keyspace's catalog entry.
func (k *Keyspace) Info() *state.KeyspaceInfo {
	if c := k.groups.Machine().Current(k.origin); c != nil {
		return c.Info()
	}
	return k.Keyspace().Info()
}

// Status is like Driver.Status. To its clients, a keyspace looks like a separate cluster with its own cluster
// ID.
func (k *Keyspace) Status() replica.Status {
	at := k.currentSite()
	s := at.Host.Status()
	s.ClusterID = clusterIDOf(s.ClusterID, k.origin)
	s.Term += at.termBase
	return s
}

func clusterIDOf(cluster uint64, id state.KeyspaceID) uint64 {
	sum := fnv.New64a()
	_, _ = sum.Write(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, cluster), uint32(id))) // writing to a hash never fails
	return sum.Sum64()
}

// Hub returns the watch hub of the keyspace.
func (k *Keyspace) Hub() *watch.Hub { return k.groups.hubs.hubFor(k.Keyspace, k.origin) }

// Propose is Driver.Propose for a command in this keyspace. It retries if the keyspace has moved.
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

// unavailableResult converts an error of awaitMove to the results of Propose.
func (k *Keyspace) failed(err error) (state.Result, uint64, error) {
	if errors.Is(err, state.ErrKeyspaceNotFound) {
		return state.Result{Err: err}, 0, nil
	}
	return state.Result{}, 0, err
}

// ProposeAsync is Driver.ProposeAsync for a command in this keyspace.
func (k *Keyspace) ProposeThen(w *replica.Waiter, c state.Command, receiver replica.Receiver) error {
	at := k.currentSite()
	c.Keyspace = at.id
	return at.ProposeThen(w, c, &keyspaceReceiver{Receiver: receiver, waiter: w, k: k, at: at, command: c})
}

// retryingReceiver proposes a command again if its keyspace has moved. It does not retry once the client has
// given up, because the command could then overtake newer ones.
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
	go func() { // the apply goroutine must not block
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

// ReadBarrier is Driver.ReadBarrier for this keyspace. If the keyspace is frozen for a move, it waits for the
// move to finish.
func (k *Keyspace) ReadBarrier(ctx context.Context) error {
	for {
		at := k.currentSite()
		if err := at.ReadBarrier(ctx); err != nil || !at.left() {
			return err
		}
		if err := k.awaitMove(ctx, at); err != nil {
			if errors.Is(err, state.ErrKeyspaceNotFound) {
				return nil // the caller sees the deletion in the result of Keyspace
			}
			return err
		}
	}
}

// CanReadNow is like Driver.CanReadNow, but returns false while the keyspace is frozen for a move.
func (k *Keyspace) CanReadNow() bool {
	at := k.currentSite()
	return at.Host.CanReadNow() && !at.left()
}

// RenewLease is Driver.RenewLease for a lease in this keyspace.
func (k *Keyspace) RenewLease(ctx context.Context, id lease.ID) (ttlSeconds int64, err error) {
	return onSite(ctx, k, func(at *site) (int64, error) { return at.renewLease(ctx, at.id, id) })
}

// LeaseRemaining is Driver.LeaseRemaining for a lease in this keyspace.
func (k *Keyspace) LeaseRemaining(ctx context.Context, id lease.ID) (time.Duration, error) {
	return onSite(ctx, k, func(at *site) (time.Duration, error) { return at.leaseRemaining(ctx, at.id, id) })
}

// retryAfterMove calls do with the keyspace's current location, and again with the new location if the
// keyspace has moved in the meantime.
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

// TryRenewLease is Driver.TryRenewLease for a lease in this keyspace.
func (k *Keyspace) RenewLeaseAtOnce(id lease.ID) (ttlSeconds int64, ok bool) {
	at := k.currentSite()
	if at.left() {
		return 0, false
	}
	return at.renewLeaseAtOnce(at.state().Leases(), id)
}

// Defragment does nothing. The space of a keyspace's removed rows is reclaimed in the background, and is
// shared by all keyspaces.
func (k *Keyspace) Defragment() error { return nil }

// IsCaughtUp calls Driver.IsCaughtUp on the keyspace's group.
func (k *Keyspace) Current() bool { return k.currentSite().Host.Current() }

// CaughtUp calls Driver.CaughtUp on the keyspace's group.
func (k *Keyspace) BecomesCurrent() <-chan struct{} { return k.currentSite().Host.BecomesCurrent() }

// LastLogPosition calls Driver.LastLogPosition on the keyspace's group.
func (k *Keyspace) LogEnd() (index, term uint64) { return k.currentSite().Host.LogEnd() }

// LeaderChanged calls Driver.LeaderChanged on the keyspace's group.
func (k *Keyspace) LeaderChanged() <-chan struct{} { return k.currentSite().Host.LeaderChanged() }

// ChangeMembers calls Driver.ChangeMembers on the first group. Like the next three methods, it affects the
// whole cluster.
func (k *Keyspace) ChangeMembers(ctx context.Context, c state.MemberChange) ([]state.Member, error) {
	return k.groups.First().ChangeMembers(ctx, c)
}

// MoveLeader calls Driver.MoveLeader on the first group.
func (k *Keyspace) MoveLeader(ctx context.Context, target uint64) error {
	return k.groups.First().MoveLeader(ctx, target)
}

// MemberLevels calls Driver.MemberLevels on the first group.
func (k *Keyspace) MemberLevels(ctx context.Context) []state.MemberLevel {
	return k.groups.First().MemberLevels(ctx)
}

// FinishUpgrade calls Driver.FinishUpgrade on the first group.
func (k *Keyspace) FinishUpgrade(ctx context.Context) (state.Level, error) {
	return k.groups.First().FinishUpgrade(ctx)
}

// Keyspace returns the current state of the default keyspace. Installing a snapshot replaces it.
func (h *Host) Keyspace() *state.Keyspace { return h.machine.Load().Keyspace }

// Info returns the default keyspace's catalog entry, which is empty.
func (h *Host) Info() *state.KeyspaceInfo { return h.Keyspace().Info() }

// Defragment returns the engine's unused space to the operating system.
func (h *Host) Defragment() error { return h.machine.Load().Defragment() }
