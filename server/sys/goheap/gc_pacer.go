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
	// less than frequentGCThreshold apart, which costs CPU, and decreases when they are more than infrequentGCThreshold
	// apart, since it then only wastes memory. It is at most 1/heapLimitHeadroomDivisor of the heap limit, or
	// minGCPercent of the live heap if that is larger. The index and the memory engine's rows contain no
	// pointers, so collecting a large heap is cheap.
	minGCHeadroomBytes, maxGCHeadroomBytes     = 4 << 20, 40 << 20
	heapLimitHeadroomDivisor                   = 8
	frequentGCThreshold, infrequentGCThreshold = 500 * time.Millisecond, time.Second
	minGCPercent                               = 10
	// minLiveBytesForHugePages is the live heap size at which the whole heap gets huge pages, instead of only
	// its beginning.
	minLiveBytesForHugePages = 24 << 20
	// hugePageRegionBytes is how much of a large heap is backed by huge pages; it equals the default quota. Go's
	// bookkeeping costs a thousandth of that size, so a small heap gets huge pages only for its first
	// initialHugePageRegionBytes.
	hugePageRegionBytes, initialHugePageRegionBytes = 2 << 30, 128 << 20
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

// startGCPacer lets a busy small heap grow more than Go would by default, and other heaps less. Until stop is
// called, it adjusts GOGC after each collection, requests more huge pages once the heap is large, and returns
// unused memory to the OS when the member is idle.
//
// With GOGC=100 instead, puts from 1,000 clients take 13 to 18% more CPU, and a member with a million keys
// uses 1.7 times the anonymous memory, or 1.2 times with RocksDB. With GOGC=300 it uses 2.6 and 1.8 times the
// memory. To measure this, run `metastore bench put --in-flight=1000 --connections=100 --server-pid=PID` (add
// --key-space=1000000 for memory) with and without GOGC in the server's environment.
func startGCPacer(limitBytes int64) (started, stop func()) {
	if os.Getenv("GOGC") != "" {
		useHugePages(hugePageRegionBytes, limitBytes, 0)
		return func() {}, func() {}
	}
	useHugePages(initialHugePageRegionBytes, limitBytes, 0)
	p := &gcPacer{heapLimitBytes: limitBytes, headroomBytes: minGCHeadroomBytes, lastGCTime: time.Now(), currentGCPercent: defaultGCPercent, stopCh: make(chan struct{})}
	p.idleTimer = time.AfterFunc(idleTimeout, p.returnMemoryToOS)
	p.memberIsStarting.Store(true)
	p.adjustGCPercent()
	return p.onMemberStarted, func() {
		close(p.stopCh)
		p.idleTimer.Stop()
	}
}

// gcPacer adjusts GOGC after each garbage collection.
type gcPacer struct {
	heapLimitBytes, headroomBytes int64
	lastGCTime                    time.Time // time of the last collection
	currentGCPercent              int
	stopCh                        chan struct{}
	idleTimer                     *time.Timer
	// hugePagesRequested is true once huge pages have been requested for the whole heap.
	hugePagesRequested bool
	// memberIsStarting is true while the member loads its data. The heap then grows continuously, and the only
	// garbage is the requests replayed from the WAL.
	memberIsStarting atomic.Bool
	// forcedGCPending is true while a collection forced by returnMemoryToOS is pending. That collection does not count as
	// activity.
	forcedGCPending atomic.Bool
}

// onMemberStarted is called when the member begins serving.
func (p *gcPacer) onMemberStarted() {
	if p.memberIsStarting.Swap(false) {
		runtime.GC() // triggers adjustGCPercent
	}
}

func (p *gcPacer) returnMemoryToOS() {
	p.forcedGCPending.Store(true)
	debug.FreeOSMemory()
}

// gcSentinel is an unreferenced object whose finalizer runs after the next collection.
type gcSentinel struct{ _ [16]byte }

// adjustGCPercent sets GOGC and arranges to run again after the next collection. Finalizers run one at a time, so it
// needs no lock.
func (p *gcPacer) adjustGCPercent() {
	select {
	case <-p.stopCh:
		return
	default:
	}
	if !p.forcedGCPending.Swap(false) {
		p.idleTimer.Reset(idleTimeout)
	}
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	liveBytes := int64(live[0].Value.Uint64())
	now := time.Now()
	p.headroomBytes, p.lastGCTime = nextGCHeadroomBytes(p.headroomBytes, p.heapLimitBytes, now.Sub(p.lastGCTime)), now
	percent := gcPercentForHeadroom(liveBytes, p.headroomBytes)
	if p.memberIsStarting.Load() {
		percent = max(percent, defaultGCPercent)
	}
	if percent != p.currentGCPercent {
		p.currentGCPercent = percent
		debug.SetGCPercent(percent)
	}
	if liveBytes >= minLiveBytesForHugePages && !p.hugePagesRequested {
		p.hugePagesRequested = true
		go useHugePages(hugePageRegionBytes, p.heapLimitBytes, liveBytes) // useHugePages forces a collection, which would block other finalizers
	}
	runtime.SetFinalizer(&gcSentinel{}, func(*gcSentinel) { p.adjustGCPercent() })
}

// nextGCHeadroomBytes returns the headroom after a collection. interval is the time since the previous collection.
func nextGCHeadroomBytes(headroomBytes, limitBytes int64, interval time.Duration) int64 {
	switch {
	case interval < frequentGCThreshold:
		headroomBytes += headroomBytes / 2
	case interval > infrequentGCThreshold:
		headroomBytes -= headroomBytes / 4
	}
	headroomBytes = min(max(headroomBytes, minGCHeadroomBytes), maxGCHeadroomBytes)
	if limitBytes > 0 {
		headroomBytes = min(headroomBytes, limitBytes/heapLimitHeadroomDivisor)
	}
	return headroomBytes
}

// gcPercentForHeadroom returns the GOGC value that gives a heap of liveBytes the given headroom. The value is quantized,
// because each change briefly stops the world.
func gcPercentForHeadroom(liveBytes, headroomBytes int64) int {
	percent := int(headroomBytes * 100 / max(liveBytes, 4<<20))
	if percent >= 100 {
		return percent / 25 * 25
	}
	return max(minGCPercent, percent/5*5)
}
