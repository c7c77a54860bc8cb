package main

import (
	"fmt"
	"regexp"
	"strings"
)

// outcome says whether a test passed, failed or was skipped.
type outcome int

const (
	failed outcome = iota
	passed
	skipped
)

func (o outcome) String() string {
	switch o {
	case passed:
		return "pass"
	case skipped:
		return "skip"
	}
	return "FAIL"
}

// parseOutcome finds a test's outcome in the test binary's output. The result may follow an unterminated log
// message on the same line.
func parseOutcome(name, log string) outcome {
	end := regexp.MustCompile(`(?m)^(?:.*[^ ])?--- (PASS|SKIP|FAIL): ` + regexp.QuoteMeta(name) + ` \(`)
	o := failed
	for _, m := range end.FindAllStringSubmatch(log, -1) {
		switch m[1] {
		case "PASS":
			o = passed
		case "SKIP":
			o = skipped
		default:
			return failed
		}
	}
	return o
}

// tally counts the outcomes of a suite's tests.
type tally struct {
	suite                   string
	passed, failed, skipped int
	// unexpected lists the tests that were required to pass and did not.
	unexpected []string
	// retried lists the tests that passed on the second attempt.
	retried []string
}

func (t *tally) add(r result, expect expectation) {
	switch r.outcome {
	case passed:
		t.passed++
		if r.attempts > 1 {
			t.retried = append(t.retried, r.name)
		}
	case skipped:
		t.skipped++
		if expect != skipsSelf {
			t.unexpected = append(t.unexpected, r.name+" (skipped itself, but is not listed in left-out.txt)")
		}
	default:
		t.failed++
		if expect != mayFail {
			t.unexpected = append(t.unexpected, r.name)
		}
	}
}

// addExcluded counts a test that is not run.
func (t *tally) addExcluded() { t.skipped++ }

func (t *tally) String() string {
	return fmt.Sprintf("%s: %d passed, %d failed, %d skipped of %d", t.suite, t.passed, t.failed, t.skipped, t.passed+t.failed+t.skipped)
}

// lastLines returns the last n lines of a log, with long lines truncated, for CI output where the log file is
// not available.
func lastLines(log string, n int) string {
	const width = 300
	lines := strings.Split(strings.TrimRight(log, "\n"), "\n")
	lines = lines[max(0, len(lines)-n):]
	for i, l := range lines {
		if len(l) > width {
			lines[i] = l[:width] + "…"
		}
	}
	return strings.Join(lines, "\n")
}
