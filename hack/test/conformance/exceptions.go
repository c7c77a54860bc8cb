package main

import (
	_ "embed"
	"fmt"
	"regexp"
	"strings"
)

var (
	//go:embed left-out.txt
	exceptionsText string
	//go:embed left-out-keyspace.txt
	keyspaceExceptionsText string
)

// expectation says whether a test is run, and which outcomes are acceptable.
type expectation int

const (
	mustPass  expectation = iota
	excluded              // the test is not run
	skipsSelf             // the test is expected to skip itself
	mayFail               // the test is run, but is allowed to fail
)

var expectationsByKeyword = map[string]expectation{"out": excluded, "skips": skipsSelf, "may": mayFail}

// exception is one line of left-out.txt: tests that are not required to pass, and the reason.
type exception struct {
	suite  string
	expect expectation
	name   *regexp.Regexp
	// subtest is the name of the excluded subtest, or empty if the exception covers the whole test.
	subtest string
	reason  string
}

func parseExceptions(text string) ([]exception, error) {
	var list []exception
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		f := strings.Fields(line)
		if len(f) < 4 {
			return nil, fmt.Errorf("line %d: want SUITE out|skips|may NAME REASON", i+1)
		}
		expect, ok := expectationsByKeyword[f[1]]
		if !ok {
			return nil, fmt.Errorf("line %d: %q is not one of out, skips, may", i+1, f[1])
		}
		test, sub, _ := strings.Cut(f[2], "/")
		if sub != "" && expect != excluded {
			return nil, fmt.Errorf("line %d: only \"out\" is supported for a subtest", i+1)
		}
		name, err := compileAnchored(test)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
		list = append(list, exception{suite: f[0], expect: expect, name: name, subtest: sub, reason: strings.Join(f[3:], " ")})
	}
	return list, nil
}

// testPlan holds the expectation for each test of a suite.
type testPlan struct {
	expectations map[string]expectation
	// skip is the -test.skip pattern of the excluded subtests, or empty if there are none.
	skip string
}

// planTests applies the exceptions to a suite's tests. It returns an error if an exception matches no test,
// or if two exceptions match the same test. hasSubtest reports whether the suite has a subtest with the given
// name.
func planTests(suite string, tests []string, list []exception, hasSubtest func(name string) bool) (testPlan, error) {
	v := testPlan{expectations: map[string]expectation{}}
	var skips []string
	for _, e := range list {
		if e.suite != suite {
			continue
		}
		matches := 0
		for _, t := range tests {
			if !e.name.MatchString(t) {
				continue
			}
			matches++
			if e.subtest != "" {
				skips = append(skips, "^"+t+"$/^"+regexp.QuoteMeta(e.subtest)+"$")
				continue
			}
			if _, twice := v.expectations[t]; twice {
				return v, fmt.Errorf("left-out.txt: two lines match %s %s", suite, t)
			}
			v.expectations[t] = e.expect
		}
		found := matches > 0
		if found && e.subtest != "" {
			found = hasSubtest(e.subtest)
		}
		if !found {
			return v, fmt.Errorf("left-out.txt: no test in suite %s matches %s %s", suite, e.name, e.subtest)
		}
	}
	v.skip = strings.Join(skips, "|")
	return v, nil
}
