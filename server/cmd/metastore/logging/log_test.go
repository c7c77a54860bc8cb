package logging

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// logTo logs one line to a file and returns it.
func logTo(t *testing.T, o Options, emit func(Loggers)) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "log")
	o.Outputs = file
	l, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	emit(l)
	b, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	return string(b)
}

func TestLogLines(t *testing.T) {
	line := logTo(t, Options{Level: "info", Format: FormatJSON}, func(l Loggers) {
		l.Slog.With("member", "a1").Warn("something", "error", errors.New("why"), "took", 1500*time.Millisecond, "urls", []string{"x"})
	})
	var fields map[string]any
	if err := json.Unmarshal([]byte(line), &fields); err != nil {
		t.Fatalf("%v in %s", err, line)
	}
	if !strings.HasPrefix(line, `{"level":"warn","ts":"`) {
		t.Errorf("it begins with %.40s", line)
	}
	if _, err := time.Parse("2006-01-02T15:04:05.999999Z0700", fmt.Sprint(fields["ts"])); err != nil {
		t.Error(err)
	}
	if caller := fmt.Sprint(fields["caller"]); !regexp.MustCompile(`^logging/log_test\.go:\d+$`).MatchString(caller) {
		t.Errorf("caller %s", caller)
	}
	for k, want := range map[string]string{"msg": "something", "member": "a1", "error": "why", "took": "1.5s", "urls": "[x]"} {
		if got := fmt.Sprint(fields[k]); got != want {
			t.Errorf("%s is %s, want %s", k, got, want)
		}
	}
}

func TestLogFormatsAndLevels(t *testing.T) {
	console := logTo(t, Options{Level: "info", Format: FormatConsole}, func(l Loggers) { l.Slog.Info("hello", "a", 1) })
	if !regexp.MustCompile(`^\S+Z\tinfo\tlogging/log_test\.go:\d+\thello\t{"a": 1}\n$`).MatchString(console) {
		t.Errorf("console: %q", console)
	}
	for level, want := range map[string]string{
		"debug": "debug info warn error", "info": "info warn error", "warn": "warn error", "error": "error", "panic": "", "fatal": "",
	} {
		text := logTo(t, Options{Level: level, Format: FormatJSON}, func(l Loggers) {
			l.Slog.Debug("x")
			l.Slog.Info("x")
			l.Slog.Warn("x")
			l.Slog.Error("x")
		})
		var got []string
		for _, m := range regexp.MustCompile(`"level":"(\w+)"`).FindAllStringSubmatch(text, -1) {
			got = append(got, m[1])
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s logs %q, want %q", level, got, want)
		}
	}
}

func TestLogRotation(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "log")
	l, err := New(Options{
		Level: "info", Outputs: file, EnableRotation: true,
		RotationConfigJSON: `{"maxsize": 1, "maxbackups": 1, "compress": false}`,
	})
	if err != nil {
		t.Fatal(err)
	}
	long := strings.Repeat("x", 64<<10)
	for range 40 { // 2.5 MB in total
		l.Slog.Info(long)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		info, err := e.Info()
		if err != nil {
			continue // a rotated file that has been deleted
		}
		if info.Size() > 1<<20 {
			t.Errorf("%s has %d bytes", e.Name(), info.Size())
		}
	}
	if len(entries) < 2 {
		t.Errorf("there are %d files", len(entries))
	}
}
