package system

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/test/system/member"
)

func TestToolsReachAMemberThatRejectsUnknownHostsByAddress(t *testing.T) {
	t.Parallel()
	engine := member.StorageEngines()[0]
	m := member.StartCluster(t, engine, 1)[0]
	m.Kill()
	m.StartWithArgs(append(m.Args(), "--keyspace-domain=stores.test", "--reject-unknown-hosts"))
	_, err := member.Connect(t, m).Put(member.ContextWithTimeout(t, time.Minute), "k", "v")
	if status.Code(err) != codes.PermissionDenied {
		t.Fatalf("an ordinary client's put returned %v", err)
	}
	for _, args := range [][]string{
		{"keyspace", "create", "a"}, {"ctl", "endpoint", "health"}, {"backup", "take", "one", "--to=" + t.TempDir()},
	} {
		if out, err := member.Command(append(args, "--endpoints="+m.ClientURL())...).CombinedOutput(); err != nil {
			t.Errorf("%v: %v\n%s", args, err, out)
		}
	}
	standby := member.StartCluster(t, engine, 1)[0]
	mustReplica(t, standby, "Following", "start", sourceFlag(m))
	mustReplica(t, standby, "the source is fenced", "promote")
}
