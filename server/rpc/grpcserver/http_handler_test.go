package grpcserver

import (
	"bytes"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
)

// Requests that are not gRPC get the same responses as from Go's HTTP server.
func TestHTTP(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("/echo", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Said",
			r.Header.Get("Said")+" "+r.Header.Get("Grpc-Timeout")+" "+r.Method+" "+r.Proto+" "+r.URL.RawQuery+" "+r.Host)
		w.Header().Set("Connection", "close")
		_, _ = io.Copy(w, r.Body)
	})
	mux.HandleFunc("/asks", func(w http.ResponseWriter, r *http.Request) { // answer each byte as it arrives
		b := make([]byte, 1)
		for {
			if _, err := r.Body.Read(b); err != nil {
				return
			}
			_, _ = w.Write(b)
			w.(http.Flusher).Flush()
		}
	})
	mux.HandleFunc("/none", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	mux.HandleFunc("/parts", func(w http.ResponseWriter, r *http.Request) {
		for range 3 {
			_, _ = io.WriteString(w, "part ")
			w.(http.Flusher).Flush()
		}
	})
	mux.HandleFunc("/abort", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, strings.Repeat("x", 2*maxBufferedHTTPBodyBytes))
		panic(http.ErrAbortHandler)
	})
	mux.HandleFunc("/panic", func(http.ResponseWriter, *http.Request) { panic("as asked") })
	var logged bytes.Buffer
	o := options()
	o.Credentials = secure{o.Credentials}
	s := NewServer(o)
	s.HandleHTTP(mux, log.New(&logged, "", 0))
	r := serve(t, "transport", s)
	own := httptest.NewUnstartedServer(mux)
	own.EnableHTTP2 = true
	own.Config.ErrorLog = log.New(io.Discard, "", 0)
	own.StartTLS()
	t.Cleanup(own.Close)

	plain := &http.Transport{Protocols: new(http.Protocols)}
	plain.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(plain.CloseIdleConnections)
	ask := func(client *http.Client, url, method, path, body string) string {
		q, err := http.NewRequestWithContext(t.Context(), method, url+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		q.Host = "a.host"
		q.Header.Set("Said", "hello")
		q.Header.Set("Grpc-Timeout", "5S")
		resp, err := client.Do(q)
		if err != nil {
			return "an error"
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		var out bytes.Buffer
		_ = resp.Header.WriteSubset(&out, map[string]bool{"Date": true})
		return strings.Join([]string{resp.Status, out.String(), string(b[:min(len(b), 99)])}, "\n") +
			map[bool]string{true: "cut"}[err != nil]
	}
	for _, c := range [][3]string{
		{"GET", "/echo?a=b", ""}, {"POST", "/echo", "short"}, {"POST", "/echo", strings.Repeat("long ", 100_000)}, {"HEAD", "/echo", ""},
		{"GET", "/none", ""}, {"GET", "/parts", ""}, {"GET", "/abort", ""}, {"GET", "/panic", ""}, {"GET", "/unknown", ""},
	} {
		got := ask(&http.Client{Transport: plain}, "http://"+r.addr, c[0], c[1], c[2])
		if want := ask(own.Client(), own.URL, c[0], c[1], c[2]); got != want {
			t.Errorf("%s %s:\n%s\nwant\n%s", c[0], c[1], got, want)
		}
	}
	body, writer := io.Pipe()
	q, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+r.addr+"/asks", body)
	if err != nil {
		t.Fatal(err)
	}
	q.Header.Set("Expect", "100-continue")
	go func() { _, _ = writer.Write([]byte("a")) }() // waits until the client sends the body
	resp, err := (&http.Client{Transport: plain}).Do(q)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	for _, want := range "abc" {
		b := make([]byte, 1)
		if _, err := io.ReadFull(resp.Body, b); err != nil || rune(b[0]) != want {
			t.Errorf("got %q, %v, want %q", b, err, want)
		}
		_, _ = writer.Write([]byte{byte(want + 1)})
	}
	_ = writer.Close()
	if !strings.Contains(logged.String(), "panic serving /panic: as asked") {
		t.Errorf("logged: %s", logged.String())
	}
	if _, err := pb.NewKVClient(r.conn).Put(t.Context(), &pb.PutRequest{}); err != nil {
		t.Errorf("gRPC beside it: %v", err)
	}
}

// The window grows to the length of a long body, even if the handler has not read any of it yet.
func TestWindowGrowsForLongBody(t *testing.T) {
	const size = 1 << 20
	o := options()
	o.Credentials, o.MaxRecvMessageBytes = secure{o.Credentials}, size
	s := NewServer(o)
	read := make(chan struct{})
	s.HandleHTTP(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		<-read
		_, _ = io.Copy(io.Discard, r.Body)
	}), log.Default())
	defer close(read)
	w := dialRaw(t, serve(t, "transport", s).addr)
	w.headers(1, false, "content-type", "", "te", "", "content-length", strconv.Itoa(size))
	w.must(w.WriteData(1, false, make([]byte, initialMaxFrameBytes)))
	for allowed := streamRecvWindowBytes; allowed < size; {
		f, err := w.ReadFrame()
		w.must(err)
		if f, ok := f.(*http2.WindowUpdateFrame); ok && f.StreamID == 1 {
			allowed += int(f.Increment)
		}
	}
}
