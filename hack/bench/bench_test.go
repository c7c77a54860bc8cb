package main

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

// TestMain also checks for leaked goroutines.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func testRuns(perSecond ...float64) (list []report) {
	for _, n := range perSecond {
		var r report
		r.Total.PerSecond, r.Total.P50, r.Server.CPU = n, 1e6/n, 2e6/n
		list = append(list, r)
	}
	return list
}

func TestMediansAndRatios(t *testing.T) {
	r := results{Settings: settings{Rounds: 3, Engines: []string{"memory", "rocksdb"}}, Comparisons: []comparison{{
		Workload: "put-64", Disk: diskTmpfs, Members: 1, Servers: []serverResults{
			{Name: "etcd", Runs: testRuns(300, 100, 200)},
			{Name: "metastore memory", Runs: testRuns(900, 700, 500, 100)}, {Name: "metastore rocksdb"},
		},
	}}}
	var out bytes.Buffer
	if err := r.print(&out); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"600 (3.00)", "failed", "10 ms (1.00)"} {
		found := strings.Contains(out.String(), want)
		if want == "10 ms (1.00)" {
			found = !found // etcd is not compared with itself
		}
		if !found {
			t.Errorf("%q: not as it should be in\n%s", want, out.String())
		}
	}
}

func TestFlagsAndWorkloadSelection(t *testing.T) {
	if all, short := parseWorkloads("all"), parseWorkloads("short"); len(all) != len(workloads)+len(sickScenarios) || len(short) == 0 ||
		len(short) >= len(all) {
		t.Errorf("all %v, short %v", all, short)
	}
	if got := workloadArgs("put-1"); !slices.Equal(got, []string{"bench", "put", "--in-flight=1"}) {
		t.Errorf("got %v", got)
	}
	for flags, want := range map[string]string{
		"-members=2": "-members=2 is not valid: must be 1, 3 or 1,3", "-disk=tape": "-disk=tape is not valid",
		"-engine=x": "-engine=x is not valid", "-workload=put-1,x": "-workload=x is not valid", "-rounds=0": "-rounds=0 is not valid",
		"-writes=5":       "-writes=5 is not valid",
		"-skip=x":         "-skip=x is not valid",
		"-incompressible": "-incompressible=true is not valid",
		"-last-phase=x":   "-last-phase=x is not valid",
		"-pods=5":         "-pods=5 is not valid", "-tls": "-tls=true is not valid", "-memory-mib=5": "-memory-mib=5 is not valid",
	} {
		if _, err := parse([]string{flags}); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: got %v", flags, err)
		}
	}
}

func TestSectorsWritten(t *testing.T) {
	text := "   7       0 loop0 1 2 3 4 5 6 7 8 9 10 11\n 253       1 vda1 21 22 23 24 25 26 4711 28 29 30 31\n"
	if n := parseDeviceCounter(text, "253", "1", sectorsWritten); n != 4711 {
		t.Errorf("got %v", n)
	}
	if n := parseDeviceCounter(text, "253", "2", sectorsWritten); n != 0 {
		t.Errorf("no device: got %v", n)
	}
}

func TestStepIsWorseOnlyBeyondTheTolerance(t *testing.T) {
	quiet := stepCounts{Requests: 3000}
	election := stepCounts{Requests: 3000, FailedRequests: 400, LeaderChanges: 1}
	for _, c := range []struct {
		etcd, got stepCounts
		want      string
	}{
		{quiet, stepCounts{FailedRequests: 30, Snapshots: 1}, ""},
		{quiet, stepCounts{FailedRequests: 31}, "31 failed requests"},
		{quiet, stepCounts{LostLeases: 1}, "1 lost leases"},
		{quiet, stepCounts{SilentWatches: 1}, "1 silent watches"},
		{quiet, stepCounts{LeaderChanges: 1}, "1 leader changes"},
		{quiet, stepCounts{Snapshots: 2}, "2 snapshots"},
		{election, stepCounts{FailedRequests: 650, LeaderChanges: 3}, ""},
		{election, stepCounts{FailedRequests: 651}, "651 failed requests"},
		{election, stepCounts{LeaderChanges: 4}, "4 leader changes"},
	} {
		c.got.Requests = c.etcd.Requests
		err := c.got.compareWith(c.etcd, new(scheduledFault))
		if (err == nil) != (c.want == "") || err != nil && !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%v: got %v, want %q", c.got, err, c.want)
		}
	}
}

func TestDefaultSeedsDrawEveryFault(t *testing.T) {
	seeds, err := parseSeeds(defaultSeeds)
	if err != nil {
		t.Fatal(err)
	}
	drawn := map[*scheduledFault]bool{}
	for _, seed := range seeds {
		for _, step := range drawSchedule(seed) {
			drawn[step.fault] = true
		}
	}
	if len(drawn) != len(scheduledFaults) {
		t.Errorf("%d of %d faults", len(drawn), len(scheduledFaults))
	}
}
