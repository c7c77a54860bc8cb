package rpc

import (
	"context"
	"strings"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

// AuthOptions are how callers prove who they are. The zero value is etcd's
// default.
type AuthOptions struct {
	Scheme auth.Scheme
	// BcryptCost is the cost of hashing passwords. An invalid one means bcrypt's default.
	BcryptCost int
	// CertUsers makes the common name of a verified client certificate the user's name,
	// for callers without a token.
	CertUsers bool
}

// identify returns the user who makes a call. It is nobody while authentication is off, and
// for callers without token and certificate. A long call keeps its user after the token
// has expired, see rememberCaller. A call for administrators fails if the caller is none.
func (s *Server) identify(ctx context.Context) (auth.Identity, error) {
	users := s.b.Keyspace().Auth()
	if s.isForAdministrators(ctx) {
		return s.identifyAdministrator(ctx, users)
	}
	return s.identifyUser(ctx, users)
}

func (s *Server) identifyUser(ctx context.Context, users *auth.State) (auth.Identity, error) {
	if !users.Enabled() {
		return auth.Identity{}, nil
	}
	by, err := s.identifyNow(ctx, users)
	if c, ok := ctx.Value(callerKey{}).(*caller); ok {
		return c.resolve(by, err, s.b.Keyspace().Auth())
	}
	return by, err
}

// identifyNow reads the token or the certificate of a call. users were loaded before, so that a change
// in between is noticed.
func (s *Server) identifyNow(ctx context.Context, users *auth.State) (auth.Identity, error) {
	if token, ok := tokenOf(ctx); ok {
		return s.fromToken(ctx, token)
	}
	// A gateway calls for other clients, so its certificate does not name the caller.
	if s.o.Auth.CertUsers && len(metadata.ValueFromIncomingContext(ctx, "grpcgateway-accept")) == 0 {
		return fromCertificate(ctx, users.Revision()), nil
	}
	return auth.Identity{}, nil
}

func tokenOf(ctx context.Context) (token string, ok bool) {
	tokens := metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameGRPC)
	if len(tokens) == 0 {
		tokens = metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameSwagger)
	}
	if len(tokens) == 0 {
		return "", false
	}
	return strings.TrimPrefix(tokens[0], "Bearer "), true
}

// tokenScope is the ID by which a signed token names the keyspace: the first ID that the keyspace had.
func (s *Server) tokenScope() uint32 {
	i := s.b.Info()
	if i.Origin != 0 {
		return uint32(i.Origin)
	}
	return uint32(i.ID)
}

// knowsToken tells whether this member has applied the entry that issued a token. If the keyspace
// has moved, its index says little, but its tokens have moved with it.
func (s *Server) knowsToken(token string, index uint64) bool {
	k := s.b.Keyspace()
	if applied, _ := k.Applied(); applied >= index {
		return true
	}
	_, known := k.Tokens().Lookup(token, k.Auth())
	return known
}

func (s *Server) fromToken(ctx context.Context, token string) (auth.Identity, error) {
	if s.o.Auth.Scheme.JWT != nil {
		if err := mustStop(ctx); err != nil { // to verify a signature takes long
			return auth.Identity{}, err
		}
		return s.o.Auth.Scheme.JWT.Identify(token, s.tokenScope(), s.now())
	}
	index, ok := auth.TokenIndex(token)
	if !ok || s.o.Auth.Scheme.None {
		return auth.Identity{}, auth.ErrInvalidToken
	}
	if !s.knowsToken(token, index) {
		// Another member issued it. Catch up first.
		if err := mustStop(ctx); err != nil {
			return auth.Identity{}, err
		}
		if err := s.b.ReadBarrier(ctx); err != nil {
			return auth.Identity{}, err
		}
	}
	m := s.b.Keyspace()
	users := m.Auth()
	user, ok := m.Tokens().Lookup(token, users)
	if !ok {
		return auth.Identity{}, auth.ErrInvalidToken
	}
	return auth.Identity{User: user, Revision: users.Revision()}, nil
}

func fromCertificate(ctx context.Context, rev uint64) auth.Identity {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return auth.Identity{}
	}
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok {
		return auth.Identity{}
	}
	for _, chain := range info.State.VerifiedChains {
		if len(chain) > 0 {
			return auth.Identity{User: chain[0].Subject.CommonName, Revision: rev}
		}
	}
	return auth.Identity{}
}

// permission checks whether a user may make a request.
type permission func(users *auth.State, by auth.Identity) error

// allow identifies the caller and checks its permission. The permission may change while data is read.
// So recheck has to be called before the data is sent. All errors are ready for the client.
func (s *Server) allow(ctx context.Context, check permission) (allowance, error) {
	by, err := s.identify(ctx)
	if err != nil {
		return allowance{}, rpcerr.ToGRPC(err)
	}
	// Load the users again. If they have changed since the caller was identified, the
	// check fails because of the old revision.
	users := s.b.Keyspace().Auth()
	if err := check(users, by); err != nil {
		return allowance{}, rpcerr.ToGRPC(err)
	}
	return allowance{s: s, by: by, identified: users.Enabled()}, nil
}

// allowance is a permission that a caller had.
type allowance struct {
	s  *Server
	by auth.Identity
	// identified is false if users were off.
	identified bool
}

// recheck fails if users or roles have changed since.
func (a allowance) recheck() error {
	now := a.s.b.Keyspace().Auth()
	if now.Enabled() && !a.identified {
		return rpcerr.ToGRPC(auth.ErrUserEmpty)
	}
	if err := now.CheckFresh(a.by); err != nil {
		return rpcerr.ToGRPC(err)
	}
	return nil
}

// allowAdmin is like allow, for requests that only administrators may make.
func (s *Server) allowAdmin(ctx context.Context) error {
	_, err := s.allow(ctx, (*auth.State).CheckAdmin)
	return err
}

// allowRange is like allow, for reads of a range.
func (s *Server) allowRange(ctx context.Context, key, end []byte) (allowance, error) {
	return s.allow(ctx, func(users *auth.State, by auth.Identity) error { return users.CheckRead(by, key, end) })
}

// allowCall checks requests that only administrators may make, and requests that all users may make.
// All other requests are checked later, when they are answered or applied.
func (s *Server) allowCall(ctx context.Context, req any) error {
	var check permission
	switch r := req.(type) {
	case *pb.CompactionRequest, *pb.DefragmentRequest, *pb.HashRequest, *pb.HashKVRequest,
		*pb.MoveLeaderRequest, *pb.DowngradeRequest, *pb.SnapshotRequest,
		*pb.MemberRemoveRequest, *pb.MemberPromoteRequest, *metastorepb.UpgradeFinishRequest,
		*metastorepb.KeyspaceCreateRequest, *metastorepb.KeyspaceGetRequest, *metastorepb.KeyspaceListRequest, *metastorepb.GroupListRequest,
		*metastorepb.KeyspaceSetRequest, *metastorepb.KeyspaceDeleteRequest, *metastorepb.KeyspaceUndeleteRequest:
		check = (*auth.State).CheckAdmin
	case *pb.AlarmRequest:
		check = (*auth.State).CheckAdmin
		if r.Action == pb.AlarmRequest_GET {
			check = (*auth.State).CheckKnown
		}
	case *pb.StatusRequest, *pb.MemberListRequest, *metastorepb.UpgradeStatusRequest,
		*pb.LeaseGrantRequest, *pb.LeaseRevokeRequest, *pb.LeaseTimeToLiveRequest:
		check = (*auth.State).CheckKnown
	default:
		return nil
	}
	_, err := s.allow(ctx, check)
	return err
}
