package pitr

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"metastore.io/metastore/server/backup/codec"
	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// countingStore keeps objects in memory, so that tests can write weeks of segments, and counts what an
// object store would bill.
type countingStore struct {
	destination.Store // the embedded Store is nil, because the archive calls no other methods

	mu sync.Mutex
	// dirs has the entries of each directory that ever existed; nil stands for a subdirectory or a deleted object.
	dirs map[string]map[string][]byte
	cost storeCost
	// listLimit, if not 0, silently truncates a listing after that many entries, including deleted ones.
	listLimit int
	// afterList, if set, is called after each listing.
	afterList func(dir string)
}

type storeCost struct{ requests, listedEntries, putBytes int }

// takeCost returns the cost since the last call.
func (s *countingStore) takeCost() (c storeCost) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, s.cost = s.cost, storeCost{}
	return c
}

func (s *countingStore) String() string                          { return "memory" }
func (s *countingStore) CheckAccess(context.Context, bool) error { return nil }

func (s *countingStore) set(name string, b []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cost.requests++
	s.cost.putBytes += len(b)
	for ; name != "."; name, b = path.Dir(name), nil {
		if s.dirs[path.Dir(name)] == nil {
			s.dirs[path.Dir(name)] = map[string][]byte{}
		}
		s.dirs[path.Dir(name)][path.Base(name)] = b
	}
}

func (s *countingStore) Put(_ context.Context, name string, r io.Reader, _ int64) error {
	b, err := io.ReadAll(r)
	s.set(name, b)
	return err
}

func (s *countingStore) Delete(_ context.Context, name string) error {
	s.set(name, nil)
	return nil
}

func (s *countingStore) Open(_ context.Context, name string) (io.ReadCloser, int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cost.requests++
	b := s.dirs[path.Dir(name)][path.Base(name)]
	if b == nil {
		return nil, 0, failure.Errorf(failure.NotFound, "%s is missing", name)
	}
	return io.NopCloser(bytes.NewReader(b)), int64(len(b)), nil
}

func (s *countingStore) ListBackupFiles(ctx context.Context, dir string) ([]string, error) {
	return destination.ListFiles(ctx, s, dir)
}

func (s *countingStore) List(_ context.Context, dir, after string, found func(name string, isDir bool) error) error {
	s.mu.Lock()
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(s.dirs[dir])), func(name string) bool { return name <= after })
	if s.listLimit > 0 {
		names = names[:min(len(names), s.listLimit)]
	}
	isDir := map[string]bool{}
	names = slices.DeleteFunc(names, func(name string) bool {
		isDir[name] = s.dirs[path.Join(dir, name)] != nil
		return !isDir[name] && s.dirs[dir][name] == nil
	})
	s.cost.requests += 1 + len(names)/1000
	s.cost.listedEntries += len(names)
	s.mu.Unlock()
	for _, name := range names {
		if err := found(name, isDir[name]); err != nil {
			return err
		}
	}
	if s.afterList != nil {
		s.afterList(dir)
	}
	return nil
}

// objects returns the names of all objects that contain a substring.
func (s *countingStore) objects(with string) (all []string) {
	for dir, entries := range s.dirs {
		for file, b := range entries {
			if name := path.Join(dir, file); b != nil && strings.Contains(name, with) {
				all = append(all, name)
			}
		}
	}
	slices.Sort(all)
	return all
}

// modelKeyspace has revisions, but no keys.
type modelKeyspace struct {
	name     string
	revision int64
	// gap makes the next response report lost changes. slow is the number of further responses that the base
	// snapshot needs to complete.
	gap  bool
	slow int
}

// model runs a real archiver against a modeled change feed, for tests that need more time or more keyspaces
// than real members allow.
type model struct {
	*Archiver
	t         *testing.T
	clock     time.Time
	store     *countingStore
	log       bytes.Buffer
	clusterID uint64
	keyspaces map[uint32]*modelKeyspace
	// dataSince is when the cluster was restored; zero if it never was.
	dataSince time.Time
	// interval is the time between two segments.
	interval time.Duration
}

func newModel(t *testing.T, keep, fullEvery time.Duration) *model {
	m := &model{
		t: t, clock: longAgo, store: &countingStore{dirs: map[string]map[string][]byte{}},
		clusterID: 1, keyspaces: map[uint32]*modelKeyspace{0: {name: changefeed.DefaultKeyspaceName, revision: 1}},
		interval: 10 * time.Second,
	}
	o := ArchiverConfig{
		Archive: Archive{Store: m.store, Name: "all"}, Compression: codec.CompressionNone,
		FlushInterval: time.Second, Retention: keep, BaseSnapshotInterval: fullEvery, Logger: slog.New(slog.NewTextHandler(&m.log, nil)),
	}
	m.Archiver = &Archiver{config: o, segmentsPerPack: segmentsPerPack}
	m.restart()
	return m
}

func (m *model) restart() {
	m.t.Helper()
	f := NewArchiver(m.config)
	f.now, f.segmentsPerPack = func() time.Time { return m.clock }, m.segmentsPerPack
	m.Archiver = f
	must(m.t)(nil, f.resumeFromArchive(m.t.Context()))
}

// dropReplaced deletes the segments that packs have replaced, as the pruning goroutine does.
func (m *model) dropReplaced() {
	m.t.Helper()
	must(m.t)(nil, ArchiverStepper{m.Archiver}.DeleteMergedSegments(m.t.Context()))
}

// respond returns the response to the archiver's next request.
func (m *model) respond() *metastorepb.ChangesResponse {
	r := &metastorepb.ChangesResponse{ClusterId: m.clusterID}
	if !m.dataSince.IsZero() {
		r.DataSince, r.DataAgeMillis = m.dataSince.UnixMilli(), m.clock.Sub(m.dataSince).Milliseconds()
	}
	for _, k := range m.feedCursor.Keyspaces() {
		if m.keyspaces[k.Position.Origin] == nil {
			r.Deleted = append(r.Deleted, k.Position.Origin)
		}
	}
	for origin, k := range m.keyspaces {
		was := m.feedCursor.KeyspaceByOriginalID(origin)
		if was != nil && !k.gap && was.Position.Revision == k.revision && was.Position.Description != 0 && !was.Position.Copying {
			continue
		}
		c := &metastorepb.KeyspaceChanges{
			Position: &metastorepb.ChangesPosition{Origin: origin, Revision: k.revision, Description: 1, Copying: true},
		}
		switch {
		case was == nil:
			c.Beginning, k.gap = metastorepb.ChangesBeginning_CHANGES_BEGIN_NEW, false
		case k.gap:
			c.Beginning, k.gap = metastorepb.ChangesBeginning_CHANGES_BEGIN_GAP, false
		default:
			c.AfterRevision, c.Position.Copying = was.Position.Revision, was.Position.Copying
		}
		if changefeed.RestartsChangeFeed(c) || was.Position.Description == 0 {
			c.Description = &metastorepb.KeyspaceDescription{Name: k.name}
		}
		if c.Position.Copying {
			c.Copied, c.Position.Copying, k.slow = k.slow == 0, k.slow > 0, max(k.slow-1, 0)
		}
		r.Keyspaces = append(r.Keyspaces, c)
	}
	return r
}

// step uploads a segment with one record, prunes if the archiver requests it, and returns the time of the
// record.
func (m *model) step() time.Time {
	m.t.Helper()
	ctx := m.t.Context()
	if m.clock = m.clock.Add(m.interval); m.needsNewGeneration() {
		m.beginGeneration(ctx)
	}
	for len(m.bufferedRecords) == 0 {
		must(m.t)(m.handleResponse(ctx, m.clock, m.respond()))
	}
	must(m.t)(nil, m.Archiver.flushOpenSegment(ctx))
	if m.dropReplaced(); len(m.pruneRequestCh) > 0 {
		<-m.pruneRequestCh
		must(m.t)(nil, m.pruneExpiredGenerations(ctx))
	}
	return m.lastRecordAt
}

// run steps through the given duration, with a write to the default keyspace before each step. It returns the
// time of the last point.
func (m *model) run(d time.Duration) (last time.Time) {
	m.t.Helper()
	for range d / m.interval {
		m.keyspaces[0].revision++
		last = m.step()
	}
	return last
}

func (m *model) find(u RecoveryTarget, keyspace string) (*recoveryPointLocation, error) {
	return m.archive.findRecoveryPoint(m.t.Context(), NewRecoveryQuery(u, keyspace, false))
}

// want checks that a target selects the point at the given time, and replays that point.
func (m *model) want(u RecoveryTarget, keyspace string, at time.Time) {
	m.t.Helper()
	r, err := m.archive.Replay(m.t.Context(), NewRecoveryQuery(u, keyspace, false), "",
		changefeed.ReplayerOptions{TrackSizesOnly: true}, discardLogger)
	if err != nil {
		m.t.Fatalf("%+v of %q: %v", u, keyspace, err)
	}
	if must(m.t)(nil, r.Close()); !r.Time.Equal(at) || u.Revision != 0 && r.Revision != u.Revision {
		m.t.Fatalf("%+v of %q selects %s, want %s", u, keyspace, r.RecoveryPoint, at)
	}
}

// wantRefused checks that a target fails with the given reason and a message that contains text.
func (m *model) wantRefused(u RecoveryTarget, keyspace string, reason failure.Reason, text string) {
	m.t.Helper()
	if got, err := m.find(u, keyspace); failure.ReasonOf(err) != reason || err == nil || !strings.Contains(err.Error(), text) {
		m.t.Fatalf("%+v of %q: %v, %v; want %s with %q", u, keyspace, got, err, reason, text)
	}
}
