// Command bare is the smallest possible durable store on grpc-go. It writes puts to a file,
// syncs them together, and answers with a revision. It serves no reads, and has no Raft and no
// peers. No server on grpc-go can be faster on this machine.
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
	// logBytes is the size of the log, which is written beforehand and then used again and
	// again.
	logBytes = 64 << 20
	// maxWaiting is how many puts may wait to be written.
	maxWaiting = 10_000
	// These are the same as in MetaStore (server/rpc/grpcserver).
	readBufferBytes = 4 << 10
	streamWorkers   = 1024
)

// waiter is a put that is not durable yet.
type waiter struct {
	request *pb.PutRequest
	done    chan int64 // gets the revision
}

type store struct {
	pb.UnimplementedKVServer
	waiting chan waiter
}

func (s *store) Put(_ context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	w := waiter{r, make(chan int64, 1)}
	s.waiting <- w
	return &pb.PutResponse{Header: &pb.ResponseHeader{ClusterId: 1, MemberId: 1, RaftTerm: 1, Revision: <-w.done}}, nil
}

// write makes all waiting puts durable with one write and one sync.
func (s *store) write(log *os.File) error {
	var buf []byte
	var at, revision int64
	for first := range s.waiting {
		runtime.Gosched() // as MetaStore does: more puts share a sync
		batch := []waiter{first}
		for range len(s.waiting) {
			batch = append(batch, <-s.waiting)
		}
		buf = buf[:0]
		for _, w := range batch {
			buf = append(append(buf, w.request.Key...), w.request.Value...)
		}
		if at+int64(len(buf)) > logBytes {
			at = 0
		}
		if _, err := log.WriteAt(buf, at); err != nil {
			return err
		}
		if err := log.Sync(); err != nil {
			return err
		}
		at += int64(len(buf))
		for _, w := range batch {
			revision++
			w.done <- revision
		}
	}
	return nil
}

// run serves puts, and /health on the same address.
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
	m, s := cmux.New(l), &store{waiting: make(chan waiter, maxWaiting)}
	calls, requests := m.Match(cmux.HTTP2()), m.Match(cmux.Any())
	g := grpc.NewServer(grpc.MaxConcurrentStreams(math.MaxUint32), grpc.ReadBufferSize(readBufferBytes), grpc.NumStreamWorkers(streamWorkers))
	pb.RegisterKVServer(g, s)
	health := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"health":"true"}`) })
	ended := make(chan error, 4)
	go func() { ended <- s.write(log) }()
	go func() { ended <- g.Serve(calls) }()
	go func() { ended <- http.Serve(requests, health) }() //nolint:gosec // for a benchmark's own client
	go func() { ended <- m.Serve() }()
	return <-ended
}

func main() {
	flags := pflag.NewFlagSet("bare", pflag.ExitOnError)
	flags.ParseErrorsAllowlist.UnknownFlags = true // it gets the same flags as etcd
	dir := flags.String("data-dir", "", "folder of the log")
	client := flags.String("listen-client-urls", "", "where puts are taken")
	_ = flags.Parse(os.Args[1:]) // an error ends the process
	u, err := url.Parse(*client)
	if err == nil {
		err = run(*dir, u.Host)
	}
	fmt.Fprintln(os.Stderr, "bare:", err)
	os.Exit(1)
}
