package driver

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// fixedResponsePeers is a transport to a peer that always returns the same response, or does not respond if
// that is empty.
type asked struct {
	nobody
	answer string
}

func (a *asked) Call(context.Context, uint64, string, []byte) ([]byte, error) {
	if a.answer == "" {
		return nil, replica.ErrStopped
	}
	return []byte(a.answer), nil
}

// offsetClock is a clock that a test can set forward.
type shifted struct {
	systemRuntime
	by atomic.Int64
}

func (s *shifted) Now() time.Time { return time.Now().Add(time.Duration(s.by.Load())) }

// An unfinished import is deleted once no member can be running it.
func TestAbandonImports(t *testing.T) {
	for name, c := range map[string]struct {
		answer string
		// atOnce and later say whether the keyspace is deleted immediately, and after the grace period.
		atOnce, later bool
	}{
		"nobody imports it":              {`["another"]`, true, true},
		"the peer imports it":            {`["one"]`, false, false},
		"the peer is silent":             {"", false, true},
		"the peer runs an older version": {`{"not_leader":true}`, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t, memdisk.New(1), 1, 1)
			clock := &shifted{}
			h.c.Runtime = clock
			h.Start(&asked{answer: c.answer}, nil)
			defer h.Close()
			if err := h.do(t.Context(), state.RaiseLevel(state.NewestLevel, []uint64{1})); err != nil {
				t.Fatal(err)
			}
			if err := h.do(t.Context(), state.CreateKeyspace("one", state.KeyspaceSettings{}, true)); err != nil {
				t.Fatal(err)
			}
			peer := state.MemberChange{Kind: state.AddLearner, Member: state.Member{ID: 2, PeerURLs: []string{"http://h:2"}}, MaxLearners: 1}
			if _, err := h.ChangeMembers(t.Context(), peer); err != nil {
				t.Fatal(err)
			}
			deleted := func() bool {
				if err := h.c.Groups.AbandonImports(t.Context()); err != nil {
					t.Fatal(err)
				}
				return h.Machine().Find("one") == nil
			}
			if got := deleted(); got != c.atOnce {
				t.Errorf("it is deleted at once: %t", got)
			}
			clock.by.Store(int64(importPatience))
			if got := deleted(); got != c.later {
				t.Errorf("it is deleted later: %t", got)
			}
		})
	}
}
