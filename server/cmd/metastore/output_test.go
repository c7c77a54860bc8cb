package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"metastore.io/metastore/server/test/system/member"
)

func TestResultsAsJSON(t *testing.T) {
	t.Parallel()
	m := member.StartCluster(t, "memory", 1, "--quota-backend-bytes=8Gi")[0]
	source := member.StartCluster(t, "memory", 1)[0]
	dir := t.TempDir()
	prefix := "METASTORE_ENDPOINTS=" + m.ClientAddr + " metastore "
	for i, c := range []struct{ command, want string }{
		{"version", `"metastore_version"`},
		{"ctl endpoint status", `"dbSizeQuota":8589934592`},
		{"keyspace create a --quota-bytes=1Gi", `"quota_bytes":"1073741824"`},
		{"keyspace set a --quota-bytes=2GB", `"quota_bytes":"2000000000"`},
		{"keyspace get a", `"name":"a"`},
		{"keyspace list", `"name":"a"`},
		{"keyspace compact a", `"name":"a"`},
		{"keyspace disarm a", `"name":"a"`},
		{"keyspace export a a.db", `"file":"a.db"`},
		{"snapshot status a.db", `"totalKey"`},
		{"keyspace import b a.db", `"name":"b"`},
		{"keyspace restore b a.db", `"name":"b"`},
		{"keyspace delete b", `"kept_until"`},
		{"keyspace undelete b", `"name":"b"`},
		{"group add", `"id":2`},
		{"group list", `"id":2`},
		{"keyspace move b 2", `"group":2`},
		{"upgrade status", `"members"`},
		{"upgrade finish", `"level"`},
		{"usage", `"total"`},
		{"top --duration=100ms", `"members"`},
		{"bench put --count=5", `"put"`},
		{"bench put --count=6", `"put"`},
		{"backup take b --to=.", `"manifest"`},
		{"backup list --from=.", `"backups"`},
		{"backup verify b --from=.", `"manifest"`},
		{"backup restore b --from=. --data-dir=restored --once=1", `"revision"`},
		{"backup finish --data-dir=restored --once=1", `"ok":true`},
		{"check restored", `restored`},
		{"backup delete b --from=.", `"ok":true`},
		{"keyspace create r", `"name":"r"`},
		{"replica start r --source-endpoints=" + source.ClientURL(), `"keyspace":"r"`},
		{"replica promote r", `"REPLICA_PROMOTED"`},
	} {
		out := runCommandLine(t, dir, "", prefix+c.command+[]string{" -w json", " --json"}[i%2])
		if !strings.Contains(out, c.want) {
			t.Errorf("%s prints %q, want %s", c.command, out, c.want)
		}
		for line := range strings.Lines(out) {
			if !json.Valid([]byte(line)) {
				t.Errorf("%s prints %q", c.command, line)
			}
		}
	}
	runCommandLine(t, dir, "", prefix+"bench put --json report.json --count=5")
	if report, err := os.ReadFile(filepath.Join(dir, "report.json")); !json.Valid(report) {
		t.Errorf("bench --json FILE wrote %q, %v", report, err)
	}
}
