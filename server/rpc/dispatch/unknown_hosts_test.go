package dispatch

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestUnknownHostWarningsAreBoundedPerInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w unknownHostWarnings
		for range 2 {
			due := 0
			for i := range 10 * maxUnknownHostWarnings {
				if w.isDue([2]string{"10.0.0.1", fmt.Sprint(i)}) {
					due++
				}
			}
			if due != maxUnknownHostWarnings || len(w.warned) != due {
				t.Errorf("%d warnings, %d clients in memory", due, len(w.warned))
			}
			time.Sleep(unknownHostWarningInterval)
		}
	})
}
