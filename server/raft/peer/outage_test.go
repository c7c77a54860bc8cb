package peer

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"metastore.io/metastore/hack/test/freeport"
)

// logBuffer is a log that a test can read while it is being written.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *logBuffer) has(all ...string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, text := range all {
		if !strings.Contains(l.b.String(), text) {
			return false
		}
	}
	return true
}

// The log explains why a cluster does not form.
func TestUnreachablePeerIsLogged(t *testing.T) {
	t.Parallel() // the log line appears only after outageLogDelay
	stranger, own := newTestMember(t, 2, 0xb), newTestMember(t, 1, 0xa)
	var log logBuffer
	own.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	own.SetPeers(map[uint64][]string{2: {stranger.url}, 3: {"http://" + freeport.On("127.0.0.1")}})
	waitFor(t, "the reasons in the log", func() bool {
		return log.has("this is cluster b, not a", "--initial-cluster-token", "connection refused", "peer URLs are correct")
	})
}
