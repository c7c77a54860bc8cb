package replication_test

import (
	"flag"
	"fmt"
	"log"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/rpc/replication"
)

var (
	seedCount  = flag.Uint64("standby.seeds", 6, "number of seeds that TestRandomStandby runs")
	firstSeed  = flag.Uint64("standby.seed", 1, "first seed that TestRandomStandby runs")
	logMembers = flag.Bool("standby.logs", false, "print the members' logs between the steps of a failed seed")
)

const (
	stepsPerSeed = 30
	// concurrentSeeds can exceed the number of CPUs, because a seed mostly waits.
	concurrentSeeds = 6
)

func TestMain(m *testing.M) {
	replication.ShortenIntervals()
	debug.SetGCPercent(400) // in-process members lack the minimum heap size of a real one
	os.Exit(m.Run())
}

// TestRandomStandby runs a primary and its standby through random steps, and checks through their RPCs that:
//
//   - a keyspace is writable on one cluster only, unless it was detached or forced (world.write);
//   - no cluster loses a write that it acknowledged or had, unless that was discarded or deleted (world.checkData);
//   - no keyspace mixes two histories (world.checkData);
//   - once the faults are healed, the status lists every keyspace, and each has caught up or says why not
//     (world.settle).
//
// A seed determines the steps, but not their timing, so a replay may need several runs to fail.
func TestRandomStandby(t *testing.T) { runSeeds(t, *firstSeed, *seedCount) }

func TestSoakRandomStandby(t *testing.T) {
	prereq.Soak(t)
	runSeeds(t, 100, 24)
}

func runSeeds(t *testing.T, first, count uint64) {
	var running sync.WaitGroup
	slots := make(chan struct{}, concurrentSeeds)
	for i := range count {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(fmt.Sprint("seed=", first+i), func(t *testing.T) { runSeed(t, first+i) })
		})
	}
	running.Wait()
}

func runSeed(t *testing.T, seed uint64) {
	var transcript strings.Builder
	logger, memberLogger := log.New(&transcript, "", log.Lmicroseconds), slog.New(slog.DiscardHandler)
	if *logMembers {
		memberLogger = slog.New(slog.NewTextHandler(indentedWriter{logger}, nil))
	}
	t.Cleanup(func() { // runs after the members have stopped
		if t.Failed() {
			t.Logf("replay with: make standby-faults SEED=%d SEEDS=1\n%s", seed, &transcript)
		}
	})
	w := newWorld(t, seed, logger.Printf, memberLogger)
	var weighted []step
	for _, s := range steps {
		weighted = append(weighted, slices.Repeat([]step{s}, s.weight)...)
	}
	for i := range uint64(stepsPerSeed) {
		// Each step has its own generator, so that the timing of one step cannot change the choices of the next.
		w.rand = rand.New(rand.NewPCG(seed, 1+i))
		s := weighted[w.rand.IntN(len(weighted))]
		w.logf("%s (the primary is %s)", s.name, w.primary)
		s.run(w)
		w.checkData()
	}
	w.logf("settle")
	w.settle()
}

// indentedWriter writes the members' log lines to a transcript.
type indentedWriter struct{ transcript *log.Logger }

func (w indentedWriter) Write(line []byte) (int, error) {
	w.transcript.Printf("    %s", line)
	return len(line), nil
}
