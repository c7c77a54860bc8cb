// Package testseed provides the seeds of randomized tests.
//
// A seed is fixed by default, so that a commit passes or fails `make test` on every machine alike. The soak tests and
// the long runs set TEST_SEED=random to explore new seeds, and TEST_SEED=NUMBER replays one.
package testseed

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"

	"github.com/cespare/xxhash/v2"
)

// For returns and logs the seed of a test. The fixed seed depends on the test's name, so that subtests differ.
func For(t testing.TB) uint64 {
	t.Helper()
	var seed uint64
	switch text := os.Getenv("TEST_SEED"); text {
	case "":
		seed = xxhash.Sum64String(t.Name())
	case "random":
		seed = rand.Uint64()
	default:
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf(`TEST_SEED is %q, but must be empty, "random" or a non-negative integer`, text)
		}
	}
	t.Logf("TEST_SEED=%d replays this test", seed)
	return seed
}

// Rand returns a generator with the seed that For returns.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	return rand.New(rand.NewPCG(For(t), 0))
}
