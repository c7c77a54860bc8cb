package system

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/version"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/test/system/member"
)

// Every member knows that a downgrade is enabled, even after a restart. The cluster version is lowered, and
// raised again when the downgrade is canceled.
func TestDowngrade(t *testing.T) {
	t.Parallel()
	members := member.StartCluster(t, member.StorageEngines()[0], 3)
	c := member.Connect(t, members...)
	ctx := member.ContextWithTimeout(t, time.Minute)
	allMembers := func(enabled, cluster string) {
		t.Helper()
		for _, m := range members {
			member.Eventually(t, 20*time.Second, func() error {
				var v version.Versions
				if err := json.Unmarshal([]byte(member.HTTPGet(t, "http://"+m.ClientAddr+"/version")), &v); err != nil {
					return err
				}
				s, err := c.Status(ctx, m.ClientAddr)
				if err != nil {
					return err
				}
				if v.Cluster != cluster || v.Storage != cluster || s.StorageVersion != cluster ||
					fmt.Sprint(s.DowngradeInfo.Enabled) != enabled || v.Server != "3.7.3" {
					return fmt.Errorf("%s tells %+v, %v", m.Name, v, s)
				}
				return nil
			})
			if got := member.HTTPGet(t, "http://"+m.PeerAddr+"/downgrade/enabled"); got != enabled {
				t.Errorf("%s tells its peers %q", m.Name, got)
			}
		}
	}
	allMembers("false", "3.7.0")
	if r, err := c.Downgrade(ctx, clientv3.DowngradeEnable, "3.6"); err != nil || r.Version != "3.7" {
		t.Fatalf("enable: %v, %v", r, err)
	}
	allMembers("true", "3.6.0")
	members[1].Kill()
	members[1].Start()
	members[1].WaitServing()
	allMembers("true", "3.6.0")
	// Snapshots now have the version of etcd v3.6.
	file := filepath.Join(t.TempDir(), "snapshot.db")
	for _, args := range [][]string{
		{"ctl", "--endpoints=" + members[0].ClientAddr, "snapshot", "save", file}, {"snapshot", "status", file},
	} {
		out, err := member.Command(args...).CombinedOutput()
		if err != nil || args[0] == "snapshot" && !strings.HasSuffix(string(out), ", 3.6.0\n") {
			t.Errorf("%q: %v\n%s", args, err, out)
		}
	}
	if _, err := c.Downgrade(ctx, clientv3.DowngradeCancel, ""); err != nil {
		t.Fatal(err)
	}
	allMembers("false", "3.7.0")
}
