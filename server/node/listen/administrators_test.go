package listen_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// adminCAMember is a member whose administrators have their own CA.
type adminCAMember struct {
	*testMember
	t *testing.T
	// clients and admins are the initial CAs. file is the member's administrator CA bundle.
	clients, admins *testCA
	file            string
}

func newAdminCAMember(t *testing.T, change func(*config.Config)) *adminCAMember {
	t.Helper()
	a := &adminCAMember{t: t, clients: newTestCA(t, "clients"), admins: newTestCA(t, "admins"), file: t.TempDir() + "/admins.crt"}
	copyFiles(t, a.file, a.admins.file)
	server := a.clients.issue("server", "server", func(c *x509.Certificate) { c.DNSNames = []string{"localhost", "*." + keyspaceDomain} })
	a.testMember = startMember(t, func(c *config.Config) {
		c.BcryptCost, c.AdminCAFile, c.KeyspaceDomain = uint(bcrypt.MinCost), a.file, keyspaceDomain
		c.ClientTLS.CertFile, c.ClientTLS.KeyFile = server.cert, server.key
		c.ClientTLS.TrustedCAFile, c.ClientTLS.ClientCertAuth = a.clients.file, true
		if change != nil {
			change(c)
		}
	})
	return a
}

// dialAs connects with a client certificate that the given CA has issued for name.
func (a *adminCAMember) dialAs(of *testCA, name string) *grpc.ClientConn {
	c := of.issue(name, name, nil)
	return a.tlsConn(a.t, "localhost", a.clients.client(&c))
}

// create creates a keyspace, to test whether the caller is allowed to.
func create(ctx context.Context, conn *grpc.ClientConn, name string) error {
	_, err := metastorepb.NewKeyspacesClient(conn).Create(ctx, &metastorepb.KeyspaceCreateRequest{Name: name})
	return err
}

func wantRefused(t *testing.T, what string, err error) {
	t.Helper()
	if status.Code(err) != codes.PermissionDenied || !strings.Contains(err.Error(), "--admin-trusted-ca-file") {
		t.Errorf("%s: got %v", what, err)
	}
}

// A client certificate grants access to none of MetaStore's own services. An administrator certificate also
// grants access to the keys of the default keyspace.
func TestOnlyAdministratorsManage(t *testing.T) {
	t.Parallel()
	a := newAdminCAMember(t, nil)
	client, admin := a.dialAs(a.clients, "client"), a.dialAs(a.admins, "admin")
	for name, conn := range map[string]*grpc.ClientConn{"client": client, "administrator": admin} {
		if err := read(t, conn); err != nil {
			t.Errorf("a read of the %s: %v", name, err)
		}
	}
	for _, service := range []grpc.ServiceDesc{
		metastorepb.Keyspaces_ServiceDesc, metastorepb.Groups_ServiceDesc, metastorepb.Upgrades_ServiceDesc,
		metastorepb.Changes_ServiceDesc,
	} {
		for _, m := range service.Methods {
			method := "/" + service.ServiceName + "/" + m.MethodName
			wantRefused(t, method, client.Invoke(t.Context(), method, &emptypb.Empty{}, &emptypb.Empty{}))
		}
		for _, m := range service.Streams {
			method := "/" + service.ServiceName + "/" + m.StreamName
			stream, err := client.NewStream(t.Context(), &m, method)
			if err == nil {
				err = errors.Join(stream.SendMsg(&emptypb.Empty{}), stream.CloseSend())
			}
			if err == nil || errors.Is(err, io.EOF) {
				err = stream.RecvMsg(&emptypb.Empty{})
			}
			wantRefused(t, method, err)
		}
	}
	if err := create(t.Context(), admin, "a"); err != nil {
		t.Errorf("an administrator: %v", err)
	}
	if _, err := metastorepb.NewUpgradesClient(admin).Status(t.Context(), &metastorepb.UpgradeStatusRequest{}); err != nil {
		t.Errorf("an administrator: %v", err)
	}
}

// The default keyspace's root user is an administrator, so only administrators may enable authentication.
func TestClientsCannotMakeThemselvesAdministrators(t *testing.T) {
	t.Parallel()
	a := newAdminCAMember(t, nil)
	client, admin := a.dialAs(a.clients, "client"), a.dialAs(a.admins, "admin")
	users, ctx := pb.NewAuthClient(client), t.Context()
	for _, name := range []string{"root", "client"} {
		if _, err := users.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: "secret"}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := users.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}); err != nil {
		t.Fatal(err)
	}
	_, err := users.AuthEnable(ctx, &pb.AuthEnableRequest{})
	wantRefused(t, "a client switches users on", err)
	shown := a.clients.issue("json", "client", nil)
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: a.clients.client(&shown)}}
	defer web.CloseIdleConnections()
	resp, err := web.Post("https://"+a.client+"/v3/auth/enable", "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	if _ = resp.Body.Close(); resp.StatusCode != http.StatusForbidden {
		t.Errorf("a client switches users on with JSON: %s", resp.Status)
	}
	if _, err := pb.NewAuthClient(admin).AuthEnable(ctx, &pb.AuthEnableRequest{}); err != nil {
		t.Fatal(err)
	}

	// Authentication is now enabled. The name in an administrator certificate need not be a user.
	wantRefused(t, "a user without the role root", create(ctx, client, "refused"))
	token, err := users.Authenticate(ctx, &pb.AuthenticateRequest{Name: "root", Password: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	for name, err := range map[string]error{
		"an administrator's certificate": create(ctx, admin, "a"),
		"root's certificate":             create(ctx, a.dialAs(a.clients, "root"), "b"),
		"root's token": create(metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token.Token),
			client, "c"),
	} {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := read(t, admin); !errors.Is(rpctypes.Error(err), rpctypes.ErrPermissionDenied) {
		t.Errorf("an administrator without rights for keys reads one: %v", err)
	}
}

// A change to the administrator CA bundle takes effect immediately, even for open connections and a running
// export.
func TestAdminCAIsReloaded(t *testing.T) {
	t.Parallel()
	a := newAdminCAMember(t, nil)
	next := newTestCA(t, "next")
	old, renewed := a.admins.issue("old", "admin", nil), next.issue("new", "admin", nil)
	var shown atomic.Pointer[tls.Config]
	shown.Store(a.clients.client(&old))
	config := a.clients.client(nil)
	config.GetClientCertificate = func(i *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return shown.Load().GetClientCertificate(i)
	}
	admin, client := a.tlsConn(t, "localhost", config), a.dialAs(a.clients, "client")
	if err := create(t.Context(), admin, "a"); err != nil {
		t.Fatal(err)
	}
	tenant := pb.NewKVClient(a.tlsConn(t, "a."+keyspaceDomain, a.clients.client(&old)))
	for _, key := range []string{"a", "b", "c", "d"} {
		if _, err := tenant.Put(t.Context(), &pb.PutRequest{Key: []byte(key), Value: make([]byte, 1<<20)}); err != nil {
			t.Fatal(err)
		}
	}
	export, err := metastorepb.NewKeyspacesClient(admin).Export(t.Context(), &metastorepb.KeyspaceExportRequest{Name: "a"})
	if err == nil {
		_, err = export.Recv()
	}
	if err != nil {
		t.Fatal(err)
	}

	copyFiles(t, a.file, next.file)
	shown.Store(a.clients.client(&renewed))
	for err == nil {
		_, err = export.Recv()
	}
	if status.Code(err) != codes.Unavailable {
		t.Errorf("an export under way ends with %v", err)
	}
	// The export closed its connection, so the client now presents its new certificate.
	if err := create(t.Context(), admin, "b"); err != nil {
		t.Errorf("a renewed certificate: %v", err)
	}
	wantRefused(t, "a client", create(t.Context(), client, "c"))
	copyFiles(t, a.file, next.file, a.clients.file)
	if err := create(t.Context(), client, "c"); err != nil {
		t.Errorf("a client whose authority was added: %v", err)
	}
}

// If the members do not require client certificates, only administrators need one.
func TestAdministratorsAmongClientsWithoutCertificates(t *testing.T) {
	t.Parallel()
	a := newAdminCAMember(t, func(c *config.Config) { c.ClientTLS.TrustedCAFile, c.ClientTLS.ClientCertAuth = "", false })
	admin := a.dialAs(a.admins, "admin")
	for name, client := range map[string]*grpc.ClientConn{
		"a client without a certificate":  a.tlsConn(t, "localhost", a.clients.client(nil)),
		"a client with a certificate":     a.dialAs(a.clients, "client"),
		"a client with an unknown issuer": a.dialAs(newTestCA(t, "unknown"), "client"),
	} {
		if err := read(t, client); err != nil {
			t.Errorf("%s reads: %v", name, err)
		}
		wantRefused(t, name, create(t.Context(), client, "a"))
	}
	if err := create(t.Context(), admin, "a"); err != nil {
		t.Error(err)
	}

	// After a rejection, a client presents its latest certificate.
	old, renewed := a.clients.issue("old", "client", nil), a.admins.issue("renewed", "admin", nil)
	var shown atomic.Pointer[tls.Config]
	shown.Store(a.clients.client(&old))
	changing := a.clients.client(nil)
	changing.GetClientCertificate = func(i *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return shown.Load().GetClientCertificate(i)
	}
	conn := a.tlsConn(t, "localhost", changing)
	wantRefused(t, "an old certificate", create(t.Context(), conn, "b"))
	shown.Store(a.clients.client(&renewed))
	if err := create(t.Context(), conn, "b"); err != nil {
		t.Errorf("a renewed certificate: %v", err)
	}
}

// A restriction to allowed certificate names also applies to administrators.
func TestNamesOfAdministrators(t *testing.T) {
	t.Parallel()
	a := newAdminCAMember(t, func(c *config.Config) {
		c.ClientTLS.TrustedCAFile, c.ClientTLS.ClientCertAuth, c.ClientTLS.AllowedCNs = "", false, []string{"ops"}
	})
	wantRefused(t, "another name", create(t.Context(), a.dialAs(a.admins, "other"), "a"))
	if err := create(t.Context(), a.dialAs(a.admins, "ops"), "a"); err != nil {
		t.Error(err)
	}
}
