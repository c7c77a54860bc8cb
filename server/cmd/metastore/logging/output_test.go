package logging

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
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

// Only the first line waits for a blocked output.
func TestBlockedOutputDelaysOneLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		o := &queuedOutput{w: w}
		begin := time.Now()
		for i := range 1000 {
			fmt.Fprintln(o, i)
		}
		if took := time.Since(begin); took != lineWriteTimeout {
			t.Errorf("the lines took %s, want %s", took, lineWriteTimeout)
		}
		go io.Copy(io.Discard, r)
		synctest.Wait()
		w.Close()
	})
}

// Lines that do not fit into a blocked pipe are dropped and counted. The others arrive complete and in order.
func TestBlockedOutput(t *testing.T) {
	r, w := fullPipe(t)
	o := &queuedOutput{w: w, formatDropNotice: func(dropped int) []byte { return fmt.Appendf(nil, "lost %d\n", dropped) }}
	const lines = 1000
	for i := range lines {
		text := fmt.Appendf(nil, "%d %s\n", i, strings.Repeat("x", i*10))
		if n, err := o.Write(text); n != len(text) || err != nil {
			t.Fatalf("line %d: %d, %v", i, n, err)
		}
	}
	go func() {
		_ = o.Sync()
		fmt.Fprintln(o, "end")
	}()
	next, dropped := 0, 0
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
			if next != lines || dropped == 0 {
				t.Errorf("%d lines are accounted for, %d of them as lost", next, dropped)
			}
			return
		case strings.HasPrefix(text, "lost "):
			_, err = fmt.Sscanf(text, "lost %d", &i)
			next, dropped = next+i, dropped+i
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

// fullDiskWriter fails partway through a line, like a full disk.
type fullDiskWriter struct {
	mu   sync.Mutex
	room int
	got  bytes.Buffer
}

func (r *fullDiskWriter) Write(p []byte) (int, error) {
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

func (r *fullDiskWriter) free(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.room = n
}

// A partially written line is completed once there is space. Lines that could not be written are counted.
func TestOutputOnFullDisk(t *testing.T) {
	r := &fullDiskWriter{}
	o := &queuedOutput{w: r, formatDropNotice: func(dropped int) []byte { return fmt.Appendf(nil, "lost %d\n", dropped) }}
	fmt.Fprintln(o, "one")
	fmt.Fprintln(o, "two")
	r.free(9)
	fmt.Fprintln(o, "three") // only two bytes of this line fit
	r.free(1000)
	fmt.Fprintln(o, "four")
	if err := o.Sync(); err != nil {
		t.Fatal(err)
	}
	if got := r.got.String(); got != "lost 2\nthree\nfour\n" {
		t.Errorf("it got %q", got)
	}
}
