package sim

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"testing"
)

// result is an outcome that a worker process sends back.
type result struct {
	Seed    uint64
	Failure string
	Stats   stats
	// Died is set if the worker process crashed during the run, as a replay would too.
	Died bool
}

// runAll runs seeds in one worker process per CPU. Concurrent runs in one process would share crypto/rand,
// and so would not be deterministic. A worker reads one seed per line from stdin, and writes results as JSON
// to file descriptor 3.
func runAll(t *testing.T, seeds []uint64) iter.Seq[result] {
	t.Helper()
	results := make(chan result)
	queue := make(chan uint64)
	ended := make(chan struct{}) // closed when all workers have exited
	var workers sync.WaitGroup
	for range min(runtime.NumCPU(), len(seeds)) {
		workers.Go(func() {
			if err := runWorker(queue, results); err != nil {
				t.Errorf("worker: %v", err)
			}
		})
	}
	go func() {
		workers.Wait()
		close(ended)
		close(results)
	}()
	go func() {
		defer close(queue)
		for _, s := range seeds {
			select {
			case queue <- s:
			case <-ended:
				return
			}
		}
	}()
	return func(yield func(result) bool) {
		for r := range results {
			yield(r)
		}
	}
}

// worker is a process that runs seeds.
type worker struct {
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	out    *os.File
	lines  *json.Decoder
	output bytes.Buffer
}

func startWorker() (*worker, error) {
	out, in, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	k := &worker{out: out, lines: json.NewDecoder(out)}
	k.cmd = exec.Command(os.Args[0], "-test.run=^TestWorker$", "-test.timeout=0", "-sim.worker",
		"-sim.plant="+*flagPlant, "-sim.trial="+*flagTrial)
	k.cmd.ExtraFiles = []*os.File{in}
	k.cmd.Stdout, k.cmd.Stderr = &k.output, &k.output
	if k.stdin, err = k.cmd.StdinPipe(); err == nil {
		err = k.cmd.Start()
	}
	return k, errors.Join(err, in.Close()) // The child has its own descriptor.
}

func (k *worker) run(seed uint64) (r result, err error) {
	if _, err = fmt.Fprintln(k.stdin, seed); err == nil {
		err = k.lines.Decode(&r)
	}
	return r, err
}

// stop terminates the worker by closing its stdin.
func (k *worker) stop() error {
	err := errors.Join(k.stdin.Close(), k.cmd.Wait(), k.out.Close())
	if err != nil {
		return fmt.Errorf("%w\n%s", err, &k.output)
	}
	return nil
}

// runWorker runs the queued seeds in a worker process. If the process crashes because a goroutine outside the
// run panics, the seed fails and a new process takes over.
func runWorker(queue <-chan uint64, results chan<- result) error {
	var k *worker
	for seed := range queue {
		if k == nil {
			var err error
			if k, err = startWorker(); err != nil {
				return err
			}
		}
		r, err := k.run(seed)
		if err != nil {
			r = result{Seed: seed, Failure: errors.Join(err, k.stop()).Error(), Died: true}
			k = nil
		}
		results <- r
	}
	if k == nil {
		return nil
	}
	return k.stop()
}

// TestWorker is the entry point of worker processes. Without -sim.worker, it checks that a worker produces
// the same result as a run in this process.
func TestWorker(t *testing.T) {
	if !*flagWorker {
		want := simulate(t, 7, bugNone, nil, nil)
		for r := range runAll(t, []uint64{7}) {
			if r.Stats != want.stats || r.Failure != want.failure {
				t.Errorf("the worker's run gives %+v, this process' %+v", r, want.stats)
			}
		}
		return
	}
	results := json.NewEncoder(os.NewFile(3, "results"))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var seed uint64
		if _, err := fmt.Sscan(lines.Text(), &seed); err != nil {
			t.Fatal(err)
		}
		out := simulate(t, seed, injectedBug(*flagPlant), nil, nil)
		if err := results.Encode(result{Seed: out.seed, Failure: out.failure, Stats: out.stats}); err != nil {
			t.Fatal(err)
		}
	}
}
