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
	// The GC headroom is how much the heap may grow between two garbage collections. These constants control
	// it:
	//
	//   - It grows while collections are less than frequentGCThreshold apart, because frequent collections
	//     cost CPU.
	//   - It shrinks while they are more than infrequentGCThreshold apart, because it then only wastes
	//     memory.
	//   - It is at most 1/heapLimitHeadroomDivisor of the heap limit, or minGCPercent of the live heap if
	//     that is larger.
	//
	// A small headroom is affordable even for a large heap: the key index and the memory engine's rows
	// contain no pointers, so collecting is cheap.
	minGCHeadroomBytes, maxGCHeadroomBytes     = 4 << 20, 40 << 20
	heapLimitHeadroomDivisor                   = 8
	frequentGCThreshold, infrequentGCThreshold = 500 * time.Millisecond, time.Second
	minGCPercent                               = 10
	// minLiveBytesForHugePages is the live heap size at which huge pages are requested for the whole heap.
	// Below it, they are requested only for the first initialHugePageRegionBytes.
	minLiveBytesForHugePages = 24 << 20
	// minHeadroomBytesForHugePages is the headroom from which a small heap counts as busy, and gets huge pages too.
	minHeadroomBytesForHugePages = 24 << 20
	// hugePageRegionBytes is how much of a large heap is backed by huge pages; it equals the default storage
	// quota. A small heap uses initialHugePageRegionBytes instead, because the Go runtime allocates about
	// 0.1% of the region's size for metadata.
	hugePageRegionBytes, initialHugePageRegionBytes = 2 << 30, 128 << 20
	// minLimitBytesForHugePages is the smallest heap limit at which huge pages are used. Below it, half-empty
	// pages would cost more than they save.
	minLimitBytesForHugePages = 340 << 20
	// defaultGCPercent is Go's default GOGC. If GOGC is set in the environment, this package does not change
	// it.
	defaultGCPercent = 100
	// idleTimeout is the time without a garbage collection after which a member is considered idle. Its
	// unused heap memory is then returned to the OS.
	idleTimeout = 5 * time.Second
)

// startGCPacer starts tuning the garbage collector. Compared to Go's default, a small heap under load may
// grow more between collections, and other heaps less. Until stop is called, the pacer adjusts GOGC after
// each collection, requests more huge pages once the heap is large, and returns unused memory to the OS when
// the member is idle.
//
// With GOGC=100 instead, puts from 1,000 clients take 13 to 18% more CPU, and a member with a million keys
// uses 1.7 times the anonymous memory, or 1.2 times with RocksDB. With GOGC=300 it uses 2.6 and 1.8 times the
// memory. To measure this, run `metastore bench put --in-flight=1000 --connections=100 --server-pid=PID` (add
// --key-space=1000000 for memory) with and without GOGC in the server's environment.
func startGCPacer(limitBytes int64) (started, stop func()) {
	if os.Getenv("GOGC") != "" {
		enableHugePages(hugePageRegionBytes, limitBytes, 0)
		return func() {}, func() {}
	}
	allowHugePages(false)
	enableHugePages(initialHugePageRegionBytes, limitBytes, 0)
	p := &gcPacer{
		heapLimitBytes: limitBytes, headroomBytes: minGCHeadroomBytes, lastGCTime: time.Now(),
		currentGCPercent: defaultGCPercent, stopCh: make(chan struct{}),
	}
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
	lastGCTime                    time.Time // when the last garbage collection finished
	lastLiveBytes                 int64
	currentGCPercent              int
	stopCh                        chan struct{}
	idleTimer                     *time.Timer
	// hugePagesRequested is true once huge pages have been requested for the whole heap.
	hugePagesRequested bool
	// memberIsStarting is true while the member loads its data. GOGC stays at 100 or more during that time,
	// because the heap grows continuously and frequent collections would free little memory.
	memberIsStarting atomic.Bool
	// forcedGCPending is true while a garbage collection forced by returnMemoryToOS is pending. That
	// collection does not restart idleTimer.
	forcedGCPending atomic.Bool
}

// onMemberStarted is called when the member begins serving.
func (p *gcPacer) onMemberStarted() {
	if p.memberIsStarting.Swap(false) {
		runtime.GC() // force a collection, after which adjustGCPercent sets GOGC for normal operation
	}
}

func (p *gcPacer) returnMemoryToOS() {
	p.forcedGCPending.Store(true)
	debug.FreeOSMemory()
}

// gcFinalizerSentinel is an unreferenced object whose finalizer runs after the next collection.
type gcFinalizerSentinel struct{ _ [16]byte }

// adjustGCPercent sets GOGC and arranges to run again after the next collection. Finalizers run one at a time, so it
// needs no lock.
func (p *gcPacer) adjustGCPercent() {
	select {
	case <-p.stopCh:
		return
	default:
	}
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	liveBytes := int64(live[0].Value.Uint64())
	now := time.Now()
	// Under a light and steady load there is little to return, and doing so would double the collections.
	isSteady := now.Sub(p.lastGCTime) > idleTimeout && liveBytes < p.lastLiveBytes+minGCHeadroomBytes
	isLean := isSteady && liveBytes < minLiveBytesForHugePages
	if !p.forcedGCPending.Swap(false) && !isLean {
		p.idleTimer.Reset(idleTimeout)
	}
	p.lastLiveBytes = liveBytes
	p.headroomBytes = nextGCHeadroomBytes(p.headroomBytes, p.heapLimitBytes, now.Sub(p.lastGCTime))
	p.lastGCTime = now
	percent := gcPercentForHeadroom(liveBytes, p.headroomBytes)
	if p.memberIsStarting.Load() {
		percent = max(percent, defaultGCPercent)
	}
	if percent != p.currentGCPercent {
		p.currentGCPercent = percent
		debug.SetGCPercent(percent)
	}
	allowHugePages(liveBytes >= minLiveBytesForHugePages || p.headroomBytes >= minHeadroomBytesForHugePages)
	if liveBytes >= minLiveBytesForHugePages && !p.hugePagesRequested {
		p.hugePagesRequested = true
		// enableHugePages waits for a garbage collection, so it must not run on the finalizer goroutine.
		go enableHugePages(hugePageRegionBytes, p.heapLimitBytes, liveBytes)
	}
	runtime.SetFinalizer(&gcFinalizerSentinel{}, func(*gcFinalizerSentinel) { p.adjustGCPercent() })
}

// nextGCHeadroomBytes returns how much the heap may grow before the next garbage collection. headroomBytes is
// the previous result, and interval is the time between the last two collections.
func nextGCHeadroomBytes(headroomBytes, limitBytes int64, interval time.Duration) int64 {
	switch {
	case interval < frequentGCThreshold:
		headroomBytes += headroomBytes / 2
	case interval > infrequentGCThreshold:
		headroomBytes = min(headroomBytes-headroomBytes/4, headroomBytes/int64(interval/infrequentGCThreshold))
	}
	headroomBytes = min(max(headroomBytes, minGCHeadroomBytes), maxGCHeadroomBytes)
	if limitBytes > 0 {
		headroomBytes = min(headroomBytes, limitBytes/heapLimitHeadroomDivisor)
	}
	return headroomBytes
}

// gcPercentForHeadroom returns the GOGC value that lets a live heap of liveBytes grow by headroomBytes before
// the next garbage collection. The value is rounded so that it changes rarely, because each change briefly
// stops the world.
func gcPercentForHeadroom(liveBytes, headroomBytes int64) int {
	percent := int(headroomBytes * 100 / max(liveBytes, 4<<20))
	if percent >= 100 {
		return percent / 25 * 25
	}
	return max(minGCPercent, percent/5*5)
}
