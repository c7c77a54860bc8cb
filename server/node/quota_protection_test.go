package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

const protectedQuotaBytes = 8 << 20

func startProtected(t *testing.T, engine string) *Node {
	t.Helper()
	c := defaultConfig(t)
	c.StorageEngine, c.KeyspaceDomain, c.QuotaBackendBytes, c.QuotaProtection = engine, keyspaceDomain, protectedQuotaBytes, true
	return startReady(t, c)[0]
}

func incompressible(bytes int) string {
	b := make([]byte, bytes)
	_, _ = rand.Read(b) // it never fails
	return string(b)
}

func putRandom(ctx context.Context, c *clientv3.Client, key string, bytes int) error {
	_, err := c.Put(ctx, key, incompressible(bytes))
	return err
}

// runAway creates keys under a prefix until they are refused for it.
func runAway(t *testing.T, c *clientv3.Client, prefix string, bytes int) {
	t.Helper()
	for i := 0; ; i++ {
		key := fmt.Sprintf("%sns%d/%d", prefix, i%10, i)
		_, err := c.Txn(t.Context()).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).
			Then(clientv3.OpPut(key, incompressible(bytes))).Commit()
		if strings.Contains(fmt.Sprint(err), fmt.Sprintf("the prefix %q has reached its limit", prefix)) {
			return
		} else if err != nil {
			t.Fatalf("key %d: %v", i, err)
		}
	}
}

func awaitPut(t *testing.T, c *clientv3.Client, key string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for err := putRandom(ctx, c, key, 10); err != nil; err = putRandom(ctx, c, key, 10) {
		if time.Sleep(20 * time.Millisecond); ctx.Err() != nil {
			t.Fatalf("put %s: %v", key, err)
		}
	}
}

func TestProtectionRefusesOnlyTheLargestResource(t *testing.T) {
	t.Parallel()
	for _, engine := range builtEngines() {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			c, ctx := clientFor(t, startProtected(t, engine), "127.0.0.1"), t.Context()
			for i := range 20 {
				if err := putRandom(ctx, c, fmt.Sprint("/registry/pods/", i), protectedQuotaBytes/100); err != nil {
					t.Fatal(err)
				}
			}
			const prefix, size = "/registry/a.io/widgets/", 8 << 10
			runAway(t, c, prefix, size)
			if err := errors.Join(putRandom(ctx, c, "/registry/pods/new", size), putRandom(ctx, c, prefix+"ns0/0", size+500)); err != nil {
				t.Errorf("a new pod and a small update: %v", err)
			}
			if err := putRandom(ctx, c, prefix+"ns1/1", 2*size); !strings.Contains(fmt.Sprint(err), "grow by more than 1024 bytes") {
				t.Errorf("a large update returned %v", err)
			}
			report, err := metastorepb.NewUsageClient(c.ActiveConnection()).Get(ctx, &metastorepb.UsageRequest{})
			if a := report.GetAllowances(); len(a) != 2 || a[0].Prefix != prefix || a[0].GrowthBytes != 0 || a[1].GrowthBytes == 0 {
				t.Errorf("the allowances are %v, %v", a, err)
			}
			if _, err := c.Delete(ctx, prefix, clientv3.WithPrefix()); err != nil {
				t.Fatal(err)
			}
			awaitPut(t, c, prefix+"ns0/again")
			runAway(t, c, prefix, size) // that needs the space of the deleted keys
		})
	}
}

func TestProtectionCompactsOnlyTheOlderHistory(t *testing.T) {
	t.Parallel()
	for _, engine := range builtEngines() {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			c, ctx := clientFor(t, startProtected(t, engine), "127.0.0.1"), t.Context()
			const writes = 200
			for i := range writes {
				if err := errors.Join(putRandom(ctx, c, "/large", protectedQuotaBytes/50), putRandom(ctx, c, "/lease", 100)); err != nil {
					t.Fatalf("write %d: %v", i, err)
				}
			}
			if _, err := c.Get(ctx, "/large", clientv3.WithRev(2*writes-10)); err != nil {
				t.Errorf("a recent revision: %v", err)
			}
		})
	}
}

// The live data compresses well and the history does not, and an archiver has stopped reading.
func TestProtectionBlamesNoPrefixForHistoryThatAnArchiverHolds(t *testing.T) {
	t.Parallel()
	engines := builtEngines()
	n := startProtected(t, engines[len(engines)-1])
	c, ctx := clientFor(t, n, "127.0.0.1"), t.Context()
	k := n.firstGroupDriver.Keyspace()
	for i := 0; k.Size().UsedBytes < protectedQuotaBytes*65/100 || i%10 != 0; i++ {
		_, err := c.Put(ctx, fmt.Sprint("/secrets/", i), incompressible(8<<10)+strings.Repeat("x", 24<<10))
		if err == nil && i%10 == 9 {
			err = n.firstGroupDriver.Defragment()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	k.HoldCompactionForReader(state.ChangeFeedReader{ID: 1}, k.KV().Rev(), time.Now())
	for i := range 100 {
		if err := errors.Join(putRandom(ctx, c, "/large", 64<<10), putRandom(ctx, c, fmt.Sprint("/pods/", i), 2<<10)); err != nil {
			t.Fatalf("write %d: %v", i, err)
		}
	}
}

// A tenant is restricted by its own quota or by the member's, and the same prefix stays open to all others.
func TestProtectionRestrictsOnlyTheResponsibleKeyspace(t *testing.T) {
	t.Parallel()
	n := startProtected(t, config.EngineMemory)
	admin := clientFor(t, n, "127.0.0.1")
	createKeyspaces(t, n, "small", "calm")
	_, err := metastorepb.NewKeyspacesClient(admin.ActiveConnection()).Create(t.Context(),
		&metastorepb.KeyspaceCreateRequest{Name: "unlimited", Settings: &metastorepb.KeyspaceSettings{QuotaBytes: new(int64(-1))}})
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"small", "unlimited"} {
		runAway(t, clientFor(t, n, name+"."+keyspaceDomain), "/app/jobs/", 4<<10)
		for _, other := range []*clientv3.Client{admin, clientFor(t, n, "calm."+keyspaceDomain)} {
			if err := putRandom(t.Context(), other, "/app/jobs/ns0/"+name, 100); err != nil {
				t.Errorf("after %s: %v", name, err)
			}
		}
	}
}

func TestProtectionDisarmsNoSpaceAndHidesKeysFromOthers(t *testing.T) {
	t.Parallel()
	n := startProtected(t, config.EngineMemory)
	c, ctx := clientFor(t, n, "127.0.0.1"), t.Context()
	for _, id := range []uint64{n.firstGroupDriver.Status().ID, 7} { // the second member has been removed
		_, err := pb.NewMaintenanceClient(c.ActiveConnection()).Alarm(ctx,
			&pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: id, Alarm: pb.AlarmType_NOSPACE})
		if err != nil {
			t.Fatal(err)
		}
		awaitPut(t, c, "k")
	}
	runAway(t, c, "/app/jobs/", 16<<10)
	_, addErr := c.UserAdd(ctx, "root", "top")
	_, grantErr := c.UserGrantRole(ctx, "root", "root")
	if _, err := c.AuthEnable(ctx); errors.Join(addErr, grantErr, err) != nil {
		t.Fatal(addErr, grantErr, err)
	}
	if err := putRandom(ctx, c, "/app/jobs/ns0/new", 10); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("an anonymous put returned %v", err)
	}
}

// Nothing restricts thousands of tiny resources that are in no crowded prefix.
func TestProtectionRaisesTheAlarmIfAllWritesFail(t *testing.T) {
	t.Parallel()
	n := startProtected(t, config.EngineMemory)
	c := clientFor(t, n, "127.0.0.1")
	var err error
	for i := 0; err == nil; i++ {
		err = putRandom(t.Context(), c, fmt.Sprintf("/registry/%d.io/%d/k", i%100, i/100), 3<<10)
	}
	if alarms := n.firstGroupDriver.Keyspace().Alarms(); !errors.Is(err, rpctypes.ErrNoSpace) || len(alarms) != 1 {
		t.Fatalf("got %v and the alarms %v", err, alarms)
	}
	if _, err := c.Delete(t.Context(), "/registry/1", clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}
	awaitPut(t, c, "k")
}
