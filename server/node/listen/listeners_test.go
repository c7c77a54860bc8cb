package listen_test

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/listen"
)

// One address can serve with TLS and without. HTTP can have an address of its own.
func TestClientEndpoints(t *testing.T) {
	t.Parallel()
	a := newTestCA(t, "ca")
	server := a.issue("server", "server", nil)
	socket := filepath.Join(t.TempDir(), "s")
	onlyHTTP := freeport.On("127.0.0.1")
	mixed := startMember(t, func(c *config.Config) {
		c.ClientTLS.CertFile, c.ClientTLS.KeyFile = server.cert, server.key
		plain := c.ListenClientURLs[0]
		plain.Scheme = "http"
		c.ListenClientURLs = append(c.ListenClientURLs, plain, mustURL(t, "unix://"+socket), mustURL(t, "unixs://"+socket+"s"))
	})
	split := startMember(t, func(c *config.Config) {
		c.ClientTLS.CertFile, c.ClientTLS.KeyFile = server.cert, server.key
		c.ListenClientHTTPURLs = []url.URL{mustURL(t, "https://"+onlyHTTP)}
	})
	secure := credentials.NewTLS(a.client(nil))
	for _, c := range []struct {
		name, endpoint string
		secure         credentials.TransportCredentials
		in             bool
	}{
		{"TLS", mixed.client, secure, true},
		{"plain", mixed.client, nil, true},
		{"socket", "unix://" + socket, nil, true},
		{"split", split.client, secure, true},
		{"split, HTTP's address", onlyHTTP, secure, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			config := clientv3.Config{Endpoints: []string{c.endpoint}, Logger: zap.NewNop()}
			if c.secure != nil {
				config.DialOptions = []grpc.DialOption{grpc.WithTransportCredentials(c.secure)}
			}
			client, err := clientv3.New(config)
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			if !c.in {
				cancel()
				ctx, cancel = context.WithTimeout(t.Context(), time.Second)
			}
			defer cancel()
			if _, err := client.Get(ctx, "k"); (err == nil) != c.in {
				t.Errorf("%v, want in: %v", err, c.in)
			}
		})
	}
	overSocket := &http.Transport{DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		c := a.client(nil)
		c.ServerName = "localhost"
		return (&tls.Dialer{Config: c}).DialContext(ctx, "unix", socket+"s")
	}}
	defer overSocket.CloseIdleConnections()
	for name, get := range map[string]func() (*http.Response, error){
		"plain HTTP beside TLS": func() (*http.Response, error) { return http.Get("http://" + mixed.client + "/version") },
		"a socket with TLS": func() (*http.Response, error) {
			return (&http.Client{Transport: overSocket}).Get("https://localhost/version")
		},
	} {
		if resp, err := get(); err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("%s: %v, %v", name, resp, err)
		} else {
			resp.Body.Close()
		}
	}
	split.client = onlyHTTP
	if proto, err := split.getHTTP(t, a.client(nil), true); err != nil || proto != "HTTP/2.0" {
		t.Errorf("HTTP at its own address: %s, %v", proto, err)
	}
	http.DefaultClient.CloseIdleConnections()
}

// The stream limit is advertised to clients, even if they also offer HTTP/1.
func TestStreamLimitIsAdvertised(t *testing.T) {
	t.Parallel()
	a := newTestCA(t, "ca")
	server := a.issue("server", "server", nil)
	m := startMember(t, func(c *config.Config) {
		c.ClientTLS.CertFile, c.ClientTLS.KeyFile = server.cert, server.key
		c.MaxConcurrentStreams = 7
	})
	for _, protos := range [][]string{{"h2"}, {"h2", "http/1.1"}} {
		c := a.client(nil)
		c.NextProtos = protos
		conn, err := tls.Dial("tcp", m.client, c)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Write([]byte(http2.ClientPreface)); err != nil {
			t.Fatal(err)
		}
		f := http2.NewFramer(conn, conn)
		if err := errors.Join(f.WriteSettings(), conn.SetDeadline(time.Now().Add(10*time.Second))); err != nil {
			t.Fatal(err)
		}
		frame, err := f.ReadFrame()
		settings, ok := frame.(*http2.SettingsFrame)
		if err != nil || !ok {
			t.Fatalf("%v, %v", frame, err)
		}
		if n, _ := settings.Value(http2.SettingMaxConcurrentStreams); n != 7 {
			t.Errorf("clients of %q are told %d streams", protos, n)
		}
	}
}

// Two members may listen on one port if the socket options allow it.
func TestSocketOptions(t *testing.T) {
	for _, reuse := range []bool{true, false} {
		c := config.Config{ListenPeerURLs: []url.URL{mustURL(t, "http://"+freeport.On("127.0.0.1"))}}
		c.Logger = slog.New(slog.DiscardHandler)
		c.SocketOptions.ReusePort, c.SocketOptions.ReuseAddress = reuse, reuse
		first, err := listen.Open(&c, listen.TLSConfigs{})
		if err != nil {
			t.Fatal(err)
		}
		defer first.Close()
		second, err := listen.Open(&c, listen.TLSConfigs{})
		if (err == nil) != reuse {
			t.Errorf("reuse %v: %v", reuse, err)
		}
		if err == nil {
			defer second.Close()
		}
	}
}
