package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
	"metastore.io/metastore/server/tools/check"
)

// runCheck runs the check subcommand in a separate process.
func runCheck(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errOut strings.Builder
	cmd := member.Command(append([]string{"check"}, args...)...)
	cmd.Stdout, cmd.Stderr = &out, &errOut
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), out.String(), errOut.String()
}

// mustCheck returns the check report of an intact data directory.
func mustCheck(m *member.Member, args ...string) (r check.Report) {
	m.T.Helper()
	code, out, errOut := runCheck(m.T, append(args, "--json", m.Dir)...)
	if err := json.Unmarshal([]byte(out), &r); code != 0 || err != nil {
		m.T.Fatalf("check of %s: code %d, %v\n%s", m.Name, code, err, errOut)
	}
	return r
}

// Members that are killed under load leave intact data directories with equal hashes, and report the same
// hash after a restart. One member received its state as a snapshot.
func TestSoakCheckAfterKill(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.StartCluster(t, engine, 3, "--snapshot-count=20", "--snapshot-catchup-entries=10")
		members[2].Kill()
		c := member.Connect(t, members[:2]...)
		l := member.StartWriteLoad(c, 8)
		member.Eventually(t, 2*time.Minute, func() error {
			if n := l.AckedWriteCount.Load(); n < 1500 {
				return fmt.Errorf("%d writes", n)
			}
			return nil
		})
		// Without history, the state is smaller than the WAL, so the member flushes the state to disk.
		r, err := c.Get(member.ContextWithTimeout(t, member.RequestTimeout), "k")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Compact(member.ContextWithTimeout(t, member.RequestTimeout), r.Header.Revision); err != nil {
			t.Fatal(err)
		}
		member.Eventually(t, 2*time.Minute, func() error {
			for _, m := range members[:2] {
				if strings.Contains(member.HTTPGet(t, "http://"+m.ClientAddr+"/metrics"),
					"\netcd_debugging_snap_save_total_duration_seconds_count 0\n") {
					return fmt.Errorf("%s has flushed nothing", m.Name)
				}
			}
			return nil
		})
		members[2].Start()
		members[2].WaitServing()
		if code, _, errOut := runCheck(t, members[0].Dir); code != exit.DataDirLocked || !strings.Contains(errOut, "in use") {
			t.Errorf("check of a running member: code %d, %s", code, errOut)
		}
		for _, m := range members {
			m.Signal(syscall.SIGKILL)
		}
		for _, m := range members {
			m.Kill()
		}
		l.Stop()

		rev := int64(math.MaxInt64)
		for _, m := range members {
			r := mustCheck(m)
			if r.MemberCount != 3 || r.MemberStartCount == 0 || r.FlushedIndex <= 1 {
				t.Errorf("%s: %+v", m.Name, r)
			}
			rev = min(rev, r.Revision)
		}
		want := mustCheck(members[0], "--rev", fmt.Sprint(rev)).KVHash
		for _, m := range members[1:] {
			if got := mustCheck(m, "--rev", fmt.Sprint(rev)).KVHash; got != want {
				t.Errorf("at revision %d %s has the hash %d, %s has %d", rev, m.Name, got, members[0].Name, want)
			}
		}
		member.StartAll(members)
		l.Verify(t, member.Connect(t, members...))
		h, err := member.Connect(t, members[0]).HashKV(member.ContextWithTimeout(t, member.RequestTimeout), members[0].ClientAddr, rev)
		if err != nil || h.Hash != want {
			t.Errorf("the member tells %v, %v, check told %d", h, err, want)
		}
	})
}

func TestCheckPrints(t *testing.T) {
	t.Parallel()
	m := member.New(t, "solo", member.StorageEngines()[0])
	m.Start()
	m.WaitServing()
	mustKeyspace(t, m, "create", "tenant")
	if _, err := member.Connect(t, m).Put(member.ContextWithTimeout(t, member.RequestTimeout), "k", "v"); err != nil {
		t.Fatal(err)
	}
	m.Terminate()
	code, out, errOut := runCheck(t, m.Dir)
	if code != 0 || errOut != "" {
		t.Fatalf("code %d: %s", code, errOut)
	}
	for _, want := range []string{
		"engine: ", m.Engine + "\n", "cluster ID: ", "member ID: ", "incarnations: ", ", last term 2\n", "applied: ",
		"revision: ", "compacted: ", "keys: ", "leases: ", "hash: ", " at revision 2\n", "keyspace tenant: ",
		"no corruption found\n",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is not in:\n%s", want, out)
		}
	}
	if _, _, errOut := runCheck(t, "--no-such-flag", m.Dir); !strings.Contains(errOut,
		"see metastore check --help for the available flags") {
		t.Errorf("an unknown flag: %s", errOut)
	}
	for _, args := range [][]string{
		{}, {m.Dir, m.Dir}, {"--no-such-flag", m.Dir}, {m.Dir + "/missing"}, {m.Dir + "/MARKER"}, {"--rev=7", m.Dir}, {"--rev=-1", m.Dir},
	} {
		code, out, errOut := runCheck(t, args...)
		if code != exit.InvalidUsage || out != "" || strings.Count(errOut, "\n") != 1 {
			t.Errorf("check %q: code %d, prints %q, tells %q", args, code, out, errOut)
		}
	}
}
