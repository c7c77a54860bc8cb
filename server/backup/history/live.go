package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// RequestTimeout limits each request to a live store, and the silence of a watch.
	RequestTimeout = 30 * time.Second
	// maxSeparateKeys is how many single keys are read one by one. More are read as one range.
	maxSeparateKeys = 100
	// The page sizes are in keys.
	valuePageSize = 100
	keyPageSize   = 5000
	// progressRequestInterval is how often a watch is asked whether it has delivered all changes.
	progressRequestInterval = 20 * time.Millisecond
)

// Live is a Source that reads a running store's history since its last compaction. It uses only etcd's API, so the
// store enforces the caller's permissions.
type Live struct{ *clientv3.Client }

// keyRange is a range as in etcd's API. If end is empty, it is a single key.
type keyRange struct {
	key, end string
	// isSparse is true if most keys of the range may not be selected.
	isSparse bool
	selects  func(key []byte) bool
	// singles has the selected keys one by one, for a caller who may not read the keys between them.
	singles []keyRange
}

func prefixRange(prefix string) keyRange {
	return keyRange{key: cmp.Or(prefix, "\x00"), end: clientv3.GetPrefixRangeEnd(prefix)}
}

// ranges returns ranges that select each key of s once.
func (s Selector) ranges() (all []keyRange) {
	if s.HasPrefix {
		r := prefixRange(s.Prefix)
		r.isSparse = s.Filter != nil
		r.selects = s.selectsByPrefix
		all = append(all, r)
	}
	isSingle := func(key []byte) bool { return s.Keys[string(key)] && !s.selectsByPrefix(key) }
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(s.Keys)), func(key string) bool { return !isSingle([]byte(key)) })
	var singles []keyRange
	for _, key := range keys {
		singles = append(singles, keyRange{key: key, selects: isSingle})
	}
	if len(keys) <= maxSeparateKeys {
		return append(all, singles...)
	}
	return append(all, keyRange{key: keys[0], end: keys[len(keys)-1] + "\x00", isSparse: true, selects: isSingle, singles: singles})
}

// Scan implements Source.
func (l Live) Scan(ctx context.Context, q Query, v Visitor) (Coverage, error) {
	ranges := q.ranges()
	now, err := l.get(ctx, ranges[0].key, clientv3.WithKeysOnly())
	if err != nil {
		return Coverage{}, err
	}
	compacted, err := l.compactRevision(ctx, ranges[0].key)
	if err != nil {
		return Coverage{}, err
	}
	w, err := newRevisionWindow(newTracker(q, v, "the live store"), compacted, max(now.Header.Revision, compacted))
	if err != nil {
		return Coverage{}, err
	}
	w.coverage.ClusterID = now.Header.ClusterId
	var changes []Version
	for n := 0; n < len(ranges); n++ {
		r := ranges[n]
		changes, err = l.readRange(ctx, w, r, changes)
		switch {
		case errors.Is(err, rpctypes.ErrPermissionDenied) && r.singles != nil:
			ranges = append(ranges, r.singles...)
		case errors.Is(err, rpctypes.ErrCompacted):
			return Coverage{}, fmt.Errorf("the history was compacted while it was read; try again: %w", err)
		case err != nil:
			return Coverage{}, fmt.Errorf("read %s: %w", FormatKey(r.key), err)
		}
	}
	slices.SortStableFunc(changes, func(a, b Version) int { return cmp.Compare(a.Revision, b.Revision) })
	for _, change := range changes {
		w.add(change)
	}
	return w.close(), nil
}

// Current returns a key's present value, or nil if it does not exist.
func (l Live) Current(ctx context.Context, key string) (*mvccpb.KeyValue, error) {
	r, err := l.get(ctx, key)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", FormatKey(key), err)
	}
	if len(r.Kvs) == 0 {
		return nil, nil
	}
	return r.Kvs[0], nil
}

// ForEach calls fn for the present keys under a prefix, until fn returns false.
func (l Live) ForEach(ctx context.Context, prefix string, keysOnly bool, fn func(*mvccpb.KeyValue) bool) error {
	if err := l.forEach(ctx, prefixRange(prefix), 0, keysOnly, fn); err != nil {
		return fmt.Errorf("list %s: %w", FormatKey(prefix), err)
	}
	return nil
}

// ClusterID returns the store's cluster ID. The caller must be allowed to read key.
func (l Live) ClusterID(ctx context.Context, key string) (uint64, error) {
	r, err := l.get(ctx, key, clientv3.WithKeysOnly())
	if err != nil {
		return 0, fmt.Errorf("read %s: %w", FormatKey(key), err)
	}
	return r.Header.ClusterId, nil
}

func (l Live) get(ctx context.Context, key string, options ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	r, err := l.Get(ctx, key, options...)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, fmt.Errorf("no response from %v within %s: %w", l.Endpoints(), RequestTimeout, err)
	}
	return r, err
}

func (l Live) forEach(ctx context.Context, r keyRange, revision int64, keysOnly bool, fn func(*mvccpb.KeyValue) bool) error {
	options := []clientv3.OpOption{clientv3.WithRange(r.end), clientv3.WithRev(revision), clientv3.WithLimit(valuePageSize)}
	if keysOnly {
		options = append(options, clientv3.WithKeysOnly(), clientv3.WithLimit(keyPageSize))
	}
	for from := r.key; ; {
		page, err := l.get(ctx, from, options...)
		if err != nil {
			return err
		}
		for _, kv := range page.Kvs {
			if !fn(kv) {
				return nil
			}
			from = string(kv.Key) + "\x00"
		}
		if !page.More {
			return nil
		}
	}
}

// compactRevision returns the revision of the last compaction, which only a failed watch reveals, or 0.
func (l Live) compactRevision(ctx context.Context, key string) (int64, error) {
	if _, err := l.get(ctx, key, clientv3.WithRev(1), clientv3.WithKeysOnly()); !errors.Is(err, rpctypes.ErrCompacted) {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	r := <-l.Watch(ctx, key, clientv3.WithRev(1))
	if r.CompactRevision == 0 {
		return 0, fmt.Errorf("find the oldest revision: %w", cmp.Or(r.Err(), ctx.Err(), errWatchClosed))
	}
	return r.CompactRevision, nil
}

var errWatchClosed = errors.New("the watch was closed")

// readRange adds the keys of r at the start of w to w, and appends their later changes to changes.
func (l Live) readRange(ctx context.Context, w *revisionWindow, r keyRange, changes []Version) ([]Version, error) {
	var toFetch []string
	listed := 0
	add := func(kv *mvccpb.KeyValue) bool {
		w.add(w.newVersion(kv, kv.ModRevision, false))
		return true
	}
	err := l.forEach(ctx, r, w.since, r.isSparse, func(kv *mvccpb.KeyValue) bool {
		listed++
		w.Report("read %d keys", listed)
		if !r.isSparse {
			return add(kv)
		}
		if r.selects(kv.Key) {
			toFetch = append(toFetch, string(kv.Key))
		}
		return true
	})
	for i := 0; i < len(toFetch) && err == nil; i++ {
		err = l.forEach(ctx, keyRange{key: toFetch[i]}, w.since, false, add)
	}
	if err != nil || w.since == w.newest {
		return changes, err
	}
	return l.appendChanges(ctx, w, r, changes)
}

// appendChanges appends the changes of r after w.since, up to w.newest.
func (l Live) appendChanges(ctx context.Context, w *revisionWindow, r keyRange, changes []Version) ([]Version, error) {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel()
	silence := time.AfterFunc(RequestTimeout, cancel)
	defer silence.Stop()
	responses := l.Watch(ctx, r.key, clientv3.WithRange(r.end), clientv3.WithRev(w.since+1))
	ticker := time.NewTicker(progressRequestInterval)
	defer ticker.Stop()
	for reached := w.since; reached < w.newest; {
		select {
		case <-ticker.C:
			if err := l.RequestProgress(ctx); err != nil {
				return nil, err
			}
		case response, ok := <-responses:
			if !ok || response.Err() != nil {
				return nil, cmp.Or(response.Err(), ctx.Err(), errWatchClosed)
			}
			silence.Reset(RequestTimeout)
			if response.IsProgressNotify() {
				reached = response.Header.Revision
			}
			for _, e := range response.Events {
				if reached = e.Kv.ModRevision; reached <= w.newest && r.selects(e.Kv.Key) {
					changes = append(changes, w.newVersion(e.Kv, reached, e.Type == clientv3.EventTypeDelete))
				}
			}
			w.Report("read the changes up to revision %d of %d", reached, w.newest)
		}
	}
	return changes, nil
}
