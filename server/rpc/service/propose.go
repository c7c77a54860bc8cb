package service

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// proposalOverheadBytes is added to a request's size before it is checked against the size limit. It
// approximates the fields that etcd adds to a proposal: a request ID, the caller and the request type.
const proposalOverheadBytes = 18

// exceedsProposalSizeLimit reports whether a request of the given size exceeds the limit for proposals.
func (s *Keyspace) exceedsProposalSizeLimit(sizeBytes int) bool {
	return sizeBytes+proposalOverheadBytes > s.member.MaxRequestBytes
}

// propose proposes a request on behalf of the caller, waits until it is applied, and returns the response.
// The error can be returned to the client.
func (s *Keyspace) propose(ctx context.Context, kind state.CommandKind, r proto.Message) (proto.Message, error) {
	identity, err := s.authorizer.IdentifyCaller(ctx)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return s.proposeAs(ctx, identity, kind, r)
}

// proposeAs is like propose, for a caller that is already identified.
//
// If the handler runs on the goroutine that reads the connection, proposeAs returns call.ErrWouldBlock instead of
// blocking. The response is then sent directly to the client once the command is applied, so such a handler
// cannot modify it.
func (s *Keyspace) proposeAs(ctx context.Context, identity auth.Identity, kind state.CommandKind, r proto.Message) (proto.Message, error) {
	c := call.UnaryFromContext(ctx)
	begin := call.RequestStartTime(c, r)
	command, err := s.buildCommand(ctx, identity, kind, r)
	if err != nil {
		if !c.IsSuspended() {
			s.member.RequestMetrics.ObserveProposal(kind, time.Since(begin), err)
		}
		return nil, err
	}
	if kind.ChangesKeysOrLeases() && s.isReplica() {
		if resp, forwarded, err := s.forwardWrite(ctx, identity, r); forwarded {
			if !c.IsSuspended() {
				s.member.RequestMetrics.ObserveProposal(kind, time.Since(begin), err)
			}
			return resp, err
		}
	}
	if c.IsInline() {
		if c.Request != r {
			return nil, call.SuspendIfInline(c)
		}
		return nil, s.inlineProposer.Propose(c, command)
	}
	res, err := s.proposeAndWait(ctx, command)
	return s.finishProposal(ctx, kind, begin, res, err)
}

// buildCommand encodes a request as a Raft command. It first checks the request size limit, the NOSPACE
// alarm, and the quota for the values that puts with ignore_value write again.
func (s *Keyspace) buildCommand(
	ctx context.Context, identity auth.Identity, kind state.CommandKind, r proto.Message,
) (c state.Command, err error) {
	c.Kind = kind
	c.Caller = identity
	if rpc := call.UnaryFromContext(ctx); rpc != nil && rpc.Request == r && rpc.EncodedRequest != nil {
		c.Body = rpc.EncodedRequest
	} else if c.Body, err = proto.Marshal(r); err != nil {
		return c, rpcerr.ToGRPC(err)
	}
	if s.exceedsProposalSizeLimit(len(c.Body)) {
		return c, rpctypes.ErrGRPCRequestTooLarge
	}
	if err := s.CheckNoSpaceAlarm(ctx, r); err != nil {
		return c, err
	}
	if err := s.checkRestrictions(ctx, identity, r); err != nil {
		return c, err
	}
	c.RewrittenValueBytes, err = s.checkReusedValueSize(ctx, identity, r)
	return c, err
}

// proposeAndWait reserves memory for a command, proposes it and waits until it is applied.
func (s *Keyspace) proposeAndWait(ctx context.Context, c state.Command) (state.CommandResult, error) {
	d := s.newMemoryReservation(ctx, s.member.RequestBudget)
	if err := d.Grow(len(c.Body)); err != nil {
		return state.CommandResult{}, err
	}
	defer d.Release()
	res, _, err := s.backend.Propose(ctx, c)
	return res, err
}

// finishProposal builds the response to an applied command and records the request's latency.
func (s *Keyspace) finishProposal(
	ctx context.Context, kind state.CommandKind, begin time.Time, res state.CommandResult, err error,
) (proto.Message, error) {
	if res.DeferredReads != nil {
		reservation := call.ResponseReservation(ctx)
		res.Err = res.DeferredReads.CompleteResponse(func(sizeBytes int) error {
			return reservation.GrowUpTo(s.member.MaxWriteResponseBytes, sizeBytes)
		})
	}
	m, err := s.ResponseFromProposalResult(res, err)
	s.member.RequestMetrics.ObserveProposal(kind, time.Since(begin), err)
	return m, err
}

// responseWithHeader is implemented by all responses that have a header.
type responseWithHeader interface{ GetHeader() *pb.ResponseHeader }

// ResponseFromProposalResult converts the result of a proposal into the response or error for the client.
func (s *Keyspace) ResponseFromProposalResult(res state.CommandResult, err error) (proto.Message, error) {
	if err != nil {
		s.FailedProposalCount.Add(1)
		return nil, rpcerr.ToGRPC(err)
	}
	if res.Err != nil {
		return nil, rpcerr.ToGRPC(res.Err)
	}
	if r, ok := res.Response.(responseWithHeader); ok {
		s.fillResponseHeader(r.GetHeader())
	}
	return res.Response, nil
}
