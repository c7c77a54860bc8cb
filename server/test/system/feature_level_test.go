package system

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/test/system/member"
)

// A cluster enables new features only after all members are upgraded and an administrator finishes the
// upgrade. Until then, any member can be rolled back. Afterwards, an older version refuses to start and
// explains why.
func TestFinishUpgrade(t *testing.T) {
	t.Parallel()
	if *olderBinary == "" {
		t.Skip("requires the server binary of an older version (-upgrade.from); make upgrade-test builds one")
	}
	members := member.NewCluster(t, member.StorageEngines()[0], 3, "--heartbeat-interval=50", "--election-timeout=500")
	for _, m := range members[:2] {
		m.Binary = *olderBinary
	}
	member.StartAll(members)
	newest := members[2]
	c := member.Connect(t, members...)
	put := func() {
		t.Helper()
		if _, err := c.Put(member.ContextWithTimeout(t, member.RequestTimeout), "a", "1"); err != nil {
			t.Fatal(err)
		}
	}
	put()
	newestLevel := fmt.Sprintf("  level %d\n", state.MaxSupportedFeatureLevel)
	if strings.Count(upgradeCommand(t, newest, "status", true), newestLevel) == len(members) {
		t.Skip("the older version has the newest feature level, so there is no upgrade to finish")
	}
	allSupportNewest := fmt.Sprint("all members support level ", state.MaxSupportedFeatureLevel)
	refusal := members[0].Name + " runs an older version"
	if out := upgradeCommand(t, newest, "finish", false); !strings.Contains(out, refusal) {
		t.Errorf("with two members of an older version: %s", out)
	}
	hasKeyspaces := foundsClustersWithKeyspaces(t, *olderBinary)
	if hasKeyspaces {
		// The members first agree on their initial level. The rollback below shows that the upgrade stays unfinished.
		member.Eventually(t, member.StartTimeout, func() error {
			return exec.Command(member.Binary, "keyspace", "create", "early", "--endpoints="+newest.ClientURL()).Run()
		})
	} else if out := runCLI(t, newest, false, "keyspace", "create", "a"); !strings.Contains(out, refusal) {
		t.Errorf("a keyspace beside an older version: %s", out)
	}
	restart := func(m *member.Member, binary string) {
		m.Terminate()
		m.Binary = binary
		m.Start()
	}
	for _, binary := range []string{"", *olderBinary, ""} { // Upgrade, roll back, and upgrade again.
		for _, m := range members[:2] {
			restart(m, binary)
			m.WaitServing()
		}
		put()
	}
	if out := upgradeCommand(t, newest, "status", true); !strings.Contains(out, allSupportNewest) {
		t.Errorf("status before: %s", out)
	}
	finished := fmt.Sprintf("All features that the members support are enabled (feature level %d)", state.MaxSupportedFeatureLevel)
	// Creating a keyspace finishes the upgrade only if the cluster's level lacks keyspaces.
	runCLI(t, newest, true, "keyspace", "create", "a")
	if out := upgradeCommand(t, newest, "status", true); strings.Contains(out, finished) == hasKeyspaces {
		t.Errorf("status after creating a keyspace: %s", out)
	}
	upgradeCommand(t, newest, "finish", true)
	if out := upgradeCommand(t, members[0], "status", true); !strings.Contains(out, finished) {
		t.Errorf("status after: %s", out)
	}
	put()

	old := members[0]
	restart(old, *olderBinary)
	if code := old.WaitForExitCode(member.StartTimeout); code != exit.VersionTooOld {
		t.Errorf("an older version on a member's data ends with %d:\n%s", code, member.LastLines(old.Output.String(), 3))
	}
	old.Binary = ""
	old.Start()
	old.WaitServing()

	joiner := member.NewJoiningMember(t, "joiner", old.Engine, members)
	joiner.Binary = *olderBinary
	member.AddLearner(t, c, joiner)
	joiner.Start()
	if code := joiner.WaitForExitCode(member.StartTimeout); code == 0 ||
		!strings.Contains(joiner.Output.String(), "run a newer version of MetaStore") {
		t.Errorf("an older version that joins ends with %d:\n%s", code, member.LastLines(joiner.Output.String(), 3))
	}
	joiner.Binary = ""
	joiner.Start()
	member.Eventually(t, member.StartTimeout, func() error {
		_, err := member.Connect(t, joiner).Get(member.ContextWithTimeout(t, member.RequestTimeout), "a", clientv3.WithSerializable())
		return err
	})
	member.RequireEqualKVHashes(t, members)
}

// foundsClustersWithKeyspaces reports whether a new cluster with members of a binary starts at a feature level
// that has keyspaces. Before 0.3.0, every new cluster started at level 1.
func foundsClustersWithKeyspaces(t *testing.T, binary string) bool {
	t.Helper()
	out, err := exec.Command(binary, "--version").CombinedOutput()
	if err != nil {
		t.Fatalf("%s --version: %v\n%s", binary, err, out)
	}
	return !regexp.MustCompile(`MetaStore Version: 0\.[12]\.`).Match(out)
}

// upgradeCommand runs "metastore upgrade" with runCLI.
func upgradeCommand(t *testing.T, m *member.Member, verb string, succeeds bool) string {
	t.Helper()
	return runCLI(t, m, succeeds, "upgrade", verb)
}

// runCLI runs a metastore command against a member, checks whether it succeeds, and returns its output.
func runCLI(t *testing.T, m *member.Member, succeeds bool, args ...string) string {
	t.Helper()
	out, err := exec.Command(member.Binary, append(args, "--endpoints="+m.ClientURL())...).CombinedOutput()
	if (err == nil) != succeeds {
		t.Fatalf("metastore %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}
