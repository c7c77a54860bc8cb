package member

import (
	"bytes"
	"strings"
	"sync"
)

// Output buffers the output of a process, so that a failed test can log it. It is safe for concurrent use.
type Output struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (o *Output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.Write(p)
}

func (o *Output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.String()
}

// firstRaceReport returns the race detector's first report in the output, or "" if there is none.
func (o *Output) firstRaceReport() string {
	const header, footer = "WARNING: DATA RACE", "=================="
	_, rest, found := strings.Cut(o.String(), header)
	if !found {
		return ""
	}
	report, _, _ := strings.Cut(rest, footer)
	return header + report
}

// LastLines returns the last lines of s.
func LastLines(s string, lines int) string {
	all := strings.Split(s, "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
