package changefeed

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/hack/test/testseed"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/state"
)

// member is a state machine whose changes are read.
type member struct {
	*state.Machine
	t *testing.T
}

func newMember(t *testing.T) *member {
	t.Helper()
	m := &member{t: t}
	e, err := memory.Opener{}.Open(t.TempDir())
	m.must(err)
	m.Machine, err = state.Open(state.Options{Engine: e, Group: state.FirstGroup, MaxTombstonesPerBatch: 4})
	m.must(err)
	t.Cleanup(func() { m.must(m.Close()) })
	m.must(m.Bootstrap(7, []state.Member{{ID: 1}}))
	m.apply(state.NewRaiseFeatureLevelCommand(state.MaxSupportedFeatureLevel, []uint64{1}))
	return m
}

func (m *member) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *member) apply(c state.Command) {
	m.t.Helper()
	index, term := m.AppliedIndexAndTerm()
	_, err := m.Apply([]state.Entry{{Index: index + 1, Term: term, Commands: []state.Command{c}}})
	m.must(err)
}

func (m *member) do(kind state.CommandKind, r proto.Message) {
	m.t.Helper()
	body, err := proto.Marshal(r)
	m.must(err)
	m.apply(state.Command{Kind: kind, Body: body})
}

func (m *member) put(key, value string) {
	m.t.Helper()
	m.do(state.KindPut, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
}

// compact compacts all revisions, and runs more compaction steps than necessary.
func (m *member) compact() {
	m.t.Helper()
	m.do(state.KindCompact, &pb.CompactionRequest{Revision: m.KV().Rev()})
	for range 10 {
		_, err := m.BackgroundStep(1000, nil)
		m.must(err)
	}
}

// read reads the next response and adds it to c.
func (m *member) read(c *Replayer, maxBytes int, now time.Time) *metastorepb.ChangesResponse {
	m.t.Helper()
	r, err := ReadChanges([]KeyspaceSource{{Name: DefaultKeyspaceName, Keyspace: m.Keyspace}}, c.NextRequest(1),
		ReadOptions{ClusterID: 7, MaxResponseBytes: maxBytes, Now: now})
	m.must(err)
	m.must(c.ApplyResponse(r))
	return r
}

func (m *member) wantSame(c *Replayer) {
	m.t.Helper()
	all, err := m.Range(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	m.must(err)
	want, got := map[string]string{}, map[string]string{}
	show := func(kv *mvccpb.KeyValue) string {
		return fmt.Sprint(string(kv.Value), kv.CreateRevision, kv.ModRevision, kv.Version)
	}
	for _, kv := range all.Kvs {
		want[string(kv.Key)] = show(kv)
	}
	p, err := c.ExportKeyspace(0)
	m.must(err)
	m.must(p.ForEachRow(func(_ int64, row []byte) error {
		var kv mvccpb.KeyValue
		err := proto.Unmarshal(row, &kv)
		got[string(kv.Key)] = show(&kv)
		return err
	}))
	if p.Revision != all.Header.Revision || fmt.Sprint(got) != fmt.Sprint(want) {
		m.t.Fatalf("revision %d has\n%v\nwant revision %d with\n%v", p.Revision, got, all.Header.Revision, want)
	}
}

func newContents(t *testing.T) *Replayer {
	c := NewReplayer(ReplayerOptions{TempDir: t.TempDir()})
	c.ClusterID = 7
	t.Cleanup(func() { _ = c.Close() }) // the temporary files are discarded, so an error does not matter
	return c
}

// Base snapshots and revisions arrive in many small chunks while the keys change. Rows spill to files.
func TestContentsFollowAChangingStore(t *testing.T) {
	r, m, c := testseed.Rand(t), newMember(t), newContents(t)
	c.keySorter.maxBufferBytes, c.revisionSorter.maxBufferBytes = 2000, 2000
	key := func() string { return fmt.Sprintf("k%03d", r.IntN(200)) }
	for range 200 {
		m.put(key(), "first")
	}
	for moments := 0; moments < 300; {
		for range r.IntN(3) {
			m.put(key(), strings.Repeat("v", r.IntN(100)))
		}
		switch r.IntN(40) {
		case 0:
			m.do(state.KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte(key()), RangeEnd: []byte(key())})
		case 1:
			m.compact()
		case 2:
			c.BeginBaseSnapshot()
		}
		m.must(m.KV().LargeDeleteStep(5))
		maxBytes := 1 + r.IntN(600)
		answer := m.read(c, maxBytes, time.Now())
		if size := proto.Size(answer); size > maxBytes+500 {
			t.Fatalf("an answer has %d bytes where %d are wanted", size, maxBytes)
		}
		if !answer.More && c.HasReceivedAllKeys() {
			moments++
			m.wantSame(c)
		}
	}
	if c.keySorter.totalRunBytes() > 100<<10 {
		t.Errorf("the files have %d bytes for at most 200 small keys", c.keySorter.totalRunBytes())
	}
}

// A compaction waits for a client that has just read, but not for one that last read long ago.
func TestCompactionWaitsForAShortTime(t *testing.T) {
	for ago, want := range map[time.Duration]metastorepb.ChangesBeginning{
		0:                        metastorepb.ChangesBeginning_CHANGES_GO_ON,
		state.MaxCompactionDelay: metastorepb.ChangesBeginning_CHANGES_BEGIN_GAP,
	} {
		m, c := newMember(t), newContents(t)
		m.read(c, 1<<20, time.Now().Add(-ago))
		for _, value := range []string{"1", "2", "3"} {
			m.put("k", value)
		}
		m.compact()
		if got := m.read(c, 1<<20, time.Now()).Keyspaces[0].Beginning; got != want {
			t.Errorf("%s after the last read: %s, want %s", ago, got, want)
		}
		m.wantSame(c)
		if m.compact(); !m.BackgroundWorkDone() {
			t.Errorf("%s after the last read, the compaction waits although the caller has all", ago)
		}
	}
}

// A client that stays behind cannot delay a compaction any longer.
func TestSlowClientDoesNotBlockCompaction(t *testing.T) {
	m, c := newMember(t), newContents(t)
	m.read(c, 1<<20, time.Now().Add(-state.MaxCompactionDelay))
	for _, value := range []string{"1", "2", "3", "4"} {
		m.put("k", value)
	}
	m.do(state.KindCompact, &pb.CompactionRequest{Revision: m.KV().Rev()})
	m.read(c, 1, time.Now())
	if m.compact(); !m.BackgroundWorkDone() {
		t.Error("the compaction waits")
	}
}

func TestAlternatingClientsDoNotBlockCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMember(t)
		for caller := range uint64(3) {
			m.HoldCompactionForReader(state.ChangeFeedReader{ID: caller}, m.KV().Rev()+1, time.Now())
			m.put("k", "1")
			m.put("k", "2")
			if m.compact(); m.BackgroundWorkDone() != (caller == 2) {
				t.Errorf("after %d times half of the longest wait, the compaction is finished: %v", caller, m.BackgroundWorkDone())
			}
			time.Sleep(state.MaxCompactionDelay / 2)
		}
	})
}

// The time that one compaction takes does not shorten how long the next one waits for change feed clients.
func TestNextCompactionWaitsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMember(t)
		keepAndCompact := func() {
			m.HoldCompactionForReader(state.ChangeFeedReader{ID: 1}, m.KV().Rev()+1, time.Now())
			for i := range 50 {
				m.put("k", fmt.Sprint(i))
			}
			m.do(state.KindCompact, &pb.CompactionRequest{Revision: m.KV().Rev()})
		}
		step := func() {
			_, err := m.BackgroundStep(1, nil)
			m.must(err)
		}
		keepAndCompact()
		step()
		time.Sleep(state.MaxCompactionDelay)
		step()
		first := m.KV().OldestRetainedRev()
		if first != m.KV().Rev() || m.BackgroundWorkDone() {
			t.Fatalf("the first compaction is not under way: it has begun up to %d", first)
		}
		keepAndCompact()
		for range 200 {
			step()
		}
		if m.KV().OldestRetainedRev() != first {
			t.Error("the second compaction has not waited")
		}
	})
}

func TestTenantClientsDoNotStarveClusterClients(t *testing.T) {
	m := newMember(t)
	const manyCallers, tenant = 100, 1
	for caller := range uint64(manyCallers) {
		m.HoldCompactionForReader(state.ChangeFeedReader{ID: caller}, 1<<40, time.Now())
	}
	_, err := ReadChanges([]KeyspaceSource{{OriginalID: tenant, Keyspace: m.Keyspace}}, &metastorepb.ChangesRequest{
		ClusterId: 7, Caller: manyCallers,
	}, ReadOptions{ClusterID: 7, MaxResponseBytes: 1 << 20, Now: time.Now()})
	m.must(err)
	m.put("k", "1")
	m.put("k", "2")
	if m.compact(); m.BackgroundWorkDone() {
		t.Error("the compaction has not waited")
	}
}

// After --force-new-cluster on a member that was missing some revisions, those revision numbers refer to
// different changes.
func TestDivergedHistoryIsAGap(t *testing.T) {
	for _, revisions := range []int{1, 2, 3} {
		old, m, c := newMember(t), newMember(t), newContents(t)
		old.put("lost", "1")
		old.put("lost", "2")
		old.read(c, 1<<20, time.Now())
		for range revisions {
			m.put("k", "v")
		}
		if got := m.read(c, 1<<20, time.Now()).Keyspaces[0].Beginning; got != metastorepb.ChangesBeginning_CHANGES_BEGIN_GAP {
			t.Errorf("with %d other revisions: %s", revisions, got)
		}
		m.wantSame(c)
	}
}
