package listen_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// rotation is a fixture for CA rotation tests: a member with the keyspace "a", and clients with certificates
// from several CAs.
type rotation struct {
	*testMember
	t       *testing.T
	members *testCA
	admin   metastorepb.KeyspacesClient
}

func newRotation(t *testing.T, changes ...func(*config.Config)) *rotation {
	members := newTestCA(t, "members")
	server := members.issue("server", "server", func(c *x509.Certificate) { c.DNSNames = []string{"localhost", "*." + keyspaceDomain} })
	m := startMember(t, func(c *config.Config) {
		c.KeyspaceDomain = keyspaceDomain
		c.ClientTLS.CertFile, c.ClientTLS.KeyFile = server.cert, server.key
		c.ClientTLS.TrustedCAFile, c.ClientTLS.ClientCertAuth = members.file, true
		for _, change := range changes {
			change(c)
		}
	})
	r := &rotation{testMember: m, t: t, members: members}
	r.admin = metastorepb.NewKeyspacesClient(m.tlsConn(t, "localhost", r.config(members)))
	if _, err := r.admin.Create(t.Context(), &metastorepb.KeyspaceCreateRequest{Name: "a"}); err != nil {
		t.Fatal(err)
	}
	return r
}

// config returns the configuration of a client with a certificate from the given CA.
func (r *rotation) config(of *testCA) *tls.Config {
	client := of.issue("client", "client", nil)
	return r.members.client(&client)
}

// trust makes the keyspace accept certificates from these CAs, or from the members' CA if there are none.
func (r *rotation) trust(of ...*testCA) {
	r.t.Helper()
	ca := []byte{}
	for _, a := range of {
		if a == nil {
			continue
		}
		file, err := os.ReadFile(a.file)
		if err != nil {
			r.t.Fatal(err)
		}
		ca = append(ca, file...)
	}
	if _, err := r.admin.Set(r.t.Context(),
		&metastorepb.KeyspaceSetRequest{Name: "a", Settings: &metastorepb.KeyspaceSettings{ClientCa: ca}}); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rotation) put(conn *grpc.ClientConn, value string) error {
	ctx, cancel := context.WithTimeout(r.t.Context(), 10*time.Second)
	defer cancel()
	_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: []byte(value)})
	return err
}

// When a keyspace's client CA is rotated, clients with a certificate from the new CA are unaffected, and
// clients with one from the old CA lose access.
func TestRotateClientCA(t *testing.T) {
	r := newRotation(t)
	authorities := []*testCA{newTestCA(t, "first"), newTestCA(t, "second"), nil, r.members, nil}
	config := r.config(r.members)
	var now atomic.Pointer[tls.Config]
	now.Store(config.Clone())
	config.GetClientCertificate = func(i *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return now.Load().GetClientCertificate(i)
	}
	current := r.tlsConn(t, "a."+keyspaceDomain, config)
	watcher, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"https://a." + keyspaceDomain + ":2379"}, TLS: config.Clone(), Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", r.client)
		})},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer watcher.Close()
	events := watcher.Watch(t.Context(), "k", clientv3.WithCreatedNotify())
	if w := <-events; w.Err() != nil {
		t.Fatal(w.Err())
	}
	old := r.members
	for i, next := range authorities {
		opens := next
		if next == nil {
			opens = r.members
		}
		late := r.tlsConn(t, "a."+keyspaceDomain, r.config(old))
		silent, err := pb.NewWatchClient(late).Watch(t.Context())
		if err == nil {
			err = silent.Send(&pb.WatchRequest{
				RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}},
			})
		}
		if err == nil {
			_, err = silent.Recv() // Receive the response that confirms the watch's creation.
		}
		if err != nil {
			t.Fatalf("change %d: watch: %v", i, err)
		}
		now.Store(r.config(opens))
		r.trust(next)
		value := fmt.Sprint(i)
		if err := r.put(current, value); err != nil {
			t.Errorf("change %d: a put of a client with a new certificate: %v", i, err)
		}
		if w := <-events; w.Err() != nil || len(w.Events) != 1 || string(w.Events[0].Kv.Value) != value {
			t.Errorf("change %d: the watch of a client with a new certificate has %v, %v", i, w.Events, w.Err())
		}
		same := old == opens
		if resp, err := silent.Recv(); (err == nil) != same {
			t.Errorf("change %d: a watch from before gets %v, %v", i, resp, err)
		}
		if err := r.put(late, "late"); (err == nil) != same {
			t.Errorf("change %d: a put with a certificate from before: %v", i, err)
		}
		if same {
			<-events
		}
		old = opens
	}
}

// No write fails during the rotation steps in docs/operate/keyspaces.md.
func TestRotateWhileClientsWrite(t *testing.T) { testRotateWhileClientsWrite(t, 1) }

func TestSoakRotateWhileClientsWrite(t *testing.T) {
	prereq.Soak(t)
	testRotateWhileClientsWrite(t, 3)
}

func testRotateWhileClientsWrite(t *testing.T, changes int) {
	r := newRotation(t)
	const clients, putsAtOnce = 3, 8
	var now atomic.Pointer[tls.Config]
	now.Store(r.config(r.members))
	var puts [clients]atomic.Int64
	var running sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer running.Wait()
	defer stop()
	for i := range clients {
		config := r.config(r.members)
		config.GetClientCertificate = func(i *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return now.Load().GetClientCertificate(i)
		}
		conn := r.tlsConn(t, "a."+keyspaceDomain, config)
		for range putsAtOnce {
			running.Go(func() {
				for ctx.Err() == nil {
					if err := r.put(conn, "v"); err != nil {
						t.Errorf("a put: %v", err)
					}
					puts[i].Add(1)
				}
			})
		}
	}
	goOn := func() { // goOn waits until every client has made progress, so that none is still connecting.
		for i := range puts {
			n := puts[i].Load()
			for limit := time.Now().Add(30 * time.Second); puts[i].Load() <= n+20*putsAtOnce; time.Sleep(5 * time.Millisecond) {
				if time.Now().After(limit) {
					t.Fatal("a client does not write any more")
				}
			}
		}
	}
	goOn()
	old := r.members
	for i := range changes {
		next := newTestCA(t, fmt.Sprint("authority", i))
		r.trust(old, next)
		now.Store(r.config(next))
		goOn()
		r.trust(next)
		goOn()
		old = next
	}
}

// A revoked certificate grants access to no keyspace, not even one with its own CA.
func TestRevokedInKeyspaces(t *testing.T) {
	own := newTestCA(t, "own")
	own.serial = 100 // Avoid serial numbers that other CAs use, because the CRL check compares only those.
	good, revoked := own.issue("good", "good", nil), own.issue("revoked", "revoked", nil)
	r := newRotation(t, func(c *config.Config) { c.ClientTLS.CRLFile = own.revoke("crl", revoked) })
	r.trust(own)
	for client, opens := range map[*certFiles]bool{&good: true, &revoked: false} {
		if err := r.put(r.tlsConn(t, "a."+keyspaceDomain, r.members.client(client)), "v"); (err == nil) != opens {
			t.Errorf("%s: %v", client.x509.Subject.CommonName, err)
		}
	}
}

// A connection is closed when its certificate is no longer valid, even if it is idle.
func TestIdleConnectionsAreClosed(t *testing.T) {
	r := newRotation(t)
	silent, err := pb.NewWatchClient(r.tlsConn(t, "a."+keyspaceDomain, r.config(r.members))).Watch(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	r.trust(newTestCA(t, "own"))
	if _, err := silent.Recv(); err == nil {
		t.Error("the watch is still open")
	}
}

// When the client CA is rotated, a watch through the JSON gateway is terminated like a gRPC watch.
func TestRotateBehindTheGateway(t *testing.T) {
	r := newRotation(t)
	first := newTestCA(t, "first")
	r.trust(first)
	for _, http2 := range []bool{false, true} {
		config := r.config(first)
		config.ServerName = "a." + keyspaceDomain
		client := &http.Client{Transport: &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: http2,
			DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return (&net.Dialer{}).DialContext(ctx, "tcp", r.client)
			}}}
		defer client.CloseIdleConnections()
		post := func(path, body string) (*http.Response, error) {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://a."+keyspaceDomain+path, strings.NewReader(body))
			if err != nil {
				t.Fatal(err)
			}
			return client.Do(req)
		}
		key := base64.StdEncoding.EncodeToString([]byte("k"))
		watch, err := post("/v3/watch", `{"create_request":{"key":"`+key+`"}}`)
		if err != nil {
			t.Fatal(err)
		}
		defer watch.Body.Close()
		// Receive the response that confirms the watch's creation.
		if _, err := watch.Body.Read(make([]byte, 1000)); err != nil {
			t.Fatal(err)
		}
		second := newTestCA(t, "second")
		r.trust(second)
		if err := r.put(r.tlsConn(t, "a."+keyspaceDomain, r.config(second)), "secret"); err != nil {
			t.Fatal(err)
		}
		if rest, _ := io.ReadAll(watch.Body); bytes.Contains(rest, []byte("events")) {
			t.Errorf("HTTP/2 %v: a watch from before gets %s", http2, rest)
		}
		if resp, err := post("/v3/kv/range", `{"key":"`+key+`"}`); err == nil {
			body, _ := io.ReadAll(resp.Body)
			_ = resp.Body.Close()
			if resp.StatusCode != http.StatusServiceUnavailable {
				t.Errorf("HTTP/2 %v: a client from before gets %s: %s", http2, resp.Status, body)
			}
		}
		if resp, err := post("/v3/kv/range", `{"key":"`+key+`"}`); err == nil {
			t.Errorf("HTTP/2 %v: a refused client connects again: %s", http2, resp.Status)
			_ = resp.Body.Close()
		}
		r.trust(first)
	}
}
