package resources

import (
	"slices"
	"strings"
)

// argoCDOptionsByAnnotation holds the annotations that keep Argo CD from deleting member PVCs. The
// StatefulSet controller copies the selector labels to every PVC, and Argo CD may use one of these labels to
// track an Application's objects. If the Application has the cluster's name, Argo CD considers the PVCs its
// own, does not find them in the repository, and prunes them. These options prevent that, and keep the
// Application from showing as out of sync.
var argoCDOptionsByAnnotation = map[string][]string{
	"argocd.argoproj.io/sync-options":    {"Prune=false", "Delete=false"},
	"argocd.argoproj.io/compare-options": {"IgnoreExtraneous"},
}

// MissingArgoCDAnnotations returns the annotations to set on a PVC to protect it from Argo CD. The result is
// empty if the existing annotations suffice. Options that others have set are preserved.
func MissingArgoCDAnnotations(existing map[string]string) map[string]string {
	out := map[string]string{}
	for name, wanted := range argoCDOptionsByAnnotation {
		options := strings.FieldsFunc(existing[name], func(r rune) bool { return r == ',' || r == ' ' })
		missing := slices.DeleteFunc(slices.Clone(wanted), func(o string) bool { return slices.Contains(options, o) })
		if len(missing) > 0 {
			out[name] = strings.Join(append(options, missing...), ",")
		}
	}
	return out
}
