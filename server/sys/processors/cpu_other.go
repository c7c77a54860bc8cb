//go:build !unix

package processors

import "time"

func cpuTime() (used time.Duration, known bool) { return 0, false }
