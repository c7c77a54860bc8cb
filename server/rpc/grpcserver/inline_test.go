package grpcserver

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// An InlineHandler serves the RPCs that it can, and the regular handler serves the rest.
func TestInlineHandler(t *testing.T) {
	r := start(t, "transport")
	said := metadata.AppendToOutgoingContext(t.Context(), "said", "x")
	for range 3 { // later calls reuse the cached header of the first
		for name, tc := range map[string]struct {
			ctx     context.Context
			key     string
			deleted int64
			code    codes.Code
		}{
			"now":                {said, "now", 3, codes.OK},
			"later":              {said, "later", 5, codes.OK},
			"an error":           {said, "fail", 0, codes.DataLoss},
			"for the handler":    {said, "else", handlerDeleteCount, codes.OK},
			"too long":           {said, strings.Repeat("x", 200), handlerDeleteCount, codes.OK},
			"other header field": {t.Context(), "now", handlerDeleteCount, codes.OK},
		} {
			resp, err := pb.NewKVClient(r.conn).DeleteRange(tc.ctx, &pb.DeleteRangeRequest{Key: []byte(tc.key)})
			if status.Code(err) != tc.code || resp.GetDeleted() != tc.deleted {
				t.Errorf("%s: %v, %v", name, resp, err)
			}
		}
	}
	if u := r.onlyConn(t).usageNow(); u.requestBytes != 0 || u.fullyReceivedRequestBytes != 0 ||
		u.unbudgetedResponseBytes != 0 || u.handlersRunningAfterReset != 0 || u.incompleteRequestCount != 0 {
		t.Errorf("at last, %+v", u)
	}
}

// A client with a closed window gets the response once it opens the window.
func TestResponseWaitsForClientWindow(t *testing.T) {
	w := dialRaw(t, start(t, "transport").addr, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
	for i, key := range []string{"now", "later"} {
		id := uint32(2*i + 1)
		w.headers(id, false, ":path", pb.KV_DeleteRange_FullMethodName, "said", "x")
		w.must(w.WriteData(id, true, request(t, &pb.DeleteRangeRequest{Key: []byte(key)})))
		w.must(w.WriteWindowUpdate(id, 100))
		if heard := w.readReply(); !strings.HasSuffix(heard, "grpc-status=0") {
			t.Errorf("%s: %s", key, heard)
		}
	}
}

// Respond may be called after the connection has closed.
func TestRespondAfterConnectionCloses(t *testing.T) {
	calls := make(chan *DeferredCall)
	r := startWith(t, func(o *Options) {
		o.ConfigureMethod = withInline(pb.KV_DeleteRange_FullMethodName, func(context.Context) InlineHandler {
			return func(d *DeferredCall, _, _ []byte) ([]byte, InlineResult) {
				calls <- d
				return nil, InlineDeferred
			}
		})
	})
	w := dialRaw(t, r.addr)
	c := r.onlyConn(t)
	w.headers(1, false, ":path", pb.KV_DeleteRange_FullMethodName)
	w.must(w.WriteData(1, true, request(t, &pb.DeleteRangeRequest{Key: []byte("x")})))
	held := <-calls
	forgotten := make(chan struct{})
	held.NotifyOnCancel(cancelListenerFunc(func() { close(forgotten) }))
	w.must(w.nc.Close())
	<-forgotten
	held.Respond(&pb.DeleteRangeResponse{}, nil)
	eventually(t, "nothing is counted any more", func() bool {
		u := c.usageNow()
		return u.handlersRunningAfterReset == 0 && u.requestBytes == 0
	})
}

// If the client cancels after HandOffToWorker, the CancelListener must not end the RPC, because the handler
// counts against the connection's limits until it returns. NotifyOnCancel may be called before or after
// HandOffToWorker.
func TestCancelAfterContinue(t *testing.T) {
	forget := func(d *DeferredCall) {
		d.NotifyOnCancel(cancelListenerFunc(func() { d.Respond(nil, context.Canceled) }))
	}
	t.Run("after", func(t *testing.T) { testCancelAfterContinue(t, forget, func(*DeferredCall) {}) })
	t.Run("before", func(t *testing.T) { testCancelAfterContinue(t, func(*DeferredCall) {}, forget) })
}

func testCancelAfterContinue(t *testing.T, before, after func(*DeferredCall)) {
	began, release := make(chan struct{}), make(chan struct{})
	r := startWith(t, func(o *Options) {
		o.ConfigureMethod = withInline(pb.Maintenance_Defragment_FullMethodName, func(context.Context) InlineHandler {
			return func(d *DeferredCall, _, _ []byte) ([]byte, InlineResult) {
				before(d)
				d.HandOffToWorker(func(context.Context) (any, error) {
					close(began)
					<-release
					return &pb.DefragmentResponse{}, nil
				})
				after(d)
				return nil, InlineDeferred
			}
		})
	})
	w := dialRaw(t, r.addr)
	w.headers(1, false, ":path", pb.Maintenance_Defragment_FullMethodName)
	w.must(w.WriteData(1, true, emptyMessage))
	<-began
	w.must(w.WriteRSTStream(1, http2.ErrCodeCancel))
	w.headers(3, false) // the response to this second stream shows that the server has handled the reset
	w.must(w.WriteData(3, true, emptyMessage))
	w.readReply()
	c := r.onlyConn(t)
	if n := c.usageNow().handlersRunningAfterReset; n != 1 {
		t.Errorf("%d handlers are counted", n)
	}
	close(release)
	eventually(t, "nothing is counted any more", func() bool { return c.usageNow().handlersRunningAfterReset == 0 })
}

type cancelCounter int

func (n *cancelCounter) OnCancel() { *n++ }

// OnCancel is called once, even if the RPC ends concurrently with NotifyOnCancel.
func TestOnCancelIsCalledOnce(t *testing.T) {
	x := &stream{conn: new(conn), closed: true}
	var told cancelCounter
	(*DeferredCall)(x).NotifyOnCancel(&told)
	x.cancelHandler()
	if told != 1 {
		t.Errorf("told %d times", told)
	}
}

// Streams are recycled after their responses. Each RPC must still get its own response, even while others are
// canceled.
func TestRecycledStreamsGetOwnResponses(t *testing.T) {
	r := startWith(t, func(o *Options) {
		o.ConfigureMethod = withInline(pb.KV_DeleteRange_FullMethodName, func(context.Context) InlineHandler {
			return func(d *DeferredCall, request, _ []byte) ([]byte, InlineResult) {
				answer := &pb.DeleteRangeResponse{Deleted: int64(len(request))}
				d.RunOnWorker(func() { d.Respond(answer, nil) })
				d.NotifyOnCancel(cancelListenerFunc(func() { d.Respond(nil, context.Canceled) }))
				return nil, InlineDeferred
			}
		})
	})
	var clients sync.WaitGroup
	for i := range 16 {
		clients.Go(func() {
			request, patient := &pb.DeleteRangeRequest{Key: make([]byte, 1+i)}, i%4 > 0
			for n := range 300 {
				patience := time.Duration(n) * 3 * time.Microsecond
				if patient {
					patience = time.Minute
				}
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				resp, err := pb.NewKVClient(r.conn).DeleteRange(ctx, request)
				cancel()
				if (patient || err == nil) && resp.GetDeleted() != int64(proto.Size(request)) {
					t.Errorf("client %d: %v, %v", i, resp, err)
					return
				}
			}
		})
	}
	clients.Wait()
	c := r.onlyConn(t)
	eventually(t, "nothing is counted any more", func() bool {
		u := c.usageNow()
		return u.handlersRunningAfterReset == 0 && u.requestBytes == 0
	})
}
