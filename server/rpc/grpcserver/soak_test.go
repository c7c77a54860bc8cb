package grpcserver

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"metastore.io/metastore/hack/test/testseed"
)

var clumsyClients = flag.Int("clumsy.clients", 200, "number of clumsy clients, of which eight run at a time")

// Clumsy clients are slow, reset streams, ping, half-close connections or send bursts. Other clients must
// still get all responses, and the server must free everything that the clumsy ones used.
func TestClumsyClients(t *testing.T) {
	seed := testseed.For(t)
	// Pretend to use TLS, which disables the limit on client pings.
	r := startWith(t, func(o *Options) { o.Credentials = secure{o.Credentials} })
	go func() {
		for range r.entered { // without a reader, Compact would block here
		}
	}()
	go func() {
		for range r.left {
		}
	}()
	t.Cleanup(func() { close(r.entered); close(r.left) })
	stop, cancel := context.WithCancel(t.Context())
	var good, clumsy sync.WaitGroup
	for i := range 3 {
		good.Go(func() { r.behaveWell(t, stop, rand.New(rand.NewPCG(seed, uint64(i)))) })
	}
	slots := make(chan struct{}, 8)
	s := r.server.(*Server)
	eventually(t, "the good ones are connected", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.conns) == 3
	})
	begin := r.leftBehind(t)
	for i := range *clumsyClients {
		slots <- struct{}{}
		clumsy.Go(func() {
			c := clumsyClient{rng: rand.New(rand.NewPCG(seed, uint64(100+i))), last: ^uint32(0)}
			if err := c.run(r.addr); err != nil {
				t.Errorf("client %d: %v", i, err)
			}
			<-slots
		})
	}
	clumsy.Wait()
	var now [3]int
	// Allow 20 extra goroutines, because their number varies for the well-behaved clients.
	for end := time.Now().Add(waitLimit / 3); now[0] == 0 || now[0] > begin[0]+20 || now[1] > begin[1]; now = r.leftBehind(t) {
		if time.Now().After(end) {
			t.Errorf("%d goroutines, descriptors and bytes are left; there were %d", now, begin)
			break
		}
	}
	cancel()
	good.Wait()
	if now = r.leftBehind(t); now[2] > begin[2]+8<<20 {
		t.Errorf("%d goroutines, descriptors and bytes; there were %d", now, begin)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if u := c.usageNow(); u.handlersRunningAfterReset+u.incompleteRequestCount+u.requestBytes+
			u.unbudgetedResponseBytes+u.largeWindowStreamCount+
			len(u.streamsAwaitingAdmission)+len(u.streamsAwaitingWindowUpdate) != 0 {
			t.Errorf("a connection without calls uses %+v", u)
		}
	}
}

// leftBehind counts busy goroutines, open file descriptors and bytes of the heap.
func (r *testServer) leftBehind(t *testing.T) [3]int {
	t.Helper()
	files, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Skip("descriptors cannot be counted here:", err)
	}
	runtime.GC()
	runtime.GC() // a second collection also frees the contents of sync.Pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	w := &r.server.(*Server).workers
	w.mu.Lock()
	defer w.mu.Unlock()
	return [3]int{runtime.NumGoroutine() - len(w.idleWorkerChans), len(files), int(m.HeapAlloc)}
}

// behaveWell sends RPCs until stop is done, and checks each response.
func (r *testServer) behaveWell(t *testing.T, stop context.Context, rng *rand.Rand) {
	t.Helper()
	conn, err := grpc.NewClient(r.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Error(err)
		return
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 2*waitLimit)
	defer cancel()
	s, err := pb.NewWatchClient(conn).Watch(ctx)
	if err != nil {
		t.Error(err)
		return
	}
	for stop.Err() == nil {
		value := make([]byte, rng.IntN(1<<rng.IntN(20)))
		if resp, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Value: value}); err != nil || len(resp.PrevKv.Value) != len(value) {
			t.Errorf("a put of %d bytes: %v", len(value), err)
			return
		}
		key := fmt.Sprint(rng.Int())
		err := s.Send(&pb.WatchRequest{
			RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}},
		})
		if resp, e := s.Recv(); err != nil || e != nil || resp.CancelReason != key {
			t.Errorf("a watch: %v, %v", err, e)
			return
		}
	}
	if err := s.CloseSend(); err != nil {
		t.Error(err)
	}
	if _, err := s.Recv(); !errors.Is(err, io.EOF) {
		t.Errorf("the end of a watch: %v", err)
	}
}

// clumsyClient sends random frames. They are valid HTTP/2, but often useless.
type clumsyClient struct {
	rng    *rand.Rand
	nc     *net.TCPConn
	out    bytes.Buffer
	framer *http2.Framer
	block  bytes.Buffer
	fields *hpack.Encoder
	last   uint32
	open   []uint32
}

func (c *clumsyClient) run(addr string) error {
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer nc.Close()
	c.nc = nc.(*net.TCPConn)
	_ = nc.SetDeadline(time.Now().Add(waitLimit)) // cannot fail on a new connection
	c.out.WriteString(http2.ClientPreface)
	c.framer, c.fields = http2.NewFramer(&c.out, nil), hpack.NewEncoder(&c.block)
	_ = c.framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: uint32(c.rng.IntN(1 << c.rng.IntN(20)))})
	for range c.rng.IntN(300) {
		c.step()
		if c.rng.IntN(10) != 0 {
			continue // write several frames together
		}
		if _, err := nc.Write(c.out.Bytes()); err != nil {
			if ne, ok := errors.AsType[net.Error](err); ok && ne.Timeout() {
				return errors.New("the server does not read")
			}
			return nil // the server has hung up
		}
		c.out.Reset()
		switch c.rng.IntN(5) {
		case 0:
			time.Sleep(time.Duration(c.rng.IntN(5)) * time.Millisecond)
		case 1, 2, 3:
			_ = nc.SetReadDeadline(time.Now().Add(time.Millisecond))
			_, _ = io.CopyN(io.Discard, nc, int64(c.rng.IntN(1<<c.rng.IntN(20)))) // read only a part
		}
	}
	if c.rng.IntN(2) == 0 { // close the sending half, and read the rest for a moment
		_ = c.nc.CloseWrite()
		_ = nc.SetReadDeadline(time.Now().Add(10 * time.Millisecond))
		_, _ = io.Copy(io.Discard, nc)
	}
	return nil
}

// step appends one random frame or two to out. Writing to a bytes.Buffer cannot fail.
func (c *clumsyClient) step() {
	id := c.last
	if len(c.open) > 0 {
		id = c.open[c.rng.IntN(len(c.open))]
	}
	switch n := c.rng.IntN(12); {
	case n < 5 || len(c.open) == 0:
		path := []string{
			pb.KV_Put_FullMethodName, pb.KV_Range_FullMethodName, pb.KV_Compact_FullMethodName,
			pb.Watch_Watch_FullMethodName, pb.Maintenance_Snapshot_FullMethodName, "/no/such",
		}[c.rng.IntN(6)]
		c.last += 2
		c.block.Reset()
		for _, f := range [][2]string{
			{":method", "POST"}, {":scheme", "http"}, {":path", path}, {":authority", "a"},
			{"content-type", grpcContentType}, {"grpc-timeout", fmt.Sprint(1+c.rng.IntN(50), "m")},
		} {
			_ = c.fields.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]})
		}
		_ = c.framer.WriteHeaders(http2.HeadersFrameParam{
			StreamID: c.last, BlockFragment: c.block.Bytes(), EndHeaders: true, EndStream: c.rng.IntN(9) == 0,
		})
		c.open = append(c.open, c.last)
		if c.rng.IntN(2) == 0 {
			_ = c.framer.WriteData(c.last, true, emptyMessage)
		}
	case n < 8:
		_ = c.framer.WriteData(id, c.rng.IntN(2) == 0, make([]byte, c.rng.IntN(3000)))
	case n < 10:
		_ = c.framer.WriteRSTStream(id, http2.ErrCodeCancel)
	case n < 11:
		_ = c.framer.WritePing(false, [8]byte{})
	default:
		_ = c.framer.WriteWindowUpdate(id, uint32(1+c.rng.IntN(1<<16)))
		_ = c.framer.WriteWindowUpdate(0, uint32(1+c.rng.IntN(1<<16)))
	}
}
