package sim

import (
	"container/heap"
	"fmt"
	"hash"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"
)

// Simulated time is measured in microseconds since the start of the run.
const (
	millisecond = int64(1000)
	second      = 1000 * millisecond
)

// world is the complete state of one simulation run. Only the goroutine that calls run may use it.
type world struct {
	seed uint64
	rng  *rand.Rand
	p    profile
	bug  injectedBug
	// omitted has the parts that are omitted from the run; see shrink.
	omitted map[part]bool
	// faults describes the faults injected so far.
	faults []string

	now   int64
	queue events
	// began is the bubble's time at the start of the run. running has the requests whose goroutines are
	// active.
	began   time.Time
	running []*request
	// moving is set once a keyspace move was requested. From then on, members may have background goroutines.
	moving bool
	// idleTasks has finished tasks for reuse.
	idleTasks []*task
	seq       uint64
	// logicalTime orders the calls and returns of operations, so that no two have the same timestamp.
	logicalTime int64

	trace hash.Hash64
	// verbose receives every line of the trace. It may be nil.
	verbose io.Writer

	net      network
	members  []*member // by ID, ascending
	oracle   oracle
	clients  clients
	watchers []*watcher
	// archiver is nil in runs without one.
	archiver *archiver
	// adminRand is the random number generator of all administrators. It is separate for the same reason as a
	// client's.
	adminRand *rand.Rand
	// undeletes counts the attempts to undelete a keyspace.
	undeletes int
	nemesis   nemesis
	// healing is set once faults and load have stopped, and the cluster has to recover.
	healing bool
	stats   stats
	parts   []part
	// failed is the first check that failed.
	failed failure

	// clockSyncs is written before the bubble's clock advances, and read with a member's clock. A timer alone
	// does not order the world's writes before the reads of the goroutine that it wakes.
	clockSyncs atomic.Int64
}

// stats counts notable events, to show that runs exercise what they are meant to.
type stats [numCounts]int

const (
	ackedCount = iota
	unknownCount
	readsCount
	watchedCount
	crashesCount
	leadersCount
	snapshotsCount
	changesCount
	lostCount
	compactionsCount
	expiredCount
	flipsCount
	detectedCount
	undecidedCount
	checkpointsCount
	keyspacesCount
	importsCount
	groupsCount
	placedCount
	movedCount
	restoredCount
	reusedCount
	undeletedCount
	emptiedCount
	trialsCount
	recoveryPointsCount
	betweenCount
	gapsCount
	appliedAheadCount
	startsAheadCount
	numCounts
)

var countNames = [numCounts]string{
	"writes acknowledged", "unknown", "reads", "events watched", "crashes", "elections", "snapshots",
	"member changes", "members lost", "compactions", "leases expired", "bits flipped", "of them detected",
	"histories undecided", "starts from an index checkpoint",
	"keyspaces", "of them imported", "groups added", "keyspaces in them", "keyspaces moved", "keyspaces restored",
	"names reused", "keyspaces undeleted",
	"disks emptied", "trials", "recovery points archived", "revisions between them", "gaps in the archive",
	"batches applied ahead of the WAL", "starts with the engine ahead",
}

func (s *stats) add(o stats) {
	for i := range s {
		s[i] += o[i]
	}
}

func (s stats) String() string {
	var text []string
	for i, n := range s {
		text = append(text, fmt.Sprintf("%d %s", n, countNames[i]))
	}
	return strings.Join(text, ", ")
}

// failure is a failed check. It aborts the run as a panic value.
type failure struct {
	// kind is the same for all failures of a check.
	kind, text string
}

func (w *world) failf(format string, args ...any) {
	panic(failure{format, fmt.Sprintf("at %s: %s", w.clock(), fmt.Sprintf(format, args...))})
}

func (w *world) clock() string { return time.Duration(w.now * 1000).String() }

func (w *world) tracef(format string, args ...any) {
	fmt.Fprintf(w.trace, "%d ", w.now)
	fmt.Fprintf(w.trace, format, args...)
	if w.verbose != nil {
		fmt.Fprintf(w.verbose, "%12s  %s\n", w.clock(), fmt.Sprintf(format, args...))
	}
}

func (w *world) chance(p float64) bool { return p > 0 && w.rng.Float64() < p }

// between returns a random time in [low, high).
func (w *world) between(low, high int64) int64 {
	if high <= low {
		return low
	}
	return low + w.rng.Int64N(high-low)
}

// jitter returns an exponentially distributed time with the given mean, capped at 20 times the mean.
func (w *world) jitter(mean int64) int64 { return jitter(w.rng, mean) }

func jitter(rng *rand.Rand, mean int64) int64 {
	return min(int64(rng.ExpFloat64()*float64(mean)), 20*mean)
}

func (w *world) nextTimestamp() int64 {
	w.logicalTime++
	return w.logicalTime
}

// event is a callback that is scheduled at a simulated time.
type event struct {
	at  int64
	seq uint64
	do  func()
}

type events []event

func (e events) Len() int { return len(e) }
func (e events) Less(i, j int) bool {
	return e[i].at < e[j].at || (e[i].at == e[j].at && e[i].seq < e[j].seq)
}
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)   { *e = append(*e, x.(event)) }
func (e *events) Pop() any {
	last := len(*e) - 1
	x := (*e)[last]
	(*e)[last] = event{}
	*e = (*e)[:last]
	return x
}

func (w *world) after(delay int64, do func()) {
	w.seq++
	heap.Push(&w.queue, event{at: w.now + max(delay, 0), seq: w.seq, do: do})
}

// runUntil processes events until done returns true or the deadline passes, and reports whether done returned
// true.
func (w *world) runUntil(deadline int64, done func() bool) bool {
	for {
		if done != nil && done() {
			return true
		}
		if len(w.queue) == 0 || w.queue[0].at > deadline {
			w.now = max(w.now, deadline)
			return false
		}
		e := heap.Pop(&w.queue).(event)
		w.now = e.at
		w.syncClockIfNeeded()
		e.do()
		w.advanceRequests()
	}
}

// outcome is the result of a run.
type outcome struct {
	seed  uint64
	trace uint64
	stats stats
	// failure is empty for a clean run; kind is its failure.kind.
	failure, kind string
	// parts has the parts that shrinking can omit. faults describes the faults that were injected.
	parts  []part
	faults []string
}

func newWorld(seed uint64, fault injectedBug, omitted map[part]bool, verbose io.Writer) *world {
	return &world{
		seed: seed, rng: rand.New(rand.NewPCG(seed, 0x73696d)), bug: fault,
		trace: fnv.New64a(), verbose: verbose, omitted: omitted,
	}
}

// run runs the simulation inside a synctest bubble. The caller must have seeded crypto/rand, from which Raft
// draws its election timeouts.
func (w *world) run() {
	w.began = time.Now()
	w.p = newProfile(w)
	w.startCluster()
	w.runUntil(w.p.duration, nil)
	if w.p.electNewMember {
		w.electNewMember()
	}
	w.heal()
	w.runTrial()
	w.check()
	if w.archiver != nil {
		w.archiver.finish()
	}
}

// try calls do unless a check has already failed, and records a check that fails in do.
func (w *world) try(do func()) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case failure:
			w.failed = p
		default:
			w.failed = failure{"panic", fmt.Sprintf("at %s: panic: %v\n%s", w.clock(), p, debug.Stack())}
		}
	}()
	if w.failed == (failure{}) {
		do()
	}
}

func (w *world) outcome() outcome {
	return outcome{
		seed: w.seed, trace: w.trace.Sum64(), stats: w.stats, parts: w.parts, faults: w.faults,
		failure: w.failed.text, kind: w.failed.kind,
	}
}

// shutDown stops the remaining tasks and requests.
func (w *world) shutDown() {
	for _, q := range w.running {
		q.cancel()
	}
	w.letRequestsRun()
	for _, m := range w.members {
		if r := m.process; r != nil {
			m.process = nil
			r.fs.deadErr, r.fs.task = errKilled, nil
			r.stopTasks()
			r.stopMoves()
		}
	}
	for _, t := range w.idleTasks {
		t.stop()
	}
}
