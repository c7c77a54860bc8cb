package node

import (
	"sync"
	"testing"

	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/store/state"
)

// A Raft group may be opened while the feature level is being raised, which modifies the MARKER file. This
// test relies on the race detector.
func TestGroupOpensWhileTheLevelRises(t *testing.T) {
	n := onDisk(t, oneOfThree(t), "")
	if err := n.recoverOrBootstrap(t.Context(), peer.Dialer{}); err != nil {
		t.Fatal(err)
	}
	marker := n.dataDir.Metadata()
	marker.FeatureLevel = int(state.FeatureLevelInitial)
	if err := n.dataDir.WriteMetadata(marker); err != nil {
		t.Fatal(err)
	}
	var both sync.WaitGroup
	both.Go(func() {
		if err := n.storage.RecordFeatureLevel(state.MaxSupportedFeatureLevel); err != nil {
			t.Error(err)
		}
	})
	both.Go(func() {
		if c := n.newDriverConfig(2, nil, n.initialStateMachine, nil); c.ID != 1 || c.ClusterID != 7 {
			t.Errorf("the configuration of the group is %+v", c)
		}
	})
	both.Wait()
	if err := n.storage.Close(); err != nil {
		t.Fatal(err)
	}
}
