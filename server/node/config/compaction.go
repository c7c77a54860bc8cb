package config

import (
	"math"
	"strconv"
	"time"
)

// revisionInterval is the compaction interval in "revision" mode, as in etcd.
const revisionInterval = 5 * time.Minute

// Compaction is the retention policy of auto compaction. The zero value disables auto compaction.
type Compaction struct {
	// Period is how long revisions are retained. It is 0 in "revision" mode.
	Period time.Duration
	// Revisions is the number of revisions to retain. It is 0 in "periodic" mode.
	Revisions int64
}

// Compaction parses the auto compaction settings.
func (c *Config) Compaction() (Compaction, error) {
	const flag = "auto-compaction-retention"
	switch c.AutoCompactionMode {
	case "periodic":
		if h, err := strconv.Atoi(c.AutoCompactionRetention); err == nil && h >= 0 {
			return Compaction{Period: time.Duration(h) * time.Hour}, nil
		}
		d, err := time.ParseDuration(c.AutoCompactionRetention)
		if err != nil || d < 0 {
			return Compaction{}, invalidFlag(flag, c.AutoCompactionRetention, "a number of hours or a duration such as 30m in periodic mode")
		}
		return Compaction{Period: d}, nil
	case "revision":
		n, err := strconv.ParseInt(c.AutoCompactionRetention, 10, 64)
		if err != nil || n < 0 {
			return Compaction{}, invalidFlag(flag, c.AutoCompactionRetention, "a number of revisions in revision mode")
		}
		return Compaction{Revisions: n}, nil
	}
	return Compaction{}, invalidFlag("auto-compaction-mode", c.AutoCompactionMode, "periodic or revision")
}

// DefaultKeyspaceRetention is how long a keyspace retains its history if neither the keyspace nor the members
// configure a retention. Some hosted control planes disable kube-apiserver's own compaction, which retains
// five to ten minutes. Without this default, their keyspaces would grow until they reach the quota.
const DefaultKeyspaceRetention = 10 * time.Minute

// IsDisabled reports whether auto compaction is disabled, so that all history is retained.
func (c Compaction) IsDisabled() bool { return c == Compaction{} }

// ForKeyspace returns the policy of a keyspace with the setting historySeconds. The receiver is the
// member-wide policy.
func (c Compaction) ForKeyspace(historySeconds int64) Compaction {
	switch {
	case historySeconds > 0:
		return Compaction{Period: time.Duration(min(historySeconds, math.MaxInt64/int64(time.Second))) * time.Second}
	case historySeconds < 0:
		return Compaction{}
	case c.IsDisabled():
		return Compaction{Period: DefaultKeyspaceRetention}
	}
	return c
}

// Interval returns how often the current revision is sampled. As in etcd, this is a tenth of the period, and
// at most six minutes.
func (c Compaction) Interval() time.Duration {
	if c.Revisions > 0 {
		return revisionInterval
	}
	return max(min(c.Period, time.Hour)/10, time.Millisecond)
}
