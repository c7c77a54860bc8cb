// Command bare is a minimal durable store on grpc-go, used as a benchmark baseline. It appends puts to a
// file, syncs them in batches, and responds with a revision. It has no reads, no Raft and no peers, so it is
// an upper bound for any grpc-go server on the same machine.
package main

import (
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"runtime"

	"github.com/soheilhy/cmux"
	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

const (
	// logBytes is the size of the log file, which is preallocated and then overwritten in a circle.
	logBytes = 64 << 20
	// maxPending is the maximum number of puts that are queued for writing.
	maxPending = 10_000
	// These settings match MetaStore's (see server/rpc/grpcserver).
	readBufferBytes = 4 << 10
	streamWorkers   = 1024
)

// pendingPut is a put that is not durable yet.
type pendingPut struct {
	request *pb.PutRequest
	done    chan int64 // receives the revision once the put is durable
}

type store struct {
	pb.UnimplementedKVServer
	pending chan pendingPut
}

func (s *store) Put(_ context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	w := pendingPut{r, make(chan int64, 1)}
	s.pending <- w
	return &pb.PutResponse{Header: &pb.ResponseHeader{ClusterId: 1, MemberId: 1, RaftTerm: 1, Revision: <-w.done}}, nil
}

// writeLoop commits the queued puts in batches, with one write and one fsync per batch.
func (s *store) writeLoop(log *os.File) error {
	var buf []byte
	var offset, revision int64
	for first := range s.pending {
		runtime.Gosched() // as in MetaStore, yield so that more puts share an fsync
		batch := []pendingPut{first}
		for range len(s.pending) {
			batch = append(batch, <-s.pending)
		}
		buf = buf[:0]
		for _, w := range batch {
			buf = append(append(buf, w.request.Key...), w.request.Value...)
		}
		if offset+int64(len(buf)) > logBytes {
			offset = 0
		}
		if _, err := log.WriteAt(buf, offset); err != nil {
			return err
		}
		if err := log.Sync(); err != nil {
			return err
		}
		offset += int64(len(buf))
		for _, w := range batch {
			revision++
			w.done <- revision
		}
	}
	return nil
}

// run serves the Put RPC and /health on the same address.
func run(dir, address string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		return err
	}
	if _, err := log.Write(make([]byte, logBytes)); err != nil {
		return err
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	m := cmux.New(l)
	s := &store{pending: make(chan pendingPut, maxPending)}
	grpcListener := m.Match(cmux.HTTP2())
	httpListener := m.Match(cmux.Any())
	g := grpc.NewServer(grpc.MaxConcurrentStreams(math.MaxUint32), grpc.ReadBufferSize(readBufferBytes),
		grpc.NumStreamWorkers(streamWorkers))
	pb.RegisterKVServer(g, s)
	health := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"health":"true"}`) })
	errCh := make(chan error, 4)
	go func() { errCh <- s.writeLoop(log) }()
	go func() { errCh <- g.Serve(grpcListener) }()
	go func() { errCh <- http.Serve(httpListener, health) }() //nolint:gosec // for a benchmark's own client
	go func() { errCh <- m.Serve() }()
	return <-errCh
}

func main() {
	flags := pflag.NewFlagSet("bare", pflag.ExitOnError)
	flags.ParseErrorsAllowlist.UnknownFlags = true // the benchmark passes etcd's flags
	dir := flags.String("data-dir", "", "directory of the log file")
	client := flags.String("listen-client-urls", "", "URL to listen on for client requests")
	_ = flags.Parse(os.Args[1:]) // ExitOnError exits the process on an error
	u, err := url.Parse(*client)
	if err == nil {
		err = run(*dir, u.Host)
	}
	fmt.Fprintln(os.Stderr, "bare:", err)
	os.Exit(1)
}
