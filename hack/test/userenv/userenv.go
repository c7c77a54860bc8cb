// Package userenv keeps tests away from the clusters, data directories and credentials that the user's shell names.
//
// For example, USE_EXISTING_CLUSTER makes envtest use the current kubeconfig context, HELM_KUBEAPISERVER overrides
// the kubeconfig that a test passes to helm, and ETCD_CONFIG_FILE overrides all flags of a member.
package userenv

import (
	_ "embed"
	"os"
	"strings"
)

// prefixes lists the name prefixes of those variables. Make reads the file too, for scripts and benchmarks.
//
//go:embed prefixes.txt
var prefixes string

// Clear unsets the variables. Call it in the TestMain of a package that starts envtest, servers or their clients.
func Clear() {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		for prefix := range strings.FieldsSeq(prefixes) {
			if strings.HasPrefix(name, prefix) {
				_ = os.Unsetenv(name) // never fails on Unix
			}
		}
	}
}
