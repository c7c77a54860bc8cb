package pitr

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// ReplayResult holds the contents of the keyspaces at a recovery point.
type ReplayResult struct {
	*changefeed.Replayer
	RecoveryPoint
	// SelectedKeyspaces lists the keyspaces to restore. The first is the default keyspace, unless the query
	// asks for a single keyspace, which is then the only element.
	SelectedKeyspaces []*changefeed.KeyspaceProgress
	// Compression and Encryption describe the segments that were read.
	Compression, Encryption string
}

// Replay finds the recovery point for a query and reads the keyspaces' contents at that point. It overwrites
// o.ShouldRetainKeyspace to match the query. If clusterID is not empty, the point must belong to that
// cluster. The caller must close the result.
func (a Archive) Replay(
	ctx context.Context, g RecoveryQuery, clusterID string, o changefeed.ReplayerOptions, logger *slog.Logger,
) (*ReplayResult, error) {
	g.clusterID = clusterID
	m, err := a.findRecoveryPoint(ctx, g)
	if err != nil {
		return nil, err
	}
	logger.Info("replaying changes up to the recovery point", "moment", m.RecoveryPoint.String())
	o.ShouldRetainKeyspace = func(origin uint32) bool { return !g.onlySelectedKeyspace || origin == m.keyspaceOriginalID }
	r := &ReplayResult{Replayer: changefeed.NewReplayer(o), RecoveryPoint: m.RecoveryPoint}
	if err = r.applyRecords(ctx, a, m); err == nil {
		err = failure.CheckClusterID(strconv.FormatUint(r.ClusterID, 16), clusterID)
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	r.SelectedKeyspaces = slices.DeleteFunc(r.Keyspaces(), func(k *changefeed.KeyspaceProgress) bool {
		return !o.ShouldRetainKeyspace(k.Position.Origin)
	})
	return r, nil
}

// applyRecords replays the archived changes of all keyspaces up to the recovery point's time. If the queried
// keyspace has not reached the point's revision by then, it continues with that keyspace alone until it has.
func (r *ReplayResult) applyRecords(ctx context.Context, a Archive, m *recoveryPointLocation) error {
	reached := false
	err := a.forEachSegment(ctx, m.generation.segments, func(s *storedSegment) error {
		r.Compression = s.Compression
		r.Encryption = max(r.Encryption, s.Encryption)
		return s.forEachRecord(a.AgeIdentities, func(at time.Time, response *metastorepb.ChangesResponse) (err error) {
			if at.After(m.Time) {
				reached, err = r.ApplyUpToRevision(response, m.keyspaceOriginalID, m.Revision)
			} else if err = r.ApplyResponse(response); err == nil && at.Equal(m.Time) {
				reached = r.KeyspaceByOriginalID(m.keyspaceOriginalID).Position.Revision == m.Revision
			}
			switch {
			case err != nil && !errors.Is(err, changefeed.ErrCorrupt):
				return WrapReplayError(err)
			case err == nil && reached:
				return errStopIteration
			}
			return err
		})
	})
	if err == nil && !reached {
		err = failure.Errorf(failure.Corrupt, "change archive %q ends before %s", a.Name, m.RecoveryPoint)
	}
	return err
}

// WrapReplayError classifies an error from changefeed.Replayer as either corruption or a local I/O failure.
func WrapReplayError(err error) error {
	if errors.Is(err, changefeed.ErrCorrupt) {
		return failure.WithReason(failure.Corrupt, err)
	}
	return failure.WrapLocalIOError("sort the replayed keys", err)
}
