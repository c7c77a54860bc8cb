package host

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/disk/memdisk"
	"metastore.io/metastore/server/replica"
	"metastore.io/metastore/server/state"
)

// agreeing is a peer that agrees to everything, but does not count as connected.
type agreeing struct {
	nobody
	to *Host
}

func (a *agreeing) Send(messages []*raftpb.Message) {
	for _, m := range messages {
		a.to.Receive(agree(m))
	}
}

// A leader of several groups is not marked as leaving while nobody can take over. The other voter
// may be about to leave, too, and then nobody could lead either removal.
func TestLeaderWithoutSuccessorStays(t *testing.T) {
	h := newHost(t, memdisk.New(1), 1, 1, 2)
	h.Start(&agreeing{to: h}, nil)
	defer h.Close()
	for _, c := range []state.Command{state.RaiseLevel(state.NewestLevel, []uint64{1, 2}), state.AddGroup(2)} {
		if err := h.do(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, err := h.ChangeMembers(ctx, removal(1))
	if leaving := h.Machine().Leaving(); !errors.Is(err, replica.ErrUnhealthy) || len(leaving) > 0 {
		t.Errorf("the removal ended with %v, and %v are leaving; want %v, and nobody", err, leaving, replica.ErrUnhealthy)
	}
}
