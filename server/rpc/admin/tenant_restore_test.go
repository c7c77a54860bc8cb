package admin

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// steadyUpload is an endless upload that sends one chunk after each pause.
type steadyUpload struct {
	importStream
	pause time.Duration
	bytes int
}

func (s steadyUpload) Recv() (*metastorepb.KeyspaceImportRequest, error) {
	time.Sleep(s.pause)
	return &metastorepb.KeyspaceImportRequest{Blob: make([]byte, s.bytes)}, nil
}

// A client that trickles its upload must not occupy space indefinitely.
func TestSlowUploadTimesOut(t *testing.T) {
	for _, c := range []struct {
		name  string
		from  steadyUpload
		after time.Duration // 0 if the upload must not time out
	}{
		{"a pause", steadyUpload{pause: uploadIdleTimeout + time.Second, bytes: 1}, uploadIdleTimeout},
		{"a byte now and then", steadyUpload{pause: 50 * time.Second, bytes: 1}, uploadRateGracePeriod + 50*time.Second},
		{"a large file", steadyUpload{pause: time.Second, bytes: 300 << 10}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			u := &importStreamWithTimeout{importStream: c.from, startedAt: began}
			var err error
			for err == nil && time.Since(began) < 3*uploadRateGracePeriod {
				_, err = u.Recv()
			}
			if took := time.Since(began); c.after == 0 && err != nil || c.after > 0 && (status.Code(err) != codes.DeadlineExceeded || took > c.after) {
				t.Errorf("%s: %v after %v", c.name, err, took)
			}
			time.Sleep(2 * uploadIdleTimeout) // let the last Recv goroutine exit
		})
	}
}
