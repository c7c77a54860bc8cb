package pitr

import (
	"context"
	"errors"
	"time"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// RecoveryWindow is a time range in which any target time can be restored.
type RecoveryWindow struct {
	Start time.Time `json:"from"`
	End   time.Time `json:"until"`
}

// String formats the window so that both ends can be passed to --until.
func (s RecoveryWindow) String() string {
	return s.Start.Format(TargetTimeFormat) + " to " + s.End.Format(TargetTimeFormat)
}

// VerifyAll reads the whole archive and returns the time ranges that can be restored. If the archive is
// encrypted and there are no age identities to decrypt it, VerifyAll only verifies the checksums and that no
// segment is missing.
func (a Archive) VerifyAll(ctx context.Context) (windows []RecoveryWindow, err error) {
	all, err := a.loadSegments(ctx, time.Time{})
	if err != nil {
		return nil, err
	}
	generations := buildGenerations(all)
	// Ignore segments before the oldest base snapshot: they have expired, and their deletion is in progress.
	if err := a.checkNoMissingSegments(all, func(s segmentInfo) bool {
		return len(generations) == 0 || s.firstRecordAt.After(generations[0].segments[0].firstRecordAt)
	}); err != nil {
		return nil, err
	}
	addPoint := func(at time.Time) {
		switch n := len(windows); {
		case n == 0 || at.Sub(windows[n-1].End) > MaxRecoveryPointLag:
			windows = append(windows, RecoveryWindow{at, at})
		case at.After(windows[n-1].End):
			windows[n-1].End = at
		}
	}
	for _, r := range generations {
		var cursor changefeed.Cursor
		err := a.forEachSegment(ctx, r.segments, func(s *storedSegment) error {
			if s.Encryption != "" && len(a.AgeIdentities) == 0 {
				if baseComplete := r.baseSnapshotEndTime(); !baseComplete.IsZero() && !s.NewestRecoveryPointTime.Before(baseComplete) {
					addPoint(s.NewestRecoveryPointTime)
				}
				return nil
			}
			return s.forEachRecord(a.AgeIdentities, func(at time.Time, response *metastorepb.ChangesResponse) error {
				err := errors.Join(changefeed.ValidateResponseRows(response), cursor.ApplyResponse(response))
				if !response.More && cursor.HasReceivedAllKeys() {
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
		return nil, failure.Errorf(failure.NoRecoveryPoint, "change archive %q has no complete base snapshot yet", a.Name)
	}
	return windows, nil
}

// checkNoMissingSegments verifies that every segment for which include returns true is linked to a base
// snapshot by an unbroken chain of segments.
func (a Archive) checkNoMissingSegments(all []segmentInfo, include func(segmentInfo) bool) error {
	rooted := map[uint64]bool{}
	for _, s := range all {
		rooted[s.id] = rooted[s.id] || s.startsBaseSnapshot || rooted[s.parentID]
		if !rooted[s.id] && include(s) {
			return failure.Errorf(failure.Corrupt, "change archive %q is missing a segment before %s", a.Name, s.fileName())
		}
	}
	return nil
}
