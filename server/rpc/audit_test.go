package rpc

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"

	"metastore.io/metastore/server/rpc/audit"
	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/httpapi"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/policy"
	"metastore.io/metastore/server/rpc/recorder"
	"metastore.io/metastore/server/store/watch"
)

// openAuditLog returns an audit log, and a function that closes it and returns its entries. That function fails the
// test if a line is too long or contains "secret".
func openAuditLog(t *testing.T, level, exempt string) (*audit.Log, func() []audit.Entry) {
	t.Helper()
	c := audit.Config{Path: filepath.Join(t.TempDir(), "audit.log"), Level: level, Exempt: exempt}
	l := must[*audit.Log](t)(audit.Open(c, slog.New(slog.DiscardHandler)))
	t.Cleanup(l.Close)
	return l, func() (entries []audit.Entry) {
		l.Close()
		for line := range bytes.Lines(must[[]byte](t)(os.ReadFile(c.Path))) {
			var e audit.Entry
			err := json.Unmarshal(line, &e)
			if err != nil || len(line) > 64<<10 || bytes.Contains(line, []byte("secret")) {
				t.Errorf("line of %d bytes: %.500s: %v", len(line), line, err)
			}
			entries = append(entries, e)
		}
		return entries
	}
}

// summarizeEntries returns each entry's method, user, keys and result.
func summarizeEntries(entries []audit.Entry) (lines []string) {
	for _, e := range entries {
		user := e.UserKeyspace + "/" + e.User
		lines = append(lines, fmt.Sprint(path.Base(e.Method), " ", user, " ", e.Keys, " ", e.Result))
	}
	return lines
}

func wantEntries(t *testing.T, entries []audit.Entry, want ...string) {
	t.Helper()
	if got := summarizeEntries(entries); !slices.Equal(got, want) {
		t.Errorf("the audit log has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// Routing refuses these calls, so no handler can be what records them.
func TestEveryMethodIsAuditedAtItsLevel(t *testing.T) {
	for name, level := range map[string]audit.Level{"admin": audit.Admin, "writes": audit.Writes, "all": audit.All} {
		l, entries := openAuditLog(t, name, "")
		o := Options{AuditLog: l, Keyspaces: oneKeyspace{}, KeyspaceDomains: []string{"stores.test"}}
		conn := dial(t, serve(t, o, watch.Options{}).addr, grpc.WithAuthority("a.stores.test"))
		ctx := metadata.AppendToOutgoingContext(t.Context(), metastorepb.KeyspaceHeader, "b")
		changes := map[string]proto.Message{
			pb.KV_Txn_FullMethodName: &pb.TxnRequest{Success: []*pb.RequestOp{
				{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{}}},
			}},
			pb.Maintenance_Alarm_FullMethodName:      &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE},
			metastorepb.Fences_Update_FullMethodName: &metastorepb.FenceUpdateRequest{Add: 1},
		}
		var want []string
		for method, p := range policy.ByMethod {
			_ = callMethod(ctx, conn, method, cmp.Or[proto.Message](changes[method], &emptypb.Empty{}))
			if p.Audit.Level <= level {
				want = append(want, path.Base(method)+" / [] PermissionDenied")
			}
		}
		got := entries()
		for i := range got {
			got[i].Keys = nil
		}
		wantEntries(t, got, want...)
	}
}

func TestEveryPathIsAuditedAtItsLevel(t *testing.T) {
	for _, level := range []string{"admin", "writes", "all"} {
		l, entries := openAuditLog(t, level, "")
		s, ctx := serve(t, Options{AuditLog: l}, watch.Options{}), t.Context()
		c := s.client
		put := must[*clientv3.PutResponse](t)(c.Put(ctx, "async", "secret"))
		must[*clientv3.PutResponse](t)(c.Put(ctx, "large", strings.Repeat("secret", 100_000)))
		must[*clientv3.TxnResponse](t)(c.Txn(ctx).If(clientv3.Compare(clientv3.Value("async"), "=", "secret")).
			Then(clientv3.OpPut("then\n\xff", "secret")).Else(clientv3.OpDelete("else")).Commit())
		must[*clientv3.DeleteResponse](t)(c.Delete(ctx, "large", clientv3.WithPrevKV()))
		must[*clientv3.GetResponse](t)(c.Get(ctx, "async"))
		must[*clientv3.GetResponse](t)(c.Get(ctx, "async", clientv3.WithSerializable()))
		must[*clientv3.GetResponse](t)(c.Get(ctx, "a", clientv3.WithPrefix()))
		must[*clientv3.TxnResponse](t)(c.Txn(ctx).Then(clientv3.OpGet("async")).Commit())
		kv := pb.NewKVClient(s.conn)
		stream := must[pb.KV_RangeStreamClient](t)(kv.RangeStream(ctx, &pb.RangeRequest{Key: []byte("s")}))
		for err := error(nil); err == nil; {
			_, err = stream.Recv()
		}
		renewals := must[pb.Lease_LeaseKeepAliveClient](t)(pb.NewLeaseClient(s.conn).LeaseKeepAlive(ctx))
		for err := renewals.CloseSend(); err == nil; {
			_, err = renewals.Recv()
		}
		<-c.Watch(ctx, "w", clientv3.WithCreatedNotify())
		all := []string{
			"Put / [{put async }] OK", "Put / [{put large }] OK", `Txn / [{put then\n\xff } {compare async }] OK`,
			"DeleteRange / [{delete large }] OK",
			"Range / [{range async }] OK", "Range / [{range async }] OK", "Range / [{range a b}] OK",
			"Txn / [{range async }] OK", "RangeStream / [{range s }] OK", "LeaseKeepAlive / [] OK",
			"Watch / [{watch w }] OK",
		}
		got := entries()
		wantEntries(t, got, all[:map[string]int{"writes": 4, "all": len(all)}[level]]...)
		if len(got) > 0 && (got[0].Revision != put.Header.Revision ||
			!strings.HasPrefix(got[0].Address, "127.0.0.1:")) {
			t.Errorf("the put of revision %d is recorded as %+v", put.Header.Revision, got[0])
		}
	}
}

// fillMessage sets every text field of a request. Those that may hold a secret get one.
func fillMessage(m protoreflect.Message, depth int) {
	secrets := []string{"value", "password", "hashedPassword", "blob", "client_ca", "ca", "cert", "username"}
	for i, fields := 0, m.Descriptor().Fields(); i < fields.Len(); i++ {
		f, text := fields.Get(i), strings.Repeat("\x01", 2000)
		if slices.Contains(secrets, string(f.Name())) || f.FullName() == "metastore.v1.ReplicaSource.key" {
			text = "secret"
		}
		switch {
		case f.IsMap():
		case f.IsList() && f.Kind() == protoreflect.StringKind:
			m.Mutable(f).List().Append(protoreflect.ValueOfString("https://user:secret@" + text))
		case f.IsList() && f.Message() != nil && depth == 0:
			for range 20 {
				fillMessage(m.Mutable(f).List().AppendMutable().Message(), depth+1)
			}
		case f.IsList():
		case f.Message() != nil && f.Name() != "request_txn" && f.Name() != "request_delete_range" && depth < 3:
			fillMessage(m.Mutable(f).Message(), depth+1)
		case f.Kind() == protoreflect.StringKind:
			m.Set(f, protoreflect.ValueOfString(text))
		case f.Kind() == protoreflect.BytesKind:
			m.Set(f, protoreflect.ValueOfBytes([]byte(text)))
		}
	}
}

func TestAuditLogOmitsNoWrittenKey(t *testing.T) {
	l, entries := openAuditLog(t, "writes", "")
	s, request := must[*Server](t)(New(newMember(t, watch.Options{}), Options{AuditLog: l})), &pb.TxnRequest{}
	key := bytes.Repeat([]byte("k"), 1024)
	for range 60 {
		request.Success = append(request.Success,
			&pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}},
			&pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}})
	}
	method := &call.Method{Row: *policy.ByMethod[pb.KV_Txn_FullMethodName], FullName: pb.KV_Txn_FullMethodName}
	s.services.Recorder.Record(recorder.Request{
		Ctx: t.Context(), Users: s.defaultKeyspace.authorizer, Metadata: &call.Metadata{Method: method}, Request: request,
	})
	deletes, omitted := 0, 0
	for _, e := range entries() {
		omitted += e.OmittedKeys
		deletes += len(slices.DeleteFunc(e.Keys, func(k audit.Key) bool { return k.Op != "delete" }))
	}
	if deletes != 60 || omitted == 0 {
		t.Errorf("the log has %d of 60 deletes, and omits %d reads", deletes, omitted)
	}
}

func TestLogsOfEveryRequestAreBoundedAndHaveNoSecrets(t *testing.T) {
	var log bytes.Buffer
	l, entries := openAuditLog(t, "all", "")
	o := Options{AuditLog: l, Logger: slog.New(slog.NewJSONHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))}
	s := must[*Server](t)(New(newMember(t, watch.Options{}), o))
	for method, p := range policy.ByMethod {
		name := protoreflect.FullName(strings.ReplaceAll(method[1:], "/", "."))
		d := must[protoreflect.Descriptor](t)(protoregistry.GlobalFiles.FindDescriptorByName(name))
		input := d.(protoreflect.MethodDescriptor).Input().FullName()
		request := must[protoreflect.MessageType](t)(protoregistry.GlobalTypes.FindMessageByName(input)).New()
		fillMessage(request, 0)
		for _, err := range []error{nil, errors.New("cannot parse secret")} {
			h := &call.Metadata{Method: &call.Method{Row: *p, FullName: method}}
			s.services.Recorder.Record(recorder.Request{
				Ctx: t.Context(), Users: s.defaultKeyspace.authorizer, Metadata: h, Request: request.Interface(), Err: err,
			})
		}
	}
	all := entries()
	got := slices.DeleteFunc(slices.Clone(all), func(e audit.Entry) bool { return e.Continued })
	if len(got) != 2*len(policy.ByMethod) || len(got) == len(all) {
		t.Errorf("%d entries for %d methods, or none that continues on another line", len(got), len(policy.ByMethod))
	}
	for line := range strings.Lines(log.String()) {
		if len(line) > 64<<10 || strings.Contains(line, "secret") {
			t.Errorf("line of %d bytes: %.500s", len(line), line)
		}
	}
}

func TestSecurityChangesAndExemptions(t *testing.T) {
	var log bytes.Buffer
	l, entries := openAuditLog(t, "writes", "root,b/root")
	b := newMember(t, watch.Options{})
	s := serve(t, Options{
		AuditLog: l, Logger: slog.New(slog.NewTextHandler(&log, nil)), Auth: authz.Options{BcryptCost: 4},
		Keyspaces: oneKeyspace{b: b}, KeyspaceDomains: []string{"stores.test"}, SlowRequestThreshold: time.Hour,
	}, watch.Options{})
	login := func(conn *grpc.ClientConn) context.Context {
		users, ctx := pb.NewAuthClient(conn), t.Context()
		must[*pb.AuthUserAddResponse](t)(users.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "root", Password: "secret"}))
		grant := &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}
		must[*pb.AuthUserGrantRoleResponse](t)(users.UserGrantRole(ctx, grant))
		must[*pb.AuthEnableResponse](t)(users.AuthEnable(ctx, &pb.AuthEnableRequest{}))
		password := &pb.AuthenticateRequest{Name: "root", Password: "secret"}
		r := must[*pb.AuthenticateResponse](t)(users.Authenticate(ctx, password))
		return metadata.AppendToOutgoingContext(ctx, "token", r.Token)
	}
	conn, a := dial(t, s.addr), dial(t, s.addr, grpc.WithAuthority("a.stores.test"))
	ctx, tenantCtx, put := login(conn), login(a), &pb.PutRequest{Key: []byte("k")}
	_ = callMethod(ctx, conn, pb.KV_Put_FullMethodName, put)
	_ = callMethod(tenantCtx, dial(t, s.addr, grpc.WithAuthority("b.stores.test")), pb.KV_Put_FullMethodName, put)
	_ = callMethod(tenantCtx, a, pb.KV_Put_FullMethodName, put)
	_ = callMethod(ctx, conn, pb.KV_Put_FullMethodName, &pb.PutRequest{}) // refused before the caller is identified
	_ = callMethod(ctx, conn, pb.Auth_AuthDisable_FullMethodName, &pb.AuthDisableRequest{})
	wantEntries(t, entries()[8:], "Put a/root [{put k }] OK", "Put default/root [{put  }] InvalidArgument",
		"AuthDisable default/root [] OK")
	for _, want := range []string{
		`msg="added a user" user-name=root keyspace=a`,
		`msg="granted a role to a user" added-role-name=root user-name=root`,
		`msg="disabled authentication" keyspace=default requested-by=root remote=127.0.0.1:`,
	} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("%q is missing in %s", want, &log)
		}
	}
}

func TestGatewayRequestsAreAuditedAsTheHTTPClient(t *testing.T) {
	l, entries := openAuditLog(t, "writes", "")
	b := newMember(t, watch.Options{})
	o := Options{AuditLog: l, Keyspaces: oneKeyspace{b: b}, KeyspaceDomains: []string{"stores.test"}}
	s := must[*Server](t)(New(b, o))
	g := grpcserver.NewServer(s.TransportOptions(insecure.NewCredentials()))
	s.Register(g)
	defer g.Stop()
	gateway := must[*httpapi.Gateway](t)(s.NewGateway(g))
	defer func() { _ = gateway.Close() }()
	post := func(host string, client *tls.ConnectionState) {
		r := httptest.NewRequest(http.MethodPost, "/v3/kv/put", strings.NewReader(`{"key":"aw=="}`))
		r.Host, r.RemoteAddr, r.TLS = host, "192.0.2.7:1234", client
		r.Header.Set("User-Agent", "curl")
		r.Header["Grpc-Metadata-Metastore-Origin-Bin"] = []string{"b3RoZXI=", "b3RoZXI=", "b3RoZXI="}
		s.RouteByHost(gateway, gateway).ServeHTTP(httptest.NewRecorder(), r)
	}
	alice := &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{Subject: pkix.Name{CommonName: "alice"}}}}}
	post("localhost", alice)
	post("a.stores.test", nil)
	post("a.stores.test", alice) // the TLS server name selects another keyspace
	got := entries()
	wantEntries(t, got, "Put default/alice [{put k }] OK", "Put / [{put k }] OK", "HTTP a/alice [] PermissionDenied")
	for _, e := range got {
		if e.Address != "192.0.2.7:1234" || e.UserAgent != "curl" || !e.Gateway {
			t.Errorf("the client of %+v is not the HTTP client", e)
		}
	}
}
