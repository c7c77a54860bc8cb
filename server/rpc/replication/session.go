package replication

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

const (
	// minRetryDelay is the first wait after a failed session.
	minRetryDelay = 50 * time.Millisecond
	// stallTimeout is how long a source may send nothing while the replica waits for its data.
	stallTimeout = time.Minute
	// maxErrorBytes limits an error message in the replication state.
	maxErrorBytes = 2048
)

var (
	// errSessionEnded means that the session has nothing left to do, or that another one has taken over.
	errSessionEnded = errors.New("the replication session has ended")
	// errMustResync means that the replica can continue only from a new snapshot.
	errMustResync = errors.New("the replica must resynchronize")
)

// session replicates one keyspace over one connection, until anything fails.
type session struct {
	*Manager
	k   keyspace
	log *slog.Logger
	// id is the value of state.Replication.Session while this session owns the keyspace.
	id  uint64
	src *source
	// needsResync is set until the session has replaced the data of a replica that fell too far behind.
	needsResync bool
	// sourcePromotedWith is what the source reported before its history was verified.
	sourcePromotedWith uint64
	// sourceKeyspaces is used by the goroutine that polls the metadata.
	sourceKeyspaces keyspaceLister
}

// runSessions runs one session after another, as long as k is a replica and this member leads it.
func (m *Manager) runSessions(ctx context.Context, k keyspace) {
	delay := minRetryDelay
	needsResync := false
	for ctx.Err() == nil && needsSession(k) {
		s := &session{Manager: m, k: k, log: m.opts.Logger.With("keyspace", k.name()), needsResync: needsResync}
		began := time.Now()
		quota := s.quotaBytes()
		err := s.run(ctx)
		if time.Since(began) > requestTimeout {
			delay = minRetryDelay
		}
		wait := delay
		switch needsResync = s.needsResync; {
		case ctx.Err() != nil || errors.Is(err, errSessionEnded) || errors.Is(err, state.ErrStaleReplication):
			needsResync = false
			wait = 0
		case errors.As(err, new(divergence)):
			s.recordDivergence(ctx, s.k, err, func(r *state.Replication) bool { return r.Session == s.id })
			needsResync = false
		case errors.Is(err, errMustResync):
			s.log.Warn("replica is resynchronizing from a new snapshot", "reason", err)
			needsResync = true
		case isRefusal(err):
			wait = refusalRetryDelay
			fallthrough
		default:
			s.recordError(ctx, err)
		}
		_ = sleep(ctx, minRetryDelay) // the loop checks ctx
		// Retry at once if an administrator changes the replica or its quota.
		waitWhile(ctx, wait-minRetryDelay, func() bool { return s.isOwner() && s.quotaBytes() == quota })
		delay = min(2*delay, maxRetryDelay)
	}
}

// needsSession reports whether this member must run a session for k.
func needsSession(k keyspace) bool {
	return k.Status().IsLeader() && canFollow(k.replication()) && !k.Keyspace().IsDeleted()
}

func canFollow(r *state.Replication) bool {
	return r.IsReplica() && r.Source.ClusterID != 0 && r.Divergence == ""
}

func (s *session) isOwner() bool { return needsSession(s.k) && s.k.replication().Session == s.id }

// waitWhile waits for d, or less if condition becomes false.
func waitWhile(ctx context.Context, d time.Duration, condition func() bool) {
	for end := time.Now().Add(d); condition() && time.Now().Before(end) && ctx.Err() == nil; {
		_ = sleep(ctx, min(time.Until(end), pollInterval)) // the loop checks ctx
	}
}

// update is like keyspace.update, but fails if another session has taken over.
func (s *session) update(ctx context.Context, change func(*state.Replication) error) error {
	return s.k.update(ctx, func(r *state.Replication) error {
		if r.Session != s.id || !r.IsReplica() {
			return errSessionEnded
		}
		return change(r)
	})
}

// recordError publishes err, which may be nil, as the replica's current problem. A refusal also cancels a
// requested promotion.
func (s *session) recordError(ctx context.Context, err error) {
	text := errorText(err)
	r := s.k.replication()
	cancelsPromotion := r.PromotionRequested && isRefusal(err)
	if text == r.Error && !cancelsPromotion {
		return
	}
	if err != nil {
		s.log.Warn("replication failed; will retry", "error", err)
	}
	// If this fails too, the next attempt records its own result.
	_ = s.update(ctx, func(r *state.Replication) error {
		if r.Error = text; r.PromotionRequested && isRefusal(err) {
			refusePromotion(r, err)
		}
		return nil
	})
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	return strings.ToValidUTF8(text[:min(len(text), maxErrorBytes)], "?")
}

// endSession makes the current session's commands fail. It also abandons a promotion attempt, whose fence the
// next session removes.
func endSession(r *state.Replication) {
	if r.Session = 0; r.Phase == state.PhasePromoting {
		r.Phase = state.PhaseFollowing
	}
}

func (s *session) run(ctx context.Context) error {
	var claimed state.Replication
	err := s.k.update(ctx, func(r *state.Replication) error {
		if !canFollow(r) {
			return errSessionEnded
		}
		endSession(r)
		r.Session = r.Version + 1
		s.id = r.Session
		claimed = *r
		return nil
	})
	if err != nil {
		return fmt.Errorf("start a replication session: %w", err)
	}
	config, err := s.sourceConfig(&claimed)
	if err != nil {
		return err
	}
	if s.src, err = connect(ctx, config, 0); err != nil {
		return err
	}
	defer s.src.close()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		waitWhile(ctx, math.MaxInt64/2, s.isOwner)
		return errSessionEnded
	})
	g.Go(func() error {
		info, err := removeOwnFences(ctx, s.src, &claimed)
		if err != nil {
			return err
		}
		s.sourcePromotedWith = info.PromotedWith
		if err := s.loadIfNeeded(ctx, &claimed, info); err != nil {
			if errors.As(err, new(divergence)) && s.wasSourceRestoredSince(ctx, &claimed, info) {
				return errSourceReplaced
			}
			return err
		}
		// Compact first, because that may free the space that the next events need.
		if err := s.syncCompaction(ctx); err != nil {
			return err
		}
		g.Go(func() error {
			// Clients take a standby's first sync time to mean that its status lists all of its keyspaces.
			if claimed.IsStandby() && claimed.SyncedAtUnixMillis == 0 {
				if err := s.followKeyspaces(ctx, info.Incarnation); err != nil {
					s.recordError(ctx, err)
				}
			}
			g.Go(func() error { return s.trackLag(ctx) })
			return s.pollAndPromote(ctx)
		})
		return s.follow(ctx)
	})
	return g.Wait()
}

// loadIfNeeded leaves the replica with a prefix of the source's history, from which a watch can continue.
func (s *session) loadIfNeeded(ctx context.Context, r *state.Replication, info *metastorepb.FenceUpdateResponse) (err error) {
	var check snapshotCheck
	if r.Phase == state.PhaseFollowing {
		var canContinue bool
		if canContinue, check, err = s.verifyHistory(ctx, r, info); err != nil {
			return err
		}
		if canContinue && !s.needsResync {
			return nil
		}
	}
	if err := s.load(ctx, check); err != nil {
		return err
	}
	s.needsResync = false
	return s.recordSourceState(ctx, info)
}
