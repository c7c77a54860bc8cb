package limits

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/call"
)

// AdmitStream checks the caller's certificate, and returns a stream that applies the limits to each message.
func (t *Tenant) AdmitStream(ctx context.Context, ss grpc.ServerStream) (grpc.ServerStream, error) {
	if err := t.CheckClientCert(ctx, false); err != nil {
		return nil, err
	}
	stream := &tenantStream{ServerStream: ss, tenant: t}
	if call.HasKeyspaceHeader(ctx) {
		stream.adminCtx = authz.WithIdentityCache(ctx)
	}
	return stream, nil
}

// ThrottleStream delays the next chunk of a streamed response while the keyspace is over its rate limit
// because of large responses. Range requests are delayed in the same way.
func (t *Tenant) ThrottleStream(ctx context.Context) error {
	if !t.Throttles(ctx) {
		return nil
	}
	return call.Sleep(ctx, t.Policy().RangeThrottleDelay())
}

func (t *Tenant) ChargeStream(ctx context.Context, sentBytes int) {
	if t.Throttles(ctx) {
		t.Policy().ChargeResponseBytes(int64(sentBytes))
	}
}

// tenantStream applies the keyspace's rate limit to the messages that a client sends. It fails the stream
// once the keyspace no longer trusts the client's certificate.
type tenantStream struct {
	grpc.ServerStream
	tenant *Tenant
	// policyAtLastCertCheck is the keyspace's access policy at the time the client's certificate was last
	// accepted. The certificate is checked again only after the policy changes.
	policyAtLastCertCheck atomic.Pointer[access.Policy]
	// adminCtx is set if the stream has metastorepb.KeyspaceHeader, and caches the administrator's identity.
	adminCtx context.Context
}

// recheckClientCert verifies the client's certificate again if the access policy has changed.
func (s *tenantStream) recheckClientCert() error {
	if s.adminCtx != nil {
		return s.tenant.CheckClientCert(s.adminCtx, true)
	}
	r := s.tenant.Policy()
	if r == s.policyAtLastCertCheck.Load() {
		return nil
	}
	if err := s.tenant.CheckClientCert(s.Context(), true); err != nil {
		return err
	}
	s.policyAtLastCertCheck.Store(r)
	return nil
}

// SendMsg implements grpc.ServerStream.
func (s *tenantStream) SendMsg(m any) error {
	if err := s.recheckClientCert(); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}

// RecvMsg implements grpc.ServerStream.
func (s *tenantStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	if s.adminCtx == nil {
		r := s.tenant.Policy()
		if err := call.Sleep(s.Context(), r.ReserveStreamMessageToken()); err != nil {
			r.RefundStreamMessageToken()
			return err
		}
	}
	return s.recheckClientCert()
}
