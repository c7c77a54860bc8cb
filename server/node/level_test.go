package node

import (
	"sync"
	"testing"

	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/store/state"
)

// A group may be opened while the feature level is being raised, which modifies the marker. This test relies
// on the race detector.
func TestGroupOpensWhileTheLevelRises(t *testing.T) {
	n := onDisk(t, oneOfThree(t), "")
	if err := n.recover(t.Context(), peer.Dialer{}); err != nil {
		t.Fatal(err)
	}
	marker := n.dir.Marker()
	marker.Format = int(state.FirstLevel)
	if err := n.dir.WriteMarker(marker); err != nil {
		t.Fatal(err)
	}
	var both sync.WaitGroup
	both.Go(func() {
		if err := n.storage.PrepareLevel(state.NewestLevel); err != nil {
			t.Error(err)
		}
	})
	both.Go(func() {
		if c := n.hostConfig(2, nil, n.machine, nil); c.ID != 1 || c.ClusterID != 7 {
			t.Errorf("the configuration of the group is %+v", c)
		}
	})
	both.Wait()
	if err := n.storage.Close(); err != nil {
		t.Fatal(err)
	}
}
