// Command failures reads the output of `go test -json`, and prints which tests failed, what
// they saw, and how to run each of them alone.
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
)

const module = "metastore.io/metastore/"

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: failures FILE")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "failures:", err)
		os.Exit(1)
	}
}

func run(file string, w io.Writer) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	found, err := read(f)
	if err != nil {
		return err
	}
	for _, f := range found {
		if _, err := io.WriteString(w, f.text()); err != nil {
			return err
		}
	}
	return nil
}

// event is a line of go test's output, see `go doc test2json` and `go help buildjson`.
type event struct {
	Action, Package, Test, Output, ImportPath, FailedBuild string
}

// failure is a test that failed. Without a name it is a whole package, for example one that
// does not compile.
type failure struct {
	pkg, test string
	output    []string
}

// read finds the failures. A test whose subtests failed is left out, since the subtests'
// failures tell more.
func read(r io.Reader) ([]failure, error) {
	type key struct{ pkg, test string }
	output, builds := map[key][]string{}, map[string][]string{}
	ended, latest := map[key]bool{}, map[string]key{} // latest is, for each package, the test that wrote last
	var failed []failure
	lines := bufio.NewReader(r)
	for {
		line, err := lines.ReadBytes('\n')
		if len(line) == 0 {
			if errors.Is(err, io.EOF) {
				break
			}
			return nil, err
		}
		var e event
		if json.Unmarshal(line, &e) != nil {
			continue // the last line of a run that was cut off
		}
		k := key{e.Package, e.Test}
		switch e.Action {
		case "output":
			output[k] = append(output[k], e.Output)
			if e.Test != "" {
				latest[e.Package] = k
			}
		case "build-output":
			builds[e.ImportPath] = append(builds[e.ImportPath], e.Output)
		case "pass", "skip":
			ended[k] = true
			delete(output, k)
		case "fail":
			ended[k] = true
			if e.Test == "" && e.FailedBuild == "" {
				l := latest[e.Package]
				seen := split(slices.Concat(output[l], output[k]))
				for _, test := range running(seen, l.test) {
					if test != "" && !ended[key{e.Package, test}] {
						failed = append(failed, failure{e.Package, test, seen})
					}
				}
			}
			if e.Test == "" && slices.ContainsFunc(failed, func(f failure) bool { return f.pkg == e.Package }) {
				continue
			}
			seen := output[k]
			if e.FailedBuild != "" {
				seen = builds[e.FailedBuild]
			}
			failed = append(failed, failure{e.Package, e.Test, split(seen)})
		}
	}
	return slices.DeleteFunc(failed, func(f failure) bool {
		return slices.ContainsFunc(failed, func(sub failure) bool { return sub.pkg == f.pkg && strings.HasPrefix(sub.test, f.test+"/") })
	}), nil
}

// inTime matches a test in the list that go test prints after a time-out.
var inTime = regexp.MustCompile(`^\t\t(\S+) \(.*\)$`)

// running returns the tests that ran when their process ended: they have no result. Without a
// time-out, it is the one that wrote last.
func running(seen []string, latest string) (tests []string) {
	i := slices.Index(seen, "\trunning tests:")
	if i < 0 {
		return []string{latest}
	}
	for _, l := range seen[i+1:] {
		m := inTime.FindStringSubmatch(l)
		if m == nil {
			break
		}
		tests = append(tests, m[1])
	}
	return tests
}

// colors matches a terminal's codes for colours.
var colors = regexp.MustCompile(`\x1b\[[\d;]*m`)

// split joins the events' text and splits it into whole lines.
func split(output []string) []string {
	text := colors.ReplaceAllString(strings.Join(output, ""), "")
	return strings.Split(strings.TrimRight(text, "\n"), "\n")
}

func (f failure) text() string {
	folder := "./" + strings.TrimPrefix(f.pkg, module)
	b := &strings.Builder{}
	if f.test == "" {
		fmt.Fprintf(b, "FAILED: %s\n%s", folder, indent(last(f.output, 15)))
		fmt.Fprintf(b, "  to run it alone: make test-one PACKAGE=%s\n", folder)
		return b.String()
	}
	if specs := f.specs(); len(specs) > 0 {
		for _, s := range specs {
			fmt.Fprintf(b, "FAILED: %s, %s\n%s", folder, s.name, indent(s.saw))
			fmt.Fprintf(b, "  to run it alone: make test-one PACKAGE=%s TEST=%s SPEC='%s'\n", folder, f.test, pattern(s.name))
		}
		return b.String()
	}
	fmt.Fprintf(b, "FAILED: %s %s\n%s", folder, f.test, indent(f.saw()))
	fmt.Fprintf(b, "  to run it alone: make test-one PACKAGE=%s TEST='%s'\n", folder, pattern(f.test))
	return b.String()
}

var (
	// ofTheRunner matches the lines that go test writes around a test's own.
	ofTheRunner = regexp.MustCompile(`^\s*(=== (RUN|PAUSE|CONT|NAME)|--- (FAIL|PASS|SKIP)|PASS$|FAIL\b|exit status|ok )`)
	// message matches the first line that t.Error or t.Log writes.
	message = regexp.MustCompile(`^\s+[\w.-]+\.go:\d+: `)
	crash   = regexp.MustCompile(`^(panic: |fatal error: |SIG[A-Z]+: |WARNING: DATA RACE)`)
)

// saw returns the lines that most likely show what went wrong.
func (f failure) saw() []string {
	own := slices.DeleteFunc(slices.Clone(f.output), ofTheRunner.MatchString)
	if i := slices.IndexFunc(own, crash.MatchString); i >= 0 {
		return own[i:min(i+12, len(own))]
	}
	if i := slices.IndexFunc(own, message.MatchString); i >= 0 {
		own = slices.Clone(own[i:])
	}
	return last(own, 12)
}

func last(lines []string, n int) []string { return lines[max(0, len(lines)-n):] }

// bothEnds returns the first and the last n lines. A spec says first what it saw, and last what it wanted.
func bothEnds(lines []string, n int) []string {
	if len(lines) <= 2*n+1 {
		return lines
	}
	return slices.Concat(lines[:n], []string{fmt.Sprintf("(%d more lines)", len(lines)-2*n)}, last(lines, n))
}

func indent(lines []string) string {
	b := &strings.Builder{}
	for _, l := range lines {
		if l = strings.TrimSpace(l); l != "" {
			fmt.Fprintf(b, "    %.400s\n", l)
		}
	}
	return b.String()
}

// spec is a spec of ginkgo. One test function runs many.
type spec struct {
	name string
	saw  []string
}

var (
	// specEnd matches the first line of ginkgo's report of a spec. The next line has the name.
	specEnd  = regexp.MustCompile(`^• \[(FAILED|PANICKED|TIMEDOUT|INTERRUPTED)\] `)
	specNode = regexp.MustCompile(` ?\[(It|BeforeEach|AfterEach|JustBeforeEach|DeferCleanup[^\]]*|BeforeAll|AfterAll)\]`)
	specSaw  = regexp.MustCompile(`^\s+\[(FAILED|PANICKED|TIMEDOUT|INTERRUPTED)\] `)
)

func (f failure) specs() (found []spec) {
	for i := 0; i < len(f.output); i++ {
		if !specEnd.MatchString(f.output[i]) || i+1 == len(f.output) {
			continue
		}
		s := spec{name: strings.TrimSpace(specNode.ReplaceAllString(f.output[i+1], ""))}
		for i++; i < len(f.output) && !strings.HasPrefix(f.output[i], "-----"); i++ {
			if strings.TrimSpace(f.output[i]) == "<< Timeline" {
				s.saw = nil // the failure is printed again after the whole log
			} else if len(s.saw) > 0 || specSaw.MatchString(f.output[i]) {
				s.saw = append(s.saw, f.output[i])
			}
		}
		s.saw = bothEnds(s.saw, 8)
		found = append(found, s)
	}
	slices.SortStableFunc(found, func(a, b spec) int { return cmp.Compare(a.name, b.name) })
	return slices.CompactFunc(found, func(a, b spec) bool { return a.name == b.name })
}

// pattern returns a regular expression for a name. It needs no quoting in a shell or in make.
func pattern(name string) string {
	return regexp.MustCompile(`[^\w ,/-]`).ReplaceAllString(name, ".")
}
