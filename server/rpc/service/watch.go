package service

import (
	"context"
	"errors"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/codec"
	"metastore.io/metastore/server/rpc/recorder"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/watch"
)

// watchServer implements etcd's Watch service.
type watchServer struct {
	*Keyspace
	pb.UnsafeWatchServer
}

type watchStream = grpc.BidiStreamingServer[pb.WatchRequest, pb.WatchResponse]

// Watch sends responses on the handler's goroutine. A second goroutine reads the requests and exits when the
// RPC ends.
func (s *watchServer) Watch(stream watchStream) error {
	ctx, cancel := context.WithCancelCause(authz.WithIdentityCache(stream.Context()))
	defer cancel(nil)
	events := s.backend.Hub().NewStream()
	if call.HasKeyspaceHeader(ctx) {
		events.ExemptFromWatcherCount()
	}
	go func() {
		// A client that has closed its send side still receives events.
		if err := s.receiveWatchRequests(ctx, stream, events); err != nil {
			cancel(err)
		}
	}()
	sender := &watchSender{
		watchServer: s, watchers: events, authorizer: watchAuthorizer{server: s, ctx: ctx}, grpcStream: stream,
		eventsResponse: codec.WatchEventsResponse{Header: new(pb.ResponseHeader)},
	}
	err := events.Run(ctx, sender.authorizeAndSend)
	switch {
	case ctx.Err() != nil:
		return watchStreamEndError(context.Cause(ctx))
	case errors.Is(err, watch.ErrClosed):
		return rpctypes.ErrGRPCStopped
	}
	if _, ok := status.FromError(err); ok {
		return err // a gRPC status error, for example from a failed send, is returned unchanged
	}
	if retryable := rpcerr.ToGRPC(err); status.Code(retryable) == codes.Unavailable {
		return retryable
	}
	s.member.Logger.Error("watch stream failed", "error", err)
	return status.Error(codes.Internal, err.Error())
}

func watchStreamEndError(cause error) error {
	if errors.Is(cause, context.Canceled) {
		return rpctypes.ErrGRPCWatchCanceled
	}
	if _, ok := status.FromError(cause); ok {
		return cause
	}
	return rpcerr.ToGRPC(cause)
}

// receiveWatchRequests forwards the client's requests to events until the client closes its send side.
func (s *watchServer) receiveWatchRequests(ctx context.Context, stream watchStream, events *watch.Stream) error {
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			s.member.RequestMetrics.ObserveStreamError(ctx, "receive", "watch", err)
			return err
		}
		switch r := req.RequestUnion.(type) {
		case *pb.WatchRequest_CreateRequest:
			err = s.createWatch(ctx, events, r.CreateRequest)
		case *pb.WatchRequest_CancelRequest:
			err = events.CancelWatcher(ctx, r.CancelRequest.GetWatchId())
		case *pb.WatchRequest_ProgressRequest:
			err = events.RequestProgress(ctx)
		}
		if err != nil {
			return nil // the watch stream has stopped, and the Watch handler gets the reason from events.Run
		}
	}
}

// createWatch checks read permission on the whole range and creates the watcher. watchAuthorizer repeats the
// check when users or roles change.
func (s *watchServer) createWatch(ctx context.Context, events *watch.Stream, r *pb.WatchCreateRequest) error {
	start := time.Now()
	err := s.admitWatch(ctx, r)
	s.member.Recorder.Record(recorder.Request{
		Ctx:       ctx,
		Users:     s.authorizer,
		Metadata:  call.MetadataFromContext(ctx),
		Request:   r,
		Err:       err,
		StartTime: start,
		Took:      time.Since(start),
	})
	if err != nil {
		return events.RejectCreateRequest(ctx, err)
	}
	req := watch.CreateRequest{
		WatchID: r.GetWatchId(), Key: r.GetKey(), RangeEnd: r.GetRangeEnd(), StartRevision: r.GetStartRevision(),
		PrevKV: r.GetPrevKv(), ProgressNotify: r.GetProgressNotify(), AllowFragment: r.GetFragment(),
	}
	for _, f := range r.GetFilters() {
		switch f {
		case pb.WatchCreateRequest_NOPUT:
			req.NoPut = true
		case pb.WatchCreateRequest_NODELETE:
			req.NoDelete = true
		}
	}
	return events.CreateWatcher(ctx, req)
}

func (s *watchServer) admitWatch(ctx context.Context, r *pb.WatchCreateRequest) error {
	if r.GetStartRevision() < 0 {
		return rpctypes.ErrCompacted
	}
	if _, err := s.authorizer.AuthorizeRange(ctx, watchStartKey(r.GetKey()), r.GetRangeEnd()); err != nil {
		return err
	}
	if !s.limits.AdmitWatcher(ctx) {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	return nil
}

// watchSender sends the responses of a stream, one at a time.
type watchSender struct {
	*watchServer
	watchers       *watch.Stream
	grpcStream     watchStream
	authorizer     watchAuthorizer
	eventsResponse codec.WatchEventsResponse // reused for every response with events
}

func (s *watchSender) authorizeAndSend(r watch.Response) error {
	if err := s.authorizer.authorizeResponse(r); errors.Is(err, errWatchNeedsReauth) {
		return err
	} else if err != nil {
		s.watchers.DropWatcher(r.Watcher)
		r = watch.Response{WatchID: r.WatchID, Revision: r.Revision, Created: r.Created, Canceled: true, Err: err}
	}
	begin := time.Now()
	err := s.sendResponse(r)
	s.member.RequestMetrics.ObserveStreamError(s.grpcStream.Context(), "send", "watch", err)
	s.member.RequestMetrics.ObserveWatchSend(r, time.Since(begin))
	return err
}

func (s *watchSender) sendResponse(r watch.Response) error {
	if e := &s.eventsResponse; len(r.EventBatches) > 0 && !r.AllowFragment {
		e.Header.Revision = r.Revision
		e.WatchID = r.WatchID
		e.Parts = r.EventBatches
		s.fillResponseHeader(e.Header)
		err := s.grpcStream.SendMsg(e)
		e.ReleaseEvents()
		return err
	}
	resp := &pb.WatchResponse{
		Header: s.newResponseHeaderAt(r.Revision), WatchId: r.WatchID, Created: r.Created, Canceled: r.Canceled,
		CompactRevision: r.CompactRevision, Events: r.Events(),
	}
	if r.Err != nil {
		resp.CancelReason = r.Err.Error()
	}
	if r.CompactRevision != 0 {
		resp.Header.Revision = 0 // etcd also sends neither a revision nor a cancel reason for a compacted watcher
	}
	if r.AllowFragment {
		return sendWatchFragments(resp, s.member.MaxMessageBytes, s.grpcStream.Send)
	}
	return s.grpcStream.Send(resp)
}

// sendWatchFragments splits a response into fragments that are smaller than limit bytes or hold a single event.
// All but the last have Fragment set.
func sendWatchFragments(r *pb.WatchResponse, limit int, send func(*pb.WatchResponse) error) error {
	events := r.Events
	if len(events) < 2 || proto.Size(r) < limit {
		return send(r)
	}
	empty := proto.Size(&pb.WatchResponse{
		Header: r.Header, WatchId: r.WatchId, Created: r.Created, Canceled: r.Canceled,
		CompactRevision: r.CompactRevision, CancelReason: r.CancelReason, Fragment: true,
	})
	for len(events) > 0 {
		n := countEventsWithinSize(events, limit-empty)
		part := &pb.WatchResponse{
			Header: r.Header, WatchId: r.WatchId, Created: r.Created, Canceled: r.Canceled,
			CompactRevision: r.CompactRevision, CancelReason: r.CancelReason,
			Events: events[:n], Fragment: n < len(events),
		}
		if err := send(part); err != nil {
			return err
		}
		events = events[n:]
	}
	return nil
}

// countEventsWithinSize returns how many leading events fit into less than limit bytes of a response, but at
// least one.
func countEventsWithinSize(events []*mvccpb.Event, limit int) int {
	size := 0
	for i, ev := range events {
		size += 1 + protowire.SizeBytes(proto.Size(ev)) // events are field 11, whose tag takes one byte
		if i > 0 && size >= limit {
			return i
		}
	}
	return len(events)
}
