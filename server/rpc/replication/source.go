package replication

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
)

// probeKey is read to learn the source's revision. It need not exist.
var probeKey = []byte{0}

// source is one connection to one member of a source. Unlike etcd's client, it never reconnects, so every request
// reaches the member whose cluster ID was verified, and a linearizable read makes that member's later responses
// current too. It replaces an expired auth token, and closes itself if its member hangs (hung_member.go). It
// implements grpc.ClientConnInterface.
type source struct {
	*link
	clusterID uint64
	// keyspace is sent in metastorepb.KeyspaceHeader, unless it is empty.
	keyspace string
}

// link is the part of a source that withKeyspace shares.
type link struct {
	conn     *grpc.ClientConn
	config   *state.ReplicaSource
	endpoint string
	// otherEndpoints is empty until the handshake has succeeded.
	otherEndpoints []string
	// lifetime is canceled when the connection is closed.
	lifetime    context.Context
	endLifetime context.CancelCauseFunc

	// token is never nil, and points to a new string after each login.
	token            atomic.Pointer[string]
	logins           singleflight.Group
	isCheckingMember atomic.Bool
}

func (s *source) close() {
	s.endLifetime(nil)
	_ = s.conn.Close() // Close fails only if the connection is already closed
}

// withKeyspace returns a source that addresses another keyspace over the same connection.
func (s *source) withKeyspace(ctx context.Context, name string) (*source, error) {
	other := &source{link: s.link, keyspace: name}
	return other, other.readClusterID(ctx)
}

// Invoke implements grpc.ClientConnInterface. It applies requestTimeout to all RPCs except HashKV.
func (s *source) Invoke(ctx context.Context, method string, request, response any, opts ...grpc.CallOption) error {
	if method != pb.Maintenance_HashKV_FullMethodName {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, requestTimeout)
		defer cancel()
	}
	return s.roundTrip(ctx, func(ctx context.Context) error { return s.conn.Invoke(ctx, method, request, response, opts...) })
}

// NewStream implements grpc.ClientConnInterface.
func (s *source) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	if s.config.Username != "" {
		// A stream cannot be retried here, so let a unary RPC replace an expired token. The stream reports any
		// other problem itself.
		_, _ = s.revision(ctx)
	}
	return s.conn.NewStream(s.withMetadata(ctx), desc, method, opts...)
}

// roundTrip calls send with the metadata for one request. If the source rejects the auth token, the request has
// had no effect, so roundTrip logs in and sends it once more.
func (s *source) roundTrip(ctx context.Context, send func(context.Context) error) (err error) {
	if len(s.otherEndpoints) > 0 {
		check := time.AfterFunc(slowRequestThreshold, s.closeIfMemberHangs)
		defer func() {
			// A caller that gives up early has learned nothing about the member.
			if code := status.Code(err); code != codes.Canceled && code != codes.DeadlineExceeded {
				check.Stop()
			}
		}()
	}
	token := s.token.Load()
	err = restoreErrorCode(send(s.withMetadata(ctx)))
	// If the login fails, the auth error makes the caller reconnect, which reports the reason.
	if isAuthError(err) && s.config.Username != "" {
		tokenRenewed := s.token.Load() != token
		if tokenRenewed || s.logIn(ctx) == nil {
			err = restoreErrorCode(send(s.withMetadata(ctx)))
		}
	}
	if err != nil && errors.Is(context.Cause(s.lifetime), errMemberHangs) {
		return errMemberHangs
	}
	return err
}

// logIn replaces the auth token. Concurrent callers share one request, because a password check is expensive.
func (l *link) logIn(ctx context.Context) error {
	result := l.logins.DoChan("", func() (any, error) {
		ctx, cancel := context.WithTimeout(l.lifetime, requestTimeout)
		defer cancel()
		ctx = metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)
		r, err := pb.NewAuthClient(l.conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: l.config.Username, Password: l.config.Password})
		if err = restoreErrorCode(err); err != nil && !errors.Is(err, rpctypes.ErrGRPCAuthNotEnabled) {
			return nil, err
		}
		token := r.GetToken()
		l.token.Store(&token)
		return nil, nil
	})
	select {
	case r := <-result:
		return r.Err
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
}

func (s *source) withMetadata(ctx context.Context) context.Context {
	md := metadata.Pairs(rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)
	if token := *s.token.Load(); token != "" {
		md.Set(rpctypes.TokenFieldNameGRPC, token)
	}
	if s.keyspace != "" {
		md.Set(metastorepb.KeyspaceHeader, s.keyspace)
	}
	return metadata.NewOutgoingContext(ctx, md)
}

func (s *source) readClusterID(ctx context.Context) error {
	r, err := pb.NewKVClient(s).Range(ctx, &pb.RangeRequest{Key: probeKey, CountOnly: true, Serializable: true})
	s.clusterID = r.GetHeader().GetClusterId()
	return err
}

// revision returns a revision that includes every write that the source acknowledged before the call.
func (s *source) revision(ctx context.Context) (int64, error) {
	r, err := pb.NewKVClient(s).Range(ctx, &pb.RangeRequest{Key: probeKey, CountOnly: true})
	return r.GetHeader().GetRevision(), err
}

// compactRevisionAbove returns the source's compact revision, or 0 if that is not above rev. Only a canceled watch
// reveals it cheaply.
func (s *source) compactRevisionAbove(ctx context.Context, rev int64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// Read first, because a watch that is not canceled would make the source replay its history.
	// The read is linearizable where possible, because etcd's grpc-proxy serves serializable ones from its cache.
	read := &pb.RangeRequest{Key: probeKey, Revision: rev, CountOnly: true}
	_, err := pb.NewKVClient(s).Range(ctx, read)
	if isFencedError(err) {
		read.Serializable = true
		_, err = pb.NewKVClient(s).Range(ctx, read)
	}
	if !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		return 0, err
	}
	stream, err := s.watch(ctx, &pb.WatchCreateRequest{Key: probeKey, StartRevision: rev})
	for err == nil {
		var r *pb.WatchResponse
		if r, err = stream.Recv(); r.GetCompactRevision() != 0 {
			return r.CompactRevision, nil
		}
	}
	return 0, fmt.Errorf("read the source's compact revision: %w", err)
}

// updateFences adds or removes a fence. For etcd, a fence is a CORRUPT alarm with the token as its member ID, and
// the response has an empty Keyspace. NOSPACE would not do, because it allows deletes and lease expiry.
func (s *source) updateFences(ctx context.Context, r *metastorepb.FenceUpdateRequest) (*metastorepb.FenceUpdateResponse, error) {
	resp, err := metastorepb.NewFencesClient(s).Update(ctx, r)
	if status.Code(err) != codes.Unimplemented {
		return resp, err
	}
	resp = &metastorepb.FenceUpdateResponse{}
	for _, alarm := range []*pb.AlarmRequest{
		{Action: pb.AlarmRequest_ACTIVATE, MemberID: r.Add}, {Action: pb.AlarmRequest_DEACTIVATE, MemberID: r.Remove},
		{Action: pb.AlarmRequest_GET},
	} {
		if alarm.Alarm = pb.AlarmType_CORRUPT; alarm.MemberID == 0 && alarm.Action != pb.AlarmRequest_GET {
			continue
		}
		alarms, err := pb.NewMaintenanceClient(s).Alarm(ctx, alarm)
		if err != nil {
			return nil, err
		}
		resp.Fences = resp.Fences[:0]
		for _, a := range alarms.Alarms {
			resp.Fences = append(resp.Fences, a.MemberID)
		}
	}
	resp.Revision, err = s.revision(ctx)
	return resp, err
}

// restoreErrorCode returns one of etcd's errors with its own code, which etcd's grpc-proxy replaces with Unknown.
func restoreErrorCode(err error) error {
	if status.Code(err) != codes.Unknown {
		return err
	}
	if known := (rpctypes.EtcdError{}); errors.As(rpctypes.Error(err), &known) {
		return status.Error(known.Code(), known.Error())
	}
	return err
}

// isConnectionError reports whether a request's connection has failed, timed out or been closed.
func isConnectionError(err error) bool {
	code := status.Code(err)
	return code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.Canceled
}

// isFencedError reports whether a fence has rejected a request, which then had no effect.
func isFencedError(err error) bool {
	return errors.Is(err, rpctypes.ErrGRPCCorrupt) || errors.Is(err, rpcerr.ToGRPC(state.ErrFenced))
}

// isAuthError reports whether a request was rejected because the connection needs a new token.
func isAuthError(err error) bool {
	return errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) || errors.Is(err, rpctypes.ErrGRPCAuthOldRevision) ||
		errors.Is(err, rpctypes.ErrGRPCUserEmpty)
}
