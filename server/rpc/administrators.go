package rpc

import (
	"context"
	"crypto/tls"
	"strings"

	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/store/auth"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// Administrators manage keyspaces, groups and upgrades. Usually, whoever may administer the default
// keyspace is one. If administrators have authorities of their own, a caller needs a certificate from
// one of these, or has to be a user of the default keyspace with the role root.
//
// The authorities may change at any time, so each call and each step of a long one checks the caller
// again.

var (
	errNotAdministrator = status.Error(codes.PermissionDenied,
		"only administrators of the cluster may do this: show a certificate from the members' --admin-trusted-ca-file, or log in to the default keyspace as a user with the role root")
	errOldCertificate = status.Error(codes.Unavailable,
		"the members no longer take the client certificate of this connection: connect again")
)

// servicesOfAdministrators is how the names of the methods begin that only administrators may call.
const servicesOfAdministrators = "/metastore.v1."

// isForAdministrators tells whether only administrators may make a call. It is false if administrators
// have no authorities of their own. Switching users on is for administrators, too: root becomes one.
func (s *Server) isForAdministrators(ctx context.Context) bool {
	if s.o.IsAdministrator == nil || s.keyspace != nil {
		return false
	}
	method, _ := grpc.Method(ctx)
	return strings.HasPrefix(method, servicesOfAdministrators) || method == pb.Auth_AuthEnable_FullMethodName
}

// identifyAdministrator returns the user as whom an administrator makes a call. With a certificate, that
// is root: while users are checked, there is always a user root with the role root.
func (s *Server) identifyAdministrator(ctx context.Context, users *auth.State) (auth.Identity, error) {
	client := callerTLS(ctx)
	if client != nil && s.o.IsAdministrator(client) {
		if !users.Enabled() {
			return auth.Identity{}, nil
		}
		return auth.Identity{User: "root", Revision: users.Revision()}, nil
	}
	if users.Enabled() {
		by, err := s.identifyUser(ctx, users)
		if err != nil || users.CheckAdmin(by) == nil {
			return by, err
		}
	}
	if client != nil && s.isOutdated(client) {
		grpcserver.Dismiss(ctx, true)
		return auth.Identity{}, errOldCertificate
	}
	if client != nil && len(client.PeerCertificates) > 0 && len(client.VerifiedChains) == 0 {
		grpcserver.Dismiss(ctx, true) // the handshake verified nothing, so the client may have a newer certificate
	}
	return auth.Identity{}, errNotAdministrator
}

// isOutdated tells whether the members have dropped the authorities of a certificate since its TLS
// handshake. The client may have a newer certificate.
func (s *Server) isOutdated(client *tls.ConnectionState) bool {
	for _, chain := range client.VerifiedChains {
		if s.o.TrustsClientsOf == nil || s.o.TrustsClientsOf(chain[len(chain)-1]) {
			return false
		}
	}
	return len(client.VerifiedChains) > 0
}

// callerTLS returns the caller's connection; nil: it has no TLS.
func callerTLS(ctx context.Context) *tls.ConnectionState {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			return &info.State
		}
	}
	return nil
}
