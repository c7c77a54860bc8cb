package httpapi

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"
)

// A response is aborted if its client stops reading. A slow client gets all of it, and can reuse its
// connection later.
func TestUnreadResponsesTimeOut(t *testing.T) { synctest.Test(t, testUnreadResponsesTimeOut) }

func testUnreadResponsesTimeOut(t *testing.T) {
	const limit, size = 2 * time.Second, 32 << 20
	written := make(chan error, 1)
	server := &http.Server{Handler: http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		w := newDeadlineWriter(rw, limit)
		defer w.clearDeadline()
		var err error
		if r.URL.Path == "/large" {
			_, err = w.Write(make([]byte, size))
		} else {
			_, err = io.WriteString(w, "small")
		}
		written <- err
	})}
	l := bufconn.Listen(writeChunkBytes) // with real sockets, the test's clock would not advance
	go func() { _ = server.Serve(l) }()  // Serve returns when Close is called
	defer server.Close()

	idle, err := l.Dial()
	if err != nil {
		t.Fatal(err)
	}
	defer idle.Close()
	if _, err := fmt.Fprint(idle, "GET /large HTTP/1.1\r\nHost: a\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if err := <-written; err == nil {
		t.Error("an answer that nobody took was written")
	}

	client := &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return l.DialContext(ctx) },
	}}
	defer client.CloseIdleConnections()
	resp, err := client.Get("http://a/large")
	if err != nil {
		t.Fatal(err)
	}
	got := int64(0)
	for begin := time.Now(); ; time.Sleep(limit / 10) { // each pause is below the send timeout, but together they exceed it
		n, err := io.CopyN(io.Discard, resp.Body, size/16)
		if got += n; err != nil {
			if time.Since(begin) < limit {
				t.Errorf("the client was not slow: %s", time.Since(begin))
			}
			break
		}
	}
	if err := <-written; err != nil || got != size {
		t.Errorf("a slow client got %d of %d bytes, %v", got, size, err)
	}
	_ = resp.Body.Close()
	time.Sleep(2 * limit)
	resp, err = client.Get("http://a/small")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if b, err := io.ReadAll(resp.Body); string(b) != "small" || err != nil || <-written != nil {
		t.Errorf("the next answer: %q, %v", b, err)
	}
}
