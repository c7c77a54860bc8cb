package state

import (
	"strings"
	"testing"
)

// The table has the outcome of every event in every stage. Apply is frozen, so a cell must never change.
func TestEveryTransitionOfAKeyspace(t *testing.T) {
	const self, other = 7, 8
	changes := []keyspaceChange{
		{event: eventFinishImport}, {event: eventFreeze, targetID: other}, {event: eventFreeze, targetID: self},
		{event: eventUnfreeze, targetID: other}, {event: eventTakeOver}, {event: eventSupersede},
		{event: eventSoftDelete}, {event: eventRestartRetention}, {event: eventUndelete},
	}
	stages := map[Stage]string{
		StageLive: "live", StageImporting: "import", StageCopyFilling: "filling", StageCopyFilled: "filled",
		StageFrozenForCopy: "forCopy", StageFrozenForDelete: "forDel", StageSuperseded: "old", StageSoftDeleted: "del",
	}
	refusals := map[error]string{ErrKeyspaceNotFound: "-", ErrKeyspaceExists: "EXISTS", ErrKeyspaceMoving: "MOVING"}
	for want, i := range map[string]KeyspaceInfo{
		// stage  finish freeze  freeze unfreeze take over, supersede, delete, restart retention, undelete
		"live:    EXISTS forCopy forDel live   -    old del -   -":    {},
		"live:    EXISTS -       -      -      -    old del -   -":    {Group: 2},
		"import:  live   -       -      -      -    -   -   -   -":    {Importing: true},
		"import:  live   -       -      -      -    -   -   -   - ":   {Importing: true, Group: 2},
		"filling: filled -       -      -      -    -   -   -   -":    {Importing: true, ReplacesID: other},
		"filling: EXISTS -       -      -      live -   -   -   -":    {Importing: true, ReplacesID: other, Group: 2},
		"filled:  EXISTS -       -      -      live -   -   -   -":    {ReplacesID: other},
		"forCopy: EXISTS forCopy MOVING live   -    old del -   -":    {FrozenForTargetID: other},
		"forDel:  EXISTS MOVING  forDel MOVING -    old del -   -":    {FrozenForTargetID: self},
		"old:     EXISTS -       -      -   forCopy old -   -   -":    {ReplacesID: self, FrozenForTargetID: other},
		"del:     EXISTS -       -      -      -    -   -   del live": {DeletedAtUnixMillis: 5},
	} {
		i.ID = self
		got := stages[i.Stage()] + ":"
		for _, c := range changes {
			if next, err := i.transition(c); err != nil {
				got += " " + refusals[err]
			} else {
				got += " " + stages[next.Stage()]
			}
		}
		if want = strings.Join(strings.Fields(want), " "); got != want {
			t.Errorf("%+v:\n got %s\nwant %s", i, got, want)
		}
	}
}
