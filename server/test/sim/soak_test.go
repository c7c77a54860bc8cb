//go:build !race

// The simulator runs one step at a time, so the race detector would only slow these tests down.

package sim

import "testing"

func TestSoakSim(t *testing.T) { runNewSeeds(t, 250) }

func TestSoakDeterminism(t *testing.T) { testDeterminism(t, 2, 8) }

func TestSoakInjectedBugs(t *testing.T) { findInjectedBugs(t, allInjectedBugs) }
