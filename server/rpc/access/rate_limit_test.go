package access

import (
	"testing"
	"testing/synctest"
	"time"

	"metastore.io/metastore/server/store/state"
)

func TestSmallAndLargeRequestsShareTheRate(t *testing.T) {
	const limit, seconds = 200, 60
	for _, smallPerSecond := range []int{50, 1000} {
		synctest.Test(t, func(t *testing.T) {
			p := NewPolicy(&state.KeyspaceInfo{Settings: state.KeyspaceSettings{RequestsPerSecond: limit}}, 0, nil)
			end := time.Now().Add(seconds * time.Second)
			var servedTokens int
			send := func(sizeBytes int) (time.Duration, error) {
				tokens, wait, err := p.ReserveRequestTokens(sizeBytes)
				if wait < time.Until(end) {
					servedTokens += tokens
				}
				return wait, err
			}
			for lastLarge := time.Now(); time.Now().Before(end); time.Sleep(time.Second / time.Duration(smallPerSecond)) {
				if _, err := send(100_000); err == nil {
					lastLarge = time.Now()
				}
				if time.Since(lastLarge) > 2*maxThrottleDelay {
					t.Fatalf("%d small requests per second starve the large ones", smallPerSecond)
				}
				wait, err := send(500)
				if isDelayed := wait > 0 || err != nil; isDelayed && smallPerSecond < limit/2 {
					t.Fatalf("a small request waits for %v, error %v", wait, err)
				}
			}
			if servedTokens < limit*(seconds-1) || servedTokens > limit*(seconds+2) {
				t.Errorf("served %d tokens, want about %d", servedTokens, limit*seconds)
			}
		})
	}
}

func TestListsAreDelayedOnlyAfterTheBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The burst is 3,000 tokens of 4 KiB, or 11.7 responses of 1 MiB.
		p := NewPolicy(&state.KeyspaceInfo{Settings: state.KeyspaceSettings{RequestsPerSecond: 100}}, 0, nil)
		for responses := 1; responses <= 12; responses++ {
			p.ChargeResponseBytes(1 << 20)
			if delay := p.RangeThrottleDelay(); (delay > 0) != (responses == 12) {
				t.Errorf("after %d responses, a list waits for %s", responses, delay)
			}
		}
	})
}
