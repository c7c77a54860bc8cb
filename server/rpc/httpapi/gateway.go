package httpapi

import (
	"context"
	"crypto/fips140"
	"crypto/tls"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/http"
	"strings"

	"github.com/gorilla/websocket"
	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/tmc/grpc-websocket-proxy/wsproxy"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	electiongw "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb/gw"
	lockgw "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb/gw"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/budget"
)

// gatewayBufferBytes is the buffer size of the in-process connection to the gRPC services.
const gatewayBufferBytes = 1 << 20

// Gateway translates JSON requests (POST /v3/...) into gRPC calls. The calls use an in-process connection, so
// that they pass the same checks as any other RPC.
type Gateway struct {
	defaultTarget     GatewayTarget
	responseBudget    *budget.Budget
	httpHandler       http.Handler
	inProcessListener *bufconn.Listener
	grpcConn          *grpc.ClientConn
	serveDoneCh       chan struct{} // closed when the gRPC server has stopped serving inProcessListener
}

// GatewayTarget describes the keyspace to which the JSON gateway forwards a request.
type GatewayTarget struct {
	// Host is the host name that routes to the keyspace. It is empty for the default keyspace.
	Host string
	// KeyspaceID is the ID under which the response memory budget tracks the keyspace's responses.
	KeyspaceID uint32
	// CheckClientCert returns an error if the keyspace does not trust the client's certificate. If it is nil, all
	// clients are accepted.
	CheckClientCert func(*tls.ConnectionState) error
	// HasCommonNameIdentity reports whether the client presents a certificate whose common name would
	// authenticate it over gRPC. The gateway cannot forward that identity, so it rejects such requests.
	HasCommonNameIdentity func(*tls.ConnectionState) bool
	// OnRefusal is told about the requests that HasCommonNameIdentity rejects.
	OnRefusal func(*http.Request, error)
}

// NewGateway creates a JSON gateway to the gRPC services of g. defaultTarget is the keyspace that ServeHTTP
// serves, and responses is the memory budget that JSON responses count against. Close the gateway before
// stopping g.
func NewGateway(
	g interface{ Serve(net.Listener) error }, defaultTarget GatewayTarget, responses *budget.Budget, l *slog.Logger,
) (*Gateway, error) {
	lis := bufconn.Listen(gatewayBufferBytes)
	conn, err := grpc.NewClient("passthrough:///gateway",
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithUnaryInterceptor(unaryClientInterceptor), grpc.WithStreamInterceptor(streamClientInterceptor),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
	if err != nil {
		return nil, fmt.Errorf("connect the gateway to the gRPC services: %w", err)
	}
	mux := newGatewayMux()
	w := &Gateway{
		defaultTarget: defaultTarget, responseBudget: responses, httpHandler: withWebSockets(withWriteTimeoutAndCertCheck(mux), l),
		inProcessListener: lis, grpcConn: conn, serveDoneCh: make(chan struct{}),
	}
	for _, register := range []func(context.Context, *runtime.ServeMux, *grpc.ClientConn) error{
		gw.RegisterKVHandler, gw.RegisterWatchHandler, gw.RegisterLeaseHandler,
		gw.RegisterClusterHandler, gw.RegisterMaintenanceHandler, gw.RegisterAuthHandler,
		lockgw.RegisterLockHandler, electiongw.RegisterElectionHandler,
	} {
		if err := register(context.Background(), mux, conn); err != nil {
			_ = conn.Close()
			return nil, fmt.Errorf("register gateway handlers: %w", err)
		}
	}
	go func() {
		defer close(w.serveDoneCh)
		_ = g.Serve(lis) // Serve returns when Close closes the listener
	}()
	return w, nil
}

// newGatewayMux returns a mux that uses etcd's JSON format: proto field names, no empty fields, and base64
// for bytes. Unknown fields are ignored.
func newGatewayMux() *runtime.ServeMux {
	return runtime.NewServeMux(runtime.WithMarshalerOption(runtime.MIMEWildcard, &runtime.HTTPBodyMarshaler{
		Marshaler: &runtime.JSONPb{
			MarshalOptions:   protojson.MarshalOptions{UseProtoNames: true},
			UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: true},
		},
	}))
}

// withWebSockets also makes streaming RPCs available over WebSockets. Each message is one JSON document, and
// may be as large as the services allow.
func withWebSockets(h http.Handler, l *slog.Logger) http.Handler {
	proxy := wsproxy.WebsocketProxy(h,
		wsproxy.WithRequestMutator(func(_, out *http.Request) *http.Request {
			out.Method = http.MethodPost // the WebSocket handshake is a GET, but the gateway expects POST
			return out
		}),
		wsproxy.WithMaxRespBodyBufferSize(math.MaxInt32),
		wsproxy.WithLogger(websocketLogger{l}))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !websocket.IsWebSocketUpgrade(r) {
			h.ServeHTTP(w, r)
			return
		}
		// The handshake's SHA-1 protects nothing (RFC 6455, section 10.8), so FIPS 140 does not apply.
		fips140.WithoutEnforcement(func() { proxy.ServeHTTP(w, r) })
	})
}

// withWriteTimeoutAndCertCheck aborts a response if the client stops reading it, or if the keyspace no longer trusts the
// client.
func withWriteTimeoutAndCertCheck(next http.Handler) http.Handler {
	return http.HandlerFunc(func(to http.ResponseWriter, r *http.Request) {
		timed := newDeadlineWriter(to, sendTimeout)
		defer timed.clearDeadline()
		w := http.ResponseWriter(timed)
		if p, _ := r.Context().Value(requestInfoKey{}).(gatewayRequestInfo); p.checkClientCert != nil {
			ctx, cancel := context.WithCancel(r.Context())
			defer cancel()
			w = &certCheckingWriter{ResponseWriter: w, checkClientCert: p.checkClientCert, cancelRequest: cancel}
			r = r.WithContext(ctx)
		}
		next.ServeHTTP(w, r)
	})
}

type websocketLogger struct{ logger *slog.Logger }

func (w websocketLogger) Warnln(v ...any) { w.logger.Warn("websocket", "error", fmt.Sprint(v...)) }

// Debugln discards its input, because debug lines contain client messages, including tokens.
func (w websocketLogger) Debugln(...any) {}

// gatewayRequestInfo carries details of an HTTP request, such as its host name, to the gRPC call that the
// JSON gateway makes for it.
type gatewayRequestInfo struct {
	keyspaceHost   string // the host name that selects the keyspace; empty for the default keyspace
	arrivedOverTLS bool
	// host, remoteAddr and commonName are those of the HTTP request.
	host, remoteAddr, commonName string
	// checkClientCert returns an error once the keyspace no longer trusts the client. If it is nil, all clients
	// are accepted.
	checkClientCert func() error
	// responseReservation holds the memory for the JSON response.
	responseReservation *budget.Reservation
	// maxReservationBytes is the most that responseReservation can hold.
	maxReservationBytes int64
}

type requestInfoKey struct{}

// headerArrivedOverTLS tells the services that the request reached the gateway over TLS.
const headerArrivedOverTLS = "metastore-secure"

// headerOrigin tells the services the client's common name, the host and the remote address of a request, as its
// last three values. An HTTP client can add earlier ones.
const headerOrigin = "metastore-origin-bin"

// errNoRequestInfo is returned if the context of a JSON gateway call lacks its gatewayRequestInfo. That value
// holds the host name that selects the keyspace, so without it the call would wrongly reach the default
// keyspace.
var errNoRequestInfo = status.Error(codes.Internal, "the gateway cannot determine the keyspace of the request")

// forwardRequestInfo prepares the gRPC call for an HTTP request. It checks the client's certificate again,
// and sets the call's :authority to the request's host name, by which the services select the keyspace.
func forwardRequestInfo(ctx context.Context, opts []grpc.CallOption) (context.Context, []grpc.CallOption, error) {
	p, ok := ctx.Value(requestInfoKey{}).(gatewayRequestInfo)
	if !ok {
		return ctx, nil, errNoRequestInfo
	}
	// Check the certificate again, because the request body may have arrived long after the headers.
	if p.checkClientCert != nil {
		if err := p.checkClientCert(); err != nil {
			return ctx, nil, err
		}
	}
	ctx = metadata.AppendToOutgoingContext(ctx, headerOrigin, p.commonName, headerOrigin, p.host,
		headerOrigin, p.remoteAddr)
	if p.keyspaceHost == "" {
		return ctx, opts, nil
	}
	if p.arrivedOverTLS {
		ctx = metadata.AppendToOutgoingContext(ctx, headerArrivedOverTLS, "1")
	}
	return ctx, append(opts, grpc.CallAuthority(p.keyspaceHost)), nil
}

func unaryClientInterceptor(
	ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	ctx, opts, err := forwardRequestInfo(ctx, opts)
	if err != nil {
		return err
	}
	if err := next(ctx, method, req, reply, conn, opts...); err != nil {
		return err
	}
	// Reserve memory for the JSON encoding of the response. Reserve at most maxReservationBytes, so that a
	// very large response is still sent instead of being rejected.
	p := ctx.Value(requestInfoKey{}).(gatewayRequestInfo)
	err = p.responseReservation.Grow(int(min(jsonToProtoSizeFactor*int64(proto.Size(reply.(proto.Message))), p.maxReservationBytes)))
	if err == nil || method != pb.KV_Range_FullMethodName {
		// Only a Range may fail for lack of memory; a write may have taken effect, so the client must get its
		// response.
		return nil
	}
	if ctx.Err() != nil {
		return status.FromContextError(ctx.Err()).Err()
	}
	return err
}

// jsonToProtoSizeFactor is the memory needed to send a response as JSON, as a multiple of its protobuf size.
// Base64 adds a third, and the text is copied.
const jsonToProtoSizeFactor = 4

func streamClientInterceptor(
	ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	ctx, opts, err := forwardRequestInfo(ctx, opts)
	if err != nil {
		return nil, err
	}
	return next(ctx, d, conn, method, opts...)
}

// IsGatewayPeer reports whether an RPC arrived over the gateway's in-process connection.
func IsGatewayPeer(p *peer.Peer) bool {
	return p.Addr != nil && p.Addr.Network() == inProcessNetworkName
}

// GatewayRequestUsedTLS reports whether the HTTP request behind a gateway RPC arrived over TLS. It reads gRPC
// metadata that any client can set, so check IsGatewayPeer first.
func GatewayRequestUsedTLS(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, headerArrivedOverTLS)) > 0
}

// RequestOrigin returns the host that the client of an RPC asked for, and the client's
// address. For an RPC from the gateway, they are those of the HTTP request.
func RequestOrigin(ctx context.Context) (host, remoteAddr string) {
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		if IsGatewayPeer(p) {
			if v := metadata.ValueFromIncomingContext(ctx, headerOrigin); len(v) >= 2 {
				return v[len(v)-2], v[len(v)-1]
			}
		}
		remoteAddr = p.Addr.String()
	}
	if v := metadata.ValueFromIncomingContext(ctx, ":authority"); len(v) > 0 {
		host = v[0]
	}
	return host, remoteAddr
}

// ClientCommonName returns the common name in the verified certificate of an RPC's client, or "". For an RPC from
// the gateway, it is that of the HTTP client.
func ClientCommonName(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return ""
	}
	if v := metadata.ValueFromIncomingContext(ctx, headerOrigin); IsGatewayPeer(p) && len(v) >= 3 {
		return v[len(v)-3]
	}
	info, _ := p.AuthInfo.(credentials.TLSInfo)
	return VerifiedCommonName(&info.State)
}

// VerifiedCommonName returns the common name in a client's verified certificate, or "". client may be nil.
func VerifiedCommonName(client *tls.ConnectionState) string {
	if client == nil || len(client.VerifiedChains) == 0 || len(client.VerifiedChains[0]) == 0 {
		return ""
	}
	return client.VerifiedChains[0][0].Subject.CommonName
}

// inProcessNetworkName is the network name of bufconn addresses.
const inProcessNetworkName = "bufconn"

// ServeHTTP serves the default keyspace, under /v3/ and the legacy prefix /v3beta/.
func (w *Gateway) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	w.ServeKeyspace(rw, r, w.defaultTarget)
}

// ServeKeyspace serves a request for the given keyspace.
func (w *Gateway) ServeKeyspace(rw http.ResponseWriter, r *http.Request, target GatewayTarget) {
	reservation := w.responseBudget.NewReservationForConn(r.Context(), r.RemoteAddr)
	reservation.SetKeyspaceID(target.KeyspaceID)
	defer reservation.Release()
	p := gatewayRequestInfo{
		keyspaceHost: target.Host, arrivedOverTLS: r.TLS != nil, responseReservation: &reservation,
		maxReservationBytes: w.responseBudget.MaxReservationBytes(),
	}
	p.host = r.Host
	p.remoteAddr = r.RemoteAddr
	p.commonName = VerifiedCommonName(r.TLS)
	if client := r.TLS; target.CheckClientCert != nil {
		p.checkClientCert = func() error { return target.CheckClientCert(client) }
	}
	r = r.WithContext(context.WithValue(r.Context(), requestInfoKey{}, p))
	if rest, ok := strings.CutPrefix(r.URL.Path, "/v3beta/"); ok {
		r.URL.Path = "/v3/" + rest
	}
	if target.HasCommonNameIdentity(r.TLS) {
		err := status.Error(codes.InvalidArgument,
			"CommonName of client sending a request against gateway will be ignored and not used as expected")
		target.OnRefusal(r, err)
		WriteGRPCError(rw, err)
		return
	}
	w.httpHandler.ServeHTTP(rw, r)
}

// Close cancels all RPCs of the gateway and closes its connection.
func (w *Gateway) Close() error {
	err := w.grpcConn.Close()
	_ = w.inProcessListener.Close()
	<-w.serveDoneCh
	return err
}
