package listen_test

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/server/node/config"
)

// Plaintext probes do not flood the log, whether they only connect or send an HTTP request.
func TestPlainProbesOfATLSPort(t *testing.T) {
	t.Parallel()
	a := newTestCA(t, "ca")
	server := a.issue("server", "server", nil)
	m := startMember(t, func(c *config.Config) {
		c.ClientTLS.CertFile, c.ClientTLS.KeyFile = server.cert, server.key
	})
	const warning = "rejected connection on client endpoint"
	probe := func(request string, reset bool) {
		t.Helper()
		conn, err := net.DialTimeout("tcp", m.client, 10*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := io.WriteString(conn, request); err != nil {
			t.Fatal(err)
		}
		if reset {
			if err := conn.(*net.TCPConn).SetLinger(0); err != nil {
				t.Fatal(err)
			}
			return
		}
		_ = conn.(*net.TCPConn).CloseWrite() // The member may already have closed the connection.
		_, _ = io.Copy(io.Discard, conn)     // Wait until the member closes the connection.
	}
	for range 3 {
		probe("", false)
		probe("", true)
	}
	if log := m.log.String(); strings.Contains(log, warning) {
		t.Errorf("who only connects is a warning: %s", log)
	}
	for range 3 {
		probe("GET /health HTTP/1.1\r\nHost: m\r\n\r\n", false)
	}
	m.log.wait(t, 0, warning, "does not look like a TLS handshake")
	if n := strings.Count(m.log.String(), warning); n != 1 {
		t.Errorf("three probes over plain HTTP are %d warnings", n)
	}
}
