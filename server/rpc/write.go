package rpc

import (
	"context"
	"time"

	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"
)

// proposalOverheadBytes is about what etcd adds to a request before it checks the size: a number, the
// caller and the kind of the request.
const proposalOverheadBytes = 18

// isTooLarge tells whether a request of a size is too large to be proposed.
func (s *Server) isTooLarge(sizeBytes int) bool {
	return sizeBytes+proposalOverheadBytes > s.o.MaxRequestBytes
}

// propose commits and applies a request of the caller, and returns the response. The error is the one
// that the client gets.
func (s *Server) propose(ctx context.Context, kind state.Kind, r proto.Message) (proto.Message, error) {
	by, err := s.identify(ctx)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return s.proposeAs(ctx, by, kind, r)
}

// proposeAs is propose for a known caller. An inline handler stops here, and its call is answered with the
// response of the command. So such a handler must return that response unchanged.
func (s *Server) proposeAs(ctx context.Context, by auth.Identity, kind state.Kind, r proto.Message) (proto.Message, error) {
	c := callOf(ctx)
	begin := beginOf(c, r)
	command, err := s.command(ctx, by, kind, r)
	if err != nil {
		if !c.hasStopped() {
			s.calls.Proposed(kind, time.Since(begin), err)
		}
		return nil, err
	}
	if c.isInline() {
		if c.request != r {
			return nil, c.stop(ownGoroutine)
		}
		c.kind, c.by = kind, by
		return nil, c.stop(commit)
	}
	res, err := s.commit(ctx, command)
	return s.applied(ctx, kind, begin, res, err)
}

// command makes the command for a request, unless the request has to be refused.
func (s *Server) command(ctx context.Context, by auth.Identity, kind state.Kind, r proto.Message) (c state.Command, err error) {
	c.Kind, c.By = kind, by
	if call := callOf(ctx); call != nil && call.request == r && call.encoded != nil {
		c.Body = call.encoded
	} else if c.Body, err = proto.Marshal(r); err != nil {
		return c, rpcerr.ToGRPC(err)
	}
	if s.isTooLarge(len(c.Body)) {
		return c, rpctypes.ErrGRPCRequestTooLarge
	}
	if err := s.refuseFull(ctx, r); err != nil {
		return c, err
	}
	c.KeptBytes, err = s.checkKept(ctx, by, r)
	return c, err
}

// commit waits until there is memory for a command, and until it is applied.
func (s *Server) commit(ctx context.Context, c state.Command) (state.Result, error) {
	d := s.reservation(ctx, s.requests)
	if err := d.Grow(len(c.Body)); err != nil {
		return state.Result{}, err
	}
	defer d.Release()
	res, _, err := s.b.Propose(ctx, c)
	return res, err
}

// applied completes the response to a client's command, and measures the request.
func (s *Server) applied(ctx context.Context, kind state.Kind, begin time.Time, res state.Result, err error) (proto.Message, error) {
	if res.Unread != nil {
		room := reservationOf(ctx)
		res.Err = res.Unread.Read(func(sizeBytes int) error { return room.GrowUpTo(s.o.AnswerBytes, sizeBytes) })
	}
	m, err := s.outcome(res, err)
	s.calls.Proposed(kind, time.Since(begin), err)
	return m, err
}

// hasHeader is a response with a header.
type hasHeader interface{ GetHeader() *pb.ResponseHeader }

// outcome returns the response to a command that was proposed, or the error that the client gets.
func (s *Server) outcome(res state.Result, err error) (proto.Message, error) {
	if err != nil {
		s.metrics.proposalsFailed.Add(1)
		return nil, rpcerr.ToGRPC(err)
	}
	if res.Err != nil {
		return nil, rpcerr.ToGRPC(res.Err)
	}
	if r, ok := res.Response.(hasHeader); ok {
		s.complete(r.GetHeader())
	}
	return res.Response, nil
}
