package pitr

import (
	"context"
	"errors"
	"time"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// Window is a time range in which any target time can be restored.
type Window struct {
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
}

// String formats the window so that both ends can be passed to --until.
func (s Window) String() string {
	return s.From.Format(TimeFormat) + " to " + s.Until.Format(TimeFormat)
}

// VerifyAll reads every generation and returns the recovery windows. For an encrypted archive without
// identities, it can only verify the checksums and that no segment is missing.
func (a Archive) VerifyAll(ctx context.Context) (windows []Window, err error) {
	all, err := a.loadSegments(ctx, time.Time{})
	if err != nil {
		return nil, err
	}
	generations := buildGenerations(all)
	// Ignore segments before the first base snapshot, because they are being pruned.
	if err := a.checkParents(all, func(s segment) bool { return len(generations) == 0 || s.first.After(generations[0].segments[0].first) }); err != nil {
		return nil, err
	}
	addPoint := func(at time.Time) {
		switch n := len(windows); {
		case n == 0 || at.Sub(windows[n-1].Until) > MaxPointDistance:
			windows = append(windows, Window{at, at})
		case at.After(windows[n-1].Until):
			windows[n-1].Until = at
		}
	}
	for _, r := range generations {
		var cursor changefeed.Cursor
		err := a.eachSegment(ctx, r.segments, func(s *storedSegment) error {
			if s.Encryption != "" && len(a.Identities) == 0 {
				if baseComplete := r.baseCompleteTime(); !baseComplete.IsZero() && !s.Until.Before(baseComplete) {
					addPoint(s.Until)
				}
				return nil
			}
			return s.eachRecord(a.Identities, func(at time.Time, response *metastorepb.ChangesResponse) error {
				err := errors.Join(changefeed.CheckRows(response), cursor.Add(response))
				if !response.More && cursor.Complete() {
					addPoint(at)
				}
				return err
			})
		})
		if err != nil {
			return nil, err
		}
	}
	if len(windows) == 0 {
		return nil, failure.Errorf(failure.TargetUnreachable, "change archive %q has no complete base snapshot yet", a.Name)
	}
	return windows, nil
}

// checkParents returns an error if a segment is missing between a base snapshot and any segment for which
// include returns true.
func (a Archive) checkParents(all []segment, include func(segment) bool) error {
	rooted := map[uint64]bool{}
	for _, s := range all {
		rooted[s.id] = rooted[s.id] || s.startsBase || rooted[s.parent]
		if !rooted[s.id] && include(s) {
			return failure.Errorf(failure.Corrupt, "change archive %q is missing a segment before %s", a.Name, s.fileName())
		}
	}
	return nil
}
