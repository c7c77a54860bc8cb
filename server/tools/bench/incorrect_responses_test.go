package bench

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/hack/test/prereq"
)

func xmlDecoder(b []byte) *xml.Decoder { return xml.NewDecoder(bytes.NewReader(b)) }

// rawCodec passes messages through as bytes.
type rawCodec struct{}

func (rawCodec) Name() string                    { return "proto" }
func (rawCodec) Marshal(v any) ([]byte, error)   { return *v.(*[]byte), nil }
func (rawCodec) Unmarshal(b []byte, v any) error { *v.(*[]byte) = bytes.Clone(b); return nil }

// newReply returns an empty response message for a method.
func newReply(method string) proto.Message {
	switch method {
	case pb.KV_Put_FullMethodName:
		return &pb.PutResponse{}
	case pb.KV_Range_FullMethodName:
		return &pb.RangeResponse{}
	case pb.KV_RangeStream_FullMethodName:
		return &pb.RangeStreamResponse{}
	case pb.KV_DeleteRange_FullMethodName:
		return &pb.DeleteRangeResponse{}
	case pb.KV_Txn_FullMethodName:
		return &pb.TxnResponse{}
	case pb.Watch_Watch_FullMethodName:
		return &pb.WatchResponse{}
	case pb.Maintenance_Snapshot_FullMethodName:
		return &pb.SnapshotResponse{}
	case pb.Lease_LeaseGrant_FullMethodName:
		return &pb.LeaseGrantResponse{}
	case pb.Lease_LeaseKeepAlive_FullMethodName:
		return &pb.LeaseKeepAliveResponse{}
	}
	panic("no reply is known for " + method)
}

// startCorruptingProxy starts a proxy for the server that lets corrupt modify responses. If corrupt returns
// an error, the client receives that error.
func startCorruptingProxy(t *testing.T, server string, corrupt func(proto.Message) error) string {
	t.Helper()
	return startProxy(t, server, func(_ string, request []byte) []byte { return request }, corrupt)
}

// startProxy is like startCorruptingProxy, but can also modify requests.
func startProxy(t *testing.T, server string, ask func(method string, request []byte) []byte, corrupt func(proto.Message) error) string {
	t.Helper()
	conn, err := grpc.NewClient(server, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	forward := func(_ any, in grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(in)
		ctx, cancel := context.WithCancel(in.Context())
		defer cancel()
		out, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method, grpc.ForceCodec(rawCodec{}))
		if err != nil {
			return err
		}
		go func() {
			var b []byte
			for in.RecvMsg(&b) == nil {
				b = ask(method, b)
				_ = out.SendMsg(&b)
			}
			_ = out.CloseSend()
		}()
		for {
			var b []byte
			if err := out.RecvMsg(&b); errors.Is(err, io.EOF) {
				return nil
			} else if err != nil {
				return err
			}
			m := newReply(method)
			err := errors.Join(proto.Unmarshal(b, m), corrupt(m))
			if err != nil {
				return status.Error(codes.Unavailable, err.Error())
			}
			b, err = proto.Marshal(m)
			if err := errors.Join(err, in.SendMsg(&b)); err != nil {
				return err
			}
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer(grpc.UnknownServiceHandler(forward), grpc.ForceServerCodec(rawCodec{}))
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() { s.Stop(); <-done; conn.Close() })
	return l.Addr().String()
}

// corruptions lists the incorrect responses that a run must detect. change reports whether it modified the
// response. Each run modifies one response.
var corruptions = []struct {
	scenario, flags string
	change          func(proto.Message) bool
	want            string
}{
	{"put", "", func(m proto.Message) bool {
		r, ok := m.(*pb.PutResponse)
		if ok {
			r.Header.Revision = 1
		}
		return ok
	}, "a write did not increase the revision"},
	{"get", "", func(m proto.Message) bool {
		r, ok := m.(*pb.RangeResponse)
		if ok {
			r.Kvs[0].Value[3]++
		}
		return ok
	}, "the value does not match what was written"},
	{"get", "", func(m proto.Message) bool {
		r, ok := m.(*pb.RangeResponse)
		if ok {
			r.Count, r.Kvs = 0, nil
		}
		return ok
	}, "a key that was written is missing"},
	{"delete", "", func(m proto.Message) bool {
		r, ok := m.(*pb.DeleteRangeResponse)
		if ok {
			r.Deleted = 0
		}
		return ok
	}, "an existing key was not deleted"},
	{"range", "--range-size=3", func(m proto.Message) bool {
		r, ok := m.(*pb.RangeResponse)
		if ok {
			r.Kvs[1], r.Kvs[2] = r.Kvs[2], r.Kvs[1]
		}
		return ok
	}, "a key in the range does not match what was written"},
	{"range", "--range-size=3", func(m proto.Message) bool {
		r, ok := m.(*pb.RangeResponse)
		if ok {
			r.More = true
		}
		return ok
	}, "the response has the wrong value for More"},
	{"range", "--range-size=3 --count-only", func(m proto.Message) bool {
		r, ok := m.(*pb.RangeResponse)
		if ok {
			r.Count++
		}
		return ok
	}, "the count does not match the number of keys in the range"},
	{"range", "--range-size=3 --stream", func(m proto.Message) bool {
		r, ok := m.(*pb.RangeStreamResponse)
		ok = ok && len(r.GetRangeResponse().GetKvs()) > 0
		if ok {
			r.RangeResponse.Kvs = r.RangeResponse.Kvs[1:]
		}
		return ok
	}, "the response has the wrong number of keys"},
	{"txn", "", func(m proto.Message) bool {
		r, ok := m.(*pb.TxnResponse)
		if ok {
			r.Succeeded = false
		}
		return ok
	}, "compare-and-swap failed on a key that has no other writer"},
	{"txn-mixed", "--read-percent=100", func(m proto.Message) bool {
		r, ok := m.(*pb.TxnResponse)
		if ok {
			r.Responses[0].GetResponseRange().Kvs[0].Value = nil
		}
		return ok
	}, "the value does not match what was written"},
	{"kubernetes", "", func(m proto.Message) bool {
		r, ok := m.(*pb.RangeResponse)
		ok = ok && len(r.Kvs) > 100
		if ok {
			r.Kvs = r.Kvs[:100]
		}
		return ok
	}, "the response has the wrong number of keys"},
	{"kubernetes", "--timeout=8s", dropEvent, "1 of "},
	{"watch", "--watchers=4 --timeout=8s", dropEvent, "1 of 1600 events did not arrive within"},
	{"watch", "--watchers=4", func(m proto.Message) bool {
		r, ok := m.(*pb.WatchResponse)
		ok = ok && len(r.Events) > 0
		if ok {
			r.Events = append(r.Events, r.Events[0])
		}
		return ok
	}, "an event was duplicated or out of order"},
	{"watch", "--watchers=4", func(m proto.Message) bool {
		r, ok := m.(*pb.WatchResponse)
		ok = ok && len(r.Events) > 0
		if ok {
			r.Events[0].Kv.Value[20]++
		}
		return ok
	}, "the value of an event does not match what was written"},
	{"watch-lag", "--behind=300", func(m proto.Message) bool {
		r, ok := m.(*pb.WatchResponse)
		ok = ok && len(r.Events) > 1
		if ok {
			r.Events = r.Events[1:]
		}
		return ok
	}, "an event is missing"},
	{"snapshot", "", func(m proto.Message) bool {
		r, ok := m.(*pb.SnapshotResponse)
		ok = ok && len(r.Blob) > 0
		if ok {
			r.Blob[0]++
		}
		return ok
	}, "the snapshot checksum does not match what was written"},
	{"lease-grant", "", func(m proto.Message) bool {
		r, ok := m.(*pb.LeaseGrantResponse)
		if ok {
			r.TTL = 1
		}
		return ok
	}, "the granted TTL is shorter than requested"},
	{"lease-keepalive", "--leases=20", func(m proto.Message) bool {
		r, ok := m.(*pb.LeaseKeepAliveResponse)
		if ok {
			r.TTL = 0
		}
		return ok
	}, "an active lease was not renewed"},
	{"lease-expiry", "--leases=200 --ttl=8 --timeout=8s", dropEvent, "1 of 200 events did not arrive within"},
	{"lease-expiry", "--leases=200 --ttl=8", func(m proto.Message) bool {
		r, ok := m.(*pb.LeaseGrantResponse)
		if ok {
			r.TTL += 3600
		}
		return ok
	}, "a lease expired early"},
}

// dropEvent removes the last event from a response.
func dropEvent(m proto.Message) bool {
	r, ok := m.(*pb.WatchResponse)
	ok = ok && len(r.Events) > 0
	if ok {
		r.Events = r.Events[:len(r.Events)-1]
	}
	return ok
}

// skipReplies is the number of responses that pass before one is corrupted, so that every worker has seen a
// revision.
const skipReplies = 100

func TestIncorrectResponsesAreDetected(t *testing.T) {
	t.Parallel()
	testWrongReplies(t, func(scenario string) bool { return scenario != "lease-expiry" })
}

// These cases wait for leases to expire, and then for a timeout.
func TestSoakWrongLeaseExpiryIsNoticed(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	testWrongReplies(t, func(scenario string) bool { return scenario == "lease-expiry" })
}

func testWrongReplies(t *testing.T, selected func(scenario string) bool) {
	for _, c := range corruptions {
		if !selected(c.scenario) {
			continue
		}
		t.Run(fmt.Sprint(c.scenario, c.flags, " ", c.want), func(t *testing.T) {
			t.Parallel()
			var seen atomic.Int64
			var planted atomic.Bool
			var planting sync.Mutex // A lock is needed because several streams get the same event at once.
			proxy := startCorruptingProxy(t, startMember(t), func(m proto.Message) error {
				planting.Lock()
				defer planting.Unlock()
				if seen.Add(1) > skipReplies && !planted.Load() && c.change(m) {
					planted.Store(true)
				}
				return nil
			})
			flags := append([]string{
				"--endpoints=" + proxy, "--duration=1m", "--key-space=500", "--count=400", "--in-flight=8",
			}, strings.Fields(c.flags)...)
			_, err := runScenario(t, c.scenario, flags...)
			if !planted.Load() {
				t.Fatal("nothing was changed")
			}
			if err == nil || !strings.Contains(err.Error(), "incorrect response: "+c.want) {
				t.Errorf("got %v", err)
			}
		})
	}
}

// A lagging member may not have applied the initial writes yet. It then also sends their events to a watcher
// that has no start revision.
func TestWatchersOfALaggingMember(t *testing.T) {
	proxy := startProxy(t, startMember(t), func(method string, request []byte) []byte {
		var r pb.WatchRequest
		if method != pb.Watch_Watch_FullMethodName || proto.Unmarshal(request, &r) != nil || r.GetCreateRequest().GetStartRevision() != 0 {
			return request
		}
		r.GetCreateRequest().StartRevision = 2
		request, err := proto.Marshal(&r)
		if err != nil {
			t.Error(err)
		}
		return request
	}, func(proto.Message) error { return nil })
	if _, err := runScenario(t, "kubernetes", "--endpoints="+proxy, "--duration=1m", "--key-space=500", "--count=400",
		"--in-flight=8"); err != nil {
		t.Error(err)
	}
}

func TestErrorsAreCounted(t *testing.T) {
	var seen atomic.Int64
	proxy := startCorruptingProxy(t, startMember(t), func(proto.Message) error {
		if seen.Add(1)%10 == 0 {
			return errors.New("no more")
		}
		return nil
	})
	flags := []string{"--endpoints=" + proxy, "--count=100", "--in-flight=8"}
	p, err := runScenario(t, "put", flags...)
	if err == nil || !strings.Contains(err.Error(), "10 operations failed") || p.TotalStats.OperationCount != 90 {
		t.Errorf("got %v, %+v", err, p)
	}
	if _, err := runScenario(t, "put", append(flags, "--allow-errors")...); err != nil {
		t.Errorf("with errors allowed: got %v", err)
	}
}
