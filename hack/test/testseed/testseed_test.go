package testseed

import "testing"

func TestSeedIsFixedUnlessRandomIsRequested(t *testing.T) {
	t.Setenv("TEST_SEED", "")
	fixed := For(t)
	if again := For(t); again != fixed {
		t.Errorf("the default seed changed from %d to %d", fixed, again)
	}
	t.Run("subtest", func(t *testing.T) {
		if For(t) == fixed {
			t.Error("a subtest has the seed of its parent")
		}
	})
	t.Setenv("TEST_SEED", "random")
	if first, second := For(t), For(t); first == second {
		t.Errorf("TEST_SEED=random gives %d twice", first)
	}
	t.Setenv("TEST_SEED", "42")
	if got := For(t); got != 42 {
		t.Errorf("TEST_SEED=42 gives %d", got)
	}
}
