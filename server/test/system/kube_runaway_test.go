package system

import (
	"errors"
	"flag"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"metastore.io/metastore/server/test/system/member"
)

var (
	runawayQuotaMiB = flag.Int("runaway.mib", 8, "quota of the store that runaway clients fill, in MiB")
	runawayOnEtcd   = flag.Bool("runaway.etcd", false, "also run the runaway clients on etcd, for comparison")
)

const (
	// reportsPrefix is where kube-apiserver stores the runaway's custom resources.
	reportsPrefix = "/registry/example.com/reports/"
	// rewrittenQuotas is the total size of the ConfigMap's versions, as a multiple of the quota.
	rewrittenQuotas = 2
	// roundsWhileFull is the number of lease renewals, and of pod creations, that are attempted after the runaway is
	// first refused and before anything else changes.
	roundsWhileFull = 10
	// recoveryTimeout is how long a store may take to accept custom resources again after the cleanup.
	recoveryTimeout = 30 * time.Second
	// phaseTimeout only catches a phase that hangs. It is long enough for a busy machine.
	phaseTimeout = 10 * time.Minute
)

var (
	restrictedInUsage = regexp.MustCompile(`Quota protection refuses .*` + regexp.QuoteMeta(reportsPrefix))
	largestInUsage    = regexp.MustCompile(`PREFIX\n.*` + regexp.QuoteMeta(reportsPrefix))
)

// With quota protection, clients of kube-apiserver that fill the store affect no other client, and the store recovers
// by itself. This is also `make demo-runaway`.
func TestKubeAPIServerSurvivesRunawayClients(t *testing.T) {
	t.Parallel()
	binary, quota := kubeAPIServerBinary(t), fmt.Sprint("--quota-backend-bytes=", *runawayQuotaMiB<<20)
	var outcomes []*runawayOutcome
	if *runawayOnEtcd {
		t.Run("etcd", func(t *testing.T) {
			etcd := member.StartEtcdCluster(t, 1, quota)[0]
			outcomes = append(outcomes, runRunaways(t, "etcd", binary, etcd, func() {}))
		})
	}
	t.Run("MetaStore", func(t *testing.T) {
		m := member.StartCluster(t, member.StorageEngines()[0], 1, quota, "--quota-protection")[0]
		o := runRunaways(t, "MetaStore", binary, m, func() { requireOffenderIsNamed(t, m) })
		outcomes = append(outcomes, o)
		t.Logf("the member compacted early %d times", strings.Count(m.Output.String(), "protection has compacted"))
		if err := o.reports.firstError(); !strings.Contains(err.Error(), reportsPrefix) {
			t.Errorf("the runaway's error does not name %s: %v", reportsPrefix, err)
		}
		for _, row := range o.harmlessRequests() {
			if err := row.firstError(); err != nil {
				t.Errorf("%s: %s failed, first with: %v", row.name, row, err)
			}
		}
		if o.recoveryErr != nil {
			t.Errorf("the store still refuses custom resources after the cleanup: %v", o.recoveryErr)
		}
	})
	printRunawayOutcomes(t, outcomes)
}

// requireOffenderIsNamed checks what an operator sees while the runaway is refused.
func requireOffenderIsNamed(t *testing.T, m *member.Member) {
	t.Helper()
	// A flush compresses rows, which lifts the restriction until the runaway has filled that space too.
	member.Eventually(t, time.Minute, func() error {
		var restricted []string
		for line := range strings.Lines(member.HTTPGet(t, m.ClientURL()+"/metrics")) {
			if strings.HasPrefix(line, "metastore_quota_protection_restricted{") {
				restricted = append(restricted, line)
			}
		}
		if len(restricted) != 1 || !strings.Contains(restricted[0], `prefix="`+reportsPrefix) {
			return fmt.Errorf("the restricted prefixes are %q, want only %s", restricted, reportsPrefix)
		}
		out, err := member.Command("usage", "--limit=5", "--endpoints="+m.ClientAddr).CombinedOutput()
		if err != nil || !restrictedInUsage.Match(out) || !largestInUsage.Match(out) {
			return errors.Join(err, fmt.Errorf("usage does not show %s as restricted and largest:\n%s", reportsPrefix, out))
		}
		t.Logf("metastore usage --limit=5\n%s", out)
		return nil
	})
}

// runawayOutcome is what the clients of one store have seen.
type runawayOutcome struct {
	store                                             string
	reports, leases, pods, rewrites, finalizedDeletes requestTally
	// recoveryErr is the result of the last attempt to create a custom resource after the cleanup.
	recoveryErr error
}

type namedTally struct {
	name string
	*requestTally
}

// harmlessRequests returns the requests that add no live data to speak of, so that a store has no need to refuse them.
func (o *runawayOutcome) harmlessRequests() []namedTally {
	return []namedTally{
		{"lease renewals", &o.leases}, {"pod creations and deletions", &o.pods}, {"ConfigMap rewrites", &o.rewrites},
		{"deletions with a finalizer", &o.finalizedDeletes},
	}
}

// runRunaways runs the scenario on a new kube-apiserver, and sends no request to the store itself. It calls whileFull
// while the first runaway is being refused.
func runRunaways(t *testing.T, name, binary string, store *member.Member, whileFull func()) *runawayOutcome {
	o := &runawayOutcome{store: name}
	// No controller creates the service account that the admission plugin requires of pods.
	s := startKubeAPIServer(t, binary, store.ClientURL(), "--disable-admission-plugins=ServiceAccount")
	c := newRunawayClients(t, s)
	defer startRequestLoop(t, &o.leases, 100*time.Millisecond, c.renewLease)()
	defer startRequestLoop(t, &o.pods, 100*time.Millisecond, c.createAndDeletePod)()

	t.Log("a client creates custom resources without end")
	stopRunaway := startRequestLoop(t, &o.reports, 0, c.createReport)
	defer stopRunaway()
	member.Eventually(t, phaseTimeout, func() error {
		if o.reports.firstError() == nil {
			return fmt.Errorf("all %d custom resources were accepted", o.reports.attempts())
		}
		return nil
	})
	t.Logf("it is refused after %d objects: %v", len(c.createdReports()), o.reports.firstError())
	o.leases.awaitMore(t, roundsWhileFull)
	o.pods.awaitMore(t, roundsWhileFull)
	whileFull()

	t.Log("another client rewrites one large ConfigMap in a loop")
	for i := range rewrittenQuotas * *runawayQuotaMiB << 20 / configMapBytes() {
		o.rewrites.add(c.rewriteConfigMap(i))
	}

	t.Log("both clients are stopped, and the custom resources are deleted")
	stopRunaway()
	for _, report := range c.createdReports() {
		o.finalizedDeletes.add(c.deleteReport(report))
	}
	for deadline := time.Now().Add(recoveryTimeout); ; time.Sleep(retryInterval) {
		_, o.recoveryErr = c.call(http.MethodPost, reportsPath, encodeReport("after-cleanup", 0))
		if o.recoveryErr == nil || time.Now().After(deadline) {
			return o
		}
	}
}

func printRunawayOutcomes(t *testing.T, outcomes []*runawayOutcome) {
	if len(outcomes) == 0 {
		return
	}
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 3, ' ', 0)
	printRow := func(name string, cell func(*runawayOutcome) any) {
		for _, o := range outcomes {
			name += fmt.Sprint("\t", cell(o))
		}
		fmt.Fprintln(w, name)
	}
	printRow(fmt.Sprintf("quota: %d MiB", *runawayQuotaMiB), func(o *runawayOutcome) any { return o.store })
	for i, row := range outcomes[0].harmlessRequests() {
		printRow("failed "+row.name, func(o *runawayOutcome) any { return o.harmlessRequests()[i].requestTally })
	}
	printRow("the error names the prefix", func(o *runawayOutcome) any {
		return strings.Contains(o.reports.firstError().Error(), reportsPrefix)
	})
	printRow("recovers without a command", func(o *runawayOutcome) any { return o.recoveryErr == nil })
	_ = w.Flush() // A strings.Builder does not fail.
	t.Logf("\n%s", &table)
}
