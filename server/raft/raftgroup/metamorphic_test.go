package raftgroup

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/testseed"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/engine/rocksdb"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

var (
	metamorphicOps  = flag.Int("metamorphic.ops", 20_000, "operations of TestMetamorphic")
	metamorphicSeed = flag.Uint64("metamorphic.seed", 0, "its seed; 0 leaves it to TEST_SEED")
)

// metamorphicGroup returns the group that a run simulates: either the first, which has the catalog, or
// another one.
func metamorphicGroup(seed uint64) state.GroupID {
	if seed%2 == 0 {
		return state.FirstGroup
	}
	return 5
}

// TestMetamorphic runs the same commands and reads on two members, one with the memory engine and one with
// RocksDB. Each has its own batching, flushes, restarts, crashes, settings, snapshots and background work,
// and one deletes ranges incrementally. All responses, events and hashes must be equal. If RocksDB is not
// built in, both members use the memory engine.
func TestMetamorphic(t *testing.T) {
	seed := *metamorphicSeed
	if seed == 0 {
		seed = testseed.For(t)
	}
	t.Logf("-metamorphic.seed=%d repeats this run", seed)
	r := newMetamorphic(t, seed)
	began := time.Now()
	for r.ops < *metamorphicOps {
		r.chunk()
	}
	r.compareStates()
	for what, n := range map[string]int{
		"restarts": r.restarts, "crashes": r.crashes, "snapshots": r.installs, "flushes": r.flushes,
		"compactions": r.compactions, "hashes": r.hashes, "refused commands": r.refused,
		"reads of other keyspaces": r.others, "imported keyspaces": r.imports, "deletes in steps": r.deletions,
	} {
		if n == 0 {
			t.Errorf("seed %d: there were no %s", seed, what)
		}
	}
	t.Logf(
		"seed %d: %d operations agree on %s and %s at revision %d; %d entries, %d reads, %d of them of other keyspaces, "+
			"%d keyspaces imported, %d refused commands, %d hashes, %d compactions, %d flushes, %d restarts, "+
			"%d crashes, %d snapshots installed, in %s",
		seed, r.ops, r.sides[0].opener.Name(), r.sides[1].opener.Name(), r.sides[0].machine.KV().Rev(), r.index-1,
		r.reads, r.others, r.imports, r.refused,
		r.hashes, r.compactions, r.flushes, r.restarts, r.crashes, r.installs, time.Since(began).Round(time.Millisecond))
}

// digest is the hash of a response.
type digest uint64

// metamorphic is one run of TestMetamorphic.
type metamorphic struct {
	t    *testing.T
	seed uint64
	gen  *requestGenerator
	// fate is the random source for everything other than the requests, such as flushes, restarts and
	// crashes.
	fate  *rand.Rand
	sides [2]*side

	// log holds the entries from logStart+1 to index, each with the results from the first member that
	// applied it. events holds a hash of the watch events of each revision.
	log      []logged
	logStart uint64
	index    uint64
	events   map[revision]digest

	ops, reads, others, imports, deletions, refused, hashes, compactions, flushes, restarts, crashes, installs int
}

type logged struct {
	entry  state.Entry
	answer digest
	known  bool
}

// side is the storage of one of the two members that the test compares.
type side struct {
	run     *metamorphic
	opener  engine.Opener
	rng     *rand.Rand
	dir     string
	engines *Engines
	machine *state.Machine
	// durable is the index up to which the engine is flushed.
	durable uint64
}

// randomRocksDB opens RocksDB with different settings each time.
type randomRocksDB struct {
	rocksdb.Opener
	rng *rand.Rand
}

func (o randomRocksDB) Open(dir string) (engine.Engine, error) {
	pick := func(from ...int64) int64 { return from[o.rng.IntN(len(from))] }
	trigger := int(pick(1, 2, 4, 8))
	slowdown := trigger + int(pick(0, 4, 20))
	return rocksdb.Opener{Options: rocksdb.Options{
		BlockCacheBytes:      pick(1<<20, 8<<20, 64<<20),
		WriteBufferBytes:     pick(64<<10, 256<<10, 1<<20, 32<<20),
		MaxWriteBufferNumber: int(pick(2, 3, 6)),
		MaxBackgroundJobs:    int(pick(1, 2, 4)),
		BloomBitsPerKey:      int(pick(0, 1, 10, 20)),
		Compression: []rocksdb.Compression{
			rocksdb.NoCompression, rocksdb.SnappyCompression, rocksdb.LZ4Compression, rocksdb.ZSTDCompression,
		}[o.rng.IntN(4)],
		Level0FileNumCompactionTrigger: trigger,
		Level0SlowdownWritesTrigger:    slowdown,
		Level0StopWritesTrigger:        slowdown + int(pick(1, 16)),
		MaxOpenFiles:                   int(pick(-1, 64, 1024)),
		BytesPerSync:                   pick(0, 64<<10, 1<<20),
	}}.Open(dir)
}

func newMetamorphic(t *testing.T, seed uint64) *metamorphic {
	random := func(stream uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, stream)) }
	gen := &requestGenerator{rng: random(1), group: metamorphicGroup(seed), deletedAt: map[state.KeyspaceID]uint64{}}
	r := &metamorphic{t: t, seed: seed, gen: gen, fate: random(2), events: map[revision]digest{}}
	openers := [2]engine.Opener{memory.Opener{}, memory.Opener{}}
	if rocksdb.IsCompiledIn {
		openers[1] = randomRocksDB{rng: random(3)}
	}
	for i, o := range openers {
		s := &side{run: r, opener: o, rng: random(uint64(10 + i)), dir: filepath.Join(t.TempDir(), "engine")}
		r.sides[i] = s
		s.open()
		t.Cleanup(func() { _ = s.machine.Close() }) // a failed run may already have closed the state machine
		if err := s.machine.Bootstrap(77,
			[]state.Member{{ID: 10, PeerURLs: []string{"http://a:1"}}, {ID: 20, PeerURLs: []string{"http://b:1"}}}); err != nil {
			t.Fatal(err)
		}
		s.durable = 1
	}
	r.index, r.logStart = 2, 1
	r.log = []logged{
		{
			entry: state.Entry{
				Index: 2, Term: 1,
				Commands: []state.Command{state.NewRaiseFeatureLevelCommand(state.MaxSupportedFeatureLevel, []uint64{10, 20})},
			},
		},
	}
	return r
}

// failf fails the run, and prints how to reproduce it.
func (r *metamorphic) failf(format string, args ...any) {
	r.t.Helper()
	r.t.Fatalf("seed %d, operation %d: %s", r.seed, r.ops, fmt.Sprintf(format, args...))
}

// must fails the run on an error.
func (r *metamorphic) must(err error) {
	if err != nil {
		r.t.Helper()
		r.failf("%v", err)
	}
}

// chunk is one round of the test. It applies some entries on both members, compares reads, and then disturbs
// the members at random, for example with a restart.
func (r *metamorphic) chunk() {
	kv := r.sides[0].machine.KV()
	r.gen.observe(r.sides[0].machine)
	for range 1 + r.fate.IntN(8) {
		r.index++
		e := r.gen.entry(r.index)
		r.ops += max(len(e.Commands), 1)
		r.log = append(r.log, logged{entry: e})
	}
	r.sides[0].catchUp()
	if r.fate.IntN(150) == 0 {
		r.sides[1].install(r.sides[0])
	}
	r.sides[1].catchUp()
	if a, b := r.sides[0].machine.KV(), r.sides[1].machine.KV(); a.Rev() != b.Rev() || a.CompactRev() != b.CompactRev() {
		r.failf("revision %d compacted to %d, and %d compacted to %d", a.Rev(), a.CompactRev(), b.Rev(), b.CompactRev())
	}
	if c := kv.CompactRev(); c > r.gen.compacted {
		r.compactions++
		r.forgetEvents()
	}
	for range r.fate.IntN(12) {
		r.read()
	}
	r.disturb()
}

// disturb performs a random action on a member, such as a restart or a flush.
func (r *metamorphic) disturb() {
	s := r.sides[r.fate.IntN(2)]
	switch n := r.fate.IntN(400); {
	case n < 25 || len(r.log) > 4000:
		r.flushes++
		s.flush()
	case n < 31:
		r.restarts++
		s.flush()
		s.reopen()
	case n < 38:
		r.crashes++
		s.reopen()
		s.catchUp()
	case n < 43:
		s.install(r.sides[r.fate.IntN(2)])
		s.catchUp()
	case n < 46:
		s.defragment()
	case n < 60:
		r.gen.choose()
		r.compareHashKV(r.gen.id, r.gen.revision())
	case n < 64:
		r.compareStates()
	}
	r.trim()
}

// trim discards the log entries that neither member would replay after a restart.
func (r *metamorphic) trim() {
	for _, s := range r.sides {
		if len(r.log) > 6000 && s.durable < r.index {
			s.flush()
		}
	}
	upTo := min(r.sides[0].durable, r.sides[1].durable)
	r.log = r.log[upTo-r.logStart:]
	r.logStart = upTo
}

// read runs the same read on both members, and compares the responses.
func (r *metamorphic) read() {
	r.ops++
	r.reads++
	r.gen.choose()
	if r.fate.IntN(5) == 0 {
		q := r.gen.txn(0, true)
		compareResponses(r, q, (*state.Keyspace).ReadTxn)
		return
	}
	compareResponses(r, r.gen.rangeRequest(), (*state.Keyspace).Range)
}

func (s *side) view() engine.Reader {
	snap, err := s.machine.Snapshot()
	s.run.must(err)
	s.run.t.Cleanup(func() { _ = snap.Close() }) // the test is over, so a Close error does not matter
	return snap
}

func (s *side) open() {
	var e engine.Engine
	var err error
	s.engines, e, err = OpenEngines(disk.OS(), s.dir, s.opener)
	s.run.must(err)
	s.use(e)
}

func (s *side) use(e engine.Engine) {
	o := state.Options{Engine: e, Group: metamorphicGroup(s.run.seed)}
	if s == s.run.sides[1] {
		o.MaxTombstonesPerBatch, o.ReadBudgetBytes = 1+s.rng.IntN(3), 1+s.rng.IntN(100)
	}
	m, err := s.engines.OpenStateMachine(o)
	s.run.must(err)
	s.machine = m
}

func (s *side) flush() {
	index, err := s.machine.Flush()
	s.run.must(err)
	s.durable = index
}

// sweep runs the member's background work, such as compactions, to completion.
func (s *side) sweep() {
	for more := true; more; {
		var err error
		more, err = s.machine.BackgroundStep(1000, nil)
		s.run.must(err)
	}
}

// defragment defragments the member's engine, and meanwhile runs the background work that Defragment waits
// for.
func (s *side) defragment() {
	done := make(chan error, 1)
	go func() { done <- s.machine.Defragment() }()
	s.sweep()
	s.run.must(<-done)
}

// reopen closes the member without a flush, so changes that are not durable may be lost, and
// opens it again.
func (s *side) reopen() {
	s.run.must(s.machine.Close())
	s.open()
	if index, _ := s.machine.AppliedIndexAndTerm(); index < s.durable || index > s.run.index {
		s.run.failf("%s opens at index %d, durable was %d", s.opener.Name(), index, s.durable)
	}
}

// install replaces the member's state with a snapshot of from, which may be the other member or this one.
func (s *side) install(from *side) {
	s.run.installs++
	index, _ := from.machine.AppliedIndexAndTerm()
	receive := s.receiveRows
	if format := s.engines.FileFormat(); format != "" && format == from.engines.FileFormat() {
		receive = s.receiveFiles
	}
	imported := receive(from)
	s.run.must(errors.Join(imported.Activate(), s.machine.Close(), s.engines.RemoveReplacedEngines()))
	s.use(imported.Engine)
	if applied, _ := s.machine.AppliedIndexAndTerm(); applied != index {
		s.run.failf("a snapshot of index %d opens at %d", index, applied)
	}
	s.durable = index
}

func (s *side) receiveRows(from *side) *EngineImport {
	snap, err := from.machine.Snapshot()
	s.run.must(err)
	var stream bytes.Buffer
	s.run.must(errors.Join(WriteSnapshot(&stream, state.MaxSupportedFeatureLevel, metamorphicGroup(s.run.seed),
		snap.Index, snap.Term, snap), snap.Close()))
	imported, err := s.engines.BeginImport()
	s.run.must(err)
	index, _, err := ReadSnapshot(&stream, metamorphicGroup(s.run.seed), imported.Engine)
	s.run.must(err)
	if index != snap.Index {
		s.run.failf("a snapshot of index %d is read as %d", snap.Index, index)
	}
	return imported
}

func (s *side) receiveFiles(from *side) *EngineImport {
	var stream bytes.Buffer
	index, term := from.machine.AppliedIndexAndTerm()
	s.run.must(from.engines.WriteFileSnapshot(&stream, index, term, from.machine))
	imported, err := s.engines.ImportFiles(&stream, metamorphicGroup(s.run.seed), unlimitedSpace)
	s.run.must(err)
	return imported
}

// catchUp applies the log entries after the member's applied index, in batches that may differ from the other
// member's.
func (s *side) catchUp() {
	index, _ := s.machine.AppliedIndexAndTerm()
	for todo := s.run.log[index-s.run.logStart:]; len(todo) > 0; {
		n := min(1+s.rng.IntN(6), len(todo))
		batch := make([]state.Entry, n)
		for i := range batch {
			batch[i] = todo[i].entry
		}
		out, err := s.machine.Apply(batch)
		s.run.must(err)
		n = len(out.EntryResults)
		for i := range n {
			s.run.checkResults(&todo[i], out.EntryResults[i])
		}
		for _, e := range out.DefaultKeyspaceEvents {
			s.run.checkEvents(state.DefaultKeyspace, e)
		}
		for _, k := range out.EventsByKeyspace {
			for _, e := range k.Events {
				s.run.checkEvents(k.Keyspace.ID(), e)
			}
		}
		todo = todo[n:]
		if s.rng.IntN(3) == 0 {
			_, err := s.machine.BackgroundStep(1+s.rng.IntN(60), nil)
			s.run.must(err)
		}
	}
}
