package install

import (
	"regexp"
	"strings"
	"testing"
)

func TestChartNotesCanBePasted(t *testing.T) {
	p := startPage(t)
	p.output("kubectl create namespace apps")
	notes := p.output("helm install metastore charts/metastore -n " + namespace + " --create-namespace --set watchNamespace=apps")
	p.output("kubectl wait --for=condition=Established crd/metastoreclusters.metastore.io")
	commands := "set -e\n" + strings.TrimSuffix(regexp.MustCompile(`(?ms)^ *kubectl .*--watch`).FindString(notes), "--watch")
	p.output(commands)
	if !p.hasCluster() {
		t.Fatalf("the namespace that the operator watches has no cluster after\n%s", commands)
	}
	// helm prints the notes after an upgrade too, when they must not overwrite the user's cluster.
	p.wantFailure(commands, "AlreadyExists")
}
