package restore

import (
	"testing"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plan/restore"
)

func TestAKeyspaceIsLoadedWithTheNewerImage(t *testing.T) {
	r := &Reconciler{ServerImage: "default:0.3.0"}
	for version, want := range map[string]string{"": r.ServerImage, "0.2.0": r.ServerImage, "0.3.0": r.ServerImage, "0.4.0": "own:0.4.0"} {
		o := &observation{cluster: &v1alpha1.MetaStoreCluster{Status: v1alpha1.MetaStoreClusterStatus{Version: version, Image: "own:" + version}}}
		if got := r.jobImage(o, restore.Load); got != want {
			t.Errorf("members of version %q: got %s, want %s", version, got, want)
		}
	}
}
