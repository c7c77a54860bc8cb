package config

import (
	"math"
	"strconv"
	"time"
)

// revisionInterval is how often the mode "revision" compacts, as etcd does.
const revisionInterval = 5 * time.Minute

// Compaction says how much history auto compaction keeps. It is off if both are 0.
type Compaction struct {
	// Period is how long revisions are kept; 0 in the mode "revision".
	Period time.Duration
	// Revisions is how many revisions are kept; 0 in the mode "periodic".
	Revisions int64
}

// Compaction reads the settings of auto compaction.
func (c *Config) Compaction() (Compaction, error) {
	const flag = "auto-compaction-retention"
	switch c.AutoCompactionMode {
	case "periodic":
		if h, err := strconv.Atoi(c.AutoCompactionSetting); err == nil && h >= 0 {
			return Compaction{Period: time.Duration(h) * time.Hour}, nil
		}
		d, err := time.ParseDuration(c.AutoCompactionSetting)
		if err != nil || d < 0 {
			return Compaction{}, refuse(flag, c.AutoCompactionSetting, "in the mode periodic, a number of hours or a duration such as 30m")
		}
		return Compaction{Period: d}, nil
	case "revision":
		n, err := strconv.ParseInt(c.AutoCompactionSetting, 10, 64)
		if err != nil || n < 0 {
			return Compaction{}, refuse(flag, c.AutoCompactionSetting, "in the mode revision, a number of revisions")
		}
		return Compaction{Revisions: n}, nil
	}
	return Compaction{}, refuse("auto-compaction-mode", c.AutoCompactionMode, "periodic or revision")
}

// KeyspaceHistory is how long a keyspace keeps its history if neither it nor the members have a setting.
// Some hosts of control planes switch off the compaction of kube-apiserver, which keeps five to ten
// minutes. Without this default, their stores would grow until the quota.
const KeyspaceHistory = 10 * time.Minute

// IsOff tells whether all history is kept.
func (c Compaction) IsOff() bool { return c == Compaction{} }

// ForKeyspace returns the compaction of a keyspace that has the setting historySeconds. c is the members'
// own setting.
func (c Compaction) ForKeyspace(historySeconds int64) Compaction {
	switch {
	case historySeconds > 0:
		return Compaction{Period: time.Duration(min(historySeconds, math.MaxInt64/int64(time.Second))) * time.Second}
	case historySeconds < 0:
		return Compaction{}
	case c.IsOff():
		return Compaction{Period: KeyspaceHistory}
	}
	return c
}

// Interval is the time between two looks at the revision. As in etcd, that is a tenth of the
// period, and at most six minutes.
func (c Compaction) Interval() time.Duration {
	if c.Revisions > 0 {
		return revisionInterval
	}
	return max(min(c.Period, time.Hour)/10, time.Millisecond)
}
