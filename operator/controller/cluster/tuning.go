package cluster

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

// countMembersWithDesiredTuning counts the members that report exactly the tuning settings (memory limit and
// RocksDB options) derived from the spec, and describes the first mismatch. It considers only pods with the
// latest pod template, and skips members that do not report their settings.
func (o *observedCluster) countMembersWithDesiredTuning() (matching int32, difference string) {
	for _, ordinal := range sortedOrdinals(o.podsByOrdinal) {
		s, ok := o.reportedMemberStatus(ordinal)
		if !ok || s.EffectiveTuningJSON == "" || o.plannerState.StatefulSet == nil ||
			o.plannerState.PodsByOrdinal[ordinal].ControllerRevision != o.plannerState.StatefulSet.UpdateRevision {
			continue
		}
		switch d := describeTuningMismatch(o.effectiveTuning, s.EffectiveTuningJSON); {
		case d == "":
			matching++
		case difference == "":
			difference = fmt.Sprintf("member %s runs with %s", resources.PodName(o.cluster.Name, ordinal), d)
		}
	}
	return matching, difference
}

// describeTuningMismatch compares the desired tuning settings with the JSON that a member reported. It
// describes the first difference, or returns "" if there is none. If no Go memory limit is desired, the
// member may report any.
func describeTuningMismatch(desired v1alpha1.EffectiveTuning, reported string) string {
	var actual v1alpha1.EffectiveTuning
	if err := json.Unmarshal([]byte(reported), &actual); err != nil {
		return fmt.Sprintf("settings that cannot be parsed: %v", err)
	}
	// Exclude the quota from the comparison, because members report it separately in their Status response.
	actual.QuotaBackendBytes = 0
	desired.QuotaBackendBytes = 0
	if desired.GoMemLimitBytes == 0 {
		actual.GoMemLimitBytes = 0
	}
	want := tuningValuesByName(desired)
	existing := tuningValuesByName(actual)
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if !strings.EqualFold(want[name], existing[name]) {
			return fmt.Sprintf("%s %s instead of %s", name, existing[name], want[name])
		}
	}
	return ""
}

// tuningValuesByName returns the value of each setting as a string, by name.
func tuningValuesByName(t v1alpha1.EffectiveTuning) map[string]string {
	out := map[string]string{"goMemLimitBytes": fmt.Sprint(t.GoMemLimitBytes)}
	if t.RocksDB == nil {
		return out
	}
	text, err := json.Marshal(t.RocksDB)
	if err != nil {
		panic("settings: " + err.Error()) // marshaling cannot fail, because the struct holds only numbers and strings
	}
	fields := map[string]json.RawMessage{}
	if err := json.Unmarshal(text, &fields); err != nil {
		panic("settings: " + err.Error())
	}
	for name, value := range fields {
		out["rocksdb."+name] = strings.Trim(string(value), `"`)
	}
	return out
}
