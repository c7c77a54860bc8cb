package membertest

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// Proxy serves fake members over gRPC and TLS to an operator in another process. That process has HTTPS_PROXY
// set to the Proxy's address, so the members' host names need no DNS. The Proxy implements only the RPCs that
// create and observe clusters and keyspaces.
type Proxy struct {
	// LookupCluster returns the fake and the serving certificate for the host name of a member.
	LookupCluster func(host string) (*FakeCluster, *tls.Certificate, error)
	// SimulateWrites makes the revision of a cluster or keyspace grow between any two observations.
	SimulateWrites atomic.Bool

	mu sync.Mutex
	// keyspaceByName holds the keyspaces of all fake clusters, which works because the operator's keyspace
	// names are unique across clusters. It is guarded by mu.
	keyspaceByName map[string]*metastorepb.Keyspace
}

// Serve accepts CONNECT requests until the listener is closed.
func (p *Proxy) Serve(l net.Listener) {
	p.keyspaceByName = map[string]*metastorepb.Keyspace{}
	server := grpc.NewServer(grpc.Creds(credentials.NewTLS(&tls.Config{
		ClientAuth: tls.RequestClientCert,
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			_, certificate, err := p.LookupCluster(hello.ServerName)
			return certificate, err
		},
	})))
	pb.RegisterMaintenanceServer(server, &etcdServices{proxy: p})
	pb.RegisterClusterServer(server, &etcdServices{proxy: p})
	pb.RegisterAuthServer(server, &etcdServices{proxy: p})
	metastorepb.RegisterKeyspacesServer(server, &keyspaceService{proxy: p})
	defer server.Stop()
	_ = server.Serve(httpConnectListener{l}) // Serve returns an error when the listener is closed
}

// CopyKeyspace adds a keyspace with the settings of an existing one.
func (p *Proxy) CopyKeyspace(from, to string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keyspaceByName[to] = proto.CloneOf(p.keyspaceByName[from])
	p.keyspaceByName[to].Name = to
}

// httpConnectListener is a listener that handles the CONNECT request at the start of each connection.
type httpConnectListener struct{ net.Listener }

func (t httpConnectListener) Accept() (net.Conn, error) {
	for {
		c, err := t.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if acceptHTTPConnect(c) == nil {
			return c, nil
		}
		_ = c.Close() // the client did not complete its CONNECT request
	}
}

func acceptHTTPConnect(c net.Conn) error {
	if err := c.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		return err
	}
	// The temporary bufio.Reader cannot swallow any TLS bytes, because the client sends nothing more until it
	// has received the CONNECT response.
	if _, err := http.ReadRequest(bufio.NewReader(c)); err != nil {
		return err
	}
	_, err := io.WriteString(c, "HTTP/1.1 200 OK\r\n\r\n")
	return errors.Join(err, c.SetDeadline(time.Time{}))
}

type etcdServices struct {
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedClusterServer
	pb.UnimplementedAuthServer
	proxy *Proxy
}

// resolveRequestTarget returns the cluster and the endpoint that a request was sent to.
func (s *etcdServices) resolveRequestTarget(ctx context.Context) (f *FakeCluster, endpoint string, err error) {
	client, _ := peer.FromContext(ctx)
	name := client.AuthInfo.(credentials.TLSInfo).State.ServerName
	f, _, err = s.proxy.LookupCluster(name)
	return f, "https://" + name + ":2379", err
}

func (s *etcdServices) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	f, endpoint, err := s.resolveRequestTarget(ctx)
	if err != nil {
		return nil, err
	}
	if s.proxy.SimulateWrites.Load() {
		f.CommitWrites(1)
	}
	view := f.Observe(ctx, []string{endpoint})
	st, ok := view.StatusByEndpoint[endpoint]
	if !ok {
		return nil, view.ErrByEndpoint[endpoint]
	}
	return &pb.StatusResponse{
		Header: &pb.ResponseHeader{ClusterId: st.ClusterID, MemberId: uint64(st.ID), Revision: st.Revision},
		Leader: uint64(st.LeaderID), IsLearner: st.IsLearner, RaftIndex: st.RaftIndex,
		RaftAppliedIndex: st.AppliedIndex, RaftTerm: st.RaftTerm,
		DbSize: st.DBSizeBytes, DbSizeInUse: st.DBUsedBytes, DbSizeQuota: st.QuotaBytes,
	}, grpc.SetHeader(ctx, metadata.Pairs("metastore-version", st.Version))
}

func (s *etcdServices) MemberList(ctx context.Context, _ *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	f, endpoint, err := s.resolveRequestTarget(ctx)
	if err != nil {
		return nil, err
	}
	view := f.Observe(ctx, []string{endpoint})
	r := &pb.MemberListResponse{Header: &pb.ResponseHeader{ClusterId: view.ClusterID}}
	for _, m := range view.Members {
		r.Members = append(r.Members,
			&pb.Member{ID: uint64(m.ID), Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs, IsLearner: m.IsLearner})
	}
	return r, view.MemberListErr
}

func (s *etcdServices) MemberAdd(ctx context.Context, r *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	f, _, err := s.resolveRequestTarget(ctx)
	if err != nil {
		return nil, err
	}
	id, err := f.AddLearner(ctx, nil, r.GetPeerURLs()[0])
	return &pb.MemberAddResponse{Member: &pb.Member{ID: uint64(id)}}, err
}

func (s *etcdServices) MemberPromote(ctx context.Context, r *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	f, _, err := s.resolveRequestTarget(ctx)
	if err != nil {
		return nil, err
	}
	return &pb.MemberPromoteResponse{}, f.PromoteLearner(ctx, nil, member.ID(r.GetID()))
}

func (s *etcdServices) AuthStatus(context.Context, *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	return &pb.AuthStatusResponse{}, nil
}

type keyspaceService struct {
	metastorepb.UnimplementedKeyspacesServer
	proxy *Proxy
}

func (s *keyspaceService) Create(_ context.Context, r *metastorepb.KeyspaceCreateRequest) (*metastorepb.KeyspaceCreateResponse, error) {
	s.proxy.mu.Lock()
	defer s.proxy.mu.Unlock()
	s.proxy.keyspaceByName[r.GetName()] = &metastorepb.Keyspace{Name: r.GetName(), Settings: r.GetSettings(), Revision: 1}
	return &metastorepb.KeyspaceCreateResponse{}, nil
}

func (s *keyspaceService) Get(_ context.Context, r *metastorepb.KeyspaceGetRequest) (*metastorepb.KeyspaceGetResponse, error) {
	s.proxy.mu.Lock()
	defer s.proxy.mu.Unlock()
	k := s.proxy.keyspaceByName[r.GetName()]
	if k == nil {
		return nil, status.Error(codes.NotFound, "no such keyspace")
	}
	if s.proxy.SimulateWrites.Load() {
		k.Revision++
	}
	return &metastorepb.KeyspaceGetResponse{Keyspace: proto.CloneOf(k)}, nil
}

func (s *keyspaceService) Set(_ context.Context, r *metastorepb.KeyspaceSetRequest) (*metastorepb.KeyspaceSetResponse, error) {
	s.proxy.mu.Lock()
	defer s.proxy.mu.Unlock()
	proto.Merge(s.proxy.keyspaceByName[r.GetName()].GetSettings(), r.GetSettings())
	return &metastorepb.KeyspaceSetResponse{}, nil
}

// List implements only the request for deleted keyspaces, and always returns an empty list.
func (s *keyspaceService) List(context.Context, *metastorepb.KeyspaceListRequest) (*metastorepb.KeyspaceListResponse, error) {
	return &metastorepb.KeyspaceListResponse{}, nil
}
