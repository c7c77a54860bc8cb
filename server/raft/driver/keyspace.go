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
	// originalID is the ID that the keyspace was created with. Clients keep seeing it after a move has assigned a
	// new ID.
	originalID state.KeyspaceID
	location   atomic.Pointer[keyspaceLocation]
}

// keyspaceLocation is the group that stores a keyspace, and the keyspace's ID there.
type keyspaceLocation struct {
	*Driver
	keyspaceID state.KeyspaceID
	// raftTermOffset is state.KeyspaceInfo.TermBase.
	raftTermOffset uint64
	// lastKeyspaceState is the most recent state that was seen. It serves requests after the keyspace was deleted
	// from this group. Once the keyspace is deleted from all groups, it is reduced to state.Keyspace.NewDeletedStub.
	lastKeyspaceState atomic.Pointer[state.Keyspace]
}

// movePollInterval is the time between checks whether a move has finished.
const movePollInterval = 2 * time.Millisecond

// KeyspaceHandle calls Groups.KeyspaceHandle.
func (d *Driver) KeyspaceHandle(k *state.Keyspace) *Keyspace { return d.cfg.Groups.KeyspaceHandle(k) }

// OriginalKeyspaceID returns the ID that a keyspace was created with, which is the ID that clients see.
func (g *Groups) OriginalKeyspaceID(id state.KeyspaceID) state.KeyspaceID {
	return g.Machine().OriginalKeyspaceID(id)
}

func (g *Groups) locateKeyspace(k *state.Keyspace) *keyspaceLocation {
	s := &keyspaceLocation{Driver: g.driverForKeyspace(k), keyspaceID: k.ID()}
	if c := g.Machine().KeyspaceByID(k.ID()); c != nil {
		s.raftTermOffset = c.Info().RaftTermOffset
	}
	s.lastKeyspaceState.Store(k)
	return s
}

// keyspaceState returns the keyspace's current state in this group.
func (s *keyspaceLocation) keyspaceState() *state.Keyspace {
	if current := s.stateMachine.Load().KeyspaceByID(s.keyspaceID); current != nil && current.HasKeyStore() {
		if old := s.lastKeyspaceState.Load(); old != current && !old.IsDeleted() {
			s.lastKeyspaceState.CompareAndSwap(old, current)
		}
		return current
	}
	return s.lastKeyspaceState.Load()
}

// refreshKeyspaceState replaces an outdated lastKeyspaceState. If the keyspace was undeleted, this also
// replaces the stub that releaseDeletedState stored.
func (s *keyspaceLocation) refreshKeyspaceState() {
	old := s.lastKeyspaceState.Load()
	if current := s.stateMachine.Load().KeyspaceByID(s.keyspaceID); current != nil && current.HasKeyStore() && current != old {
		s.lastKeyspaceState.CompareAndSwap(old, current)
	}
}

// isStale reports whether the keyspace was deleted from this group or is moving away.
func (s *keyspaceLocation) isStale() bool {
	current := s.stateMachine.Load().KeyspaceByID(s.keyspaceID) // also nil after installing a snapshot that lacks the keyspace
	return current == nil || !current.HasKeyStore() || current.Info().FrozenForTargetID != 0 || current.Info().ReplacesID != 0
}

// currentLocation returns the keyspace's location, as far as this member knows.
func (k *Keyspace) currentLocation() *keyspaceLocation {
	s := k.location.Load()
	if !s.isStale() {
		return s
	}
	c := k.groups.Machine().KeyspaceByOriginalID(k.originalID)
	if c == nil || c.ID() == s.keyspaceID {
		return s
	}
	if stored := k.groups.resolveStoredKeyspace(c); stored.IsServable() {
		k.groups.transferAuthTokens()
		s = k.groups.locateKeyspace(stored)
		k.location.Store(s)
	}
	return s
}

// awaitMove waits until a keyspace whose location is stale is usable again, either in another group or in the
// same one. It returns state.ErrKeyspaceNotFound if the keyspace was deleted.
func (k *Keyspace) awaitMove(ctx context.Context, from *keyspaceLocation) error {
	first := k.groups.FirstDriver()
	ctx, cancel := first.withRequestTimeout(ctx)
	defer cancel()
	for {
		if err := first.ReadBarrier(ctx); err != nil {
			return k.translateDeadlineError(ctx, err)
		}
		c := k.groups.Machine().KeyspaceByOriginalID(k.originalID)
		if c == nil {
			return state.ErrKeyspaceNotFound
		}
		if c.ID() != from.keyspaceID {
			if _, err := k.groups.ensureKeyspaceInGroup(ctx, c); err != nil {
				return k.translateDeadlineError(ctx, err)
			}
		}
		if s := k.currentLocation(); s != from || !s.isStale() {
			return nil
		}
		if err := first.sleep(ctx, movePollInterval); err != nil {
			return k.translateDeadlineError(ctx, err)
		}
	}
}

func (k *Keyspace) translateDeadlineError(ctx context.Context, err error) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return replica.ErrTimeout
	}
	return err
}

// isWrongGroupResult reports whether a command was rejected because the keyspace is moving or no longer in the
// group.
func isWrongGroupResult(r state.CommandResult) bool {
	return errors.Is(r.Err, state.ErrKeyspaceMoving) || errors.Is(r.Err, state.ErrKeyspaceNotFound)
}

// Keyspace returns the current state of the keyspace.
func (k *Keyspace) Keyspace() *state.Keyspace { return k.currentLocation().keyspaceState() }

// Info returns the keyspace's catalog entry.
func (k *Keyspace) Info() *state.KeyspaceInfo {
	if c := k.groups.Machine().KeyspaceByOriginalID(k.originalID); c != nil {
		return c.Info()
	}
	return k.Keyspace().Info()
}

// Status is like Driver.Status. To its clients, a keyspace looks like a separate cluster with its own cluster
// ID.
func (k *Keyspace) Status() replica.Status {
	loc := k.currentLocation()
	s := loc.Driver.Status()
	s.ClusterID = keyspaceClusterID(s.ClusterID, k.originalID)
	s.Term += loc.raftTermOffset
	return s
}

func keyspaceClusterID(cluster uint64, id state.KeyspaceID) uint64 {
	sum := fnv.New64a()
	_, _ = sum.Write(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, cluster), uint32(id))) // writing to a hash never fails
	return sum.Sum64()
}

// Hub returns the watch hub of the keyspace.
func (k *Keyspace) Hub() *watch.Hub {
	return k.groups.watchHubs.getOrCreateHub(k.Keyspace, k.originalID)
}

// Propose is Driver.Propose for a command in this keyspace. It retries if the keyspace has moved.
func (k *Keyspace) Propose(ctx context.Context, c state.Command) (state.CommandResult, uint64, error) {
	for {
		loc := k.currentLocation()
		c.Keyspace = loc.keyspaceID
		r, term, err := loc.Propose(ctx, c)
		if err != nil || !isWrongGroupResult(r) {
			return r, term + loc.raftTermOffset, err
		}
		if err := k.awaitMove(ctx, loc); err != nil {
			return k.proposeResultForMoveError(err)
		}
	}
}

// proposeResultForMoveError converts an error of awaitMove to the results of Propose.
func (k *Keyspace) proposeResultForMoveError(err error) (state.CommandResult, uint64, error) {
	if errors.Is(err, state.ErrKeyspaceNotFound) {
		return state.CommandResult{Err: err}, 0, nil
	}
	return state.CommandResult{}, 0, err
}

// ProposeAsync is Driver.ProposeAsync for a command in this keyspace.
func (k *Keyspace) ProposeAsync(w *replica.ProposalWaiter, c state.Command, receiver replica.ReplyReceiver) error {
	loc := k.currentLocation()
	c.Keyspace = loc.keyspaceID
	return loc.ProposeAsync(w, c, &retryingReceiver{ReplyReceiver: receiver, waiter: w, keyspace: k, location: loc, command: c})
}

// retryingReceiver proposes a command again if its keyspace has moved. It does not retry once the client has
// given up, because the command could then overtake newer ones.
type retryingReceiver struct {
	replica.ReplyReceiver
	waiter   *replica.ProposalWaiter
	keyspace *Keyspace
	location *keyspaceLocation
	command  state.Command
}

// Receive implements replica.Receiver.
func (r *retryingReceiver) Receive(reply replica.ProposalReply) {
	if reply.Err != nil || !isWrongGroupResult(reply.CommandResult) {
		r.ReplyReceiver.Receive(reply)
		return
	}
	ctx, cancel := context.WithCancel(r.location.ctx)
	r.waiter.OnCancel(cancel)
	r.location.workerWG.Add(1)
	go func() { // the apply goroutine must not block
		defer r.location.workerWG.Done()
		defer cancel()
		ctx := ctx
		if deadline := r.waiter.Deadline; !deadline.IsZero() {
			var stop context.CancelFunc
			ctx, stop = context.WithDeadline(ctx, deadline)
			defer stop()
		}
		result, term, err := r.keyspace.Propose(ctx, r.command)
		r.ReplyReceiver.Receive(replica.ProposalReply{CommandResult: result, Term: term, Err: err})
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
	return retryAfterMove(ctx, k, func(loc *keyspaceLocation) (int64, error) { return loc.renewLease(ctx, loc.keyspaceID, id) })
}

// LeaseRemaining is Driver.LeaseRemaining for a lease in this keyspace.
func (k *Keyspace) LeaseRemaining(ctx context.Context, id lease.ID) (time.Duration, error) {
	return retryAfterMove(ctx, k, func(loc *keyspaceLocation) (time.Duration, error) { return loc.leaseRemaining(ctx, loc.keyspaceID, id) })
}

// retryAfterMove calls do with the keyspace's current location, and again with the new location if the
// keyspace has moved in the meantime.
func retryAfterMove[T any](ctx context.Context, k *Keyspace, do func(*keyspaceLocation) (T, error)) (T, error) {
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
	return loc.tryRenewLease(loc.keyspaceState().Leases(), id)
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
	return k.groups.FirstDriver().ChangeMembers(ctx, c)
}

// MoveLeader calls Driver.MoveLeader on the first group.
func (k *Keyspace) MoveLeader(ctx context.Context, target uint64) error {
	return k.groups.FirstDriver().MoveLeader(ctx, target)
}

// MemberFeatureLevels calls Driver.MemberFeatureLevels on the first group.
func (k *Keyspace) MemberFeatureLevels(ctx context.Context) []state.MemberFeatureLevels {
	return k.groups.FirstDriver().MemberFeatureLevels(ctx)
}

// FinishUpgrade calls Driver.FinishUpgrade on the first group.
func (k *Keyspace) FinishUpgrade(ctx context.Context) (state.FeatureLevel, error) {
	return k.groups.FirstDriver().FinishUpgrade(ctx)
}

// Keyspace returns the current state of the default keyspace. Installing a snapshot replaces it.
func (d *Driver) Keyspace() *state.Keyspace { return d.stateMachine.Load().Keyspace }

// Info returns the default keyspace's catalog entry, which is empty.
func (d *Driver) Info() *state.KeyspaceInfo { return d.Keyspace().Info() }

// Defragment returns the engine's unused space to the operating system.
func (d *Driver) Defragment() error { return d.stateMachine.Load().Defragment() }
