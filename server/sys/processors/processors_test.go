package processors

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"metastore.io/metastore/server/sys/pace"
)

// after feeds the same sample for a duration, and reports whether a single CPU is then used.
func after(c *gomaxprocsGovernor, d time.Duration, s cpuLoadSample) bool {
	for ; d > 0; d -= sampleInterval {
		c.observeSample(s)
	}
	return c.usingSingleCPU
}

func TestGovernor(t *testing.T) {
	var c gomaxprocsGovernor
	quiet, crowded := cpuLoadSample{avgRunnableGoroutines: 0.2, usedCPUs: 0.8}, cpuLoadSample{avgRunnableGoroutines: 5, usedCPUs: 0.8}
	step := func(what string, d time.Duration, s cpuLoadSample, want bool) {
		t.Helper()
		if singleCPU := after(&c, d, s); singleCPU != want {
			t.Errorf("%s: one processor %v, want %v", what, singleCPU, want)
		}
	}
	step("soon after the start", lowUsageTimeBeforeSingleCPU/2, quiet, false)
	step("with much to do", time.Minute, cpuLoadSample{usedCPUs: 1.5}, false)
	step("with little to do", lowUsageTimeBeforeSingleCPU, quiet, true)
	step("while one is enough", time.Hour, quiet, true)
	step("when many wait", sampleInterval, crowded, false)
	step("after a calm second", lowUsageTimeBeforeSingleCPU, quiet, true)
	step("when many wait again", sampleInterval, crowded, false)
	step("the second try takes longer", lowUsageTimeBeforeSingleCPU, quiet, false)
	step("and comes", lowUsageTimeBeforeSingleCPU, quiet, true)
	for range 20 {
		after(&c, sampleInterval, crowded)
		after(&c, maxSingleCPURetryBackoff-sampleInterval, quiet)
	}
	step("never longer than the longest pause", sampleInterval, quiet, true)
	step("with a large heap", sampleInterval, cpuLoadSample{liveHeapBytes: maxSingleCPUHeapBytes + 1}, false)
	step("as long as the heap is large", time.Hour, cpuLoadSample{liveHeapBytes: maxSingleCPUHeapBytes + 1}, false)
}

// A member leaves single-CPU mode when it could use more CPUs, even if few goroutines are waiting.
func TestSaturatedCPUSwitchesToAllCPUs(t *testing.T) {
	for what, c := range map[string]struct {
		s      cpuLoadSample
		within time.Duration
	}{
		"the processor is full": {cpuLoadSample{avgRunnableGoroutines: 1, usedCPUs: 1}, 1200 * time.Millisecond},
		"a large list is read":  {cpuLoadSample{usedCPUs: 0.3, hasLongRunningTask: true}, sampleInterval},
	} {
		var choice gomaxprocsGovernor
		if !after(&choice, time.Minute, cpuLoadSample{}) || after(&choice, c.within, c.s) {
			t.Errorf("one processor is still used %v after %s", c.within, what)
		}
	}
}

func TestPacedWorkIsNoticed(t *testing.T) {
	m := newCPULoadMeter()
	if err := pace.New().Pause(t.Context()); err != nil {
		t.Fatal(err)
	}
	if !m.readSample().hasLongRunningTask || m.readSample().hasLongRunningTask {
		t.Error("a step of long work was not noticed, or twice")
	}
}

// An idle process uses one CPU, and switches to all CPUs once goroutines have to wait.
func TestAutoTune(t *testing.T) {
	all := runtime.GOMAXPROCS(0)
	if all == 1 {
		t.Skip("there is one processor")
	}
	t.Setenv("GOMAXPROCS", "")
	stop := AutoTuneGOMAXPROCS()
	await := func(what string, n int) {
		t.Helper()
		for deadline := time.Now().Add(30 * time.Second); runtime.GOMAXPROCS(0) != n; time.Sleep(sampleInterval) {
			if time.Now().After(deadline) {
				t.Fatalf("%s: %d processors are used, want %d", what, runtime.GOMAXPROCS(0), n)
			}
		}
	}
	await("idle", 1)
	var done atomic.Bool
	for range 8 {
		go func() {
			for !done.Load() {
				for began := time.Now(); time.Since(began) < time.Millisecond; {
				}
				runtime.Gosched()
			}
		}()
	}
	await("busy", all)
	done.Store(true)
	await("idle again", 1)
	stop()
	if n := runtime.GOMAXPROCS(0); n != all {
		t.Errorf("%d processors are used in the end, want %d", n, all)
	}
}

// An explicit GOMAXPROCS is respected.
func TestAutoTuneRespectsGOMAXPROCS(t *testing.T) {
	t.Setenv("GOMAXPROCS", "2")
	defer runtime.SetDefaultGOMAXPROCS()
	runtime.GOMAXPROCS(2)
	defer AutoTuneGOMAXPROCS()()
	time.Sleep(lowUsageTimeBeforeSingleCPU + 3*sampleInterval)
	if n := runtime.GOMAXPROCS(0); n != 2 {
		t.Errorf("%d processors are used, want 2", n)
	}
}
