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
	"syscall"
	"testing"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

// Every line is written to every output.
func TestLogOutputs(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m", config.EngineMemory)
	one, two := filepath.Join(t.TempDir(), "one"), filepath.Join(t.TempDir(), "two")
	m.Flags = []string{"--log-outputs=stdout," + one + "," + two + "," + one}
	m.Start()
	m.WaitServing()
	m.Terminate()
	for _, f := range []string{one, two} {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		if n := strings.Count(string(b), "starting a member"); n != 1 {
			t.Errorf("%s has the line %d times", f, n)
		}
		for _, line := range strings.Split(strings.TrimSpace(string(b)), "\n") {
			var fields struct{ Level, TS, Caller, Msg string }
			if err := json.Unmarshal([]byte(line), &fields); err != nil || fields.Level == "" || fields.TS == "" ||
				fields.Caller == "" || fields.Msg == "" {
				t.Errorf("%v in %s", err, line)
			}
		}
	}
	if !strings.Contains(m.Output.String(), "starting a member") {
		t.Error("stdout has nothing of it")
	}
}

// Clients are served while nobody reads the log, whether it goes to stderr or to a named pipe among several
// outputs.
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
	ctx := member.ContextWithTimeout(t, member.StartTimeout)
	for i := range 300 {
		if _, err := c.Put(ctx, fmt.Sprint(i), "v"); err != nil {
			t.Fatalf("put %d: %v", i, err)
		}
	}
	if b, err := os.ReadFile(file); err != nil || !bytes.Contains(b, []byte("ready to serve")) {
		t.Errorf("the file beside has %d bytes: %v", len(b), err)
	}
	// A reader that attaches during shutdown receives complete lines, including the last one.
	w.Close()
	read := make(chan string)
	go func() {
		b, _ := io.ReadAll(r) // read until the process exits
		read <- string(b)
	}()
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	all := strings.Fields(strings.ReplaceAll(strings.TrimSpace(<-read), " ", "_"))
	if len(all) == 0 || !strings.Contains(strings.Join(all, "\n"), "received_signal;_shutting_down") {
		t.Errorf("the end is missing of %d lines", len(all))
	}
	for _, l := range all {
		if !json.Valid([]byte(l)) {
			t.Errorf("a broken line: %s", l)
		}
	}
}

// If a full pipe gets a reader only while the member is exiting, the reader still receives the exit message.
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
	member.Eventually(t, member.RequestTimeout, func() error { // wait until the member has opened the data directory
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
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != exit.WrongDataDir {
		t.Errorf("it ended with %v", err)
	}
}

// A member keeps running when the reader of its log exits.
func TestLogReaderExits(t *testing.T) {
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
	ctx := member.ContextWithTimeout(t, member.StartTimeout)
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
