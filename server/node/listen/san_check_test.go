package listen

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

// DNS may respond only after the client has given up. The client's next connection then succeeds without
// another lookup.
func TestSANCheckIsCached(t *testing.T) {
	cert := &x509.Certificate{Raw: []byte("certificate"), DNSNames: []string{"member.test"}}
	o := sanVerificationCache{expiryByCertAndHost: map[sanCacheKey]time.Time{}}
	system := net.DefaultResolver
	defer func() { net.DefaultResolver = system }()
	net.DefaultResolver = everythingIsLocal(t)
	if err := o.verifySANCached(t.Context(), cert, "127.0.0.1"); err != nil {
		t.Fatal(err)
	}
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("no name server")
	}}
	if err := o.verifySANCached(t.Context(), cert, "127.0.0.1"); err != nil {
		t.Errorf("the same caller again: %v", err)
	}
	if o.verifySANCached(t.Context(), cert, "127.0.0.2") == nil {
		t.Error("the certificate counts from another address, too")
	}
}

// everythingIsLocal returns a resolver that finds all names at 127.0.0.1.
func everythingIsLocal(t *testing.T) *net.Resolver {
	server, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		b := make([]byte, 4096)
		for {
			n, from, err := server.ReadFrom(b)
			if err != nil {
				return // The test has closed the server.
			}
			var m dnsmessage.Message
			if err := m.Unpack(b[:n]); err != nil {
				t.Error(err)
				continue
			}
			m.Response, m.Additionals = true, nil
			if q := m.Questions[0]; q.Type == dnsmessage.TypeA {
				m.Answers = []dnsmessage.Resource{
					{
						Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
						Body:   &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}},
					},
				}
			}
			answer, err := m.Pack()
			if err == nil {
				_, err = server.WriteTo(answer, from)
			}
			if err != nil {
				t.Error(err)
			}
		}
	}()
	t.Cleanup(func() { _ = server.Close(); <-ended })
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", server.LocalAddr().String())
	}}
}
