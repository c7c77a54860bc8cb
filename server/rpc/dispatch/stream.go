package dispatch

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/recorder"
)

// serveStream routes, admits and serves a streaming RPC that has reached the default keyspace k and its service srv. A
// stream that requires a leader is canceled once the leader has been lost for Options.LeaderLossTimeout.
func (d *Dispatcher) serveStream(k *Keyspace, m *call.Method, srv any, ss grpc.ServerStream, next grpc.StreamHandler) (err error) {
	h := d.parseMetadata(ss.Context(), m)
	start := time.Now()
	ctx := call.WithMetadata(ss.Context(), h)
	stream := &streamCall{keepsRequest: !m.IsBidirectional}
	defer func() {
		d.opts.Recorder.Record(recorder.Request{
			Ctx:       ctx,
			Users:     k.authorizer,
			Metadata:  h,
			Request:   stream.firstRequest.Load(),
			Err:       err,
			StartTime: start,
			Took:      time.Since(start),
		})
	}()
	tenant, err := d.route(ctx, h, nil)
	if err != nil {
		return err
	}
	if stream.ServerStream, err = cmp.Or(tenant, k).gate.AdmitStream(ctx, ss); err != nil {
		return err
	}
	if tenant != nil {
		k = tenant
		srv = tenant.ServiceOf(m.FullName)
	}
	if err := k.admit(ctx, h, nil); err != nil {
		return err
	}
	if monitor := k.streamMonitors.monitorFor(h); monitor != nil {
		var cancel context.CancelCauseFunc
		ctx, cancel = context.WithCancelCause(ctx)
		defer cancel(nil)
		release := monitor.registerStream(cancel)
		defer release()
	}
	stream.ctx = ctx
	stream.keyspace = k
	return next(srv, stream)
}

// streamCall is the stream that a handler gets.
type streamCall struct {
	grpc.ServerStream
	ctx      context.Context
	keyspace *Keyspace
	// keepsRequest is set until firstRequest is stored. It is never set for a bidirectional stream, whose handler
	// may reuse its messages. Only the goroutine that receives uses it.
	keepsRequest bool
	firstRequest atomic.Value
}

// Context implements grpc.ServerStream.
func (s *streamCall) Context() context.Context { return s.ctx }

// SendMsg implements grpc.ServerStream.
func (s *streamCall) SendMsg(m any) error {
	s.keyspace.dispatcher.opts.Recorder.RecordSent(s.ctx, s.keyspace.authorizer, s.firstRequest.Load(), m)
	return s.ServerStream.SendMsg(m)
}

// RecvMsg implements grpc.ServerStream. It redirects a stream by its only request, which admit could not see.
func (s *streamCall) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if err == nil && s.keepsRequest {
		s.keepsRequest = false
		s.firstRequest.Store(m)
		st := s.keyspace.backend.Status()
		return s.keyspace.redirectOnFault(s.ctx, call.MetadataFromContext(s.ctx), m, &st)
	}
	return err
}
