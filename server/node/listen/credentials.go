package listen

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"

	"github.com/soheilhy/cmux"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// postHandshakeTLSCredentials are gRPC transport credentials for connections whose TLS handshake has already
// completed. gRPC and HTTP share a port, so the handshake runs before the connection is passed to either
// server.
type postHandshakeTLSCredentials struct {
	credentials.TransportCredentials
}

func newPostHandshakeTLSCredentials() postHandshakeTLSCredentials {
	return postHandshakeTLSCredentials{insecure.NewCredentials()}
}

// ServerHandshake returns the established TLS connection together with the client's verified certificate.
func (c postHandshakeTLSCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	inner := conn
	if m, ok := conn.(*cmux.MuxConn); ok {
		inner = m.Conn
	}
	t, ok := inner.(*tls.Conn)
	if !ok {
		return c.TransportCredentials.ServerHandshake(conn)
	}
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	if err := t.HandshakeContext(ctx); err != nil { // This is a no-op if the handshake has already completed.
		return nil, nil, fmt.Errorf("TLS handshake: %w", err)
	}
	return conn, credentials.TLSInfo{
		State:          t.ConnectionState(),
		CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
	}, nil
}

// Clone implements credentials.TransportCredentials.
func (c postHandshakeTLSCredentials) Clone() credentials.TransportCredentials {
	return postHandshakeTLSCredentials{c.TransportCredentials.Clone()}
}
