package proxy

import (
	"crypto/tls"
	"net"

	"go.uber.org/zap"
)

// crlListener closes connections whose client certificate is revoked. It wraps a listener of etcd's
// transport package, which completes the handshake before Accept returns.
type crlListener struct {
	net.Listener
	// checkCRL is nil if no CRL is configured.
	checkCRL func(tls.ConnectionState) error
	lg       *zap.Logger
}

func (l crlListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		secure, ok := conn.(*tls.Conn)
		if err != nil || !ok || l.checkCRL == nil {
			return conn, err
		}
		if err = l.checkCRL(secure.ConnectionState()); err == nil {
			return conn, nil
		}
		l.lg.Warn("rejected connection", zap.Stringer("remote-addr", conn.RemoteAddr()), zap.Error(err))
		_ = conn.Close() // Nothing has been written to the connection, so a close error does not matter.
	}
}
