//go:build !race

// The simulator runs one step at a time, so the race detector would only slow these tests down.

package sim

import (
	"testing"

	"metastore.io/metastore/hack/test/prereq"
)

func TestSoakSim(t *testing.T) {
	prereq.Soak(t)
	runRandomSeeds(t, 250)
}

func TestSoakDeterminism(t *testing.T) {
	prereq.Soak(t)
	testDeterminism(t, 2, 8)
}

func TestSoakInjectedBugs(t *testing.T) {
	prereq.Soak(t)
	findInjectedBugs(t, allInjectedBugs)
}
