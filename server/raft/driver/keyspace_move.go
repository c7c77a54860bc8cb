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
	movePartBytes = 32 << 10
	// maxFrozenCopyBytes is approximately how much may remain to be copied when the source is frozen and
	// writes are blocked.
	moveRestBytes = 256 << 10
	// maxStalledRounds is the number of copy rounds that fail to shrink noticeably after which a move is
	// aborted.
	maxStalledRounds = 3
)

// copyDutyCycles holds the fraction of time that each of the first copy rounds may use while other requests
// are being served. Later rounds are not throttled, because a busy keyspace may change faster than a
// throttled copy proceeds.
var moveShares = [...]float64{0.25, 0.5}

var (
	// ErrMoveFailed means that a move was aborted and the keyspace remains in its source group.
	ErrMoveFailed = errors.New("the keyspace could not be moved; see the members' logs for the cause")

	errTooBusy = errors.New("the keyspace changes faster than it can be copied; retry the move when its write load is lower")
)

// moveTracker tracks the moves that this member runs as the leader of the first group, by source keyspace ID.
// If the member stops, the next leader aborts them.
type moves struct {
	mu     sync.Mutex
	active map[state.KeyspaceID]bool
	// failed holds the error of each keyspace whose last move failed.
	failed map[state.KeyspaceID]error
}

func (m *moves) begin(source state.KeyspaceID) bool {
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

func (m *moves) end(source state.KeyspaceID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.active, source)
}

func (m *moves) isActive(source state.KeyspaceID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.active[source]
}

func (m *moves) fail(source state.KeyspaceID, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failed[source] = err
}

func (m *moves) failure(source state.KeyspaceID) error {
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
func (g *Groups) Move(ctx context.Context, by auth.Identity, name string, to state.GroupID) error {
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
	body, err := json.Marshal(moveRequest{by, source, to})
	if err != nil {
		return err
	}
	if _, err := first.onLeader(ctx, callMove, body); err != nil {
		return err
	}
	for {
		if err := first.pause(ctx, first.c.TickInterval); err != nil {
			return err
		}
		c := g.Machine().Current(origin)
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
			if c := g.Machine().Current(origin); c != nil && c.ID() == source && g.Machine().Target(source) == nil {
				return first.moveFailure(ctx, source)
			}
		}
	}
}

// moveFailure returns the error of an aborted move. It falls back to ErrMoveFailed, since the leader may have
// changed or may be too old to support the request.
func (h *Host) moveFailure(ctx context.Context, source state.KeyspaceID) error {
	if _, err := h.onLeader(ctx, callMoveFailure, fmt.Append(nil, uint32(source))); errors.Is(err, state.ErrNoCopySpace) {
		return err
	}
	return ErrMoveFailed
}

// beginMove starts a move on the leader of the first group. It returns once the target keyspace is in the
// catalog, and copies in the background.
func (h *Host) beginMove(ctx context.Context, r moveRequest) error {
	g := h.c.Groups
	if !g.moves.begin(r.Keyspace) {
		return state.ErrKeyspaceMoving
	}
	c := state.MoveKeyspace(r.Keyspace, r.Group)
	c.By = r.By
	if err := h.do(ctx, c); err != nil {
		g.moves.end(r.Keyspace)
		return err
	}
	m := &move{g: g, by: r.By, source: g.withKeys(g.Machine().FindID(r.Keyspace)), target: g.Machine().Target(r.Keyspace)}
	h.workers.Add(1)
	go func() {
		defer h.workers.Done()
		defer g.moves.end(r.Keyspace)
		began := h.c.Runtime.Now()
		err := m.run(h.ctx)
		log := h.c.Logger.With("keyspace", r.Keyspace, "group", r.Group, "took", h.c.Runtime.Now().Sub(began).String())
		if err != nil {
			log.Warn("failed to move a keyspace; it remains in its source group", "error", err)
			return
		}
		log.Info("moved a keyspace", "standstill", m.standstill.String())
	}()
	return nil
}

// move copies a source keyspace to a target keyspace in another group, and then switches clients to the
// target.
type move struct {
	g *Groups
	// caller is the identity that requested the move. The first group checks its permissions if the target is
	// stored there.
	by             auth.Identity
	source, target *state.Keyspace
	from, to       *Host
	pacer          *pace.Pacer
	own            uint64 // Raft entries that the copy itself has proposed
	// frozenFor is how long writes were blocked.
	standstill time.Duration
}

func (m *move) run(ctx context.Context) (err error) {
	if m.source == nil || m.target == nil || !m.source.Ready() {
		return state.ErrKeyspaceNotFound // the keyspace was deleted, or this member lags behind
	}
	m.from, m.to = m.g.hostOf(m.source), m.g.hostOf(m.target)
	defer func() {
		if err != nil && ctx.Err() == nil { // a member that is stopping cannot propose the abort
			m.g.moves.fail(m.source.ID(), err)
			// Aborting also unfreezes the source. If this fails, the next leader aborts the move.
			err = errors.Join(err, m.g.First().do(ctx, state.AbandonKeyspace(m.target.ID())))
		}
	}()
	if m.from == nil || m.to == nil {
		return errNoGroup
	}
	machine := m.from.machine.Load()
	if !m.to.isFirst() {
		if err := m.place(ctx); err != nil {
			return err
		}
	}
	release := m.source.Hold()
	defer release()
	copied, err := m.copyWhileInUse(ctx)
	if err != nil {
		return err
	}
	if err := m.from.do(ctx, state.FreezeKeyspace(m.source.ID(), m.target.ID(), true)); err != nil {
		return err
	}
	began := m.from.c.Runtime.Now()
	if m.from.machine.Load() != machine {
		return errors.New("this member installed a Raft snapshot during the move, so the copy may have missed deletions")
	}
	m.pacer = nil
	if _, err := m.copyRevisions(ctx, copied, m.put(ctx)); err != nil {
		return err
	}
	if err := m.source.CopyOthers(m.target.ID(), movePartBytes, m.put(ctx)); err != nil {
		return err
	}
	if err := m.apply(ctx, state.OpenKeyspace(m.target.ID())); err != nil {
		return err
	}
	err = m.g.First().do(ctx, state.SwitchKeyspace(m.target.ID(), m.termBase()))
	m.standstill = m.from.c.Runtime.Now().Sub(began)
	return err
}

// apply proposes a command that fills or opens the target, and waits for its result.
func (m *move) apply(ctx context.Context, c state.Command) error {
	c.By = m.by
	return m.to.do(ctx, c)
}

// createTarget creates the target keyspace in the target group.
func (m *move) place(ctx context.Context) error {
	for {
		seen, _ := m.g.Machine().Applied()
		if m.g.Machine().FindID(m.target.ID()) == nil {
			return state.ErrKeyspaceNotFound // another leader has aborted the move
		}
		err := m.to.do(ctx, state.PlaceKeyspace(seen, m.target.Info()))
		if !errors.Is(err, state.ErrOldPlacement) {
			return err
		}
		if err := m.to.pause(ctx, m.to.c.TickInterval); err != nil {
			return err
		}
	}
}

// copyOnline copies revisions in rounds, while the source accepts writes, until little remains. It returns
// the last revision copied.
func (m *move) copyWhileInUse(ctx context.Context) (copied int64, err error) {
	var rounds copyRounds
	for more := true; more; {
		m.pacer = pace.New(rounds.share(), func() uint64 { return m.to.Status().Applied - m.own })
		bytes, put := 0, m.put(ctx)
		copied, err = m.copyRevisions(ctx, copied, func(f state.Filling) error {
			for _, r := range f.Revisions {
				bytes += len(r.Key) + len(r.Value)
			}
			return put(f)
		})
		if err == nil {
			more, err = rounds.ended(bytes)
		}
		if err != nil {
			return copied, err
		}
	}
	return copied, nil
}

// copyRevisions copies the revisions after the given one, and returns the last revision copied.
func (m *move) copyRevisions(ctx context.Context, after int64, put func(state.Filling) error) (copied int64, err error) {
	err = m.source.RetryWhileDeleting(ctx, func() (err error) {
		copied, err = m.source.CopyRevisions(after, movePartBytes, put)
		return err
	})
	return copied, err
}

// copyRounds decides whether an online copy needs another round. Each round copies what was written during
// the previous one.
type copyRounds struct {
	// completed counts the rounds, and stalled those that were not noticeably smaller than their predecessor.
	// lastBytes is the size of the last round.
	done, stalled, bytes int
}

// dutyCycle returns the fraction of time that the next round may use while other requests are being served.
func (r *copyRounds) share() float64 {
	if r.done < len(moveShares) {
		return moveShares[r.done]
	}
	return 1
}

// finishRound records a round of the given size, and reports whether another round is needed.
func (r *copyRounds) ended(bytes int) (more bool, err error) {
	if bytes < moveRestBytes {
		return false, nil
	}
	// Only an unthrottled round shows whether the copy can keep up.
	if r.done > len(moveShares) && bytes > r.bytes/4*3 {
		if r.stalled++; r.stalled == maxStalledRounds {
			return false, errTooBusy
		}
	}
	r.done++
	r.bytes = bytes
	return true, nil
}

// chunkWriter returns a function that writes one chunk to the target, and then pauses to throttle the copy.
func (m *move) put(ctx context.Context) func(state.Filling) error {
	now := m.to.c.Runtime.Now
	return func(f state.Filling) error {
		if err := m.g.checkCopySpace(m.target, writerMarginPercent); err != nil {
			return err
		}
		began := now()
		if err := m.apply(ctx, state.FillKeyspace(m.target.ID(), f)); err != nil {
			return err
		}
		m.own++
		if d := m.pacer.After(now().Sub(began)); d > 0 {
			return m.to.pause(ctx, d)
		}
		return nil
	}
}

// termBase returns the offset to add to the target group's terms, so that clients never see the term
// decrease.
func (m *move) termBase() uint64 {
	return state.TermBase(m.from.Status().Term+m.g.InfoOf(m.source).TermBase, m.to.Status().Term)
}

// transferTokens copies this member's authentication tokens for moved keyspaces from the source to the
// target. incomplete is set if one of the targets is not ready on this member yet.
func (g *Groups) passTokens() (missed bool) {
	home := g.Machine()
	for _, h := range g.All() {
		for _, k := range h.machine.Load().Keyspaces() {
			i := k.Info()
			if i.Frozen == 0 || i.Frozen == i.ID {
				continue
			}
			target := home.FindID(i.Frozen)
			if target == nil || target.Info().From != 0 || target.Info().Filling {
				continue // the move is not complete yet
			}
			if there := g.withKeys(target); there.Ready() {
				there.Tokens().TakeOver(k.Tokens())
			} else {
				missed = true
			}
		}
	}
	return missed
}
