package differential

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"google.golang.org/protobuf/proto"
)

// grpcFrame prepends gRPC's length prefix to a message.
func grpcFrame(flag byte, size int, body []byte) []byte {
	b := binary.BigEndian.AppendUint32([]byte{flag}, uint32(size))
	return append(b, body...)
}

// http2Request is a valid or almost valid gRPC request at the HTTP/2 level.
type http2Request struct {
	method, path string
	header       map[string]string
	body         []byte
}

// comparedHeaders lists the response headers that are compared.
var comparedHeaders = []string{"Content-Type", "Grpc-Encoding", "Grpc-Status", "Grpc-Message", "Allow", "Location"}

// send sends the request and returns a summary of the response.
func (r http2Request) send(t *testing.T, addr string) string {
	t.Helper()
	tr := &http.Transport{DisableCompression: true, Protocols: new(http.Protocols)}
	tr.Protocols.SetUnencryptedHTTP2(true)
	defer tr.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, r.method, "http://"+addr+r.path, bytes.NewReader(r.body))
	if err != nil {
		t.Fatal(err)
	}
	for k, v := range r.header {
		if req.Header[k] = []string{v}; v == "" {
			delete(req.Header, k)
		}
	}
	resp, err := tr.RoundTrip(req)
	if err != nil {
		return "error " + strings.ReplaceAll(err.Error(), addr, "ADDR")
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	text := fmt.Sprintf("%d, body of %v bytes, error %v", resp.StatusCode, len(body) > 0, err)
	for _, h := range []http.Header{resp.Header, resp.Trailer} {
		for _, k := range comparedHeaders {
			if v := h.Get(k); v != "" {
				text += fmt.Sprintf(", %s: %s", k, v)
			}
		}
	}
	return text
}

// HTTP/2 requests that no gRPC library would send, or only one with compression, get the same responses as in
// etcd.
func TestRawHTTP2MatchesEtcd(t *testing.T) {
	t.Parallel()
	message, err := proto.Marshal(&pb.RangeRequest{Key: []byte("a")})
	if err != nil {
		t.Fatal(err)
	}
	good := grpcFrame(0, len(message), message)
	const path = pb.KV_Range_FullMethodName
	with := func(pairs ...string) map[string]string {
		h := map[string]string{"Content-Type": "application/grpc", "Te": "trailers"}
		for i := 0; i < len(pairs); i += 2 {
			h[pairs[i]] = pairs[i+1]
		}
		return h
	}
	servers := startServers(t, serverOptions{tcp: true})
	for _, r := range []http2Request{
		{"POST", path, with(), good},
		{"POST", path, with("Content-Type", "application/grpc+proto"), good},
		{"POST", path, with("Content-Type", "application/grpc+json"), good},
		{"POST", path, with("Content-Type", "application/grpc;x"), good},
		{"POST", path, with("Content-Type", "application/json"), good},
		{"POST", path, with("Content-Type", ""), good},
		{"GET", path, with(), good},
		{"PUT", path, with(), good},
		{"POST", path, with("Te", ""), good},
		{"POST", path, with("Grpc-Timeout", "20S"), good},
		{"POST", path, with("Grpc-Timeout", "1x"), good},
		{"POST", path, with("Grpc-Timeout", "S"), good},
		{"POST", path, with("Grpc-Timeout", "999999999S"), good},
		{"POST", path, with("Grpc-Timeout", "-1S"), good},
		{"POST", path, with("Grpc-Timeout", "0n"), good},
		{"POST", path, with("Grpc-Encoding", "snappy"), good},
		{"POST", path, with("Grpc-Encoding", "snappy"), grpcFrame(1, len(message), message)},
		{"POST", path, with("Grpc-Encoding", "identity"), grpcFrame(1, len(message), message)},
		{"POST", path, with("Grpc-Encoding", "gzip"), grpcFrame(1, len(message), message)},
		{"POST", path, with("Grpc-Encoding", "gzip"), good},
		{"POST", path, with("Grpc-Accept-Encoding", "gzip"), good},
		{"POST", path, with("Grpc-Accept-Encoding", "snappy"), good},
		{"POST", path, with(), grpcFrame(1, len(message), message)},
		{"POST", path, with(), grpcFrame(7, len(message), message)},
		{"POST", path, with(), grpcFrame(0, len(message)+1, message)},
		{"POST", path, with(), grpcFrame(0, 0, nil)},
		{"POST", path, with(), grpcFrame(0, 1<<31, message)},
		{"POST", path, with(), append(slices.Clone(good), good...)},
		{"POST", path, with(), good[:3]},
		{"POST", path, with(), nil},
		{"POST", path, with("Grpc-Tags-Bin", "*"), good},
		{"POST", path, with("Token", "caf\xe9"), good},
		{"POST", path, with("Client-Api-Version", "caf\xe9"), good},
		{"POST", path, with("User-Agent", ""), good},
		{"POST", path, with("Connection", "close"), good},
		{"POST", path, with("X-Large", strings.Repeat("x", 1<<16)), good},
		{"POST", "/v3/kv/range", map[string]string{"Content-Type": "application/json"}, []byte(`{"key":"YQ=="}`)},
		{"GET", "/version", nil, nil},
		{"GET", "/health", nil, nil},
	} {
		want := r.send(t, servers[0].addr)
		t.Logf("%s %s %.100v: %.200s", r.method, r.path, r.header, want)
		for _, s := range servers[1:] {
			if got := r.send(t, s.addr); got != want {
				t.Errorf("%s %s %.200v %.40q:\n%s: %s\netcd: %s", r.method, r.path, r.header, r.body, s.name, got, want)
			}
		}
	}
}

// volatileParts matches the parts that vary between responses.
var volatileParts = regexp.MustCompile(`Date: [^\r]*|"raft_term":"\d+"`)

// compareRawResponses sends text to every server and expects etcd's response from each. Only a timeout can
// show that a server keeps a connection open, so the first attempt waits for just idleTimeout. A slow server
// looks the same as a silent one, so a difference is retried with longer timeouts.
func compareRawResponses(t *testing.T, servers []*server, text string, idleTimeout time.Duration) {
	t.Helper()
	responses := make([]string, len(servers))
	for _, timeout := range []time.Duration{idleTimeout, 3 * time.Second, callTimeout} {
		var wg sync.WaitGroup
		for i, s := range servers {
			wg.Go(func() { responses[i] = sendRaw(t, s.addr, text, timeout) })
		}
		wg.Wait()
		if !slices.ContainsFunc(responses, func(r string) bool { return r != responses[0] }) {
			break
		}
	}
	t.Logf("%.40q: %.200s", text, responses[0])
	for i, s := range servers {
		if responses[i] != responses[0] {
			t.Errorf("%.100q:\n%s: %s\netcd: %s", text, s.name, responses[i], responses[0])
		}
	}
}

// sendRaw sends bytes and returns everything received until the server closes the connection or is silent for
// idleTimeout.
func sendRaw(t *testing.T, addr, text string, idleTimeout time.Duration) string {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Error(err)
		return ""
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, text); err != nil {
		return "write " + errors.Unwrap(err).Error()
	}
	var got []byte
	for b := make([]byte, 64<<10); ; {
		if err := conn.SetReadDeadline(time.Now().Add(idleTimeout)); err != nil {
			t.Error(err)
			return ""
		}
		n, err := conn.Read(b)
		got = append(got, b[:n]...)
		switch {
		case err == nil:
		case errors.Is(err, os.ErrDeadlineExceeded):
			return normalizeRaw(got) + ", open"
		default: // closed, or reset if the server left data unread
			return normalizeRaw(got) + ", closed"
		}
	}
}

// normalizeRaw returns a response without its volatile parts. For HTTP/2, it returns only the protocol name,
// because each server chooses its own settings.
func normalizeRaw(got []byte) string {
	if len(got) > 3 && got[0] == 0 && http2.FrameType(got[3]) == http2.FrameSettings {
		return "HTTP/2"
	}
	return fmt.Sprintf("%q", volatileParts.ReplaceAll(got, nil))
}

// The client port handles traffic other than gRPC as etcd does: all kinds of HTTP/1, TLS on a plaintext port,
// and garbage.
func TestNonGRPCTrafficMatchesEtcd(t *testing.T) {
	t.Parallel()
	servers := startServers(t, serverOptions{tcp: true})
	post := func(path, kind, body string) string {
		return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: x\r\nContent-Type: %s\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s",
			path, kind, len(body), body)
	}
	for _, text := range []string{
		"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
		"GET / HTTP/1.1\r\n\r\n",
		"GET / HTTP/1.0\r\n\r\n",
		"GET / HTTP/9.9\r\n\r\n",
		"GET /\r\n\r\n",
		"HELLO\r\n\r\n",
		"GET /etcdserverpb.KV/Range HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
		post(pb.KV_Range_FullMethodName, "application/grpc", "\x00\x00\x00\x00\x03\x0a\x01a"),
		post("/v3/kv/range", "application/grpc", `{"key":"YQ=="}`),
		post("/v3/kv/range", "text/plain", `{"key":"YQ=="}`),
		post("/v3/kv/range", "", `{"key":"YQ`),
		"OPTIONS * HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
		"OPTIONS /v3/kv/range HTTP/1.1\r\nHost: x\r\nOrigin: http://y\r\nConnection: close\r\n\r\n",
		"CONNECT x:1 HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
		"TRACE / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
		"GET /v2/keys HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
		"GET /v3/watch HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n",
		"GET /%zz HTTP/1.1\r\nHost: x\r\n\r\n",
		"GET / HTTP/1.1\r\nHost: x\r\nno colon\r\n\r\n",
		"GET / HTTP/1.1\r\nHost: x\r\nContent-Length: -1\r\n\r\n",
		"GET / HTTP/1.1\r\nHost: x\r\nHost: y\r\n\r\n",
		"POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: nonsense\r\n\r\n",
		"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
		"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nGET / HTTP/1.1\r\n\r\n",
		"PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n",
		"\x16\x03\x01\x00\xa5\x01\x00\x00\xa1\x03\x03" + strings.Repeat("\x00", 100), // TLS ClientHello
		"\x00\x00\x00\x00", "\xff\xff\xff\xff\xff\xff\xff\xff", "\r\n\r\n", strings.Repeat("A", 100_000),
	} {
		compareRawResponses(t, servers, text, 100*time.Millisecond)
	}
}

// The gRPC gateway and the other HTTP endpoints are also served on a Unix socket.
func TestHTTPOnUnixSocketMatchesEtcd(t *testing.T) {
	t.Parallel()
	var results []string
	servers := startServers(t, serverOptions{})
	for _, s := range servers {
		tr := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", s.addr)
		}}
		defer tr.CloseIdleConnections()
		text := ""
		for _, path := range []string{"/version", "/health", "/v3/kv/range"} {
			resp, err := (&http.Client{Transport: tr, Timeout: callTimeout}).Post("http://x"+path, "application/json",
				strings.NewReader(`{"key":"YQ=="}`))
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			text += fmt.Sprintln(resp.Status, regexp.MustCompile(`"\d{3,}"`).ReplaceAllString(string(body), "N"), err)
		}
		results = append(results, text)
	}
	for i, s := range servers {
		if results[i] != results[0] {
			t.Errorf("%s: %s\netcd: %s", s.name, results[i], results[0])
		}
	}
}

// In this process, etcd registers the gzip decompressor. The server binary must link it too.
func TestServerLinksGzipDecompressor(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", "metastore.io/metastore/server/cmd/metastore").Output()
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(out), "google.golang.org/grpc/encoding/gzip\n") {
		t.Error("the program has no decompressor for gzip")
	}
}
