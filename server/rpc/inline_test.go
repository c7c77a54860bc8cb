package rpc

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/store/watch"
)

// RPCs get the same responses inline as on their own goroutine, and are counted and logged once. The log
// level does not affect whether they start inline.
func TestInlineMatchesRegularHandlers(t *testing.T) { testInlineCallsAsOthers(t, 1, 800) }

func TestSoakInlineCallsAsOthers(t *testing.T) {
	prereq.Soak(t)
	testInlineCallsAsOthers(t, 2, 3000)
}

func testInlineCallsAsOthers(t *testing.T, seed uint64, requestCount int) {
	rng := rand.New(rand.NewPCG(seed, 2))
	pick := func(from ...string) []byte { return []byte(from[rng.IntN(len(from))]) }
	var requests []proto.Message
	for range requestCount {
		key := pick("", "a", "b", "c", "long "+strings.Repeat("x", 300))
		put := &pb.PutRequest{
			Key: key, Value: pick("", "1", strings.Repeat("v", 9000)), Lease: int64(rng.IntN(3)),
			PrevKv: rng.IntN(9) == 0, IgnoreLease: rng.IntN(9) == 0, IgnoreValue: rng.IntN(9) == 0,
		}
		switch rng.IntN(5) {
		case 0:
			requests = append(requests, put)
		case 1:
			r := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}}
			for range rng.IntN(4) {
				r.Compare = append(r.Compare, &pb.Compare{
					Key: pick("", "a", "b", "c", "d"), Target: pb.Compare_VERSION,
					Result: pb.Compare_CompareResult(rng.IntN(4)), TargetUnion: &pb.Compare_Version{Version: int64(rng.IntN(3))},
				})
			}
			if rng.IntN(9) == 0 {
				r.Success = nil
			} else if rng.IntN(3) == 0 {
				r.Success[0] = &pb.RequestOp{
					Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}},
				}
			}
			for range rng.IntN(3) {
				r.Failure = append(r.Failure, &pb.RequestOp{
					Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key, Limit: int64(rng.IntN(9) / 8)}},
				})
			}
			requests = append(requests, r)
		case 2:
			requests = append(requests, &pb.DeleteRangeRequest{Key: key, PrevKv: rng.IntN(2) == 0})
		default:
			r := &pb.RangeRequest{Key: key, Serializable: rng.IntN(2) == 0, KeysOnly: rng.IntN(9) == 0, Limit: int64(rng.IntN(2))}
			if rng.IntN(9) == 0 {
				r.RangeEnd = []byte("c")
			}
			requests = append(requests, r)
		}
	}
	type outcome struct {
		Responses, Log []string
		Counters       map[string]float64
	}
	run := func(barred bool, level slog.Level, change func(*grpcserver.Options)) (o outcome) {
		registry := prometheus.NewRegistry()
		var log bytes.Buffer
		logger := slog.New(slog.NewTextHandler(&log,
			&slog.HandlerOptions{Level: level, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
				if slices.Contains([]string{slog.TimeKey, "start time", "time spent", "remote"}, a.Key) {
					return slog.Attr{}
				}
				return a
			}}))
		// Use a high slow-request threshold, because a slow RPC would be logged at a different level.
		s := serveWith(t, Options{MetricsRegistry: registry, MaxTxnOps: 2, Logger: logger, SlowRequestThreshold: time.Hour},
			watch.Options{}, change)
		s.mu.Lock()
		s.needsBarrier = barred
		s.mu.Unlock()
		(&script{t: t, ctx: t.Context(), conn: s.conn}).grant(1)
		kv := pb.NewKVClient(s.conn)
		for _, r := range requests {
			var resp proto.Message
			var err error
			switch r := r.(type) {
			case *pb.PutRequest:
				resp, err = kv.Put(t.Context(), r)
			case *pb.TxnRequest:
				resp, err = kv.Txn(t.Context(), r)
			case *pb.DeleteRangeRequest:
				resp, err = kv.DeleteRange(t.Context(), r)
			case *pb.RangeRequest:
				resp, err = kv.Range(t.Context(), r)
			}
			b, _ := proto.MarshalOptions{Deterministic: true}.Marshal(resp)
			o.Responses = append(o.Responses, fmt.Sprintf("%v: %x, %v", r, b, err))
		}
		o.Counters, o.Log = counters(t, registry), strings.Split(log.String(), "\n")
		return o
	}
	want := run(false, slog.LevelDebug, func(o *grpcserver.Options) {
		replaceInlineFactories(o, func(grpcserver.InlineHandlerFactory) grpcserver.InlineHandlerFactory { return nil })
	})
	for _, barred := range []bool{false, true} {
		var counts [2]atomic.Int64
		for i, level := range []slog.Level{slog.LevelInfo, slog.LevelDebug} {
			got := run(barred, level, func(o *grpcserver.Options) { countServed(o, &counts[i]) })
			if level > slog.LevelDebug {
				got.Log = want.Log
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("without and with inline calls, barred %v, level %v:\n%s", barred, level, diff)
			}
		}
		if served := [2]int64{counts[0].Load(), counts[1].Load()}; served[0] < int64(len(requests)/2) || served[1] != served[0] {
			t.Errorf("at the levels info and debug, %v of %d requests began inline", served, len(requests))
		}
	}
}

// countServed counts the RPCs that start inline, before their clients get a response.
func countServed(o *grpcserver.Options, n *atomic.Int64) {
	replaceInlineFactories(o, func(prepare grpcserver.InlineHandlerFactory) grpcserver.InlineHandlerFactory {
		return func(ctx context.Context) grpcserver.InlineHandler {
			answer := prepare(ctx)
			return func(d *grpcserver.DeferredCall, request, to []byte) ([]byte, grpcserver.InlineResult) {
				n.Add(1)
				response, outcome := answer(d, request, to)
				if outcome == grpcserver.InlineDeclined {
					n.Add(-1)
				}
				return response, outcome
			}
		}
	})
}

func replaceInlineFactories(
	o *grpcserver.Options, f func(grpcserver.InlineHandlerFactory) grpcserver.InlineHandlerFactory,
) {
	configure := o.ConfigureMethod
	o.ConfigureMethod = func(d grpcserver.MethodDesc) grpcserver.MethodOptions {
		m := configure(d)
		if m.InlineFactory != nil {
			m.InlineFactory = f(m.InlineFactory)
		}
		return m
	}
}

// counters returns the values of a registry's counters and the sample counts of its histograms.
func counters(t *testing.T, r *prometheus.Registry) map[string]float64 {
	t.Helper()
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]float64{}
	for _, f := range families {
		for _, m := range f.Metric {
			name := f.GetName()
			for _, l := range m.Label {
				name += "," + l.GetValue()
			}
			switch f.GetType() {
			case dto.MetricType_COUNTER:
				values[name] = m.Counter.GetValue()
			case dto.MetricType_HISTOGRAM:
				values[name] = float64(m.Histogram.GetSampleCount())
			}
		}
	}
	return values
}

// If the read barrier fails, the reads that wait for it fail with its error. If a key-value pair is not in
// memory, the handler still reads it after the barrier.
func TestReadsThatWaitForABarrier(t *testing.T) {
	s := serve(t, Options{}, watch.Options{})
	kv := pb.NewKVClient(s.conn)
	if _, err := kv.Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: make([]byte, budget.MaxBudgetExemptBytes)}); err != nil {
		t.Fatal(err)
	}
	s.mu.Lock()
	s.needsBarrier = true
	s.mu.Unlock()
	get := func() (*pb.RangeResponse, error) {
		return kv.Range(t.Context(), &pb.RangeRequest{Key: []byte("k")})
	}
	if resp, err := get(); err != nil || len(resp.Kvs) != 1 || len(resp.Kvs[0].Value) != budget.MaxBudgetExemptBytes {
		t.Errorf("a large pair: %v", err)
	}
	s.setFail(raftgroup.ErrTimeout)
	if _, err := get(); status.Code(err) != codes.Unavailable {
		t.Errorf("after a failed barrier: %v", err)
	}
}

// A ReadBarrier is canceled once all reads that wait for it are canceled.
func TestCanceledReadsCancelBarrier(t *testing.T) {
	s := serve(t, Options{}, watch.Options{})
	s.mu.Lock()
	s.needsBarrier, s.blockUntilCanceled = true, true
	s.mu.Unlock()
	ctx, cancel := context.WithCancel(t.Context())
	failed := make(chan error)
	for range 2 {
		go func() {
			_, err := pb.NewKVClient(s.conn).Range(ctx, &pb.RangeRequest{Key: []byte("k")})
			failed <- err
		}()
	}
	eventually(t, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.barriers > 0
	})
	cancel()
	for range 2 {
		if err := <-failed; status.Code(err) != codes.Canceled {
			t.Error(err)
		}
	}
}

// A write that its client canceled counts in etcd_server_proposals_failed_total, which an alert watches, even
// if the write has already exceeded the slow-request threshold.
func TestCanceledSlowWriteCountsAsFailed(t *testing.T) {
	s := serve(t, Options{SlowRequestThreshold: time.Nanosecond}, watch.Options{})
	hold := make(chan struct{})
	defer close(hold)
	s.mu.Lock()
	s.hold = hold
	s.mu.Unlock()
	ctx, cancel := context.WithCancel(t.Context())
	go func() { _, _ = pb.NewKVClient(s.conn).Put(ctx, &pb.PutRequest{Key: []byte("k")}) }()
	eventually(t, func() bool { return s.s.services.Codec.ReceivedBytes.Load() > 0 })
	cancel()
	eventually(t, func() bool { return s.s.defaultKeyspace.services.FailedProposalCount.Load() == 1 })
}
