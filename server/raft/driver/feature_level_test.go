package driver

import (
	"encoding/json"
	"strings"
	"testing"

	"metastore.io/metastore/server/store/state"
)

// A member refuses to prepare its data directory for a feature level that it does not support, because it
// could then no longer start on its own data.
func TestPrepareOnlyForKnownLevels(t *testing.T) {
	var prepared []state.FeatureLevel
	d := &Driver{cfg: Config{PrepareFeatureLevel: func(l state.FeatureLevel) error { prepared = append(prepared, l); return nil }}}
	for level, want := range map[state.FeatureLevel]string{0: "", state.MaxSupportedFeatureLevel: "", state.MaxSupportedFeatureLevel + 1: "is not supported by this member"} {
		body, err := json.Marshal(featureLevelRequest{LevelToPrepare: level})
		if err != nil {
			t.Fatal(err)
		}
		a := d.serveFeatureLevel(body)
		if a.MaxSupportedLevel != state.MaxSupportedFeatureLevel || (a.Error == "") != (want == "") || !strings.Contains(a.Error, want) {
			t.Errorf("prepare for level %d: %+v", level, a)
		}
	}
	if len(prepared) != 1 || prepared[0] != state.MaxSupportedFeatureLevel {
		t.Errorf("prepared for %v", prepared)
	}
}
