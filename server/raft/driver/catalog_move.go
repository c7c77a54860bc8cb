package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/pace"
)

const (
	// peerCallMoveKeyspace asks the leader of the first group to move a keyspace. Its body is a keyspaceMoveRequest.
	peerCallMoveKeyspace = "keyspace/move"
	// peerCallGetMoveError asks the leader of the first group why a keyspace's last move failed. Its body is the
	// keyspace's ID.
	peerCallGetMoveError = "keyspace/move-failure"
	// moveChunkBytes is the approximate size of the rows that a keyspace move copies in one Raft command.
	moveChunkBytes = 32 << 10
	// maxBytesToCopyWithWritesBlocked is roughly how much data a keyspace move may have left to copy when it blocks
	// writes to the source keyspace for the final round.
	maxBytesToCopyWithWritesBlocked = 256 << 10
	// maxStalledCopyRounds is the number of copy rounds without progress after which a keyspace move is
	// aborted. A round makes no progress if it has almost as much to copy as the previous one.
	maxStalledCopyRounds = 3
	// pacedCopyRounds is the number of copy rounds that yield to requests. Later rounds do not, because a busy
	// keyspace may change faster than a paced copy proceeds.
	pacedCopyRounds = 2
)

var (
	// ErrMoveFailed means that a move was aborted and the keyspace remains in its source group.
	ErrMoveFailed = errors.New("the keyspace could not be moved; see the members' logs for the cause")

	errKeyspaceTooBusyToMove = errors.New("the keyspace changes faster than it can be copied; retry the move when its write load is lower")
)

// keyspaceMoveTracker tracks the keyspace moves that this member is running, by source keyspace ID. Only the
// leader of the first Raft group starts moves. If that member stops, the next leader aborts them.
type keyspaceMoveTracker struct {
	mu              sync.Mutex
	activeSourceIDs map[state.KeyspaceID]bool
	// lastErrBySourceID holds the error of each keyspace whose last move failed.
	lastErrBySourceID map[state.KeyspaceID]error
}

func (m *keyspaceMoveTracker) tryBeginMove(source state.KeyspaceID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.activeSourceIDs == nil {
		m.activeSourceIDs = map[state.KeyspaceID]bool{}
		m.lastErrBySourceID = map[state.KeyspaceID]error{}
	}
	if m.activeSourceIDs[source] {
		return false
	}
	m.activeSourceIDs[source] = true
	delete(m.lastErrBySourceID, source)
	return true
}

func (m *keyspaceMoveTracker) endMove(source state.KeyspaceID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.activeSourceIDs, source)
}

func (m *keyspaceMoveTracker) isActive(source state.KeyspaceID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.activeSourceIDs[source]
}

func (m *keyspaceMoveTracker) recordFailure(source state.KeyspaceID, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastErrBySourceID[source] = err
}

func (m *keyspaceMoveTracker) lastError(source state.KeyspaceID) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lastErrBySourceID[source]
}

type keyspaceMoveRequest struct {
	Caller        auth.Identity    `json:"by"`
	KeyspaceID    state.KeyspaceID `json:"keyspace"`
	TargetGroupID state.GroupID    `json:"group"`
}

// MoveKeyspace moves a keyspace to another group while it stays online, and returns when the move is complete.
func (cat *Catalog) MoveKeyspace(ctx context.Context, caller auth.Identity, name string, to state.GroupID) error {
	first := cat.first()
	if err := first.ReadBarrier(ctx); err != nil {
		return err
	}
	k := cat.machine().KeyspaceByName(name)
	if k == nil {
		return state.ErrKeyspaceNotFound
	}
	if max(k.Info().Group, state.FirstGroup) == to {
		return nil
	}
	source := k.ID()
	origin := cat.groups.OriginalKeyspaceID(k.ID())
	body, err := json.Marshal(keyspaceMoveRequest{caller, source, to})
	if err != nil {
		return err
	}
	if _, err := first.callLeader(ctx, peerCallMoveKeyspace, body); err != nil {
		return err
	}
	for {
		if err := first.sleep(ctx, first.cfg.TickInterval); err != nil {
			return err
		}
		c := cat.machine().KeyspaceByOriginalID(origin)
		switch {
		case c == nil:
			return state.ErrKeyspaceNotFound
		case c.ID() != source:
			return nil
		case cat.machine().ReplacementKeyspace(source) == nil:
			// This member sees no keyspace move in progress, but its state may be stale. Catch up with the
			// leader to find out whether the move is still running, has completed, or was aborted.
			if err := first.ReadBarrier(ctx); err != nil {
				return err
			}
			if c := cat.machine().KeyspaceByOriginalID(origin); c != nil && c.ID() == source &&
				cat.machine().ReplacementKeyspace(source) == nil {
				return cat.fetchMoveError(ctx, source)
			}
		}
	}
}

// fetchMoveError asks the leader why a keyspace move was aborted. It returns the leader's error if the cause
// was a lack of space. Otherwise it returns ErrMoveFailed, also if the leader has changed or is too old to
// know the request.
func (cat *Catalog) fetchMoveError(ctx context.Context, source state.KeyspaceID) error {
	_, err := cat.first().callLeader(ctx, peerCallGetMoveError, fmt.Append(nil, uint32(source)))
	if errors.Is(err, state.ErrNoSpaceForKeyspaceCopy) {
		return err
	}
	return ErrMoveFailed
}

// beginKeyspaceMove starts a keyspace move, and runs on the leader of the first Raft group. It returns once
// the target keyspace is in the catalog, and copies the data in the background.
func (cat *Catalog) beginKeyspaceMove(ctx context.Context, r keyspaceMoveRequest) error {
	d := cat.first()
	if !cat.moves.tryBeginMove(r.KeyspaceID) {
		return state.ErrKeyspaceMoving
	}
	c := state.NewMoveKeyspaceCommand(r.KeyspaceID, r.TargetGroupID)
	c.Caller = r.Caller
	if err := d.proposeAndCheckResult(ctx, c); err != nil {
		cat.moves.endMove(r.KeyspaceID)
		if errors.Is(err, state.ErrFeatureLevelTooLow) {
			return state.ErrGroupNotFound // a cluster at such a level has only the first group
		}
		return err
	}
	m := &keyspaceMove{
		catalog: cat, caller: r.Caller, source: cat.groups.lookupKeyspaceInOwningGroup(cat.machine().KeyspaceByID(r.KeyspaceID)),
		target: cat.machine().ReplacementKeyspace(r.KeyspaceID),
	}
	d.workerWG.Add(1)
	go func() {
		defer d.workerWG.Done()
		defer cat.moves.endMove(r.KeyspaceID)
		start := d.cfg.Runtime.Now()
		err := m.run(d.ctx)
		log := d.cfg.Logger.With("keyspace", r.KeyspaceID, "group", r.TargetGroupID, "took", d.cfg.Runtime.Now().Sub(start).String())
		if err != nil {
			log.Warn("failed to move a keyspace; it remains in its source group", "error", err)
			return
		}
		log.Info("moved a keyspace", "standstill", m.writesBlockedDuration.String())
	}()
	return nil
}

// keyspaceMove copies a source keyspace to a target keyspace in another group, and then switches clients to the
// target.
type keyspaceMove struct {
	catalog *Catalog
	// caller is the identity that requested the move. It is attached to the commands that fill the target,
	// because the first Raft group checks permissions when it applies them.
	caller                     auth.Identity
	source, target             *state.Keyspace
	sourceDriver, targetDriver *Driver
	pacer                      *pace.Pacer
	// writesBlockedDuration is how long the source keyspace rejected writes during the last phase of the
	// move.
	writesBlockedDuration time.Duration
}

func (m *keyspaceMove) run(ctx context.Context) (err error) {
	if m.source == nil || m.target == nil || !m.source.IsServable() {
		return state.ErrKeyspaceNotFound // the keyspace was deleted, or this member lags behind
	}
	m.sourceDriver = m.catalog.groups.driverForKeyspace(m.source)
	m.targetDriver = m.catalog.groups.driverForKeyspace(m.target)
	defer func() {
		// Abort the failed move, unless this member is stopping and so cannot propose anything.
		if err != nil && ctx.Err() == nil {
			m.catalog.moves.recordFailure(m.source.ID(), err)
			// Aborting the move also lets the source keyspace accept writes again. If the abort fails, the
			// next leader aborts the move.
			err = errors.Join(err, m.catalog.first().proposeAndCheckResult(ctx, state.NewAbortImportCommand(m.target.ID())))
		}
	}()
	if m.sourceDriver == nil || m.targetDriver == nil {
		return errGroupNotOpen
	}
	machine := m.sourceDriver.stateMachine.Load()
	keys := m.source.KV()
	if !m.targetDriver.isFirstGroup() {
		if err := m.createTargetKeyspace(ctx); err != nil {
			return err
		}
	}
	release := m.source.PauseCompaction()
	defer func() {
		release()
		signalNonBlocking(m.sourceDriver.applyQueue.wakeCh) // resume a compaction that was paused
	}()
	copied, err := m.copyWhileWritable(ctx)
	if err != nil {
		return err
	}
	if err := m.sourceDriver.proposeAndCheckResult(ctx, state.NewFreezeKeyspaceCommand(m.source.ID(), m.target.ID(), true)); err != nil {
		return err
	}
	start := m.sourceDriver.cfg.Runtime.Now()
	if m.sourceDriver.stateMachine.Load() != machine {
		return errors.New("this member installed a Raft snapshot during the move, so the copy may have missed deletions")
	}
	if keys.IsRetired() {
		return mvcc.ErrRetired
	}
	m.pacer = nil
	if _, err := m.copyRevisions(ctx, copied, m.newChunkWriter(ctx)); err != nil {
		return err
	}
	if err := m.source.CopyMetadataRows(m.target.ID(), moveChunkBytes, m.newChunkWriter(ctx)); err != nil {
		return err
	}
	if err := m.proposeToTargetGroup(ctx, state.NewFinishImportCommand(m.target.ID())); err != nil {
		return err
	}
	err = m.catalog.first().proposeAndCheckResult(ctx, state.NewSwitchKeyspaceCommand(m.target.ID(), m.raftTermOffsetAfterMove()))
	m.writesBlockedDuration = m.sourceDriver.cfg.Runtime.Now().Sub(start)
	return err
}

// proposeToTargetGroup proposes an import command to the Raft group that the keyspace is moving to, and waits for
// its result.
func (m *keyspaceMove) proposeToTargetGroup(ctx context.Context, c state.Command) error {
	c.Caller = m.caller
	return m.targetDriver.proposeAndCheckResult(ctx, c)
}

// createTargetKeyspace creates the empty keyspace that the move copies into, in the Raft group that the keyspace is
// moving to. It returns state.ErrKeyspaceNotFound if another leader has aborted the move.
func (m *keyspaceMove) createTargetKeyspace(ctx context.Context) error {
	return m.catalog.commitStep(ctx, m.targetDriver, m.target.ID(), stepPlace)
}

// copyWhileWritable copies the source keyspace's revisions while it still accepts writes. It repeats with the
// revisions that were written in the meantime until few remain, and returns the last revision that it copied.
func (m *keyspaceMove) copyWhileWritable(ctx context.Context) (copied int64, err error) {
	var rounds copyConvergenceTracker
	m.pacer = pace.NewForProposals(func() uint64 { return m.targetDriver.Status().AppliedIndex })
	for more := true; more; {
		if !rounds.isPaced() {
			m.pacer = nil
		}
		bytes := 0
		put := m.newChunkWriter(ctx)
		copied, err = m.copyRevisions(ctx, copied, func(f state.ImportChunk) error {
			for _, r := range f.RevisionRows {
				bytes += len(r.Key) + len(r.Value)
			}
			return put(f)
		})
		if err == nil {
			more, err = rounds.finishRound(bytes)
		}
		if err != nil {
			return copied, err
		}
	}
	return copied, nil
}

// copyRevisions passes the source keyspace's revisions that are newer than after to put, in chunks. It
// returns the last revision that it copied.
func (m *keyspaceMove) copyRevisions(ctx context.Context, after int64, put func(state.ImportChunk) error) (copied int64, err error) {
	err = m.source.RetryWhileDeletePending(ctx, func() (err error) {
		copied, err = m.source.CopyRevisions(after, moveChunkBytes, put)
		return err
	})
	return copied, err
}

// copyConvergenceTracker decides when a keyspace move has copied enough to block writes and finish. The move
// copies in rounds, each of which transfers the data that was written during the previous one.
type copyConvergenceTracker struct {
	// completedRounds counts the finished passes of copying the keyspace, and stalledRounds the passes that
	// had almost as much to copy as the previous one. lastRoundBytes is how much the last pass copied.
	completedRounds, stalledRounds, lastRoundBytes int
}

// isPaced reports whether the next pass over the data yields to requests.
func (r *copyConvergenceTracker) isPaced() bool { return r.completedRounds < pacedCopyRounds }

// finishRound records that one pass of copying a keyspace has transferred the given number of bytes. It
// reports whether another pass is needed before writes are blocked, and fails if the copy cannot keep up with
// the writes.
func (r *copyConvergenceTracker) finishRound(bytes int) (more bool, err error) {
	if bytes < maxBytesToCopyWithWritesBlocked {
		return false, nil
	}
	// A round is stalled if it copied more than 3/4 as many bytes as the previous one. The first rounds are
	// throttled and do not count, because they do not show whether a full-speed copy can keep up with the
	// writes.
	if r.completedRounds > pacedCopyRounds && bytes > r.lastRoundBytes/4*3 {
		if r.stalledRounds++; r.stalledRounds == maxStalledCopyRounds {
			return false, errKeyspaceTooBusyToMove
		}
	}
	r.completedRounds++
	r.lastRoundBytes = bytes
	return true, nil
}

// newChunkWriter returns a function that proposes one chunk of copied rows to the move's target group, and
// then pauses to throttle the copy.
func (m *keyspaceMove) newChunkWriter(ctx context.Context) func(state.ImportChunk) error {
	return func(f state.ImportChunk) error {
		if err := m.catalog.checkSpaceForKeyspaceCopy(m.target); err != nil {
			return err
		}
		if err := m.proposeToTargetGroup(ctx, state.NewImportRowsCommand(m.target.ID(), f)); err != nil {
			return err
		}
		return m.pacer.Pause(ctx)
	}
}

// raftTermOffsetAfterMove returns the offset to add to the target group's Raft term in responses, so that the
// keyspace's clients do not see the term decrease after the move.
func (m *keyspaceMove) raftTermOffsetAfterMove() uint64 {
	return state.ComputeRaftTermOffset(m.sourceDriver.Status().Term+m.catalog.groups.CatalogEntry(m.source).RaftTermOffset,
		m.targetDriver.Status().Term)
}
