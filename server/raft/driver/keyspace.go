package driver

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/fnv"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// Keyspace is a handle that serves the requests for one keyspace; the default keyspace is served by the
// Driver itself. A handle stays valid when its keyspace moves to another group.
type Keyspace struct {
	groups *Groups
	// originalID is the ID that the keyspace was created with. A move to another group gives the keyspace a
	// new internal ID, but clients keep seeing this one.
	originalID state.KeyspaceID
	location   atomic.Pointer[keyspaceLocation]
}

// keyspaceLocation identifies the Raft group that currently stores a keyspace, and the keyspace's ID in that
// group.
type keyspaceLocation struct {
	*Driver
	keyspaceID state.KeyspaceID
	// raftTermOffset is added to the group's Raft term in responses to clients, so that the term never
	// decreases when the keyspace moves to another group.
	raftTermOffset uint64
	// lastKeyspaceState is the last known state of the keyspace. It serves requests that arrive after this
	// Raft group has deleted the keyspace, for example after a move. Once the keyspace is deleted from the
	// whole cluster, an empty stub is stored instead to free the memory.
	lastKeyspaceState atomic.Pointer[state.Keyspace]
}

// movePollInterval is how often a blocked request checks whether the move of its keyspace has finished.
const movePollInterval = 2 * time.Millisecond

// KeyspaceHandle returns the handle that serves requests for keyspace k; see Groups.KeyspaceHandle.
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

// refreshKeyspaceState updates lastKeyspaceState to the keyspace's current state in this group. If the
// keyspace was soft-deleted and then undeleted, this replaces the empty stub that was stored at the deletion.
func (s *keyspaceLocation) refreshKeyspaceState() {
	old := s.lastKeyspaceState.Load()
	if current := s.stateMachine.Load().KeyspaceByID(s.keyspaceID); current != nil && current.HasKeyStore() && current != old {
		s.lastKeyspaceState.CompareAndSwap(old, current)
	}
}

// isStale reports whether the keyspace was deleted from this group or is moving away.
func (s *keyspaceLocation) isStale() bool {
	// current is nil if the keyspace was deleted, or if this member has installed a snapshot that no longer
	// contains it.
	current := s.stateMachine.Load().KeyspaceByID(s.keyspaceID)
	return current == nil || !current.HasKeyStore() || current.Stage() != state.StageLive
}

// currentLocation returns the Raft group that stores the keyspace, as far as this member knows. It updates
// the handle if the keyspace has moved.
func (k *Keyspace) currentLocation() *keyspaceLocation {
	s := k.location.Load()
	if !s.isStale() {
		return s
	}
	c := k.groups.Machine().KeyspaceByOriginalID(k.originalID)
	if c == nil || c.ID() == s.keyspaceID {
		return s
	}
	if stored := k.groups.lookupKeyspaceInOwningGroup(c); stored.IsServable() {
		k.groups.transferAuthTokens()
		s = k.groups.locateKeyspace(stored)
		k.location.Store(s)
	}
	return s
}

// awaitMove waits until a keyspace that is no longer served at location from can be used again: in another
// group if its move has completed, or in the same group if the move was aborted. It returns
// state.ErrKeyspaceNotFound if the keyspace was deleted.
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
			if _, err := k.groups.catalog.ensureKeyspaceInGroup(ctx, c); err != nil {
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
		return raftgroup.ErrTimeout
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

// Info returns the keyspace's metadata from the cluster's keyspace catalog.
func (k *Keyspace) Info() *state.KeyspaceInfo {
	if c := k.groups.Machine().KeyspaceByOriginalID(k.originalID); c != nil {
		return c.Info()
	}
	return k.Keyspace().Info()
}

// Status is like Driver.Status. To its clients, a keyspace looks like a separate cluster with its own cluster
// ID.
func (k *Keyspace) Status() raftgroup.Status {
	loc := k.currentLocation()
	s := loc.Driver.Status()
	s.ClusterID = keyspaceClusterID(s.ClusterID, k.originalID)
	s.Term += loc.raftTermOffset
	return s
}

func keyspaceClusterID(cluster uint64, id state.KeyspaceID) uint64 {
	sum := fnv.New64a()
	// Writing to a hash never fails.
	_, _ = sum.Write(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, cluster), uint32(id)))
	return sum.Sum64()
}

// Hub returns the watch hub of the keyspace.
func (k *Keyspace) Hub() *watch.Hub {
	return k.groups.watchHubs.getOrCreateHub(k.Keyspace, k.originalID)
}

// Propose proposes a command in this keyspace and waits for its result, like Driver.Propose. If the keyspace
// has moved to another group, it retries there.
func (k *Keyspace) Propose(ctx context.Context, c state.Command) (state.CommandResult, uint64, error) {
	for {
		loc := k.currentLocation()
		c.Keyspace = loc.keyspaceID
		r, term, err := loc.Propose(ctx, c)
		if err != nil || !isWrongGroupResult(r) {
			return r, term + loc.raftTermOffset, err
		}
		if err := k.awaitMove(ctx, loc); err != nil {
			return k.convertMoveErrorToResult(err)
		}
	}
}

// convertMoveErrorToResult converts err, an error from waiting for a keyspace move, into the return values
// of Propose. If the keyspace was deleted, that is reported in the CommandResult. Any other error is returned
// as is.
func (k *Keyspace) convertMoveErrorToResult(err error) (state.CommandResult, uint64, error) {
	if errors.Is(err, state.ErrKeyspaceNotFound) {
		return state.CommandResult{Err: err}, 0, nil
	}
	return state.CommandResult{}, 0, err
}

// ProposeAsync proposes a command in this keyspace and delivers the result to receiver, like
// Driver.ProposeAsync.
func (k *Keyspace) ProposeAsync(w *raftgroup.ProposalWaiter, c state.Command, receiver raftgroup.ReplyReceiver) error {
	loc := k.currentLocation()
	c.Keyspace = loc.keyspaceID
	return loc.ProposeAsync(w, c, &retryOnMoveReplyReceiver{ReplyReceiver: receiver, waiter: w, keyspace: k, location: loc, command: c})
}

// retryOnMoveReplyReceiver receives the reply to an asynchronous proposal, and proposes the command again if its
// keyspace has moved to another group. It does not retry once the client has given up, because the command
// could then take effect after the client's newer writes.
type retryOnMoveReplyReceiver struct {
	raftgroup.ReplyReceiver
	waiter   *raftgroup.ProposalWaiter
	keyspace *Keyspace
	location *keyspaceLocation
	command  state.Command
}

// Receive implements raftgroup.ReplyReceiver.
func (r *retryOnMoveReplyReceiver) Receive(reply raftgroup.ProposalReply) {
	if reply.Err != nil || !isWrongGroupResult(reply.CommandResult) {
		r.ReplyReceiver.Receive(reply)
		return
	}
	ctx, cancel := context.WithCancel(r.location.ctx)
	r.waiter.OnCancel(cancel)
	r.location.workerWG.Add(1)
	// Retry in a new goroutine, because Receive runs on the apply goroutine, which must not block.
	go func() {
		defer r.location.workerWG.Done()
		defer cancel()
		ctx := ctx
		if deadline := r.waiter.Deadline; !deadline.IsZero() {
			var stop context.CancelFunc
			ctx, stop = context.WithDeadline(ctx, deadline)
			defer stop()
		}
		result, term, err := r.keyspace.Propose(ctx, r.command)
		r.ReplyReceiver.Receive(raftgroup.ProposalReply{CommandResult: result, Term: term, Err: err})
	}()
}

// ReadBarrier waits until reads of this keyspace are linearizable, like Driver.ReadBarrier. If the keyspace
// is in the last phase of a move, it waits for the move to finish.
func (k *Keyspace) ReadBarrier(ctx context.Context) error {
	for {
		loc := k.currentLocation()
		if err := loc.ReadBarrier(ctx); err != nil || !loc.isStale() {
			return err
		}
		if err := k.awaitMove(ctx, loc); err != nil {
			if errors.Is(err, state.ErrKeyspaceNotFound) {
				// The keyspace was deleted. The read barrier still succeeds; the caller notices the deletion
				// when it fetches the keyspace's state.
				return nil
			}
			return err
		}
	}
}

// CanReadNow reports whether a linearizable read needs no waiting, like Driver.CanReadNow. It returns false
// while the keyspace is in the last phase of a move.
func (k *Keyspace) CanReadNow() bool {
	loc := k.currentLocation()
	return loc.Driver.CanReadNow() && !loc.isStale()
}

// RenewLeases renews leases in this keyspace, like Driver.RenewLeases.
func (k *Keyspace) RenewLeases(ctx context.Context, ids []lease.ID) (ttlSeconds []int64, err error) {
	return retryAfterMove(ctx, k, func(loc *keyspaceLocation) ([]int64, error) {
		return loc.renewLeases(ctx, renewalBatch{loc.keyspaceID, ids})
	})
}

// LeaseRemaining returns the remaining TTL of a lease in this keyspace.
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

// TryRenewLease renews a lease in this keyspace if that is possible without blocking, like
// Driver.TryRenewLease.
func (k *Keyspace) TryRenewLease(id lease.ID) (ttlSeconds int64, ok bool) {
	loc := k.currentLocation()
	if loc.isStale() {
		return 0, false
	}
	return loc.tryRenewLease(loc.keyspaceState().Leases(), id)
}

// Defragment does nothing for a keyspace other than the default one. All keyspaces share one storage engine,
// which reclaims the space of removed rows in the background.
func (k *Keyspace) Defragment() error { return nil }

// IsCaughtUp reports whether this member has caught up with the keyspace's Raft group since it started.
func (k *Keyspace) IsCaughtUp() bool { return k.currentLocation().Driver.IsCaughtUp() }

// CaughtUp returns a channel that is closed once this member has caught up with the keyspace's Raft group.
func (k *Keyspace) CaughtUp() <-chan struct{} { return k.currentLocation().Driver.CaughtUp() }

// LastLogPosition returns the index and term of the last entry in this member's log of the keyspace's Raft
// group.
func (k *Keyspace) LastLogPosition() (index, term uint64) {
	return k.currentLocation().Driver.LastLogPosition()
}

// LeaderChanged returns a channel that is closed when the leader of the keyspace's Raft group changes.
func (k *Keyspace) LeaderChanged() <-chan struct{} { return k.currentLocation().Driver.LeaderChanged() }

// ChangeMembers changes the membership of the whole cluster, not only of this keyspace; see
// Driver.ChangeMembers.
func (k *Keyspace) ChangeMembers(ctx context.Context, c state.MemberChange) ([]state.Member, error) {
	return k.groups.FirstDriver().ChangeMembers(ctx, c)
}

// MoveLeader transfers the leadership of the cluster's first Raft group, whichever group stores this
// keyspace; see Driver.MoveLeader.
func (k *Keyspace) MoveLeader(ctx context.Context, target uint64) error {
	return k.groups.FirstDriver().MoveLeader(ctx, target)
}

// MemberFeatureLevels asks every member of the cluster for the highest feature level that it supports.
func (k *Keyspace) MemberFeatureLevels(ctx context.Context) []state.MemberFeatureLevels {
	return k.groups.FirstDriver().MemberFeatureLevels(ctx)
}

// FinishUpgrade raises the feature level of the whole cluster; see Driver.FinishUpgrade.
func (k *Keyspace) FinishUpgrade(ctx context.Context) (state.FeatureLevel, error) {
	return k.groups.FirstDriver().FinishUpgrade(ctx)
}

// Keyspace returns the current state of the default keyspace. Installing a snapshot replaces it.
func (d *Driver) Keyspace() *state.Keyspace { return d.stateMachine.Load().Keyspace }

// Info returns the metadata of the default keyspace, in which all fields are zero.
func (d *Driver) Info() *state.KeyspaceInfo { return d.Keyspace().Info() }

// Defragment returns the engine's unused space to the operating system.
func (d *Driver) Defragment() error { return d.stateMachine.Load().Defragment() }
