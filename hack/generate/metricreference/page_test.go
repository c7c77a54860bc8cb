package metricreference

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the page instead of comparing it")

const (
	root     = "../../../"
	pageFile = root + "docs/reference/metrics.md"
)

const pageHeader = "# Metrics\n\n" +
	"This page lists the Prometheus metrics of a [member](#member), the [archiver](#archiver) and the [operator](#operator); " +
	"`make generate` generates it from their registries. To scrape them, see [Monitoring](../monitoring.md#set-up-monitoring).\n\n" +
	"A metric with labels may have no series until its first event. " +
	"Members and the operator also export the standard `go_*` and `process_*` metrics, members the `promhttp_*` metrics, " +
	"and the operator those of controller-runtime, such as `controller_runtime_*` and `workqueue_*`.\n"

const memberIntro = "A member serves `/metrics` on its client URLs and on `--listen-metrics-urls`. " +
	"Both storage engines export the same metrics. " +
	"A metric that means the same as in etcd has etcd's name, type and labels."

const keyspaceIntro = "A request for `/metrics` at the host name of a keyspace returns only the following metrics, for that keyspace. " +
	"The member's own `/metrics` has them too; there, the revisions, keys, leases and watchers are those of the default keyspace."

// TestPageIsCurrent uses RocksDB if the build has it, whereas `make generate` uses the memory engine. The test
// therefore also checks that both engines export the same metrics.
func TestPageIsCurrent(t *testing.T) {
	member, keyspace := memberMetrics(t)
	ofKeyspace := member.extract(func(name string) bool { _, ok := keyspace[name]; return ok })
	aboutKeyspaces := member.extract(func(name string) bool { return strings.HasPrefix(name, "metastore_keyspace") })
	alwaysZero := member.extract(func(name string) bool { return strings.HasPrefix(member[name].help, "Always ") })
	page := pageHeader +
		section("## Member", memberIntro, member) +
		section("### Metrics at the address of a keyspace", keyspaceIntro, ofKeyspace) +
		section("### Keyspace usage", "A member reports on the keyspaces of its cluster with these metrics.", aboutKeyspaces) +
		section("### Unused etcd metrics", "These metrics exist only because dashboards and tools for etcd expect them.", alwaysZero) +
		section("## Archiver", "`metastore backup follow` serves `/metrics` on its `--listen` address.", archiverMetrics(t)) +
		section("## Operator", "The operator serves `/metrics` on its `--metrics-bind-address`.", operatorMetrics(t))
	if *update {
		if err := os.WriteFile(pageFile, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if current, err := os.ReadFile(pageFile); err != nil || string(current) != page {
		t.Errorf("%s is out of date; run make generate (read error: %v)", pageFile, err)
	}
}

func section(heading, intro string, metrics metricSet) string {
	var out strings.Builder
	fmt.Fprintf(&out, "\n%s\n\n%s\n\n| Metric | Type | Labels | Description |\n| --- | --- | --- | --- |\n", heading, intro)
	for _, name := range slices.Sorted(maps.Keys(metrics)) {
		m := metrics[name]
		var labels []string
		for _, l := range slices.Sorted(slices.Values(m.labels)) {
			labels = append(labels, "`"+l+"`")
		}
		fmt.Fprintf(&out, "| `%s` | %s | %s | %s |\n", name, m.kind, strings.Join(labels, ", "), strings.ReplaceAll(m.help, "|", `\|`))
	}
	return out.String()
}
