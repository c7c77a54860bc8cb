package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

// fullPipe returns a full pipe without a reader.
func fullPipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close(); w.Close() })
	if err := w.SetWriteDeadline(time.Now().Add(50 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	for {
		if _, err := w.Write([]byte("\n")); err != nil {
			break
		}
	}
	if err := w.SetWriteDeadline(time.Time{}); err != nil {
		t.Fatal(err)
	}
	return r, w
}

// Lines that do not fit into a pipe without a reader are lost and counted. The others
// arrive whole and in order.
func TestOutputThatHangs(t *testing.T) {
	r, w := fullPipe(t)
	o := &output{w: w, tell: func(lost int) []byte { return fmt.Appendf(nil, "lost %d\n", lost) }}
	const lines = 1000
	begin := time.Now()
	for i := range lines {
		text := fmt.Appendf(nil, "%d %s\n", i, strings.Repeat("x", i*10))
		if n, err := o.Write(text); n != len(text) || err != nil {
			t.Fatalf("line %d: %d, %v", i, n, err)
		}
	}
	if took := time.Since(begin); took > 10*time.Second {
		t.Errorf("%d lines took %s", lines, took)
	}
	go func() {
		_ = o.Sync()
		fmt.Fprintln(o, "end")
	}()
	next, lost := 0, 0
	for in := bufio.NewReader(r); ; {
		text, err := in.ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		var i int
		switch {
		case text == "\n":
			continue
		case text == "end\n":
			if next != lines || lost == 0 {
				t.Errorf("%d lines are accounted for, %d of them as lost", next, lost)
			}
			return
		case strings.HasPrefix(text, "lost "):
			_, err = fmt.Sscanf(text, "lost %d", &i)
			next, lost = next+i, lost+i
		default:
			if _, err = fmt.Sscanf(text, "%d", &i); i != next || len(text) != len(fmt.Sprint(i))+2+10*i {
				t.Fatalf("line %d has %d bytes and comes as number %d", i, len(text), next)
			}
			next++
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// refusing fails as a full disk does: in the midst of a line.
type refusing struct {
	mu   sync.Mutex
	room int
	got  bytes.Buffer
}

func (r *refusing) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := min(len(p), r.room)
	r.room -= n
	r.got.Write(p[:n])
	if n < len(p) {
		return n, syscall.ENOSPC
	}
	return n, nil
}

func (r *refusing) free(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.room = n
}

// A line that has begun is finished once there is room; lines that found none are
// counted.
func TestOutputWithoutRoom(t *testing.T) {
	r := &refusing{}
	o := &output{w: r, tell: func(lost int) []byte { return fmt.Appendf(nil, "lost %d\n", lost) }}
	fmt.Fprintln(o, "one")
	fmt.Fprintln(o, "two")
	r.free(9)
	fmt.Fprintln(o, "three") // two letters of it fit
	r.free(1000)
	fmt.Fprintln(o, "four")
	if err := o.Sync(); err != nil {
		t.Fatal(err)
	}
	if got := r.got.String(); got != "lost 2\nthree\nfour\n" {
		t.Errorf("it got %q", got)
	}
}

// Clients are served while nobody reads the log: neither stderr nor a named pipe
// among several outputs.
func TestLogThatNobodyReads(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m", config.EngineMemory)
	pipe, file := filepath.Join(t.TempDir(), "pipe"), filepath.Join(t.TempDir(), "file")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	r, w := fullPipe(t)
	cmd := member.Command(append(m.Args(), "--log-level=debug", "--log-outputs=stderr,"+pipe+","+file)...)
	cmd.Stderr = w
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
	c := member.Connect(t, m)
	ctx := member.Within(t, member.StartPatience)
	for i := range 300 {
		if _, err := c.Put(ctx, fmt.Sprint(i), "v"); err != nil {
			t.Fatalf("put %d: %v", i, err)
		}
	}
	if b, err := os.ReadFile(file); err != nil || !bytes.Contains(b, []byte("ready to serve")) {
		t.Errorf("the file beside has %d bytes: %v", len(b), err)
	}
	// A reader that comes while the process ends gets whole lines, up to the last one.
	w.Close()
	read := make(chan string)
	go func() {
		b, _ := io.ReadAll(r) // until the process has ended
		read <- string(b)
	}()
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	all := strings.Fields(strings.ReplaceAll(strings.TrimSpace(<-read), " ", "_"))
	if len(all) == 0 || !strings.Contains(strings.Join(all, "\n"), "stopping_after_a_signal") {
		t.Errorf("the end is missing of %d lines", len(all))
	}
	for _, l := range all {
		if !json.Valid([]byte(l)) {
			t.Errorf("a broken line: %s", l)
		}
	}
}

// A full pipe may get a reader only when the member ends. The reader still learns why
// it ends.
func TestLastLineArrives(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m", config.EngineMemory)
	if err := os.MkdirAll(filepath.Join(m.Dir, "member"), 0o700); err != nil {
		t.Fatal(err)
	}
	r, w := fullPipe(t)
	cmd := member.Command(m.Args()...)
	cmd.Stderr = w
	if err := errors.Join(cmd.Start(), w.Close()); err != nil {
		t.Fatal(err)
	}
	member.Eventually(t, member.Patience, func() error { // the folder is looked at
		_, err := os.Stat(filepath.Join(m.Dir, "LOCK"))
		return err
	})
	b, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	if last := lines[len(lines)-1]; !strings.HasPrefix(last, "metastore: the data dir") {
		t.Errorf("the last line is %q", last)
	}
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != exit.Foreign {
		t.Errorf("it ended with %v", err)
	}
}

// A member goes on when the reader of its log ends.
func TestLogReaderEnds(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m", config.EngineMemory)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd := member.Command(append(m.Args(), "--log-level=debug")...)
	cmd.Stderr = w
	if err := errors.Join(cmd.Start(), w.Close()); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
	c := member.Connect(t, m)
	ctx := member.Within(t, member.StartPatience)
	if _, err := bufio.NewReader(r).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	r.Close()
	for i := range 20 {
		if _, err := c.Put(ctx, fmt.Sprint(i), "v"); err != nil {
			t.Fatalf("put %d: %v", i, err)
		}
	}
}
