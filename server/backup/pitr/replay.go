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

// Replay holds the contents of the keyspaces at a recovery point.
type Replay struct {
	*changefeed.Contents
	Point
	// Selected lists the keyspaces that the query needs, starting with the default keyspace. A single
	// selected keyspace takes the place of the default keyspace.
	Selected []*changefeed.Keyspace
	// Compression and Encryption describe the segments that were read.
	Compression, Encryption string
}

// Replay finds the recovery point for a query and reads its contents. It sets o.Wanted from the query. If
// clusterID is not empty, the point must belong to that cluster. The caller must close the result.
func (a Archive) Replay(ctx context.Context, g Query, clusterID string, o changefeed.ContentsOptions, logger *slog.Logger) (*Replay, error) {
	g.clusterID = clusterID
	m, err := a.find(ctx, g)
	if err != nil {
		return nil, err
	}
	logger.Info("replaying changes up to the recovery point", "moment", m.Point.String())
	o.Filter = func(origin uint32) bool { return !g.onlyKeyspace || origin == m.origin }
	r := &Replay{Contents: changefeed.NewContents(o), Point: m.Point}
	if err = r.applyRecords(ctx, a, m); err == nil {
		err = failure.CheckCluster(strconv.FormatUint(r.ClusterID, 16), clusterID)
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	r.Selected = slices.DeleteFunc(r.Keyspaces(), func(k *changefeed.Keyspace) bool { return !o.Filter(k.Position.Origin) })
	return r, nil
}

// applyRecords applies the generation's records up to the point's time, and then the changes of the point's
// keyspace up to its revision.
func (r *Replay) applyRecords(ctx context.Context, a Archive, m *match) error {
	reached := false
	err := a.eachSegment(ctx, m.generation.segments, func(s *storedSegment) error {
		r.Compression, r.Encryption = s.Compression, max(r.Encryption, s.Encryption)
		return s.eachRecord(a.Identities, func(at time.Time, response *metastorepb.ChangesResponse) (err error) {
			if at.After(m.Time) {
				reached, err = r.AddUpTo(response, m.origin, m.Revision)
			} else if err = r.Add(response); err == nil && at.Equal(m.Time) {
				reached = r.Get(m.origin).Position.Revision == m.Revision
			}
			switch {
			case err != nil && !errors.Is(err, changefeed.ErrCorrupt):
				return ContentsError(err)
			case err == nil && reached:
				return errStop
			}
			return err
		})
	})
	if err == nil && !reached {
		err = failure.Errorf(failure.Corrupt, "change archive %q ends before %s", a.Name, m.Point)
	}
	return err
}

// ContentsError attaches a failure reason to an error from changefeed.Contents.
func ContentsError(err error) error {
	if errors.Is(err, changefeed.ErrCorrupt) {
		return failure.WithReason(failure.Corrupt, err)
	}
	return failure.LocalIO("sort the replayed keys", err)
}
