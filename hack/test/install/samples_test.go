package install

import "testing"

// Applying all samples at once must not replace any cluster's data. The sample that does so has to be applied
// explicitly.
func TestSamplesReplaceNoData(t *testing.T) {
	for _, o := range kustomize(t, "config/samples").ofKind("MetaStoreRestore") {
		if mode := o.Object["spec"].(map[string]any)["mode"]; mode != "NewCluster" {
			t.Errorf("%s has the mode %v", o.GetName(), mode)
		}
	}
	c := startAPI(t)
	for _, file := range []string{"restore_in_place.yaml", "restore_keyspace.yaml", "metastore_replica.yaml"} {
		for key, o := range parse(t, readFile(t, "config", "samples", file)) {
			if err := dryRun(t.Context(), c, o); err != nil {
				t.Errorf("%s: %v", key, err)
			}
		}
	}
}
