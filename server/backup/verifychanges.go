package backup

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// Span is a time in which each moment can be restored.
type Span struct {
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
}

func (s Span) String() string {
	return s.From.Format(momentFormat) + " to " + s.Until.Format(momentFormat)
}

// VerifyChanges reads stored changes: all of them, or those that a moment needs. The reason of its error is NotFound
// if there are no changes with the name.
func VerifyChanges(ctx context.Context, o VerifyOptions) (*Restored, error) {
	if err := errors.Join(checkSourceName(o.Name), checkClusterID(o.ClusterID), checkUntil(o.Until, o.EtcdSnapshot)); err != nil {
		return nil, err
	}
	a := stored{name: o.Name}
	var err error
	if a.keys, err = o.Codec.identities(); err != nil {
		return nil, err
	}
	if a.from, err = o.From.store(); err != nil {
		return nil, err
	}
	if err := a.from.check(ctx, false); err != nil {
		return nil, err
	}
	switch {
	case o.RestoreTest:
		if !o.Until.isSet() {
			o.Until.Latest = true
		}
		return a.restoreTest(ctx, o)
	case o.Until.isSet():
		r, err := a.replay(ctx, goalOf(o.Until, o.Keyspace, o.OnlyKeyspace), o.ClusterID, changefeed.ContentsOptions{Dir: o.Scratch, SizesOnly: true}, o.Logger)
		if err != nil {
			return nil, err
		}
		r.manifest.Verified = VerifiedChecksum
		return &Restored{Manifest: r.manifest, Until: &r.Moment}, r.Close()
	}
	spans, err := a.verifyAll(ctx)
	return &Restored{Spans: spans}, err
}

// restoreTest restores a moment into the scratch folder, starts a server there, and counts its keys.
func (a stored) restoreTest(ctx context.Context, o VerifyOptions) (*Restored, error) {
	scratch, err := newScratch(o.Scratch)
	if err != nil {
		return nil, err
	}
	defer scratch.close(o.Logger)
	file := filepath.Join(scratch.dir, snapshotFile)
	done, others, err := a.unpack(ctx, goalOf(o.Until, o.Keyspace, o.OnlyKeyspace), o.ClusterID, file, filepath.Join(scratch.dir, "keyspaces"), o.Logger)
	if err != nil {
		return nil, err
	}
	v := verifier{m: done.Manifest, scratch: scratch, logger: o.Logger}
	got, err := v.serve(ctx, file, others)
	if err != nil {
		return nil, err
	}
	v.m.Hash, v.m.Verified = got.hash, VerifiedRestoreTest // the rows are numbered anew, so that no member knew this hash
	return done, v.compare(got)
}

// verifyAll reads all rounds, and returns the times that can be restored. Without the key, it can only check the stored
// bytes, and that no segment is missing.
func (a stored) verifyAll(ctx context.Context) (spans []Span, err error) {
	all, err := a.segments(ctx, time.Time{})
	if err != nil {
		return nil, err
	}
	rounds := roundsOf(all)
	// Segments before the first copy are being deleted.
	if err := a.checkParents(all, func(s segment) bool { return len(rounds) == 0 || s.first.After(rounds[0].segments[0].first) }); err != nil {
		return nil, err
	}
	note := func(at time.Time) {
		switch n := len(spans); {
		case n == 0 || at.Sub(spans[n-1].Until) > maxDistance:
			spans = append(spans, Span{at, at})
		case at.After(spans[n-1].Until):
			spans[n-1].Until = at
		}
	}
	for _, r := range rounds {
		var cursor changefeed.Cursor
		err := a.eachSegment(ctx, r.segments, func(s *storedSegment) error {
			if s.Encryption != "" && len(a.keys) == 0 {
				if whole := r.wholeAt(); !whole.IsZero() && !s.Until.Before(whole) {
					note(s.Until)
				}
				return nil
			}
			return s.eachRecord(a.keys, func(at time.Time, answer *metastorepb.ChangesResponse) error {
				err := errors.Join(changefeed.CheckRows(answer), cursor.Add(answer))
				if !answer.More && cursor.Whole() {
					note(at)
				}
				return err
			})
		})
		if err != nil {
			return nil, err
		}
	}
	if len(spans) == 0 {
		return nil, failf(MomentUnreachable, "the changes %q have no complete copy yet", a.name)
	}
	return spans, nil
}

// checkParents returns an error if a segment is missing between a chosen one and its base snapshot.
func (a stored) checkParents(all []segment, chosen func(segment) bool) error {
	rooted := map[uint64]bool{}
	for _, s := range all {
		rooted[s.id] = rooted[s.id] || s.full || rooted[s.parent]
		if !rooted[s.id] && chosen(s) {
			return failf(Corrupt, "the change archive %q lacks a segment before %s", a.name, s.file())
		}
	}
	return nil
}
