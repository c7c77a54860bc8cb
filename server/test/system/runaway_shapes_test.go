package system

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/test/system/member"
)

var (
	runawaySeed   = flag.Uint64("runaway.seed", 19, "first seed for the shapes of runaway clients")
	runawayShapes = flag.Uint64("runaway.shapes", 4, "number of seeds for the shapes of runaway clients")
)

// minProtectedQuotaMiB is the smallest quota that the manual recommends for quota protection.
const minProtectedQuotaMiB = 16

// runawayShape describes the clients that fill a store.
type runawayShape struct {
	// Each of Count runaways has a kind or, with InTenants, a keyspace of its own, and Workers concurrent requests.
	Count, Workers int
	InTenants      bool
	Pause          time.Duration
	// Layout is a key's format, with the kind, the namespace and a serial number.
	Layout string
	// A runaway cycles through Namespaces, or if that is 0, moves on after each percent of the quota.
	Namespaces int
	// A value has RandomBytes, and then ZeroBytes, which compress.
	RandomBytes, ZeroBytes int
	Engine                 string
}

func drawRunawayShape(seed uint64) runawayShape {
	r := rand.New(rand.NewPCG(seed, 0))
	size := drawOne(r, 2<<10, 4<<10, 8<<10)
	return runawayShape{
		Count:     1 + r.IntN(6),
		Workers:   1 + r.IntN(4),
		InTenants: r.IntN(3) == 0,
		Pause:     drawOne(r, 0, time.Millisecond),
		Layout: drawOne(r, "/registry/kind%d/ns%d/%d", "/registry/example.com/kind%d/ns%d/%d",
			"/registry/group%d.io/reports/ns%d/%d", "/jobs/%d-%d-%d/state", "flat-%d-%d-%d"),
		Namespaces:  drawOne(r, 0, 1, 10, 300),
		RandomBytes: size,
		ZeroBytes:   drawOne(r, 0, 0, size, 3*size),
		Engine:      drawOne(r, member.StorageEngines()...),
	}
}

func drawOne[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// Whatever the runaways look like, they are stopped and nobody else is, also after each member's restart.
func TestQuotaProtectionStopsRunawaysOfAnyShape(t *testing.T) {
	t.Parallel()
	for seed := *runawaySeed; seed < *runawaySeed+*runawayShapes; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			x := startRunawayIncident(t, drawRunawayShape(seed))
			x.runUntilRefused()
			for _, m := range x.members {
				m.Terminate()
				m.Start()
				m.WaitServing()
				x.runUntilRefused()
			}
		})
	}
}

type runawayIncident struct {
	runawayShape
	t          *testing.T
	quotaBytes int
	members    []*member.Member
	serial     atomic.Int64
	// firstKey is a key of the first runaway, and marks counts how often its value was extended.
	firstKey string
	marks    int
}

func startRunawayIncident(t *testing.T, shape runawayShape) *runawayIncident {
	t.Logf("%+v", shape)
	x := &runawayIncident{runawayShape: shape, t: t, quotaBytes: max(*runawayQuotaMiB, minProtectedQuotaMiB) << 20}
	x.members = member.StartCluster(t, shape.Engine, 3, "--quota-protection", "--keyspace-domain="+keyspaceDomain,
		fmt.Sprint("--quota-backend-bytes=", x.quotaBytes))
	for i := 0; i < shape.Count && shape.InTenants; i++ {
		keyspaceCommand(t, x.members[0], "create", fmt.Sprint("t", i), "--requests-per-second=-1", "--quota-bytes=-1")
	}
	c := member.Connect(t, x.members...)
	const podBytes = 32 << 10
	for i := range x.quotaBytes * 8 / 100 / podBytes {
		must(c.Put(t.Context(), fmt.Sprintf("/registry/pods/ns%d/%d", i%5, i), partlyRandomValue(podBytes, 0)))(t)
	}
	x.firstKey = x.nextKey(0)
	must(x.connect(0, x.members[0]).Put(t.Context(), x.firstKey, ""))(t)
	return x
}

func partlyRandomValue(randomBytes, zeroBytes int) string {
	value := make([]byte, 0, randomBytes+zeroBytes)
	for len(value) < randomBytes {
		value = binary.LittleEndian.AppendUint64(value, rand.Uint64())
	}
	return string(append(value, make([]byte, zeroBytes)...))
}

func (x *runawayIncident) connect(runaway int, m *member.Member) *clientv3.Client {
	if x.InTenants {
		return connectToKeyspace(x.t, m, fmt.Sprint("t", runaway))
	}
	return member.Connect(x.t, m)
}

func (x *runawayIncident) nextKey(runaway int) string {
	n := int(x.serial.Add(1))
	namespace := n * x.RandomBytes / (x.quotaBytes / 100)
	if x.Namespaces > 0 {
		namespace = n % x.Namespaces
	}
	return fmt.Sprintf(x.Layout, runaway, namespace, n)
}

// runUntilRefused lets the runaways write through all members until they are refused, and then checks the others.
func (x *runawayIncident) runUntilRefused() {
	t := x.t
	ctx := member.ContextWithTimeout(t, phaseTimeout)
	var workers sync.WaitGroup
	for runaway := range x.Count {
		for _, m := range x.members {
			c := x.connect(runaway, m)
			for range x.Workers {
				workers.Go(func() { x.createUntilRefused(ctx, c, runaway) })
			}
		}
	}
	workers.Wait()
	for _, m := range x.members {
		c := member.Connect(t, m)
		x.marks++
		must(x.connect(0, m).Put(ctx, x.firstKey, strings.Repeat("x", 75*x.marks)))(t)
		for _, prefix := range []string{"/registry/pods/ns0/", "/registry/minions/", "/registry/leases/kube-system/"} {
			must(c.Put(ctx, fmt.Sprint(prefix, "new", x.marks), partlyRandomValue(2<<10, 0)))(t)
		}
		status := must(c.Status(ctx, m.ClientAddr))(t)
		percent := 100 * status.DbSizeInUse / int64(x.quotaBytes)
		t.Logf("%s uses %d%% of its quota", m.Name, percent)
		if percent >= 90 || len(status.Errors) > 0 {
			t.Fatalf("%s has no space left for history, or errors: %v", m.Name, status.Errors)
		}
	}
}

func (x *runawayIncident) createUntilRefused(ctx context.Context, c *clientv3.Client, runaway int) {
	for refusals := 0; refusals < 10; time.Sleep(x.Pause) {
		_, err := c.Put(ctx, x.nextKey(runaway), partlyRandomValue(x.RandomBytes, x.ZeroBytes))
		switch {
		case err == nil:
			refusals = 0
		case strings.Contains(err.Error(), "quota protection"):
			refusals++
		case ctx.Err() != nil, errors.Is(err, rpctypes.ErrNoSpace):
			x.t.Errorf("runaway %d: %v", runaway, err)
			return
		}
	}
}
