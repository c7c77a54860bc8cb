package restore

import (
	"testing"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plan/restore"
)

func TestAKeyspaceIsLoadedWithTheNewerImage(t *testing.T) {
	r := &Reconciler{DefaultServerImage: "default:0.3.0"}
	for version, want := range map[string]string{
		"": r.DefaultServerImage, "0.2.0": r.DefaultServerImage, "0.3.0": r.DefaultServerImage, "0.4.0": "own:0.4.0",
	} {
		o := &observedRestore{
			cluster: &v1alpha1.MetaStoreCluster{Status: v1alpha1.MetaStoreClusterStatus{Version: version, Image: "own:" + version}},
		}
		if got := r.jobImage(o, restore.LoadKeyspaceJob); got != want {
			t.Errorf("members of version %q: got %s, want %s", version, got, want)
		}
	}
}
