package config

import (
	"math"
	"strconv"
	"time"
)

// revisionCompactionInterval is the compaction interval in "revision" mode, as in etcd.
const revisionCompactionInterval = 5 * time.Minute

// CompactionPolicy is the retention policy of auto compaction. The zero value disables auto compaction.
type CompactionPolicy struct {
	// RetentionPeriod is how long revisions are retained. It is 0 in "revision" mode.
	RetentionPeriod time.Duration
	// RetainedRevisions is the number of revisions to retain. It is 0 in "periodic" mode.
	RetainedRevisions int64
}

// ParseCompactionPolicy parses the auto compaction settings.
func (c *Config) ParseCompactionPolicy() (CompactionPolicy, error) {
	const flag = "auto-compaction-retention"
	switch c.AutoCompactionMode {
	case "periodic":
		if h, err := strconv.Atoi(c.AutoCompactionRetention); err == nil && h >= 0 {
			return CompactionPolicy{RetentionPeriod: time.Duration(h) * time.Hour}, nil
		}
		d, err := time.ParseDuration(c.AutoCompactionRetention)
		if err != nil || d < 0 {
			return CompactionPolicy{}, invalidFlagError(flag, c.AutoCompactionRetention,
				"a number of hours or a duration such as 30m in periodic mode")
		}
		return CompactionPolicy{RetentionPeriod: d}, nil
	case "revision":
		n, err := strconv.ParseInt(c.AutoCompactionRetention, 10, 64)
		if err != nil || n < 0 {
			return CompactionPolicy{}, invalidFlagError(flag, c.AutoCompactionRetention, "a number of revisions in revision mode")
		}
		return CompactionPolicy{RetainedRevisions: n}, nil
	}
	return CompactionPolicy{}, invalidFlagError("auto-compaction-mode", c.AutoCompactionMode, "periodic or revision")
}

// DefaultHistoryRetention is how long a keyspace retains its history if neither the keyspace nor the members
// configure a retention. kube-apiserver normally compacts the history itself and retains five to ten minutes,
// but some hosted control planes disable that. Without this default, their keyspaces would grow until they
// reach the quota.
const DefaultHistoryRetention = 10 * time.Minute

// IsDisabled reports whether auto compaction is disabled, so that all history is retained.
func (c CompactionPolicy) IsDisabled() bool { return c == CompactionPolicy{} }

// ForKeyspace returns the policy of a keyspace whose history retention is set to historySeconds. A negative
// value disables auto compaction. Zero selects the member-wide policy c, or DefaultHistoryRetention if c is
// disabled.
func (c CompactionPolicy) ForKeyspace(historySeconds int64) CompactionPolicy {
	switch {
	case historySeconds > 0:
		return CompactionPolicy{RetentionPeriod: time.Duration(min(historySeconds, math.MaxInt64/int64(time.Second))) * time.Second}
	case historySeconds < 0:
		return CompactionPolicy{}
	case c.IsDisabled():
		return CompactionPolicy{RetentionPeriod: DefaultHistoryRetention}
	}
	return c
}

// RevisionSampleInterval returns how often auto compaction samples the current revision. As in etcd, in "periodic"
// mode this is a tenth of the retention period, and at most six minutes.
func (c CompactionPolicy) RevisionSampleInterval() time.Duration {
	if c.RetainedRevisions > 0 {
		return revisionCompactionInterval
	}
	return max(min(c.RetentionPeriod, time.Hour)/10, time.Millisecond)
}
