//go:build !unix

package bench

import "time"

// selfCPUTime returns 0, because the CPU time is unavailable on this platform.
func selfCPUTime() time.Duration { return 0 }
