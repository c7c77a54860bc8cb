package replication

import (
	"errors"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

func TestPositionsSelectTheCheckOfTheHistory(t *testing.T) {
	const bump = state.ForcedClusterRevisionBump
	const restoredRev = 120 + state.RevisionSafetyMargin
	type change = func(*positions)
	compacted := func(rev int64) change {
		return func(p *positions) { p.source.Revision, p.sourceCompactedTo = rev, rev }
	}
	recorded := func(from, to int64) change {
		return func(p *positions) {
			b := &metastorepb.RevisionBump{FromRevision: from, ToRevision: to, CompactRevision: p.sourceCompactedTo}
			p.source.Bumps = append(p.source.Bumps, b)
			compacted(to)(p)
		}
	}
	behind := func(p *positions) { p.source.Revision = 99 }
	olderUsers := func(p *positions) { p.sourceAuthRev = 1 }
	recreated := func(p *positions) { p.source.Incarnation++ }
	etcd := func(p *positions) { p.source.Incarnation = 0 }
	newID := func(p *positions) { p.source.KeyspaceId++ }
	empty := func(p *positions) { p.hasRows = false }
	for name, c := range map[string]struct {
		changes  []change
		want     nextCheck
		diverged string
	}{
		"ahead":                        {nil, checkEvents, ""},
		"another incarnation is ahead": {[]change{recreated}, checkEvents, ""},
		"behind":                       {[]change{behind}, 0, "behind"},
		"behind an empty replica":      {[]change{behind, empty}, checkNothing, ""},
		"older users":                  {[]change{behind, empty, olderUsers}, 0, "users and roles"},
		"compacted":                    {[]change{compacted(150)}, checkSnapshot, ""},
		"compacted and moved":          {[]change{compacted(150), newID}, checkSnapshot, ""},
		"compacted etcd":               {[]change{compacted(150), etcd}, checkSnapshotStrictly, ""},
		"recreated and compacted":      {[]change{compacted(150), recreated}, 0, "recreated"},
		"nothing to lose":              {[]change{compacted(150), recreated, empty}, checkNothing, ""},
		"forced without a loss":        {[]change{compacted(bump + 100)}, checkSnapshot, ""},
		"forced with a loss and moved": {[]change{compacted(bump + 97), newID}, 0, "last 3 revisions"},
		"restored etcd":                {[]change{compacted(5*bump + 150), etcd}, 0, "restored"},
		"restored in place":            {[]change{compacted(restoredRev), newID, olderUsers}, checkNothing, ""},
		"recreated, restored in place": {[]change{compacted(restoredRev), newID, recreated}, 0, "recreated"},

		"restored from a bumped snapshot":    {[]change{recorded(100, 5*bump+97), newID}, checkNothing, ""},
		"restored, then forced":              {[]change{recorded(100, bump), recorded(bump, 2*bump), newID}, checkNothing, ""},
		"recorded without a loss":            {[]change{recorded(100, bump+100)}, checkSnapshot, ""},
		"recorded loss, then compacted":      {[]change{recorded(97, bump+97), compacted(bump + 150)}, 0, "last 3 revisions"},
		"recorded loss, then restored":       {[]change{recorded(97, bump+97), recorded(bump+97, bump+restoredRev), newID}, 0, "last 3"},
		"unrecorded loss, then restored":     {[]change{compacted(bump + 97), recorded(bump+150, bump+restoredRev), newID}, 0, "last 3"},
		"unrecorded loss after an old bump":  {[]change{recorded(5, 50), compacted(bump + 97), newID}, 0, "last 3 revisions"},
		"compacted after the replica's bump": {[]change{recorded(5, 100), compacted(150)}, checkSnapshot, ""},
	} {
		p := positions{
			replica: &state.Replication{SourceIncarnation: 7, SourceKeyspaceID: 300}, rev: 100, authRev: 5, hasRows: true,
			source: &metastorepb.FenceUpdateResponse{Revision: 120, Incarnation: 7, KeyspaceId: 300}, sourceAuthRev: 5,
		}
		for _, change := range c.changes {
			change(&p)
		}
		got, err := p.compare()
		if got != c.want || errors.As(err, new(divergence)) != (c.diverged != "") || !strings.Contains(errorText(err), c.diverged) {
			t.Errorf("%s: got %d, %v", name, got, err)
		}
	}
}

// history is a keyReader. It holds one change for each revision from 2 on; a delete has no version.
type history []*mvccpb.KeyValue

// newHistory parses changes such as "a=1" and "-a".
func newHistory(changes string) (h history) {
	for _, change := range strings.Fields(changes) {
		key, value, isPut := strings.Cut(strings.TrimPrefix(change, "-"), "=")
		kv := &mvccpb.KeyValue{Key: []byte(key), ModRevision: h.Rev() + 1}
		if isPut {
			kv.Value, kv.CreateRevision, kv.Version = []byte(value), kv.ModRevision, 1
			if old, _ := readKey(h, kv.Key, h.Rev()); old != nil {
				kv.CreateRevision, kv.Version = old.CreateRevision, old.Version+1
			}
		}
		h = append(h, kv)
	}
	return h
}

func (h history) Rev() int64 { return int64(len(h)) + 1 }

func (h history) Range(key, _ []byte, o mvcc.RangeOptions) (r mvcc.RangeResult, _ error) {
	live := map[string]*mvccpb.KeyValue{}
	for _, kv := range h {
		if o.Rev > 0 && kv.ModRevision > o.Rev {
			break
		} else if live[string(kv.Key)] = kv; kv.Version == 0 {
			delete(live, string(kv.Key))
		}
	}
	if kv := live[string(key)]; kv != nil {
		r.KVs = append(r.KVs, kv)
	}
	r.Count = int64(len(live))
	return r, nil
}

func TestEventsShowAnotherHistory(t *testing.T) {
	replica := newHistory("a=1 b=1 a=2 -b")
	for source, want := range map[string]bool{
		"a=1 b=1 a=2 -b": false,
		"a=1 c=1 a=2 -c": true, // the delete of a key that the replica lacks proves nothing
		"a=1 b=1 a=3 -b": true,
		"a=1 b=1 a=2 -a": true,
	} {
		var events []*mvccpb.Event
		for _, kv := range newHistory(source)[2:] {
			if events = append(events, &mvccpb.Event{Kv: kv}); kv.Version == 0 {
				events[len(events)-1].Type = mvccpb.Event_DELETE
			}
		}
		if err := checkAppliedEvents(replica, events); errors.As(err, new(divergence)) != want {
			t.Errorf("%s: %v", source, err)
		}
	}
}

func TestSnapshotShowsAnotherHistory(t *testing.T) {
	replica := newHistory("a=1 b=1 a=2 c=1 -c")
	for _, c := range []struct {
		source string
		// kept lists the revisions that the snapshot has.
		kept           []int64
		needsCommonKey bool
		want           string
	}{
		{"a=1 b=1 a=2 c=1 -c a=3 d=1", []int64{3, 7, 8}, true, ""},
		{"a=1 b=1 a=2 c=1 -c -b a=3", []int64{2, 4, 5, 6, 7, 8}, true, ""}, // the compaction has not finished
		{"a=1 b=1 a=2 c=1 -c -a -b d=1", []int64{9}, false, ""},
		{"a=1 b=1 a=2 c=1 -c -a -b d=1", []int64{9}, true, "none of the replica's 2 keys"},
		{"a=1 b=1 d=1 d=2 d=3 d=4 d=5", []int64{2, 3, 8}, false, `in 2 keys, such as "a"`},
		{"a=1 b=1 a=2 c=1 b=2 -b d=1", []int64{4, 5, 8}, false, `such as "c"`},
		{"a=1 b=9 a=2 c=1 -c d=1", []int64{3, 4, 7}, false, `such as "b"`},
	} {
		var rows []mvcc.Row
		for _, rev := range c.kept {
			value, err := proto.Marshal(newHistory(c.source)[rev-2])
			if err != nil {
				t.Fatal(err)
			}
			rows = append(rows, mvcc.Row{Value: value})
		}
		export := func(_ int, put func([]mvcc.Row) error) error { return put(rows) }
		err := compareWithSnapshot(t.Context(), replica, export, c.needsCommonKey)
		if errors.As(err, new(divergence)) != (c.want != "") || !strings.Contains(errorText(err), c.want) {
			t.Errorf("%s: got %v, want %q", c.source, err, c.want)
		}
	}
}
