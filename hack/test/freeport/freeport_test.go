package freeport

import (
	"context"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
)

// Two processes that reserve many ports never get the same address.
func TestAddressesAreUniqueAcrossProcesses(t *testing.T) {
	const asks = 2000
	// Release the ports. Otherwise ten runs in one process would exhaust the range.
	t.Cleanup(func() {
		for _, r := range reserved {
			_ = r.Close() // nothing was sent
		}
		reserved = nil
	})
	mine := map[string]bool{}
	take := func() []string {
		var got []string
		for range asks {
			got = append(got, On("127.0.0.1"))
		}
		return got
	}
	if os.Getenv("FREEPORT_OTHER") != "" {
		_, _ = os.Stdout.WriteString("\n" + strings.Join(take(), "\n") + "\n")
		return
	}
	for _, a := range take() {
		if mine[a] {
			t.Errorf("%s came twice", a)
		}
		mine[a] = true
		l, err := net.Listen("tcp", a)
		if err != nil {
			t.Fatal(err)
		}
		_ = l.Close()
	}
	other := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	other.Env = append(os.Environ(), "FREEPORT_OTHER=1")
	out, err := other.Output()
	if err != nil {
		t.Fatal(err)
	}
	theirs := 0
	for a := range strings.Lines(string(out)) {
		a = strings.TrimSpace(a)
		if !strings.HasPrefix(a, "127.0.0.1:") {
			continue
		}
		theirs++
		if mine[a] {
			t.Errorf("%s went to another process, too", a)
		}
	}
	if theirs != asks {
		t.Errorf("the other process got %d, want %d", theirs, asks)
	}
}

// A child process holds copies of its parent's sockets between fork and exec.
func TestPortIsFreeWhileProcessesStart(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var starting sync.WaitGroup
	defer starting.Wait()
	defer cancel()
	for range 4 {
		starting.Go(func() {
			for ctx.Err() == nil {
				exec.Command("true").Run()
			}
		})
	}
	for range 500 {
		l, err := net.Listen("tcp", On("127.0.0.1"))
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
	}
}
