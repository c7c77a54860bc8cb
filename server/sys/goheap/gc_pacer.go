package goheap

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"
)

const (
	// The headroom is how much the heap may grow between two collections. It increases while collections are
	// less than shortInterval apart, which costs CPU, and decreases when they are more than longInterval
	// apart, since it then only wastes memory. It is at most 1/headroomDivisor of the heap limit, or
	// minGCPercent of the live heap if that is larger. The index and the memory engine's rows contain no
	// pointers, so collecting a large heap is cheap.
	minHeadroomBytes, maxHeadroomBytes = 4 << 20, 40 << 20
	headroomDivisor                    = 8
	shortInterval, longInterval        = 500 * time.Millisecond, time.Second
	minGCPercent                       = 10
	// minLiveBytesForHugePages is the live heap size at which the whole heap gets huge pages, instead of only
	// its beginning.
	minLiveBytesForHugePages = 24 << 20
	// hugeBytes is how much of a large heap is backed by huge pages; it equals the default quota. Go's
	// bookkeeping costs a thousandth of that size, so a small heap gets huge pages only for its first
	// initialHugeBytes.
	hugeBytes, initialHugeBytes = 2 << 30, 128 << 20
	// minLimitBytesForHugePages is the smallest heap limit at which huge pages are used. Below it, half-empty
	// pages would cost more than they save.
	minLimitBytesForHugePages = 340 << 20
	// defaultGCPercent is Go's default GOGC. If GOGC is set in the environment, this package does not change
	// it.
	defaultGCPercent = 100
	// idleTimeout is the time without a collection after which a member is considered idle. The memory of its
	// last requests is then returned to the OS.
	idleTimeout = 5 * time.Second
)

// startPacer lets a busy small heap grow more than Go would by default, and other heaps less. Until stop is
// called, it adjusts GOGC after each collection, requests more huge pages once the heap is large, and returns
// unused memory to the OS when the member is idle.
//
// With GOGC=100 instead, puts from 1,000 clients take 13 to 18% more CPU, and a member with a million keys
// uses 1.7 times the anonymous memory, or 1.2 times with RocksDB. With GOGC=300 it uses 2.6 and 1.8 times the
// memory. To measure this, run `metastore bench put --in-flight=1000 --connections=100 --server-pid=PID` (add
// --key-space=1000000 for memory) with and without GOGC in the server's environment.
func startPacer(limitBytes int64) (started, stop func()) {
	if os.Getenv("GOGC") != "" {
		useHugePages(hugeBytes, limitBytes, 0)
		return func() {}, func() {}
	}
	useHugePages(initialHugeBytes, limitBytes, 0)
	p := &gcPacer{limitBytes: limitBytes, headroomBytes: minHeadroomBytes, lastGC: time.Now(), percent: defaultGCPercent, stopped: make(chan struct{})}
	p.idleTimer = time.AfterFunc(idleTimeout, p.freeMemory)
	p.starting.Store(true)
	p.adjust()
	return p.started, func() {
		close(p.stopped)
		p.idleTimer.Stop()
	}
}

// gcPacer adjusts GOGC after each garbage collection.
type gcPacer struct {
	limitBytes, headroomBytes int64
	lastGC                    time.Time // time of the last collection
	percent                   int
	stopped                   chan struct{}
	idleTimer                 *time.Timer
	// hugePages is true once huge pages have been requested for the whole heap.
	hugePages bool
	// starting is true while the member loads its data. The heap then grows continuously, and the only
	// garbage is the requests replayed from the WAL.
	starting atomic.Bool
	// freeing is true while a collection forced by freeMemory is pending. That collection does not count as
	// activity.
	freeing atomic.Bool
}

// started is called when the member begins serving.
func (p *gcPacer) started() {
	if p.starting.Swap(false) {
		runtime.GC() // triggers adjustGCPercent
	}
}

func (p *gcPacer) freeMemory() {
	p.freeing.Store(true)
	debug.FreeOSMemory()
}

// gcSentinel is an unreferenced object whose finalizer runs after the next collection.
type gcSentinel struct{ _ [16]byte }

// adjust sets GOGC and arranges to run again after the next collection. Finalizers run one at a time, so it
// needs no lock.
func (p *gcPacer) adjust() {
	select {
	case <-p.stopped:
		return
	default:
	}
	if !p.freeing.Swap(false) {
		p.idleTimer.Reset(idleTimeout)
	}
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	liveBytes := int64(live[0].Value.Uint64())
	now := time.Now()
	p.headroomBytes, p.lastGC = nextHeadroom(p.headroomBytes, p.limitBytes, now.Sub(p.lastGC)), now
	percent := gcPercent(liveBytes, p.headroomBytes)
	if p.starting.Load() {
		percent = max(percent, defaultGCPercent)
	}
	if percent != p.percent {
		p.percent = percent
		debug.SetGCPercent(percent)
	}
	if liveBytes >= minLiveBytesForHugePages && !p.hugePages {
		p.hugePages = true
		go useHugePages(hugeBytes, p.limitBytes, liveBytes) // useHugePages forces a collection, which would block other finalizers
	}
	runtime.SetFinalizer(&gcSentinel{}, func(*gcSentinel) { p.adjust() })
}

// nextHeadroom returns the headroom after a collection. interval is the time since the previous collection.
func nextHeadroom(headroomBytes, limitBytes int64, interval time.Duration) int64 {
	switch {
	case interval < shortInterval:
		headroomBytes += headroomBytes / 2
	case interval > longInterval:
		headroomBytes -= headroomBytes / 4
	}
	headroomBytes = min(max(headroomBytes, minHeadroomBytes), maxHeadroomBytes)
	if limitBytes > 0 {
		headroomBytes = min(headroomBytes, limitBytes/headroomDivisor)
	}
	return headroomBytes
}

// gcPercent returns the GOGC value that gives a heap of liveBytes the given headroom. The value is quantized,
// because each change briefly stops the world.
func gcPercent(liveBytes, headroomBytes int64) int {
	percent := int(headroomBytes * 100 / max(liveBytes, 4<<20))
	if percent >= 100 {
		return percent / 25 * 25
	}
	return max(minGCPercent, percent/5*5)
}
