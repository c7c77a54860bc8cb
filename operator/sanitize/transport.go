// Package sanitize makes every stored MetaStore custom resource decodable.
//
// The API server validates a custom resource against its CRD's schema, which accepts values that
// the Go types reject (the quantity "1e0.5", a time with a lower-case "z"), overflow on
// ("10000000000G") or need hours to parse ("1e-999999999"). A list is decoded as a whole, so one such
// object in any namespace would stop the informer of its kind. Stricter CRDs are not enough, because
// they do not apply to objects that are already stored.
//
// The values are therefore corrected in the HTTP response, the one place that informers, uncached
// reads and the plugin have in common. An UnmarshalJSON method on the API types would instead turn
// off strict decoding for every user of api/v1alpha1. Stored objects are never changed: the operator
// writes only merge patches of the fields that it owns.
package sanitize

import (
	"encoding/json"
	"net/http"
	"strings"

	"k8s.io/client-go/rest"

	"metastore.io/metastore/api/v1alpha1"
)

// WrapRESTConfig returns a copy of config whose clients receive sanitized custom resources.
func WrapRESTConfig(config *rest.Config) *rest.Config {
	config = rest.CopyConfig(config)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return sanitizingTransport{next} })
	return config
}

type sanitizingTransport struct{ next http.RoundTripper }

func (t sanitizingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(req)
	if err != nil || resp.StatusCode >= http.StatusMultipleChoices ||
		!strings.Contains(req.URL.Path, "/apis/"+v1alpha1.GroupVersion.String()+"/") ||
		!strings.HasPrefix(resp.Header.Get("Content-Type"), "application/json") {
		return resp, err
	}
	resp.Body = &sanitizingBody{Closer: resp.Body, decoder: json.NewDecoder(resp.Body)}
	resp.ContentLength = -1
	resp.Header.Del("Content-Length")
	return resp, nil
}

// WrappedRoundTripper lets client-go reach the underlying transport, for example to cancel a request.
func (t sanitizingTransport) WrappedRoundTripper() http.RoundTripper { return t.next }
