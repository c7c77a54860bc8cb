package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/hack/test/testseed"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// Clients that cancel their requests at arbitrary times do not affect other clients, which get every
// response.
func TestCancelingClients(t *testing.T) { testCancelingClients(t, 400*time.Millisecond) }

func TestSoakCancelingClients(t *testing.T) {
	prereq.Soak(t)
	testCancelingClients(t, 2*time.Second)
}

func testCancelingClients(t *testing.T, duration time.Duration) {
	eachEngine(t, func(t *testing.T, engine string) {
		configs := threeConfigs(t)
		for i := range configs {
			configs[i].StorageEngine, configs[i].KeyspaceDomain = engine, keyspaceDomain
		}
		nodes := startReady(t, configs...)
		createKeyspaces(t, nodes[0], "a")
		ctx, stop := context.WithTimeout(t.Context(), duration)
		defer stop()
		seeds := testseed.Rand(t)
		var working sync.WaitGroup
		for i, n := range nodes {
			for _, host := range []string{"127.0.0.1", "a." + keyspaceDomain} {
				for worker := range 2 {
					seed := seeds.Uint64()
					working.Go(func() { cancelRandomly(ctx, t, n, host, seed) })
					c := verifyingClient{t: t, conn: dialHost(t, n, host), name: fmt.Sprint("exact-", i, "-", worker)}
					working.Go(func() { c.run(ctx) })
				}
			}
		}
		working.Wait()
	})
}

// dialHost connects to a member by host name, without retries.
func dialHost(t *testing.T, n *Node, host string) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///"+host+":2379", dialTo(n),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDisableRetry())
	if err != nil {
		t.Error(err)
		return nil
	}
	t.Cleanup(func() { _ = conn.Close() }) // A canceling client may already have closed the connection.
	return conn
}

// cancelRandomly sends requests and cancels them after a random time, sometimes by closing the connection.
func cancelRandomly(ctx context.Context, t *testing.T, n *Node, host string, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	key := fmt.Appendf(nil, "given-up-%d", seed)
	for ctx.Err() == nil {
		conn := dialHost(t, n, host)
		if conn == nil {
			return
		}
		for range 1 + rng.IntN(200) {
			short, cancel := context.WithTimeout(ctx, time.Duration(rng.IntN(4000))*time.Microsecond)
			callOnce(short, conn, key, rng.IntN(20))
			cancel()
		}
		_ = conn.Close()
	}
}

// callOnce sends one request of the given kind. Half of the kinds are reads, which are batched. Errors are
// ignored, because the caller cancels.
func callOnce(ctx context.Context, conn *grpc.ClientConn, key []byte, kind int) {
	kv := pb.NewKVClient(conn)
	put := &pb.PutRequest{Key: key, Value: key}
	switch kind {
	case 0:
		_, _ = kv.Put(ctx, put)
	case 1:
		_, _ = kv.Txn(ctx, &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}})
	case 2:
		_, _ = kv.Txn(ctx, &pb.TxnRequest{
			Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}},
		})
	case 3:
		_, _ = kv.Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	case 4:
		if s, err := kv.RangeStream(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}); err == nil {
			_, _ = s.Recv()
		}
	case 5:
		_, _ = pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 60})
	case 6:
		if s, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx); err == nil {
			_ = s.Send(&pb.LeaseKeepAliveRequest{ID: 1})
			_, _ = s.Recv()
		}
	case 7:
		_, _ = v3lockpb.NewLockClient(conn).Lock(ctx, &v3lockpb.LockRequest{Name: key})
	case 8:
		_, _ = v3electionpb.NewElectionClient(conn).Campaign(ctx, &v3electionpb.CampaignRequest{Name: key})
	case 9:
		if s, err := pb.NewWatchClient(conn).Watch(ctx); err == nil {
			_ = s.Send(watchOf([]byte("exact")))
			_, _ = s.Recv()
		}
	default:
		_, _ = kv.Range(ctx, &pb.RangeRequest{Key: key})
	}
}

// watchOf returns a request to watch all keys with the given prefix, which must consist of lower-case
// letters.
func watchOf(prefix []byte) *pb.WatchRequest {
	end := append([]byte(nil), prefix...)
	end[len(end)-1]++
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: prefix, RangeEnd: end}}}
}

// verifyingClient expects the correct response to every request.
type verifyingClient struct {
	t    *testing.T
	conn *grpc.ClientConn
	name string
}

// do sends a request and, like other clients, retries while there is no leader.
func (c *verifyingClient) do(what string, call func(context.Context) error) bool {
	for {
		ctx, cancel := context.WithTimeout(c.t.Context(), 30*time.Second)
		err := call(ctx)
		cancel()
		if status.Code(err) == codes.Unavailable {
			continue
		}
		if err != nil {
			c.t.Errorf("%s: %s: %v", c.name, what, err)
		}
		return err == nil
	}
}

func (c *verifyingClient) run(ctx context.Context) {
	kv, leases := pb.NewKVClient(c.conn), pb.NewLeaseClient(c.conn)
	key := []byte(c.name)
	events, err := pb.NewWatchClient(c.conn).Watch(c.t.Context())
	if err == nil {
		err = events.Send(watchOf(key))
	}
	if err == nil {
		_, err = events.Recv() // Receive the response that confirms the watch's creation.
	}
	if err != nil {
		c.t.Errorf("%s: watch: %v", c.name, err)
		return
	}
	var lease int64
	c.do("grant", func(ctx context.Context) error {
		r, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 60})
		lease = r.GetID()
		return err
	})
	for i := 0; ctx.Err() == nil; i++ {
		value := fmt.Sprint(i)
		ok := c.do("put", func(ctx context.Context) error {
			_, err := kv.Put(ctx, &pb.PutRequest{Key: key, Value: []byte(value), Lease: lease})
			return err
		})
		for range 5 {
			ok = ok && c.do("read", func(ctx context.Context) error {
				r, err := kv.Range(ctx, &pb.RangeRequest{Key: key})
				if err == nil && (len(r.Kvs) != 1 || string(r.Kvs[0].Value) != value) {
					return fmt.Errorf("%v, want %s", r.Kvs, value)
				}
				return err
			})
		}
		ok = ok && c.do("time to live", func(ctx context.Context) error {
			_, err := leases.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: lease})
			return err
		})
		for seen := ""; ok && seen != value; { // Skip duplicate events, which a retried put can cause.
			r, err := events.Recv()
			if err != nil || r.Canceled {
				c.t.Errorf("%s: the watch ends: %v, %v", c.name, r, err)
				return
			}
			for _, e := range r.Events {
				seen = string(e.Kv.Value)
			}
		}
		if !ok {
			return
		}
	}
}

// Requests that are canceled while they wait for the rate limiter do not consume the rate of other requests.
func TestCanceledRequestsDoNotConsumeRateLimit(t *testing.T) {
	n := startWithKeyspaces(t, "a")
	setKeyspace(t, n, "a", &metastorepb.KeyspaceSettings{RequestsPerSecond: ptr(1)})
	kv := pb.NewKVClient(dialHost(t, n, "a."+keyspaceDomain))
	for range 8 {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		_, _ = kv.Range(ctx, &pb.RangeRequest{Key: []byte("k")})
		cancel()
	}
	if _, err := kv.Range(t.Context(), &pb.RangeRequest{Key: []byte("k")}); err != nil {
		t.Errorf("after calls that were given up: %v", err)
	}
}
