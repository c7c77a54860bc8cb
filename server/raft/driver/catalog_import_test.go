package driver

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// fixedResponsePeers is a transport to a peer that always returns the same response, or does not respond if
// that is empty.
type fixedResponsePeers struct {
	noPeers
	answer string
}

func (a *fixedResponsePeers) Call(context.Context, uint64, string, []byte) ([]byte, error) {
	if a.answer == "" {
		return nil, raftgroup.ErrStopped
	}
	return []byte(a.answer), nil
}

// offsetClock is a clock that a test can set forward.
type offsetClock struct {
	systemRuntime
	by atomic.Int64
}

func (s *offsetClock) Now() time.Time { return time.Now().Add(time.Duration(s.by.Load())) }

// An unfinished import is deleted once no member can be running it.
func TestAbortOrphanedImports(t *testing.T) {
	for name, c := range map[string]struct {
		response string
		// atOnce and later say whether the keyspace is deleted immediately, and after the grace period.
		atOnce, later bool
	}{
		"nobody imports it":              {`["another"]`, true, true},
		"the peer imports it":            {`["one"]`, false, false},
		"the peer is silent":             {"", false, true},
		"the peer runs an older version": {`{"not_leader":true}`, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDriver(t, memdisk.New(1), 1, 1)
			clock := &offsetClock{}
			d.cfg.Runtime = clock
			d.Start(&fixedResponsePeers{answer: c.response}, nil)
			defer d.Close()
			if err := d.proposeAndCheckResult(t.Context(),
				state.NewRaiseFeatureLevelCommand(state.MaxSupportedFeatureLevel, []uint64{1})); err != nil {
				t.Fatal(err)
			}
			if err := d.proposeAndCheckResult(t.Context(),
				state.NewCreateKeyspaceCommand("one", state.KeyspaceSettings{}, true)); err != nil {
				t.Fatal(err)
			}
			peer := state.MemberChange{
				Kind: state.AddLearner, Member: state.Member{ID: 2, PeerURLs: []string{"http://h:2"}}, MaxLearners: 1,
			}
			if _, err := d.ChangeMembers(t.Context(), peer); err != nil {
				t.Fatal(err)
			}
			deleted := func() bool {
				if err := d.cfg.Groups.Catalog().AbortOrphanedImports(t.Context()); err != nil {
					t.Fatal(err)
				}
				return d.Machine().KeyspaceByName("one") == nil
			}
			if got := deleted(); got != c.atOnce {
				t.Errorf("it is deleted at once: %t", got)
			}
			clock.by.Store(int64(orphanedImportGracePeriod))
			if got := deleted(); got != c.later {
				t.Errorf("it is deleted later: %t", got)
			}
		})
	}
}
