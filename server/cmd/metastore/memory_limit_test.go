package main

import (
	"strings"
	"testing"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/test/system/member"
)

func TestGoLimitOfEnvironment(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "123MiB")
	m := member.New(t, "m", config.EngineMemory)
	m.Start()
	m.WaitServing()
	if out := m.Output.String(); strings.Count(out, `"msg":"memory limit of the Go heap","bytes":128974848,"source":"GOMEMLIMIT"`) != 1 {
		t.Errorf("it says:\n%s", member.LastLines(out, 40))
	}
	m.Terminate()
}
