package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/pace"
)

const (
	// callMove asks the leader of the first group to move a keyspace. Its body is a moveRequest.
	callMove = "keyspace/move"
	// callMoveFailure asks the leader of the first group why a keyspace's last move failed. Its body is the
	// keyspace's ID.
	callMoveFailure = "keyspace/move-failure"
	// moveChunkBytes is the approximate size of a command that copies rows.
	moveChunkBytes = 32 << 10
	// maxFrozenCopyBytes is approximately how much may remain to be copied when the source is frozen and
	// writes are blocked.
	maxFrozenCopyBytes = 256 << 10
	// maxStalledRounds is the number of copy rounds that fail to shrink noticeably after which a move is
	// aborted.
	maxStalledRounds = 3
)

// copyDutyCycles holds the fraction of time that each of the first copy rounds may use while other requests
// are being served. Later rounds are not throttled, because a busy keyspace may change faster than a
// throttled copy proceeds.
var copyDutyCycles = [...]float64{0.25, 0.5}

var (
	// ErrMoveFailed means that a move was aborted and the keyspace remains in its source group.
	ErrMoveFailed = errors.New("the keyspace could not be moved; see the members' logs for the cause")

	errTooBusy = errors.New("the keyspace changes faster than it can be copied; retry the move when its write load is lower")
)

// moveTracker tracks the moves that this member runs as the leader of the first group, by source keyspace ID.
// If the member stops, the next leader aborts them.
type moveTracker struct {
	mu     sync.Mutex
	active map[state.KeyspaceID]bool
	// failed holds the error of each keyspace whose last move failed.
	failed map[state.KeyspaceID]error
}

func (m *moveTracker) begin(source state.KeyspaceID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.active == nil {
		m.active, m.failed = map[state.KeyspaceID]bool{}, map[state.KeyspaceID]error{}
	}
	if m.active[source] {
		return false
	}
	m.active[source] = true
	delete(m.failed, source)
	return true
}

func (m *moveTracker) end(source state.KeyspaceID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.active, source)
}

func (m *moveTracker) isActive(source state.KeyspaceID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.active[source]
}

func (m *moveTracker) fail(source state.KeyspaceID, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failed[source] = err
}

func (m *moveTracker) failure(source state.KeyspaceID) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.failed[source]
}

type moveRequest struct {
	By       auth.Identity    `json:"by"`
	Keyspace state.KeyspaceID `json:"keyspace"`
	Group    state.GroupID    `json:"group"`
}

// Move moves a keyspace to another group while it stays online, and returns when the move is complete.
func (g *Groups) Move(ctx context.Context, caller auth.Identity, name string, to state.GroupID) error {
	first := g.First()
	if err := first.ReadBarrier(ctx); err != nil {
		return err
	}
	k := g.Machine().Find(name)
	if k == nil {
		return state.ErrKeyspaceNotFound
	}
	if max(k.Info().Group, state.FirstGroup) == to {
		return nil
	}
	source, origin := k.ID(), g.Origin(k.ID())
	body, err := json.Marshal(moveRequest{caller, source, to})
	if err != nil {
		return err
	}
	if _, err := first.callLeader(ctx, callMove, body); err != nil {
		return err
	}
	for {
		if err := first.sleep(ctx, first.cfg.TickInterval); err != nil {
			return err
		}
		c := g.Machine().FindByOrigin(origin)
		switch {
		case c == nil:
			return state.ErrKeyspaceNotFound
		case c.ID() != source:
			return nil
		case g.Machine().Target(source) == nil:
			// This member may not have applied the start of the move yet, or may have just applied its
			// completion.
			if err := first.ReadBarrier(ctx); err != nil {
				return err
			}
			if c := g.Machine().FindByOrigin(origin); c != nil && c.ID() == source && g.Machine().Target(source) == nil {
				return first.moveFailure(ctx, source)
			}
		}
	}
}

// moveFailure returns the error of an aborted move. It falls back to ErrMoveFailed, since the leader may have
// changed or may be too old to support the request.
func (d *Driver) moveFailure(ctx context.Context, source state.KeyspaceID) error {
	if _, err := d.callLeader(ctx, callMoveFailure, fmt.Append(nil, uint32(source))); errors.Is(err, state.ErrNoCopySpace) {
		return err
	}
	return ErrMoveFailed
}

// beginMove starts a move on the leader of the first group. It returns once the target keyspace is in the
// catalog, and copies in the background.
func (d *Driver) beginMove(ctx context.Context, r moveRequest) error {
	g := d.cfg.Groups
	if !g.moves.begin(r.Keyspace) {
		return state.ErrKeyspaceMoving
	}
	c := state.MoveKeyspace(r.Keyspace, r.Group)
	c.Caller = r.By
	if err := d.execute(ctx, c); err != nil {
		g.moves.end(r.Keyspace)
		return err
	}
	m := &move{groups: g, caller: r.By, source: g.resolve(g.Machine().FindID(r.Keyspace)), target: g.Machine().Target(r.Keyspace)}
	d.workers.Add(1)
	go func() {
		defer d.workers.Done()
		defer g.moves.end(r.Keyspace)
		start := d.cfg.Runtime.Now()
		err := m.run(d.ctx)
		log := d.cfg.Logger.With("keyspace", r.Keyspace, "group", r.Group, "took", d.cfg.Runtime.Now().Sub(start).String())
		if err != nil {
			log.Warn("failed to move a keyspace; it remains in its source group", "error", err)
			return
		}
		log.Info("moved a keyspace", "standstill", m.frozenFor.String())
	}()
	return nil
}

// move copies a source keyspace to a target keyspace in another group, and then switches clients to the
// target.
type move struct {
	groups *Groups
	// caller is the identity that requested the move. The first group checks its permissions if the target is
	// stored there.
	caller         auth.Identity
	source, target *state.Keyspace
	from, to       *Driver
	pacer          *pace.Pacer
	ownEntries     uint64 // Raft entries that the copy itself has proposed
	// writesBlockedDuration is how long the source keyspace was frozen.
	frozenFor time.Duration
}

func (m *move) run(ctx context.Context) (err error) {
	if m.source == nil || m.target == nil || !m.source.Ready() {
		return state.ErrKeyspaceNotFound // the keyspace was deleted, or this member lags behind
	}
	m.from, m.to = m.groups.driverOf(m.source), m.groups.driverOf(m.target)
	defer func() {
		if err != nil && ctx.Err() == nil { // a member that is stopping cannot propose the abort
			m.groups.moves.fail(m.source.ID(), err)
			// Aborting also unfreezes the source. If this fails, the next leader aborts the move.
			err = errors.Join(err, m.groups.First().execute(ctx, state.AbortImport(m.target.ID())))
		}
	}()
	if m.from == nil || m.to == nil {
		return errGroupNotOpen
	}
	machine := m.from.machine.Load()
	if !m.to.isFirst() {
		if err := m.createTarget(ctx); err != nil {
			return err
		}
	}
	release := m.source.PauseCompaction()
	defer release()
	copied, err := m.copyOnline(ctx)
	if err != nil {
		return err
	}
	if err := m.from.execute(ctx, state.FreezeKeyspace(m.source.ID(), m.target.ID(), true)); err != nil {
		return err
	}
	start := m.from.cfg.Runtime.Now()
	if m.from.machine.Load() != machine {
		return errors.New("this member installed a Raft snapshot during the move, so the copy may have missed deletions")
	}
	m.pacer = nil
	if _, err := m.copyRevisions(ctx, copied, m.chunkWriter(ctx)); err != nil {
		return err
	}
	if err := m.source.CopyMeta(m.target.ID(), moveChunkBytes, m.chunkWriter(ctx)); err != nil {
		return err
	}
	if err := m.apply(ctx, state.FinishImport(m.target.ID())); err != nil {
		return err
	}
	err = m.groups.First().execute(ctx, state.SwitchKeyspace(m.target.ID(), m.termBase()))
	m.frozenFor = m.from.cfg.Runtime.Now().Sub(start)
	return err
}

// apply proposes a command that fills or opens the target, and waits for its result.
func (m *move) apply(ctx context.Context, c state.Command) error {
	c.Caller = m.caller
	return m.to.execute(ctx, c)
}

// createTarget creates the target keyspace in the target group.
func (m *move) createTarget(ctx context.Context) error {
	for {
		catalogIndex, _ := m.groups.Machine().Applied()
		if m.groups.Machine().FindID(m.target.ID()) == nil {
			return state.ErrKeyspaceNotFound // another leader has aborted the move
		}
		err := m.to.execute(ctx, state.PlaceKeyspace(catalogIndex, m.target.Info()))
		if !errors.Is(err, state.ErrStalePlacement) {
			return err
		}
		if err := m.to.sleep(ctx, m.to.cfg.TickInterval); err != nil {
			return err
		}
	}
}

// copyOnline copies revisions in rounds, while the source accepts writes, until little remains. It returns
// the last revision copied.
func (m *move) copyOnline(ctx context.Context) (copied int64, err error) {
	var rounds copyRounds
	for more := true; more; {
		m.pacer = pace.New(rounds.dutyCycle(), func() uint64 { return m.to.Status().Applied - m.ownEntries })
		bytes, put := 0, m.chunkWriter(ctx)
		copied, err = m.copyRevisions(ctx, copied, func(f state.ImportChunk) error {
			for _, r := range f.Revisions {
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

// copyRevisions copies the revisions after the given one, and returns the last revision copied.
func (m *move) copyRevisions(ctx context.Context, after int64, put func(state.ImportChunk) error) (copied int64, err error) {
	err = m.source.RetryWhileDeleting(ctx, func() (err error) {
		copied, err = m.source.CopyRevisions(after, moveChunkBytes, put)
		return err
	})
	return copied, err
}

// copyRounds decides whether an online copy needs another round. Each round copies what was written during
// the previous one.
type copyRounds struct {
	// completedRounds counts the rounds, and stalledRounds those that were not noticeably smaller than their
	// predecessor. lastRoundBytes is the size of the last round.
	completed, stalled, lastBytes int
}

// dutyCycle returns the fraction of time that the next round may use while other requests are being served.
func (r *copyRounds) dutyCycle() float64 {
	if r.completed < len(copyDutyCycles) {
		return copyDutyCycles[r.completed]
	}
	return 1
}

// finishRound records a round of the given size, and reports whether another round is needed.
func (r *copyRounds) finishRound(bytes int) (more bool, err error) {
	if bytes < maxFrozenCopyBytes {
		return false, nil
	}
	// Only an unthrottled round shows whether the copy can keep up.
	if r.completed > len(copyDutyCycles) && bytes > r.lastBytes/4*3 {
		if r.stalled++; r.stalled == maxStalledRounds {
			return false, errTooBusy
		}
	}
	r.completed++
	r.lastBytes = bytes
	return true, nil
}

// chunkWriter returns a function that writes one chunk to the target, and then pauses to throttle the copy.
func (m *move) chunkWriter(ctx context.Context) func(state.ImportChunk) error {
	now := m.to.cfg.Runtime.Now
	return func(f state.ImportChunk) error {
		if err := m.groups.checkCopySpace(m.target, writerMarginPercent); err != nil {
			return err
		}
		start := now()
		if err := m.apply(ctx, state.ImportRows(m.target.ID(), f)); err != nil {
			return err
		}
		m.ownEntries++
		if d := m.pacer.After(now().Sub(start)); d > 0 {
			return m.to.sleep(ctx, d)
		}
		return nil
	}
}

// termBase returns the offset to add to the target group's terms, so that clients never see the term
// decrease.
func (m *move) termBase() uint64 {
	return state.TermBase(m.from.Status().Term+m.groups.InfoOf(m.source).TermBase, m.to.Status().Term)
}

// transferTokens copies this member's authentication tokens for moved keyspaces from the source to the
// target. incomplete is set if one of the targets is not ready on this member yet.
func (g *Groups) transferTokens() (incomplete bool) {
	catalog := g.Machine()
	for _, d := range g.All() {
		for _, k := range d.machine.Load().Keyspaces() {
			i := k.Info()
			if i.FrozenFor == 0 || i.FrozenFor == i.ID {
				continue
			}
			target := catalog.FindID(i.FrozenFor)
			if target == nil || target.Info().Replaces != 0 || target.Info().Importing {
				continue // the move is not complete yet
			}
			if stored := g.resolve(target); stored.Ready() {
				stored.Tokens().Inherit(k.Tokens())
			} else {
				incomplete = true
			}
		}
	}
	return incomplete
}
