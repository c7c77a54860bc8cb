package protection

import (
	"math"
	"strings"

	"metastore.io/metastore/server/store/usage"
)

// The shares in this file are fractions of the quota.
const (
	// watchShare is the usage from which a quota has a guard.
	watchShare = 0.70

	// The largest resource stops growing when the live data reaches largestStopShare, and its dominant part at
	// dominantStopShare. The smaller a resource is in comparison, the closer to lastStopShare it stops.
	dominantStopShare = 0.80
	largestStopShare  = 0.83
	lastStopShare     = 0.95

	// toleranceBytes is how much an update may still add to a value, so that Kubernetes can mark an object as deleted.
	// A client can also fill the store that way, so the tolerance ends toleranceShare after its resource's stop.
	toleranceBytes = 1024
	toleranceShare = 0.09

	// maxLiveErrorShare is the most by which the estimate of the live data may exceed its lower bound.
	maxLiveErrorShare = 0.05

	// compactShare is the lowest usage at which history is compacted.
	compactShare = 0.85
	// disarmShare is the highest usage at which NOSPACE is disarmed.
	disarmShare = 0.97
	// minStepShare is the smallest change that is worth a scan or a compaction.
	minStepShare = 0.004
)

// measurement is the result of a scan.
type measurement struct {
	quotaBytes int64
	// used is what counts toward the quota, except for rows that a compaction is already removing.
	used float64
	// overstated is the part of used that an automatic defragmentation may find to be free.
	overstated float64
	// The engine does not say how well each part compresses. live assumes that all rows compress alike, and history is
	// the most that a compaction could free. Compactions keep the history, and with it the error, below the free space.
	live, history float64
	// root has the live rows before compression, with one child for each keyspace, whose prefix is the keyspace's name.
	root            *usage.Node
	kubernetesRoots kubernetesRoots
}

// Allowance says how much a resource, or the dominant part of the largest one, may still grow.
type Allowance struct {
	Scope
	// IsRemainder is set if the resources under longer prefixes are not included.
	IsRemainder bool
	// LiveBytes and GrowthBytes are sizes before compression. GrowthBytes is 0 for a restricted prefix.
	LiveBytes, GrowthBytes int64
}

// restriction refuses new keys, and updates that add more than toleranceBytes to a value.
type restriction struct {
	prefix         string
	toleranceBytes int
}

// verdict is what a guard enforces until its next scan. It is immutable.
type verdict struct {
	measurement
	resources resources
	// minBytes is the size below which a resource is never restricted.
	minBytes int64
	// largest and its dominantPart may be nil.
	largest      *resource
	dominantPart *usage.Node
	// compactAt is the usage at which history is compacted.
	compactAt float64
	// restricted lists the prefixes that may not grow, largest first.
	restricted []Scope
}

// initialVerdict holds before the first scan.
var initialVerdict = &verdict{compactAt: compactShare}

func newVerdict(m measurement) *verdict {
	fixed := m.used - m.history - m.overstated
	v := &verdict{
		measurement: m,
		resources:   findResources(&m),
		minBytes:    m.quotaBytes/usage.Resolution + 1,
		compactAt:   max(compactShare, fixed+(1-fixed)/2),
	}
	if sorted := v.resources.bySize(v.minBytes); len(sorted) > 0 {
		v.largest = sorted[0]
		v.dominantPart = v.largest.dominantPart()
	}
	for _, a := range v.allowances() {
		if a.GrowthBytes == 0 {
			v.restricted = append(v.restricted, a.Scope)
		}
	}
	return v
}

// stopShare returns the live data from which a resource is restricted.
func (v *verdict) stopShare(r *resource) float64 {
	return lastStopShare - (lastStopShare-largestStopShare)*float64(r.liveBytes)/float64(v.largest.liveBytes)
}

// restrictionOf returns the restriction that covers a key.
func (v *verdict) restrictionOf(keyspace, key string) (_ restriction, isRestricted bool) {
	r := v.resources.of(keyspace, key)
	if r == nil || r.liveBytes < v.minBytes {
		return restriction{}, false
	}
	isInDominantPart := r == v.largest && v.dominantPart != nil && strings.HasPrefix(key, v.dominantPart.Prefix)
	switch stop := v.stopShare(r); {
	case v.live >= stop+toleranceShare:
		return restriction{r.Prefix, 0}, true
	case v.live >= stop:
		return restriction{r.Prefix, toleranceBytes}, true
	case v.live >= dominantStopShare && isInDominantPart:
		return restriction{v.dominantPart.Prefix, toleranceBytes}, true
	}
	return restriction{}, false
}

// allowances returns how much each resource may grow if nothing else changes, largest first.
func (v *verdict) allowances() (all []Allowance) {
	if v.largest == nil {
		return nil
	}
	// New rows are assumed to compress like the present ones. The engine's overhead would dominate in a small store.
	sharePerByte := min(v.live/float64(v.root.LiveBytes), 1/float64(v.quotaBytes))
	bytesUntil := func(stop, sharePerByte float64) int64 { return int64(math.Ceil(max(stop-v.live, 0) / sharePerByte)) }
	// A resource that grows also lowers its own stop, until it is the largest.
	stopSharePerByte := (lastStopShare - largestStopShare) / float64(v.largest.liveBytes)
	for _, r := range v.resources.bySize(v.minBytes) {
		growth := max(bytesUntil(v.stopShare(r), sharePerByte+stopSharePerByte), bytesUntil(largestStopShare, sharePerByte))
		all = append(all, Allowance{Scope: r.Scope, IsRemainder: r.tree == nil, LiveBytes: r.liveBytes, GrowthBytes: growth})
		if r == v.largest && v.dominantPart != nil && growth > 0 {
			all = append(all, Allowance{
				Scope:       Scope{r.Keyspace, v.dominantPart.Prefix},
				LiveBytes:   v.dominantPart.LiveBytes,
				GrowthBytes: bytesUntil(dominantStopShare, sharePerByte),
			})
		}
	}
	return all
}

// scanAfter returns the growth after which the verdict may be outdated.
func (v *verdict) scanAfter() float64 { return max(dominantStopShare-v.live, minStepShare) }

// shouldCompact reports whether to compact half of the history.
func (v *verdict) shouldCompact(hasAlarm bool) bool {
	keepsAlarm := hasAlarm && !v.mayDisarm(v.used)
	needsSpace := v.used >= v.compactAt || keepsAlarm
	return needsSpace && v.history >= minStepShare
}

// delayAt returns the usage from which a write waits for a compaction. Small writes, such as the renewals of leader
// elections, are the last to wait.
func (v *verdict) delayAt(isLarge bool) float64 {
	if isLarge {
		return v.compactAt + (1-v.compactAt)/2
	}
	return v.compactAt + (1-v.compactAt)*7/8
}

// mayDisarm reports whether writes can continue without raising NOSPACE again at once.
func (v *verdict) mayDisarm(used float64) bool { return used < min(v.compactAt, disarmShare) }
