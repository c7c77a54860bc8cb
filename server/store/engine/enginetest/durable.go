package enginetest

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

func testFlushAndReopen(t *testing.T, o engine.Opener) {
	dir := t.TempDir() + "/a/b/engine"
	var want [engine.SpaceCount][]string
	for round := range 3 {
		e := openEngineInDir(t, o, dir)
		for s := range want {
			if got := scanRows(t, e, engine.Space(s), nil, nil); fmt.Sprint(got) != fmt.Sprint(want[s]) {
				t.Fatalf("round %d, space %d: got %d rows, want %d", round, s, len(got), len(want[s]))
			}
		}
		e.apply(func(b *engine.Batch) {
			for i := range 3000 {
				b.Put(revisionsSpace, fmt.Appendf(nil, "%d-%05d", round, i), bytes.Repeat([]byte{byte(i)}, i%700))
			}
			b.Put(revisionsSpace, nil, nil)
			b.Put(metaSpace, []byte("applied"), []byte{byte(round)})
			b.Put(metaSpace, fmt.Appendf(nil, "%d", round), []byte("x"))
		})
		e.apply(func(b *engine.Batch) {
			b.DeleteRange(revisionsSpace, fmt.Appendf(nil, "%d-00100", round), fmt.Appendf(nil, "%d-00200", round))
			b.Delete(metaSpace, fmt.Appendf(nil, "%d", round-1))
		})
		for s := range want {
			want[s] = scanRows(t, e, engine.Space(s), nil, nil)
		}
		e.flush()
		e.close()
	}
}

func testReopenWithoutFlush(t *testing.T, o engine.Opener) {
	dir := t.TempDir() + "/engine"
	e := openEngineInDir(t, o, dir)
	const batches, flushed = 200, 120
	b := engine.NewBatch()
	for i := range uint64(batches) {
		b.Reset()
		fillNumberedBatch(b, i+1)
		if err := e.Apply(b); err != nil {
			t.Fatal(err)
		}
		if i+1 == flushed {
			e.flush()
		}
	}
	e.close()
	state, err := readConsistentBatchNumber(openEngineInDir(t, o, dir))
	if err != nil || state < flushed || state > batches {
		t.Errorf("got state %d and error %v, want one of %d to %d", state, err, flushed, batches)
	}
}

// testFlushUnderWrites flushes while a writer applies batches. The flushed state must hold all
// batches applied before the flush, and no part of a batch.
func testFlushUnderWrites(t *testing.T, o engine.Opener) {
	dir := t.TempDir() + "/engine"
	e := openEngineInDir(t, o, dir)
	stop := make(chan struct{})
	var done atomic.Uint64
	var writer sync.WaitGroup
	writer.Go(func() {
		if err := applyNumberedBatches(e, stop, &done); err != nil {
			t.Errorf("write: %v", err)
		}
	})
	var before uint64
	for range 5 {
		before = done.Load()
		e.flush()
	}
	close(stop)
	writer.Wait()
	e.close()
	state, err := readConsistentBatchNumber(openEngineInDir(t, o, dir))
	if err != nil || state < before || state > done.Load() {
		t.Errorf("got state %d and error %v, want one of %d to %d", state, err, before, done.Load())
	}
}

// crashDirEnv names the environment variable that turns the test binary into the crash test's child process.
// If it is set, Run writes to the engine in that directory until the process is killed, instead of running
// tests.
const crashDirEnv = "ENGINETEST_CRASH_DIR"

// testRecoveryAfterKill runs several child processes sequentially on the same engine directory. Each writes
// and flushes until it is killed, and then the engine's content is checked. killAfter holds, for each
// process, the number of progress lines that it may print before it is killed.
func testRecoveryAfterKill(t *testing.T, o engine.Opener, killAfter ...int) {
	dir := t.TempDir() + "/engine"
	name, _, _ := strings.Cut(t.Name(), "/")
	for round, reports := range killAfter {
		flushed := runAndKillWriterProcess(t, name, dir, reports)
		e := openEngineInDir(t, o, dir)
		state, err := readConsistentBatchNumber(e)
		if err != nil || state < flushed {
			t.Fatalf("round %d: got state %d and error %v, want %d or later", round, state, err, flushed)
		}
		t.Logf("round %d: state %d after state %d was flushed", round, state, flushed)
		e.close()
	}
}

// runAndKillWriterProcess starts a writer process, kills it after it has printed the given number of progress reports,
// and returns the number of the last batch that the process reported as flushed. A process that runs long
// enough to start a flush is not killed until one flush has finished, so that there is durable data to check.
func runAndKillWriterProcess(t *testing.T, name, dir string, reports int) (flushed uint64) {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^"+name+"$")
	cmd.Env = append(os.Environ(), crashDirEnv+"="+dir)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	seen := 0
	killed := false
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var state uint64
		if n, _ := fmt.Sscanf(lines.Text(), "flushed %d", &state); n == 1 {
			flushed = state
		} else if n, _ := fmt.Sscanf(lines.Text(), "applied %d", &state); n != 1 {
			continue
		}
		seen++
		awaitsFlush := flushed == 0 && reports >= progressReportsPerFlush
		if !killed && seen >= reports && !awaitsFlush {
			killed = true
			if err := cmd.Process.Kill(); err != nil {
				t.Fatal(err)
			}
		}
	}
	err = cmd.Wait()
	if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) || exit.Exited() {
		t.Fatalf("the writer process exited on its own: %v\n%s", err, stderr.String())
	}
	return flushed
}

// The crash test's writer process prints a progress report every batchesPerProgressReport batches, and
// flushes every progressReportsPerFlush reports. Explicit flushes are infrequent, so that the test also
// covers an engine's automatic flushes.
const (
	batchesPerProgressReport = 500
	progressReportsPerFlush  = 4
)

// writeUntilKilled is the main function of the crash test's child process. It applies batches forever, while
// another goroutine flushes.
func writeUntilKilled(t *testing.T, o engine.Opener, dir string) {
	e := openEngineInDir(t, o, dir)
	state, err := readConsistentBatchNumber(e)
	if err != nil {
		t.Fatal(err)
	}
	flush := make(chan uint64, 1)
	go func() {
		for state := range flush {
			e.flush()
			fmt.Printf("flushed %d\n", state)
		}
	}()
	b := engine.NewBatch()
	for i := state + 1; ; i++ {
		b.Reset()
		fillNumberedBatch(b, i)
		if err := e.Apply(b); err != nil {
			t.Fatal(err)
		}
		if i%batchesPerProgressReport != 0 {
			continue
		}
		fmt.Printf("applied %d\n", i)
		if i%(progressReportsPerFlush*batchesPerProgressReport) == 0 {
			select {
			case flush <- i:
			default: // the previous flush is still running
			}
		}
	}
}
