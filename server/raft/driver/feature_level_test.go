package driver

import (
	"encoding/json"
	"strings"
	"testing"

	"metastore.io/metastore/server/store/state"
)

// A member that prepared for an unsupported feature level could no longer start on its own data.
func TestPrepareOnlyForKnownLevels(t *testing.T) {
	var prepared []state.Level
	d := &Driver{cfg: Config{PrepareLevel: func(l state.Level) error { prepared = append(prepared, l); return nil }}}
	for level, want := range map[state.Level]string{0: "", state.NewestLevel: "", state.NewestLevel + 1: "is not supported by this member"} {
		body, err := json.Marshal(levelRequest{Prepare: level})
		if err != nil {
			t.Fatal(err)
		}
		a := d.serveLevel(body)
		if a.Level != state.NewestLevel || (a.Error == "") != (want == "") || !strings.Contains(a.Error, want) {
			t.Errorf("prepare for level %d: %+v", level, a)
		}
	}
	if len(prepared) != 1 || prepared[0] != state.NewestLevel {
		t.Errorf("prepared for %v", prepared)
	}
}
