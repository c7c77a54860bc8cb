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
	origin   state.KeyspaceID
	location atomic.Pointer[location]
}

// location is the group that stores a keyspace, and the keyspace's ID there.
type location struct {
	*Driver
	id state.KeyspaceID
	// termBase is state.KeyspaceInfo.TermBase.
	termBase uint64
	// lastState is the most recent state that was seen. It serves requests after the keyspace was deleted
	// from this group. Once the keyspace is deleted from all groups, it is reduced to state.Keyspace.DeletedStub.
	lastState atomic.Pointer[state.Keyspace]
}

// movePollInterval is the time between checks whether a move has finished.
const movePollInterval = 2 * time.Millisecond

// KeyspaceHandle calls Groups.KeyspaceHandle.
func (d *Driver) KeyspaceHandle(k *state.Keyspace) *Keyspace { return d.cfg.Groups.Handle(k) }

// Origin returns the ID that a keyspace was created with, which is the ID that clients see.
func (g *Groups) Origin(id state.KeyspaceID) state.KeyspaceID { return g.Machine().OriginOf(id) }

func (g *Groups) locationOf(k *state.Keyspace) *location {
	s := &location{Driver: g.driverOf(k), id: k.ID()}
	if c := g.Machine().FindID(k.ID()); c != nil {
		s.termBase = c.Info().TermBase
	}
	s.lastState.Store(k)
	return s
}

// state returns the keyspace's current state in this group.
func (s *location) state() *state.Keyspace {
	if current := s.machine.Load().FindID(s.id); current != nil && current.HasKeys() {
		if old := s.lastState.Load(); old != current && !old.IsDeleted() {
			s.lastState.CompareAndSwap(old, current)
		}
		return current
	}
	return s.lastState.Load()
}

// refreshKeyspaceState replaces an outdated lastKeyspaceState. If the keyspace was undeleted, this also
// replaces the stub that releaseDeletedState stored.
func (s *location) refresh() {
	old := s.lastState.Load()
	if current := s.machine.Load().FindID(s.id); current != nil && current.HasKeys() && current != old {
		s.lastState.CompareAndSwap(old, current)
	}
}

// isStale reports whether the keyspace was deleted from this group or is moving away.
func (s *location) isStale() bool {
	current := s.machine.Load().FindID(s.id) // also nil after installing a snapshot that lacks the keyspace
	return current == nil || !current.HasKeys() || current.Info().FrozenFor != 0 || current.Info().Replaces != 0
}

// currentLocation returns the keyspace's location, as far as this member knows.
func (k *Keyspace) currentLocation() *location {
	s := k.location.Load()
	if !s.isStale() {
		return s
	}
	c := k.groups.Machine().FindByOrigin(k.origin)
	if c == nil || c.ID() == s.id {
		return s
	}
	if stored := k.groups.resolve(c); stored.Ready() {
		k.groups.transferTokens()
		s = k.groups.locationOf(stored)
		k.location.Store(s)
	}
	return s
}

// awaitMove waits until a keyspace whose location is stale is usable again, either in another group or in the
// same one. It returns state.ErrKeyspaceNotFound if the keyspace was deleted.
func (k *Keyspace) awaitMove(ctx context.Context, from *location) error {
	first := k.groups.First()
	ctx, cancel := first.withRequestTimeout(ctx)
	defer cancel()
	for {
		if err := first.ReadBarrier(ctx); err != nil {
			return k.moveError(ctx, err)
		}
		c := k.groups.Machine().FindByOrigin(k.origin)
		if c == nil {
			return state.ErrKeyspaceNotFound
		}
		if c.ID() != from.id {
			if _, err := k.groups.ensureInGroup(ctx, c); err != nil {
				return k.moveError(ctx, err)
			}
		}
		if s := k.currentLocation(); s != from || !s.isStale() {
			return nil
		}
		if err := first.sleep(ctx, movePollInterval); err != nil {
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
func isMisrouted(r state.Result) bool {
	return errors.Is(r.Err, state.ErrKeyspaceMoving) || errors.Is(r.Err, state.ErrKeyspaceNotFound)
}

// Keyspace returns the current state of the keyspace.
func (k *Keyspace) Keyspace() *state.Keyspace { return k.currentLocation().state() }

// Info returns the keyspace's catalog entry.
func (k *Keyspace) Info() *state.KeyspaceInfo {
	if c := k.groups.Machine().FindByOrigin(k.origin); c != nil {
		return c.Info()
	}
	return k.Keyspace().Info()
}

// Status is like Driver.Status. To its clients, a keyspace looks like a separate cluster with its own cluster
// ID.
func (k *Keyspace) Status() replica.Status {
	loc := k.currentLocation()
	s := loc.Driver.Status()
	s.ClusterID = clusterIDOf(s.ClusterID, k.origin)
	s.Term += loc.termBase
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
		loc := k.currentLocation()
		c.Keyspace = loc.id
		r, term, err := loc.Propose(ctx, c)
		if err != nil || !isMisrouted(r) {
			return r, term + loc.termBase, err
		}
		if err := k.awaitMove(ctx, loc); err != nil {
			return k.unavailableResult(err)
		}
	}
}

// unavailableResult converts an error of awaitMove to the results of Propose.
func (k *Keyspace) unavailableResult(err error) (state.Result, uint64, error) {
	if errors.Is(err, state.ErrKeyspaceNotFound) {
		return state.Result{Err: err}, 0, nil
	}
	return state.Result{}, 0, err
}

// ProposeAsync is Driver.ProposeAsync for a command in this keyspace.
func (k *Keyspace) ProposeAsync(w *replica.Waiter, c state.Command, receiver replica.Receiver) error {
	loc := k.currentLocation()
	c.Keyspace = loc.id
	return loc.ProposeAsync(w, c, &retryingReceiver{Receiver: receiver, waiter: w, keyspace: k, location: loc, command: c})
}

// retryingReceiver proposes a command again if its keyspace has moved. It does not retry once the client has
// given up, because the command could then overtake newer ones.
type retryingReceiver struct {
	replica.Receiver
	waiter   *replica.Waiter
	keyspace *Keyspace
	location *location
	command  state.Command
}

// Receive implements replica.Receiver.
func (r *retryingReceiver) Receive(reply replica.Reply) {
	if reply.Err != nil || !isMisrouted(reply.Result) {
		r.Receiver.Receive(reply)
		return
	}
	ctx, cancel := context.WithCancel(r.location.ctx)
	r.waiter.OnCancel(cancel)
	r.location.workers.Add(1)
	go func() { // the apply goroutine must not block
		defer r.location.workers.Done()
		defer cancel()
		ctx := ctx
		if deadline := r.waiter.Deadline; !deadline.IsZero() {
			var stop context.CancelFunc
			ctx, stop = context.WithDeadline(ctx, deadline)
			defer stop()
		}
		result, term, err := r.keyspace.Propose(ctx, r.command)
		r.Receiver.Receive(replica.Reply{Result: result, Term: term, Err: err})
	}()
}

// ReadBarrier is Driver.ReadBarrier for this keyspace. If the keyspace is frozen for a move, it waits for the
// move to finish.
func (k *Keyspace) ReadBarrier(ctx context.Context) error {
	for {
		loc := k.currentLocation()
		if err := loc.ReadBarrier(ctx); err != nil || !loc.isStale() {
			return err
		}
		if err := k.awaitMove(ctx, loc); err != nil {
			if errors.Is(err, state.ErrKeyspaceNotFound) {
				return nil // the caller sees the deletion in the result of Keyspace
			}
			return err
		}
	}
}

// CanReadNow is like Driver.CanReadNow, but returns false while the keyspace is frozen for a move.
func (k *Keyspace) CanReadNow() bool {
	loc := k.currentLocation()
	return loc.Driver.CanReadNow() && !loc.isStale()
}

// RenewLease is Driver.RenewLease for a lease in this keyspace.
func (k *Keyspace) RenewLease(ctx context.Context, id lease.ID) (ttlSeconds int64, err error) {
	return retryAfterMove(ctx, k, func(loc *location) (int64, error) { return loc.renewLease(ctx, loc.id, id) })
}

// LeaseRemaining is Driver.LeaseRemaining for a lease in this keyspace.
func (k *Keyspace) LeaseRemaining(ctx context.Context, id lease.ID) (time.Duration, error) {
	return retryAfterMove(ctx, k, func(loc *location) (time.Duration, error) { return loc.leaseRemaining(ctx, loc.id, id) })
}

// retryAfterMove calls do with the keyspace's current location, and again with the new location if the
// keyspace has moved in the meantime.
func retryAfterMove[T any](ctx context.Context, k *Keyspace, do func(*location) (T, error)) (T, error) {
	for {
		loc := k.currentLocation()
		r, err := do(loc)
		if !errors.Is(err, state.ErrKeyspaceNotFound) {
			return r, err
		}
		if err := k.awaitMove(ctx, loc); err != nil {
			return r, err
		}
	}
}

// TryRenewLease is Driver.TryRenewLease for a lease in this keyspace.
func (k *Keyspace) TryRenewLease(id lease.ID) (ttlSeconds int64, ok bool) {
	loc := k.currentLocation()
	if loc.isStale() {
		return 0, false
	}
	return loc.tryRenewLease(loc.state().Leases(), id)
}

// Defragment does nothing. The space of a keyspace's removed rows is reclaimed in the background, and is
// shared by all keyspaces.
func (k *Keyspace) Defragment() error { return nil }

// IsCaughtUp calls Driver.IsCaughtUp on the keyspace's group.
func (k *Keyspace) IsCaughtUp() bool { return k.currentLocation().Driver.IsCaughtUp() }

// CaughtUp calls Driver.CaughtUp on the keyspace's group.
func (k *Keyspace) CaughtUp() <-chan struct{} { return k.currentLocation().Driver.CaughtUp() }

// LastLogPosition calls Driver.LastLogPosition on the keyspace's group.
func (k *Keyspace) LastLogPosition() (index, term uint64) {
	return k.currentLocation().Driver.LastLogPosition()
}

// LeaderChanged calls Driver.LeaderChanged on the keyspace's group.
func (k *Keyspace) LeaderChanged() <-chan struct{} { return k.currentLocation().Driver.LeaderChanged() }

// ChangeMembers calls Driver.ChangeMembers on the first group. Like the next three methods, it affects the
// whole cluster.
func (k *Keyspace) ChangeMembers(ctx context.Context, c state.MemberChange) ([]state.Member, error) {
	return k.groups.First().ChangeMembers(ctx, c)
}

// MoveLeader calls Driver.MoveLeader on the first group.
func (k *Keyspace) MoveLeader(ctx context.Context, target uint64) error {
	return k.groups.First().MoveLeader(ctx, target)
}

// MemberLevels calls Driver.MemberFeatureLevels on the first group.
func (k *Keyspace) MemberLevels(ctx context.Context) []state.MemberLevel {
	return k.groups.First().MemberLevels(ctx)
}

// FinishUpgrade calls Driver.FinishUpgrade on the first group.
func (k *Keyspace) FinishUpgrade(ctx context.Context) (state.Level, error) {
	return k.groups.First().FinishUpgrade(ctx)
}

// Keyspace returns the current state of the default keyspace. Installing a snapshot replaces it.
func (d *Driver) Keyspace() *state.Keyspace { return d.machine.Load().Keyspace }

// Info returns the default keyspace's catalog entry, which is empty.
func (d *Driver) Info() *state.KeyspaceInfo { return d.Keyspace().Info() }

// Defragment returns the engine's unused space to the operating system.
func (d *Driver) Defragment() error { return d.machine.Load().Defragment() }
