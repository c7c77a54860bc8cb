package controllertest

import (
	"bytes"
	"io"
	"net/http"
	"sync"

	"k8s.io/client-go/rest"
)

// withFrozenAPI returns a configuration whose clients send each distinct read or dry run only once, and reuse its
// response. It suits a spec that reconciles thousands of times while no stored object changes.
func withFrozenAPI(config *rest.Config) *rest.Config {
	config = rest.CopyConfig(config)
	responses := &sync.Map{}
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return frozenAPI{next, responses} })
	return config
}

type frozenAPI struct {
	next http.RoundTripper
	// responses maps a frozenRequest to its frozenResponse.
	responses *sync.Map
}

type frozenRequest struct{ method, url, accept, body string }

type frozenResponse struct {
	http.Response
	body []byte
}

func (f frozenAPI) RoundTrip(req *http.Request) (*http.Response, error) {
	query := req.URL.Query()
	isRead := req.Method == http.MethodGet && !query.Has("watch")
	if !isRead && !query.Has("dryRun") {
		return f.next.RoundTrip(req)
	}
	body, err := readAndClose(req.Body)
	if err != nil {
		return nil, err
	}
	key := frozenRequest{req.Method, req.URL.String(), req.Header.Get("Accept"), string(body)}
	if known, ok := f.responses.Load(key); ok {
		return known.(frozenResponse).replay(), nil
	}

	req = req.Clone(req.Context())
	if req.Body != nil {
		req.Body = io.NopCloser(bytes.NewReader(body))
	}
	resp, err := f.next.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	frozen := frozenResponse{Response: *resp}
	if frozen.body, err = readAndClose(resp.Body); err != nil {
		return nil, err
	}
	if resp.StatusCode < http.StatusInternalServerError { // a server error says nothing about the stored objects
		f.responses.Store(key, frozen)
	}
	return frozen.replay(), nil
}

func (r frozenResponse) replay() *http.Response {
	r.Header = r.Header.Clone()
	r.Body = io.NopCloser(bytes.NewReader(r.body))
	return &r.Response
}

func readAndClose(body io.ReadCloser) ([]byte, error) {
	if body == nil {
		return nil, nil
	}
	defer body.Close()
	return io.ReadAll(body)
}
