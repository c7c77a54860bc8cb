package recorder

import (
	"context"
	"net"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/codec"
	"metastore.io/metastore/server/rpc/top"
)

// This file translates requests for package top, and runs only while a sample is being taken.

// sampleRequest counts a finished request.
func (rec *Recorder) sampleRequest(r Request) {
	m := r.Metadata.Method
	l := top.Load{Requests: 1, ReceivedBytes: int64(messageBytes(r.Request)), SentBytes: int64(r.responseBytes())}
	// Clients end their streams by canceling them.
	if r.Err != nil && !(m.IsStream && status.Code(r.Err) == codes.Canceled) {
		l.Errors = 1
	} else if m.IsBidirectional && r.Request == nil {
		return // the stream's messages were its requests
	}
	if !m.IsStream {
		l.Timed = 1
		l.Latency = r.Took
		l.MaxLatency = r.Took
	}
	key, isWrite := mainKey(r.Request, r.Response)
	if isWrite {
		l.Writes = 1
	}
	rec.opts.Top.Record(r.topClient(), key, l)
}

// RecordSent counts a message that the stream in ctx is about to send. request is the stream's only request, or nil.
func (rec *Recorder) RecordSent(ctx context.Context, users Users, request, message any) {
	if !rec.opts.Top.IsSampling() {
		return
	}
	client := Request{Ctx: ctx, Users: users, Metadata: call.MetadataFromContext(ctx)}.topClient()
	sampleEvents := func(events []*mvccpb.Event) {
		for _, e := range events {
			size := len(e.Kv.GetKey()) + len(e.Kv.GetValue()) + len(e.PrevKv.GetKey()) + len(e.PrevKv.GetValue())
			rec.opts.Top.Record(client, e.Kv.GetKey(), top.Load{Events: 1, SentBytes: int64(size)})
		}
	}
	switch m := message.(type) {
	case *codec.WatchEventsResponse:
		for _, part := range m.Parts {
			sampleEvents(part.List)
		}
	case *pb.WatchResponse:
		sampleEvents(m.Events)
	case *pb.LeaseKeepAliveResponse:
		rec.opts.Top.Record(client, nil, top.Load{Requests: 1, SentBytes: int64(messageBytes(m))})
	default:
		key, _ := mainKey(request, nil)
		rec.opts.Top.Record(client, key, top.Load{SentBytes: int64(codec.ResponseBytes(m))})
	}
}

func (r Request) topClient() top.Client {
	c := r.client()
	if host, _, err := net.SplitHostPort(c.Address); err == nil {
		c.Address = host
	}
	return top.Client{
		Keyspace: r.keyspace(), User: c.Name(), Address: c.Address,
		IsOutsider: c.Keyspace != r.keyspace() || r.Metadata.RouteErr != nil,
	}
}

// mainKey returns the key or prefix that a request counts toward: that of its first write, or else of its first read.
// It returns nil if the request has no key.
func mainKey(request, response any) (key []byte, isWrite bool) {
	visitKeys(request, response, func(k keyAccess) bool {
		if isWrite = k.op == "put" || k.op == "delete"; isWrite || key == nil {
			key = top.RangePrefix(k.key, k.rangeEnd)
		}
		return !isWrite
	})
	if _, isTxn := response.(*pb.TxnResponse); isTxn && !isWrite {
		// A write whose comparison failed has gone through Raft too, and a conflict loop consists of those.
		if attemptedKey, canWrite := mainKey(request, nil); canWrite {
			return attemptedKey, true
		}
	}
	return key, isWrite
}
