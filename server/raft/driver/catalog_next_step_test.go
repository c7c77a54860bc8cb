package driver

import (
	"testing"

	"metastore.io/metastore/server/store/state"
)

func TestNextStepBringsAGroupInLineWithTheCatalog(t *testing.T) {
	const (
		live, filling, filled = state.StageLive, state.StageCopyFilling, state.StageCopyFilled
		forCopy, forDelete    = state.StageFrozenForCopy, state.StageFrozenForDelete
	)
	const first, elsewhere, stale, abandoned = 1, 2, 4, 8
	for _, c := range []struct {
		name               string
		inCatalog, inGroup presence
		stage              state.Stage
		flags              int
		want               keyspaceStep
		delayed            bool
	}{
		{"in agreement", listed, listed, live, 0, stepNone, false},
		{"created", listed, gone, live, 0, stepPlace, false},
		{"created for another group", listed, gone, live, elsewhere, stepNone, false},
		{"created in a stale catalog", listed, gone, live, stale, stepNone, false},
		{"not yet in this member's catalog", unknown, listed, live, 0, stepNone, false},
		{"undeleted", listed, softDeleted, live, 0, stepPlace, false},
		{"soft-deleted", softDeleted, listed, forDelete, 0, stepSoftDelete, false},
		{"soft-deleted in a stale catalog", softDeleted, listed, live, stale, stepNone, false},
		{"soft-deleted in both", softDeleted, softDeleted, live, 0, stepNone, false},
		{"soft-deleted and never placed", softDeleted, gone, live, 0, stepNone, false},
		{"being soft-deleted in the first group", softDeleted, listed, live, first, stepNone, false},
		{"deletion not committed", listed, listed, forDelete, 0, stepUnfreeze, true},
		{"deleted", gone, listed, live, stale, stepRemove, false},
		{"purged", gone, softDeleted, live, 0, stepRemove, false},
		{"purged while frozen", gone, listed, forDelete, 0, stepRemove, true},
		{"deleted in both", gone, gone, live, 0, stepNone, false},
		{"copy being filled", listed, listed, filling, first, stepNone, false},
		{"copy abandoned", listed, listed, filling, first | abandoned, stepDrop, false},
		{"filled copy abandoned", listed, listed, filled, first | abandoned, stepDrop, false},
		{"source of a running copy", listed, listed, forCopy, 0, stepNone, false},
		{"source of an abandoned copy", listed, listed, forCopy, abandoned, stepUnfreeze, false},
		{"moved away", gone, listed, forCopy, abandoned, stepRemove, true},
		{"moved out of the first group", listed, listed, state.StageSuperseded, first, stepDrop, true},
		{"request to create", listed, unknown, live, 0, stepPlace, false},
		{"request to soft-delete", softDeleted, unknown, live, 0, stepSoftDelete, false},
		{"request to delete", gone, unknown, live, 0, stepRemove, false},
		{"request that raced with an undelete", unknown, unknown, live, 0, stepNone, false},
	} {
		step, delayed := nextStep(keyspaceFacts{
			inCatalog: c.inCatalog, inGroup: c.inGroup, stage: c.stage,
			isFirstGroup: c.flags&first != 0, isAssigned: c.flags&(first|elsewhere) == 0,
			isCatalogStale: c.flags&stale != 0, isCopyAbandoned: c.flags&abandoned != 0,
		})
		if step != c.want || delayed != c.delayed {
			t.Errorf("%s: step %d, delayed %t; want %d, %t", c.name, step, delayed, c.want, c.delayed)
		}
	}
}
