package resources

import (
	"maps"
	"testing"
)

func TestPVCsAreProtectedFromArgoCD(t *testing.T) {
	const sync, compare = "argocd.argoproj.io/sync-options", "argocd.argoproj.io/compare-options"
	pvc := builder(t, one()).StatefulSet(1).Spec.VolumeClaimTemplates[0]
	if pvc.Annotations[sync] != "Prune=false,Delete=false" || pvc.Annotations[compare] != "IgnoreExtraneous" {
		t.Errorf("a new claim has %v", pvc.Annotations)
	}
	if got := MissingArgoCDAnnotations(pvc.Annotations); len(got) != 0 {
		t.Errorf("it lacks %v", got)
	}
	want := map[string]string{sync: "Validate=false,Prune=false,Delete=false"}
	if got := MissingArgoCDAnnotations(map[string]string{
		sync: "Validate=false, Prune=false", compare: "IgnoreExtraneous",
	}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
