package recorder

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/audit"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/httpapi"
)

// Users identifies callers in one keyspace, without blocking. *authz.Authorizer implements it.
type Users interface {
	IsEnabled() bool
	LookUpUser(ctx context.Context, h *call.Metadata) string
}

// Request describes a request that was served or refused: a unary RPC, a whole stream, or the creation of
// one watcher. It is passed by value, so that it stays on the stack. Its messages may be reused once Record
// returns, so the Recorder copies what it keeps.
type Request struct {
	Ctx context.Context
	// Users belongs to the keyspace that the request reached, which is the default one if routing failed.
	Users    Users
	Metadata *call.Metadata
	// Request is the first message of a stream. It is nil for a bidirectional stream, and for a stream that was
	// refused before its first message.
	Request any
	// Response is nil for a stream. It may be a nil pointer if Err is set.
	Response any
	// EncodedResponseBytes is the size of the key-value pairs that are sent in addition to Response.
	EncodedResponseBytes int
	Err                  error
	StartTime            time.Time
	Took                 time.Duration
}

// client returns the sender of the request. It allocates only once for the RPCs that share their metadata.
func (r Request) client() call.Client {
	h := r.Metadata
	cached := h.Client.Load()
	if cached == nil {
		cached = &call.Client{Keyspace: audit.DefaultKeyspace, ViaGateway: call.IsFromGateway(r.Ctx)}
		if h.HasTenantCredentials() {
			cached.Keyspace = h.KeyspaceName
		}
		_, cached.Address = httpapi.RequestOrigin(r.Ctx)
		cached.CommonName = httpapi.ClientCommonName(r.Ctx)
		agentHeader := "user-agent"
		if cached.ViaGateway {
			agentHeader = "grpcgateway-user-agent"
		}
		if agent := metadata.ValueFromIncomingContext(r.Ctx, agentHeader); len(agent) > 0 {
			cached.UserAgent = agent[0]
		}
		h.Client.Store(cached)
	}
	c := *cached
	if c.User = h.User.Load(); c.User == "" {
		c.User = r.Users.LookUpUser(r.Ctx, h)
		h.User.Store(c.User)
	}
	return c
}

// keyspace returns the name of the keyspace that the request addressed, which need not exist.
func (r Request) keyspace() string {
	if r.Metadata.IsTenantKeyspace {
		return r.Metadata.KeyspaceName
	}
	return audit.DefaultKeyspace
}

// responseBytes returns the encoded size of the response.
func (r Request) responseBytes() int {
	return messageBytes(r.Response) + r.EncodedResponseBytes
}

func messageBytes(m any) int {
	msg, _ := m.(proto.Message)
	return proto.Size(msg)
}

// keyAccess is a request's use of one key or range.
type keyAccess struct {
	// op is "range", "put", "delete", "compare" or "watch".
	op            string
	key, rangeEnd []byte
	limit         int64
}

// visitKeys calls visit for the keys of a KV or watch request, until visit returns false. For a transaction that
// has a response, it visits the branch that ran, and otherwise both. The compares follow the operations.
func visitKeys(request, response any, visit func(keyAccess) bool) bool {
	switch r := request.(type) {
	case *pb.RangeRequest:
		return visit(keyAccess{"range", r.GetKey(), r.GetRangeEnd(), r.GetLimit()})
	case *pb.PutRequest:
		return visit(keyAccess{op: "put", key: r.GetKey()})
	case *pb.DeleteRangeRequest:
		return visit(keyAccess{op: "delete", key: r.GetKey(), rangeEnd: r.GetRangeEnd()})
	case *pb.WatchCreateRequest:
		return visit(keyAccess{op: "watch", key: r.GetKey(), rangeEnd: r.GetRangeEnd()})
	case *pb.TxnRequest:
		resp, _ := response.(*pb.TxnResponse)
		mayHaveSucceeded := resp == nil || resp.Succeeded
		if mayHaveSucceeded && !visitBranchKeys(r.GetSuccess(), resp.GetResponses(), visit) {
			return false
		}
		if !resp.GetSucceeded() && !visitBranchKeys(r.GetFailure(), resp.GetResponses(), visit) {
			return false
		}
		for _, c := range r.GetCompare() {
			if !visit(keyAccess{op: "compare", key: c.GetKey(), rangeEnd: c.GetRangeEnd()}) {
				return false
			}
		}
	}
	return true
}

func visitBranchKeys(ops []*pb.RequestOp, responses []*pb.ResponseOp, visit func(keyAccess) bool) bool {
	for i, op := range ops {
		var request, response any
		switch o := op.GetRequest().(type) {
		case *pb.RequestOp_RequestRange:
			request = o.RequestRange
		case *pb.RequestOp_RequestPut:
			request = o.RequestPut
		case *pb.RequestOp_RequestDeleteRange:
			request = o.RequestDeleteRange
		case *pb.RequestOp_RequestTxn:
			if request = o.RequestTxn; i < len(responses) {
				response = responses[i].GetResponseTxn()
			}
		}
		if !visitKeys(request, response, visit) {
			return false
		}
	}
	return true
}
