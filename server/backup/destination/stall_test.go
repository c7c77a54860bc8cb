package destination

import (
	"errors"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

type readFunc func([]byte) (int, error)

func (f readFunc) Read(p []byte) (int, error) { return f(p) }

// Each case transfers three bytes in each direction, with the given delay before each byte or the response.
func TestStallGuard(t *testing.T) {
	const slow, stalled = stallTimeout - time.Second, stallTimeout + time.Second
	for name, tc := range map[string]struct {
		upload, header, download, caller time.Duration
		want                             error
	}{
		"slow server":      {upload: slow, header: slow, download: slow},
		"slow caller":      {caller: time.Hour},
		"stalled upload":   {upload: stalled, want: errStalled},
		"no response":      {header: stalled, want: errStalled},
		"stalled download": {download: stalled, want: errStalled},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := roundTripFunc(func(r *http.Request) (*http.Response, error) {
				wait := func(d time.Duration) error {
					time.Sleep(d)
					return r.Context().Err()
				}
				for range 3 {
					_ = wait(tc.upload) // the next wait reports the error
					_, _ = r.Body.Read(make([]byte, 1))
				}
				body := readFunc(func([]byte) (int, error) { return 1, wait(tc.download) })
				return &http.Response{Body: io.NopCloser(body)}, wait(tc.header)
			})
			source := readFunc(func([]byte) (int, error) {
				time.Sleep(tc.caller)
				return 1, nil
			})
			request, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, "/", source)
			response, err := (&stallGuard{next: server, timeout: stallTimeout}).RoundTrip(request)
			if err == nil {
				defer response.Body.Close()
			}
			for i := 0; i < 3 && err == nil; i++ {
				time.Sleep(tc.caller)
				_, err = response.Body.Read(make([]byte, 1))
			}
			if !errors.Is(err, tc.want) {
				t.Errorf("%s: got %v, want %v", name, err, tc.want)
			}
		})
	}
}
