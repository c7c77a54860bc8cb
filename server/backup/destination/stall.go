package destination

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"time"
)

// stallTimeout limits how long an object store may accept and send nothing during a request.
const stallTimeout = time.Minute

// errStalled is a timeout, so that it is retried like other network errors.
var errStalled = fmt.Errorf("the server stopped responding: %w", os.ErrDeadlineExceeded)

// stallGuard aborts requests that make no progress. A limit on the whole request would not do, because a large
// object can take hours. Time spent waiting for the caller, to supply or to consume data, does not count.
type stallGuard struct {
	next    http.RoundTripper
	timeout time.Duration
}

// RoundTrip implements http.RoundTripper.
func (g *stallGuard) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	var responded atomic.Bool // the transport may still read the request's body after an early response
	sendTimer := time.AfterFunc(g.timeout, func() {
		if !responded.Load() {
			cancel(errStalled)
		}
	})
	r = r.WithContext(ctx)
	if r.Body != nil && r.Body != http.NoBody {
		r.Body = &guardedRequestBody{ReadCloser: r.Body, timer: sendTimer, timeout: g.timeout}
	}
	response, err := g.next.RoundTrip(r)
	responded.Store(true)
	sendTimer.Stop()
	if err != nil {
		cancel(nil)
		return nil, replaceIfStalled(ctx, err)
	}
	readTimer := time.AfterFunc(g.timeout, func() { cancel(errStalled) })
	readTimer.Stop()
	response.Body = &guardedResponseBody{
		body: response.Body, ctx: ctx, cancel: cancel, timer: readTimer, timeout: g.timeout,
	}
	return response, nil
}

func replaceIfStalled(ctx context.Context, err error) error {
	if err != nil && !errors.Is(err, io.EOF) && errors.Is(context.Cause(ctx), errStalled) {
		return errStalled
	}
	return err
}

// guardedRequestBody runs its timer between reads, while the transport sends what it has read.
type guardedRequestBody struct {
	io.ReadCloser
	timer   *time.Timer
	timeout time.Duration
}

func (b *guardedRequestBody) Read(p []byte) (int, error) {
	b.timer.Stop()
	defer b.timer.Reset(b.timeout)
	return b.ReadCloser.Read(p)
}

// guardedResponseBody runs its timer during reads.
type guardedResponseBody struct {
	body    io.ReadCloser
	ctx     context.Context // the context of the request
	cancel  context.CancelCauseFunc
	timer   *time.Timer
	timeout time.Duration
}

func (b *guardedResponseBody) Read(p []byte) (int, error) {
	b.timer.Reset(b.timeout)
	defer b.timer.Stop()
	n, err := b.body.Read(p)
	return n, replaceIfStalled(b.ctx, err)
}

func (b *guardedResponseBody) Close() error {
	defer b.cancel(nil)
	return b.body.Close()
}
