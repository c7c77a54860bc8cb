package system

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// diskProbe measures the stalls of the disk that the members share with other processes. A large write by any
// of those delays every sync, so a test that judges write latencies has to discount them.
type diskProbe struct {
	// mu is held during each sync, so that longestSync includes the current one. It guards longest.
	mu      sync.Mutex
	longest time.Duration
}

// startDiskProbe syncs a file at the rate of an openLoopWriter's puts, until the test ends.
func startDiskProbe(t *testing.T) *diskProbe {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "probe"))
	if err != nil {
		t.Fatal(err)
	}
	p := &diskProbe{}
	var done sync.WaitGroup
	done.Go(func() { p.run(t, f) })
	t.Cleanup(done.Wait)
	return p
}

func (p *diskProbe) run(t *testing.T, f *os.File) {
	defer f.Close()
	for t.Context().Err() == nil {
		if err := p.sync(f); err != nil {
			t.Errorf("probe the disk: %v", err)
			return
		}
		time.Sleep(putInterval)
	}
}

func (p *diskProbe) sync(f *os.File) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	began := time.Now()
	if _, err := f.WriteString("x"); err != nil {
		return err
	}
	err := f.Sync()
	p.longest = max(p.longest, time.Since(began))
	return err
}

// longestSync returns the duration of the longest sync so far.
func (p *diskProbe) longestSync() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.longest
}
