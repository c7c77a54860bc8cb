package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

// The log contains the lines that scripts and runbooks written for etcd search for.
func TestLogLinesOfEtcd(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m", config.EngineMemory)
	m.Start()
	m.WaitServing()
	c, ctx := member.Connect(t, m), member.ContextWithTimeout(t, member.RequestTimeout)
	for range 3 {
		if _, err := c.Put(ctx, "k", "v"); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.Compact(ctx, 3, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(member.RequestTimeout); !strings.Contains(m.Output.String(),
		`"finished scheduled compaction"`); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("no line about the compaction:\n%s", m.Output)
		}
	}
	if !regexp.MustCompile(`"raft\.node: \w+ elected leader \w+ at term \d+"`).MatchString(m.Output.String()) {
		t.Errorf("no line about the leader:\n%s", m.Output)
	}
	m.Terminate()

	if err := os.WriteFile(filepath.Join(m.Dir, "MARKER"), []byte("damaged\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	m.Start()
	if code := m.WaitForExitCode(member.RequestTimeout); code != exit.DataCorrupt ||
		!strings.Contains(m.Output.String(), fmt.Sprintf(`"level":%q`, "fatal")) {
		t.Errorf("exit code %d, and no line of the level fatal:\n%s", code, m.Output)
	}
}
