package system

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/test/system/member"
)

func keyspaceCommand(t *testing.T, m *member.Member, args ...string) string {
	t.Helper()
	out, err := member.Command(append([]string{"keyspace", "--endpoints=" + m.ClientAddr}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("keyspace %v: %v\n%s", args, err, out)
	}
	return string(out)
}

func connectToKeyspace(t *testing.T, m *member.Member, name string) *clientv3.Client {
	t.Helper()
	return connectVia(t, keyspaceURL(t, m, name), m.ClientAddr)
}

// A standby follows all keyspaces. It takes over in a planned switch, hands back, and then takes over by force.
func TestStandbyFollowsAllKeyspaces(t *testing.T) {
	t.Parallel()
	engines := member.StorageEngines()
	east, west := startWithKeyspaces(t, engines[len(engines)-1], "a", "gone"), startWithKeyspaces(t, engines[0])
	ctx := member.ContextWithTimeout(t, 10*time.Minute)
	must(member.Command("group", "add", "--endpoints="+west.ClientAddr).CombinedOutput())(t)
	eastA, westA := connectToKeyspace(t, east, "a"), connectToKeyspace(t, west, "a")
	eastDefault, westDefault := member.Connect(t, east), member.Connect(t, west)
	requireInSync := func() {
		t.Helper()
		awaitSameContents(t, eastDefault, westDefault)
		awaitSameContents(t, eastA, westA)
	}
	writeHistory(t, eastDefault, "default/")
	writeHistory(t, eastA, "a/")
	if out, err := replicaCommand(west, "start", sourceFlag(east)); err != nil || strings.Count(out, "Following") != 3 {
		t.Fatalf("start returned before all three keyspaces were loaded: %v\n%s", err, out)
	}
	requireInSync()
	awaitSameContents(t, connectToKeyspace(t, east, "gone"), connectToKeyspace(t, west, "gone"))

	keyspaceCommand(t, east, "delete", "gone")
	keyspaceCommand(t, east, "create", "late", "--quota-bytes=12345678")
	writeHistory(t, connectToKeyspace(t, east, "late"), "late/")
	awaitSameContents(t, connectToKeyspace(t, east, "late"), connectToKeyspace(t, west, "late"))
	member.Eventually(t, time.Minute, func() error {
		if list := keyspaceCommand(t, west, "list", "--json"); strings.Contains(list, `"gone"`) || !strings.Contains(list, "12345678") {
			return fmt.Errorf("the standby has %s", list)
		}
		return nil
	})
	for _, group := range []string{"1", "2"} { // one of these moves the replica
		keyspaceCommand(t, west, "move", "a", group)
	}
	writeHistory(t, westA, "forwarded/")
	if metrics := member.HTTPGet(t, west.ClientURL()+"/metrics"); !strings.Contains(metrics,
		`metastore_keyspace_replica_lag_seconds{keyspace="late"}`) {
		t.Error("the metrics lack the lag")
	}

	mustReplica(t, west, "the source is fenced", "promote")
	for _, c := range []*clientv3.Client{eastDefault, eastA} {
		_, putErr := c.Put(ctx, "forgotten", "")
		if _, getErr := c.Get(ctx, "forgotten"); !strings.Contains(fmt.Sprint(putErr), "fenced") ||
			!strings.Contains(fmt.Sprint(getErr), "fenced") {
			t.Fatalf("the fenced source returned %v and %v", putErr, getErr)
		}
	}
	writeHistory(t, westA, "west/")
	mustReplica(t, east, "Following", "start", sourceFlag(west))
	requireInSync()
	if strings.Contains(east.Output.String(), "loaded a snapshot") {
		t.Error("the former source needed a snapshot")
	}
	mustReplica(t, east, "the source is fenced", "promote")
	mustReplica(t, west, "Following", "start", sourceFlag(east))
	writeHistory(t, eastA, "east/")
	requireInSync()

	// The primary accepts writes that the standby never receives, and is then lost.
	west.Kill()
	for _, c := range []*clientv3.Client{eastDefault, eastA} {
		writeHistory(t, c, "lost/")
	}
	lostRev := must(eastDefault.Get(ctx, "x"))(t).Header.Revision
	east.Kill()
	west.Start()
	member.Eventually(t, time.Minute, func() error {
		r, err := http.Get(west.ClientURL() + "/readyz")
		if err == nil && r.Body.Close() == nil && r.StatusCode != http.StatusOK {
			return errors.New("a standby without its source is not ready")
		}
		return err
	})
	rev := must(westA.Get(ctx, "x", clientv3.WithSerializable()))(t).Header.Revision
	events := westA.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-events
	mustRefuse(t, west, "force the promotion", "promote")
	mustReplica(t, west, fmt.Sprintf("promoted by force at revision %d; writes that the source acknowledged after", rev),
		"promote", "--force")
	if r := <-events; r.CompactRevision < 1e9 {
		t.Fatalf("a watcher got %v instead of a compaction", r)
	}
	writeHistory(t, westA, "forced/")

	member.StartAll([]*member.Member{east})
	mustRefuse(t, west, "cannot become a replica", "start", sourceFlag(east))
	mustRefuse(t, east, "cannot become a replica", "start", sourceFlag(west))
	mustReplica(t, east, "Following", "start", sourceFlag(west), fmt.Sprint("--discard-data-at-revision=", lostRev))
	requireInSync()
	east.Kill()
	east.Start()
	requireInSync()
	mustReplica(t, east, "the source is fenced", "promote") // the hashes agree
}

// No keyspace of a standby is promoted while another one cannot be.
func TestStandbyIsNotPartlyPromoted(t *testing.T) {
	t.Parallel()
	engine := member.StorageEngines()[0]
	east, west := startWithKeyspaces(t, engine, "a", "b"), startWithKeyspaces(t, engine)
	ctx := member.ContextWithTimeout(t, 5*time.Minute)
	mustReplica(t, west, "Following", "start", sourceFlag(east))
	eastA, eastB := connectToKeyspace(t, east, "a"), connectToKeyspace(t, east, "b")
	must(metastorepb.NewFencesClient(eastB.ActiveConnection()).Update(ctx, &metastorepb.FenceUpdateRequest{Add: 7}))(t)
	awaitReplicaStatus(t, west, "the promotion of a replica has fenced it", "b")
	if out, err := replicaCommand(west, "promote", "--timeout=2s"); err == nil {
		t.Fatalf("the standby was promoted:\n%s", out)
	}
	must(eastA.Put(ctx, "still", "writable"))(t)
	mustReplica(t, east, "not a replica", "unfence", "b")
	mustReplica(t, west, "the source is fenced", "promote")
}

// Only a cluster administrator can reach a keyspace through the default keyspace's endpoints.
func TestKeyspaceHeaderRequiresAdministrator(t *testing.T) {
	t.Parallel()
	m := startWithKeyspaces(t, member.StorageEngines()[0], "a", "b", "copy")
	a := connectToKeyspace(t, m, "a")
	ctx := member.ContextWithTimeout(t, time.Minute)
	must(a.Put(ctx, "a/secret", ""))(t)
	member.EnableAuth(t, a)
	viaGateway := must(http.NewRequestWithContext(ctx, http.MethodPost, m.ClientURL()+"/v3/kv/range",
		strings.NewReader(`{"key": "YS9zZWNyZXQ="}`)))(t)
	viaGateway.Header.Set("Grpc-Metadata-"+metastorepb.KeyspaceHeader, "a")
	if r := must(http.DefaultClient.Do(viaGateway))(t); r.Body.Close() != nil || r.StatusCode != http.StatusForbidden {
		t.Errorf("the gateway returned %s", r.Status)
	}
	member.EnableAuth(t, member.Connect(t, m))
	toA := metadata.AppendToOutgoingContext(ctx, metastorepb.KeyspaceHeader, "a")
	for name, c := range map[string]*clientv3.Client{
		"anonymous": member.Connect(t, m), "user": member.ConnectAs(t, "user", "secret", m),
		"tenant": connectToKeyspace(t, m, "b"), "own endpoint": a,
	} {
		if r, err := c.Get(toA, "a/secret"); err == nil {
			t.Errorf("%s read %v", name, r)
		}
		stream, err := pb.NewWatchClient(c.ActiveConnection()).Watch(toA)
		if err == nil {
			_, err = stream.Recv()
		}
		if status.Code(err) != codes.PermissionDenied && !errors.Is(err, rpctypes.ErrPermissionDenied) &&
			!errors.Is(err, rpctypes.ErrGRPCUserEmpty) {
			t.Errorf("the watch of %s ended with %v", name, err)
		}
	}
	mustReplica(t, m, "Following", "start", "copy", asRoot, sourceFlag(m), "--source-keyspace=a", "--source-user=root:top")
	if _, err := connectToKeyspace(t, m, "copy").Get(ctx, "a/secret"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("an anonymous read of the replica returned %v", err)
	}
	mustReplica(t, m, "the source is fenced", "promote", "copy", asRoot)
	mustReplica(t, m, "not a replica", "unfence", "a", asRoot)
}
