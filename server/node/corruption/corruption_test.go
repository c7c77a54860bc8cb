package corruption

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/store/mvcc"
)

// fakeHashSource is a hashSource whose results the test controls.
type fakeHashSource struct {
	own    []driver.KeysHash // Each KeysHash call returns the next of these; the last one repeats.
	peers  []driver.PeerHash
	hashes []mvcc.KVHash
	asked  []int64
	raised []uint64
}

func (c *fakeHashSource) KeysHash(context.Context, int64) (driver.KeysHash, error) {
	h := c.own[0]
	if len(c.own) > 1 {
		c.own = c.own[1:]
	}
	return h, nil
}

func (c *fakeHashSource) PeerHashes(_ context.Context, rev int64) []driver.PeerHash {
	c.asked = append(c.asked, rev)
	return c.peers
}

func (c *fakeHashSource) CompactionHashes() []mvcc.KVHash { return c.hashes }

func (c *fakeHashSource) ReadBarrier(context.Context) error { return nil }

func (c *fakeHashSource) RaiseCorruptAlarm(_ context.Context, member uint64) error {
	c.raised = append(c.raised, member)
	return nil
}

func (c *fakeHashSource) check() *Checker {
	return &Checker{localMemberID: 1, hashSource: c, log: slog.New(slog.DiscardHandler), minPeerTimeout: time.Minute}
}

// at returns a hash result for revision 9 of a keyspace that was compacted at revision 3.
func at(hash uint32) driver.KeysHash {
	return driver.KeysHash{Revision: 9, HashRevision: 9, CompactRevision: 3, Hash: hash}
}

func peerAt(id uint64, hash uint32) driver.PeerHash {
	return driver.PeerHash{MemberID: id, KeysHash: at(hash)}
}

var errNoAnswer = errors.New("no answer")

func TestMismatchedMembers(t *testing.T) {
	for _, c := range []struct {
		members int
		hashes  map[uint64]uint32
		want    []uint64
	}{
		{3, map[uint64]uint32{1: 7, 2: 7, 3: 7}, nil},
		{3, map[uint64]uint32{1: 7}, nil},
		{3, map[uint64]uint32{1: 7, 2: 7, 3: 8}, []uint64{3}},
		{3, map[uint64]uint32{1: 8, 2: 7, 3: 7}, []uint64{1}},
		{3, map[uint64]uint32{1: 7, 3: 8}, []uint64{unknownMemberID}},
		{3, map[uint64]uint32{1: 7, 2: 8, 3: 9}, []uint64{unknownMemberID}},
		{2, map[uint64]uint32{1: 7, 2: 8}, []uint64{unknownMemberID}},
		{5, map[uint64]uint32{1: 8, 2: 7, 3: 7, 4: 9, 5: 7}, []uint64{1, 4}},
		{5, map[uint64]uint32{1: 8, 2: 7, 3: 7, 4: 8}, []uint64{unknownMemberID}},
		{4, map[uint64]uint32{1: 8, 2: 7, 3: 7, 4: 8}, []uint64{unknownMemberID}},
	} {
		if got := mismatchedMembers(c.members, c.hashes); !slices.Equal(got, c.want) {
			t.Errorf("%v of %d members: %v, want %v", c.hashes, c.members, got, c.want)
		}
	}
}

func TestPeriodicCheck(t *testing.T) {
	ahead, compactedAhead, behind := peerAt(3, 7), peerAt(3, 7), peerAt(3, 8)
	ahead.Revision, compactedAhead.CompactRevision, behind.CompactRevision = 10, 4, 2
	for name, c := range map[string]struct {
		local []driver.KeysHash
		peers []driver.PeerHash
		want  []uint64
	}{
		"all the same":       {[]driver.KeysHash{at(7)}, []driver.PeerHash{peerAt(2, 7), peerAt(3, 7)}, nil},
		"a follower differs": {[]driver.KeysHash{at(7)}, []driver.PeerHash{peerAt(2, 7), peerAt(3, 8)}, []uint64{3}},
		"the leader differs": {[]driver.KeysHash{at(7)}, []driver.PeerHash{peerAt(2, 8), peerAt(3, 8)}, []uint64{1}},
		"nobody knows": {
			[]driver.KeysHash{at(7)}, []driver.PeerHash{peerAt(2, 8), {MemberID: 3, Err: errNoAnswer}}, []uint64{unknownMemberID},
		},
		"nobody answers": {
			[]driver.KeysHash{at(7)}, []driver.PeerHash{{MemberID: 2, Err: errNoAnswer}, {MemberID: 3, Err: errNoAnswer}}, nil,
		},
		"compacted otherwise":               {[]driver.KeysHash{at(7)}, []driver.PeerHash{peerAt(2, 7), behind}, nil},
		"a follower is ahead":               {[]driver.KeysHash{at(7)}, []driver.PeerHash{peerAt(2, 7), ahead}, []uint64{3}},
		"a follower is compacted further":   {[]driver.KeysHash{at(7)}, []driver.PeerHash{peerAt(2, 7), compactedAhead}, []uint64{3}},
		"the leader does not agree with it": {[]driver.KeysHash{at(7), at(8)}, []driver.PeerHash{peerAt(2, 7), peerAt(3, 7)}, []uint64{1}},
	} {
		t.Run(name, func(t *testing.T) {
			g := &fakeHashSource{own: c.local, peers: c.peers}
			if err := g.check().RunPeriodicCheck(t.Context()); err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(g.raised, c.want) || !slices.Equal(g.asked, []int64{9}) {
				t.Errorf("raised for %v, want %v; asked for %v", g.raised, c.want, g.asked)
			}
		})
	}
}

// A compaction that matched on all members is not compared again. If a member has not run it yet, an older
// one is compared.
func TestCompactionHashCheck(t *testing.T) {
	g := &fakeHashSource{
		hashes: []mvcc.KVHash{{Rev: 9, CompactRev: 3, CRC32: 7}, {Rev: 3, CompactRev: -1, CRC32: 6}},
		peers:  []driver.PeerHash{peerAt(2, 7), {MemberID: 3, Err: errNoAnswer}},
	}
	c := g.check()
	check := func(asked []int64, raised []uint64) {
		t.Helper()
		g.asked = nil
		if err := c.RunCompactHashCheck(t.Context()); err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(g.asked, asked) || !slices.Equal(g.raised, raised) {
			t.Errorf("asked for %v, want %v; raised for %v, want %v", g.asked, asked, g.raised, raised)
		}
	}
	check([]int64{9, 3}, nil)
	g.peers[1] = peerAt(3, 7)
	check([]int64{9}, nil)
	check(nil, nil)
	g.hashes = append([]mvcc.KVHash{{Rev: 12, CompactRev: 3, CRC32: 5}}, g.hashes...)
	check([]int64{12}, []uint64{1})
}

func TestInitialCheck(t *testing.T) {
	behind := peerAt(3, 8)
	behind.CompactRevision = 2
	for name, c := range map[string]struct {
		peers  []driver.PeerHash
		passed bool
		code   int
		want   string
	}{
		"all the same":        {peers: []driver.PeerHash{peerAt(2, 7), peerAt(3, 7)}, passed: true},
		"alone":               {},
		"nobody answers":      {peers: []driver.PeerHash{{MemberID: 2, Err: errNoAnswer}, {MemberID: 3, Err: errNoAnswer}}},
		"compacted otherwise": {peers: []driver.PeerHash{peerAt(2, 7), behind}, passed: true},
		"another one differs": {peers: []driver.PeerHash{peerAt(2, 7), peerAt(3, 8)}, passed: true},
		"this one differs": {
			[]driver.PeerHash{peerAt(2, 8), peerAt(3, 8)}, false, exit.DataCorrupt,
			"the data of this member (1) differs from that of members [2 3] at revision 9 (local hash 00000007, " +
				"peer hash 00000008); those members are a majority",
		},
		"one of two differs": {[]driver.PeerHash{peerAt(2, 8)}, false, exit.Failure, "no majority agrees on a hash"},
		"three hashes":       {[]driver.PeerHash{peerAt(2, 8), peerAt(3, 9)}, false, exit.Failure, "no majority agrees on a hash"},
	} {
		t.Run(name, func(t *testing.T) {
			g := &fakeHashSource{own: []driver.KeysHash{at(7)}, peers: c.peers}
			var log strings.Builder
			check := g.check()
			check.log = slog.New(slog.NewTextHandler(&log, nil))
			err := check.RunInitialCheck(t.Context())
			if passed := strings.Contains(log.String(), "check passed"); passed != c.passed {
				t.Errorf("the log says that the check passed: %t, want %t", passed, c.passed)
			}
			if c.want == "" {
				if err != nil {
					t.Error(err)
				}
				return
			}
			code := exit.Failure
			var coded *exit.Error
			if errors.As(err, &coded) {
				code = coded.Code
			}
			if err == nil || code != c.code || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v with code %d, want %q with %d", err, code, c.want, c.code)
			}
		})
	}
}

// slowKeyspace is a keyspace whose hash a peer may not compute in time.
type slowKeyspace struct {
	KeyspaceView
	late  bool
	asked int
}

func (k *slowKeyspace) PeerHashes(_ context.Context, _ driver.PeerTransport, _ int64, silent map[uint64]error) []driver.PeerHash {
	if err := silent[2]; err != nil {
		return []driver.PeerHash{{MemberID: 2, Err: err}}
	}
	k.asked++
	if k.late {
		return []driver.PeerHash{{MemberID: 2, Err: context.DeadlineExceeded}}
	}
	return []driver.PeerHash{peerAt(2, 7)}
}

// A peer that times out on the hash of one large keyspace is still asked for the others.
func TestLatePeerIsAskedAgain(t *testing.T) {
	silent := UnresponsivePeers{}
	for i, c := range []struct{ late, asked bool }{{true, true}, {false, true}, {true, true}, {false, false}} {
		k := &slowKeyspace{late: c.late}
		keyspaceHashSource{KeyspaceView: k, unresponsivePeers: silent}.PeerHashes(t.Context(), 1)
		if asked := k.asked > 0; asked != c.asked {
			t.Errorf("keyspace %d: the peer is asked: %t, want %t", i, asked, c.asked)
		}
	}
}
