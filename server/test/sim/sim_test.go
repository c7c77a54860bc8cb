package sim

import (
	"flag"
	"fmt"
	"io"
	"os"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"metastore.io/metastore/hack/test/testseed"
)

var (
	flagSeed  = flag.Uint64("sim.seed", 0, "replay this seed (with -v, print its trace)")
	flagSeeds = flag.Int("sim.seeds", 20, "number of random seeds to run")
	flagPlant = flag.String("sim.plant", "", "name of a bug to inject")
	flagTrial = flag.String("sim.trial", "", "name of a trial to include in every run")

	flagLeave  = flag.String("sim.leave", "", "operations and faults to omit, as printed for a shrunk failure")
	flagShrink = flag.Int("sim.shrink", 300, "maximum number of runs for shrinking a failure")
	flagWorker = flag.Bool("sim.worker", false, "run as a worker process (internal; see runAll)")
)

// TestSim runs random seeds, and prints the seed of each failure.
func TestSim(t *testing.T) {
	omitted, err := parseOmitted(*flagLeave)
	if err != nil {
		t.Fatalf("-sim.leave: %v", err)
	}
	if *flagSeed != 0 {
		out := simulate(t, *flagSeed, injectedBug(*flagPlant), omitted, traceTo(testing.Verbose()))
		t.Logf("seed %d: %s; trace %x", out.seed, out.stats, out.trace)
		if out.failure != "" {
			t.Fatalf("seed %d: %s", out.seed, out.failure)
		}
		return
	}
	runRandomSeeds(t, *flagSeeds)
}

func runRandomSeeds(t *testing.T, count int) {
	random := testseed.Rand(t)
	var seeds []uint64
	for range count {
		seeds = append(seeds, random.Uint64()>>16|1)
	}
	began, told := time.Now(), time.Now()
	failures := 0
	var total stats
	done := 0
	for r := range runAll(t, seeds) {
		done++
		total.add(r.Stats)
		if r.Failure != "" {
			failures++
			t.Errorf("seed %d fails, replay it with: go test ./server/test/sim -run TestSim$ -v -sim.seed=%d\n%s",
				r.Seed, r.Seed, r.Failure)
			if failures == 1 && !r.Died {
				shrinkAndReport(t, r.Seed)
			}
		}
		if time.Since(told) > 30*time.Second {
			told = time.Now()
			fmt.Printf("sim: %d of %d seeds, %s, %d failures\n", done, len(seeds), time.Since(began).Round(time.Second), failures)
		}
	}
	if done != len(seeds) {
		t.Errorf("%d of %d seeds ran", done, len(seeds))
	}
	fmt.Printf("sim: %d seeds in %s, %d failures; %s\n", done, time.Since(began).Round(time.Millisecond), failures, total)
}

// shrinkAndReport shrinks a failed run, and prints what remains of it.
func shrinkAndReport(t *testing.T, seed uint64) {
	t.Helper()
	failed := simulate(t, seed, injectedBug(*flagPlant), nil, nil)
	if failed.failure == "" {
		t.Errorf("seed %d does not fail again: its run is not deterministic", seed)
		return
	}
	small, omitted := shrink(failed, *flagShrink, func(omitted map[part]bool) outcome {
		return simulate(t, seed, injectedBug(*flagPlant), omitted, nil)
	})
	t.Logf("seed %d needs %d of %d operations and faults; the nemesis did\n  %s\nreplay that with: "+
		"go test ./server/test/sim -run TestSim$ -v -sim.seed=%d -sim.leave=%s\n%s",
		seed, len(small.parts), len(failed.parts), strings.Join(small.faults, "\n  "), seed, formatOmitted(omitted), small.failure)
}

func traceTo(wanted bool) io.Writer {
	if wanted {
		return os.Stdout
	}
	return nil
}

// maxRunTime is how long a run may take. Most take less than a second.
const maxRunTime = 5 * time.Minute

func simulate(t *testing.T, seed uint64, fault injectedBug, omitted map[part]bool, trace io.Writer) outcome {
	t.Helper()
	// Package driver pools timers, and a timer from one bubble cannot be used in another. The second garbage
	// collection empties the pool.
	runtime.GC()
	runtime.GC()
	// A goroutine that never blocks stops the bubble's clock, so no timeout inside the bubble could detect
	// it.
	tooLong := time.AfterFunc(maxRunTime, func() { panic(fmt.Sprintf("seed %d runs for more than %s", seed, maxRunTime)) })
	defer tooLong.Stop()
	w := newWorld(seed, fault, omitted, trace)
	synctest.Test(t, func(t *testing.T) {
		// Raft draws its election timeouts from crypto/rand.
		cryptotest.SetGlobalRandom(t, seed)
		w.try(w.run)
		w.shutDown()
	})
	w.try(w.checkHistories)
	return w.outcome()
}

// The same seed produces the same run, step by step.
func TestDeterminism(t *testing.T) { testDeterminism(t, 0, 2) }

func testDeterminism(t *testing.T, firstSeed, endSeed uint64) {
	for seed := firstSeed; seed < endSeed; seed++ {
		a, b := simulate(t, seed+100, bugNone, nil, nil), simulate(t, seed+100, bugNone, nil, nil)
		if !reflect.DeepEqual(a, b) {
			t.Errorf("seed %d: two runs differ:\n%+v\n%+v", seed+100, a, b)
		}
	}
}

// A shrunk run fails the same check with fewer parts, and can be replayed from its text.
func TestShrink(t *testing.T) {
	const large = 100 // parts; a run that fails right away cannot shrink much
	var failed outcome
	for seed := uint64(1); failed.failure == "" || len(failed.parts) < large; seed++ {
		if failed = simulate(t, seed, bugStaleRead, nil, nil); seed > 100 {
			t.Fatal("no failure to shrink")
		}
	}
	again := func(omitted map[part]bool) outcome {
		return simulate(t, failed.seed, bugStaleRead, omitted, nil)
	}
	small, omitted := shrink(failed, 60, again)
	if len(small.parts) > len(failed.parts)/2 {
		t.Errorf("%d of %d parts are left", len(small.parts), len(failed.parts))
	}
	read, err := parseOmitted(formatOmitted(omitted))
	if err != nil || !reflect.DeepEqual(read, omitted) {
		t.Fatalf("what is left out reads back as %v, %v; want %v", read, err, omitted)
	}
	if replayed := again(read); replayed.trace != small.trace || replayed.failure != small.failure {
		t.Errorf("the shrunk run replays as %q, want %q", replayed.failure, small.failure)
	}
	t.Logf("%d of %d parts are left: %s", len(small.parts), len(failed.parts), small.failure)
}
