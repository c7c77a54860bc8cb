package listen_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/textproto"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// tlsConn connects to a member by a host name.
func (m *testMember) tlsConn(t *testing.T, host string, c *tls.Config) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+host+":2379", grpc.WithTransportCredentials(credentials.NewTLS(c.Clone())),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", m.client)
		}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// read reads a key, once.
func read(t *testing.T, conn *grpc.ClientConn, o ...grpc.CallOption) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("k")}, o...)
	return err
}

// Certificates from a keyspace's own CA grant access only to that keyspace, and no other certificates do.
func TestKeyspaceCA(t *testing.T) {
	t.Parallel()
	members, tenant := newTestCA(t, "members"), newTestCA(t, "tenant a")
	server := members.issue("server", "server", func(c *x509.Certificate) { c.DNSNames = []string{"localhost", "*." + keyspaceDomain} })
	m := startMember(t, func(c *config.Config) {
		c.KeyspaceDomain = keyspaceDomain
		c.ClientTLS.CertFile, c.ClientTLS.KeyFile = server.cert, server.key
		c.ClientTLS.TrustedCAFile, c.ClientTLS.ClientCertAuth = members.file, true
	})
	ofMembers, ofTenant := members.issue("client", "client", nil), tenant.issue("client", "client", nil)
	admin, own := members.client(&ofMembers), members.client(&ofTenant)
	s := metastorepb.NewKeyspacesClient(m.tlsConn(t, "localhost", admin))
	for _, name := range []string{"a", "b"} {
		if _, err := s.Create(t.Context(), &metastorepb.KeyspaceCreateRequest{Name: name}); err != nil {
			t.Fatal(err)
		}
	}
	early := m.tlsConn(t, "a."+keyspaceDomain, admin)
	if err := read(t, early); err != nil {
		t.Fatalf("without an authority of its own, a keyspace is for the members' clients: %v", err)
	}
	late := m.beginPut(t, "a."+keyspaceDomain, admin)
	ca, err := os.ReadFile(tenant.file)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Set(t.Context(),
		&metastorepb.KeyspaceSetRequest{Name: "a", Settings: &metastorepb.KeyspaceSettings{ClientCa: ca}}); err != nil {
		t.Fatal(err)
	}
	if err := read(t, early); status.Code(err) != codes.Unavailable { // The client reconnects and is rejected.
		t.Errorf("a connection from before the keyspace had an authority: %v", err)
	}
	if answer := late(); !strings.Contains(answer, "503") {
		t.Errorf("a put whose header came before the keyspace had an authority: %q", answer)
	}
	if r, err := pb.NewKVClient(m.tlsConn(t, "a."+keyspaceDomain, own)).
		Range(t.Context(), &pb.RangeRequest{Key: []byte("late")}); err != nil || r.Count != 0 {
		t.Errorf("it has taken effect: %v, %v", r, err)
	}

	// Each client offers its newest TLS session to every server name.
	own.ClientSessionCache, admin.ClientSessionCache = &anySession{}, &anySession{}
	for range 2 {
		// The values say whether the tenant's and the members' CA grant access.
		for host, opens := range map[string][2]bool{
			"a." + keyspaceDomain: {true, false}, "b." + keyspaceDomain: {false, true}, "localhost": {false, true},
		} {
			for i, c := range []*tls.Config{own, admin} {
				if err := read(t, m.tlsConn(t, host, c)); (err == nil) != opens[i] {
					t.Errorf("%s with certificate %d: %v", host, i, err)
				}
			}
		}
	}

	// Clients pool connections, so a request may use a different host name than the handshake.
	for host, conn := range map[string]*grpc.ClientConn{
		"b." + keyspaceDomain: m.tlsConn(t, "a."+keyspaceDomain, own), "a." + keyspaceDomain: m.tlsConn(t, "b."+keyspaceDomain, admin),
		"localhost": m.tlsConn(t, "b."+keyspaceDomain, admin),
	} {
		if err := read(t, conn, grpc.CallAuthority(host)); status.Code(err) != codes.PermissionDenied {
			t.Errorf("a call for %s over another's connection: %v", host, err)
		}
	}
}

// beginPut sends the headers of a JSON put, which the member accepts. finish sends the body and returns the
// response.
func (m *testMember) beginPut(t *testing.T, host string, c *tls.Config) (finish func() string) {
	t.Helper()
	c = c.Clone()
	c.ServerName = host
	conn, err := tls.Dial("tcp", m.client, c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	const body = `{"key": "bGF0ZQ=="}` // The key is "late" in base64.
	if _, err := fmt.Fprintf(conn,
		"POST /v3/kv/put HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\nExpect: 100-continue\r\n\r\n", host, len(body)); err != nil {
		t.Fatal(err)
	}
	answers := textproto.NewReader(bufio.NewReader(conn))
	if line, err := answers.ReadLine(); err != nil || !strings.Contains(line, "100") {
		t.Fatalf("%q, %v", line, err)
	}
	return func() string {
		if _, err := conn.Write([]byte(body)); err != nil {
			t.Fatal(err)
		}
		_, err1 := answers.ReadLine() // Skip the empty line that ends the 100 Continue response.
		line, err2 := answers.ReadLine()
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		return line
	}
}

// anySession is a TLS session cache that offers its newest session to every server name.
type anySession struct {
	newest atomic.Pointer[tls.ClientSessionState]
}

func (s *anySession) Get(string) (*tls.ClientSessionState, bool) {
	newest := s.newest.Load()
	return newest, newest != nil
}

func (s *anySession) Put(_ string, session *tls.ClientSessionState) { s.newest.Store(session) }
