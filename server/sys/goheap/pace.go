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
	// The room is how much a heap may grow between two collections. It grows while they
	// follow each other within shortInterval, which takes CPU, and shrinks when they are
	// longInterval apart, since it then only takes memory. It is at most 1/roomShare of the
	// heap's limit, or leastGCPercent of what is live if that is more: the index and the
	// memory engine's rows hold no pointers, so that collections of a large heap are cheap.
	leastRoomBytes, greatestRoomBytes = 4 << 20, 40 << 20
	roomShare                         = 8
	shortInterval, longInterval       = 500 * time.Millisecond, time.Second
	leastGCPercent                    = 10
	// leastHugeLiveBytes is how much is live when all of the heap gets huge pages, and not
	// only its beginning.
	leastHugeLiveBytes = 24 << 20
	// hugeBytes is how much of a large heap lies in huge pages. That is as much data as a
	// member stores by default. Go's bookkeeping for it takes a thousandth, so that a small
	// heap gets them for its first firstHugeBytes only.
	hugeBytes, firstHugeBytes = 2 << 30, 128 << 20
	// leastHugeLimitBytes is the smallest limit of a heap with huge pages. With a smaller
	// one, half-empty pages would cost more than they save.
	leastHugeLimitBytes = 340 << 20
	// defaultGCPercent is Go's default. If GOGC is set in the environment, this package
	// leaves the percentage alone.
	defaultGCPercent = 100
	// restTime is how long no collection happens until a member counts as idle. Then the
	// memory of its last requests is given back to the system.
	restTime = 5 * time.Second
)

// pace lets a busy small heap grow by more than Go would, and others by less. It sets the
// percentage anew after each collection until stop, asks for more huge pages once the
// heap is large, and gives unused memory back when the member is idle.
//
// With GOGC=100 instead, a put of 1,000 clients takes 13 to 18 % more CPU, and a member with a
// million keys 1.7 times the anonymous memory, or 1.2 times with RocksDB. With GOGC=300 it takes
// 2.6 and 1.8 times the memory. `metastore bench put --in-flight=1000 --connections=100
// --server-pid=PID` measures this, for the memory with --key-space=1000000, when the server has
// GOGC in its environment and when it has not.
func pace(limitBytes int64) (started, stop func()) {
	if os.Getenv("GOGC") != "" {
		useHugePages(hugeBytes, limitBytes, 0)
		return func() {}, func() {}
	}
	useHugePages(firstHugeBytes, limitBytes, 0)
	p := &gcPacer{limitBytes: limitBytes, roomBytes: leastRoomBytes, last: time.Now(), percent: defaultGCPercent, stopped: make(chan struct{})}
	p.rest = time.AfterFunc(restTime, p.free)
	p.starting.Store(true)
	p.again()
	return p.started, func() {
		close(p.stopped)
		p.rest.Stop()
	}
}

// gcPacer sets the percentage that the heap may grow by.
type gcPacer struct {
	limitBytes, roomBytes int64
	last                  time.Time // of the last collection
	percent               int
	stopped               chan struct{}
	rest                  *time.Timer
	// hugePages is set once the heap has them.
	hugePages bool
	// starting is set while the member reads its data. Its heap then grows all the time, and
	// all that it collects are the requests that it takes from the log.
	starting atomic.Bool
	// freeing is set while free has asked for the next collection. The member is still
	// idle after that one.
	freeing atomic.Bool
}

// started is called when the member serves.
func (p *gcPacer) started() {
	if p.starting.Swap(false) {
		runtime.GC() // again follows
	}
}

func (p *gcPacer) free() {
	p.freeing.Store(true)
	debug.FreeOSMemory()
}

// afterGC is an object without references. Its finalizer runs after the next collection.
type afterGC struct{ _ [16]byte }

// again sets the percentage now and after each collection. Finalizers run one at a time.
func (p *gcPacer) again() {
	select {
	case <-p.stopped:
		return
	default:
	}
	if !p.freeing.Swap(false) {
		p.rest.Reset(restTime)
	}
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	liveBytes := int64(live[0].Value.Uint64())
	now := time.Now()
	p.roomBytes, p.last = nextRoom(p.roomBytes, p.limitBytes, now.Sub(p.last)), now
	percent := gcPercent(liveBytes, p.roomBytes)
	if p.starting.Load() {
		percent = max(percent, defaultGCPercent)
	}
	if percent != p.percent {
		p.percent = percent
		debug.SetGCPercent(percent)
	}
	if liveBytes >= leastHugeLiveBytes && !p.hugePages {
		p.hugePages = true
		go useHugePages(hugeBytes, p.limitBytes, liveBytes) // it collects garbage, so that finalizers would wait
	}
	runtime.SetFinalizer(&afterGC{}, func(*afterGC) { p.again() })
}

// nextRoom is the room after a collection. interval is the time since the one before.
func nextRoom(roomBytes, limitBytes int64, interval time.Duration) int64 {
	switch {
	case interval < shortInterval:
		roomBytes += roomBytes / 2
	case interval > longInterval:
		roomBytes -= roomBytes / 4
	}
	roomBytes = min(max(roomBytes, leastRoomBytes), greatestRoomBytes)
	if limitBytes > 0 {
		roomBytes = min(roomBytes, limitBytes/roomShare)
	}
	return roomBytes
}

// gcPercent is the percentage by which a heap with liveBytes may grow. It changes in
// steps, since each change stops the world for a moment.
func gcPercent(liveBytes, roomBytes int64) int {
	percent := int(roomBytes * 100 / max(liveBytes, 4<<20))
	if percent >= 100 {
		return percent / 25 * 25
	}
	return max(leastGCPercent, percent/5*5)
}
