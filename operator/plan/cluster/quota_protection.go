package cluster

import "metastore.io/metastore/api/v1alpha1"

// QuotaUsage is the result of a recent scan of a member that is near its quota.
type QuotaUsage struct {
	// IsProtected is true if the members run with quota protection.
	IsProtected bool
	// LiveBytes is the part of the used quota that is not history.
	LiveBytes int64
	// LargestClause names the largest prefix, for the end of a message. It may be empty.
	LargestClause string
	// GrowsWithVolume is true if the next automatic volume expansion would raise a protected quota.
	GrowsWithVolume bool
}

// IsAboutToRestrict reports whether live data takes 75% of a member's protected quota. Quota protection restricts a
// prefix from 80%, so NOSPACE never signals that such a quota is too small.
func (q QuotaUsage) IsAboutToRestrict(m Member) bool {
	return q.IsProtected && m.Responsive && m.QuotaBytes > 0 && min(q.LiveBytes, m.DBSizeInUseBytes) >= m.QuotaBytes-m.QuotaBytes/4
}

// planProtectedQuota replaces planNoSpaceRecovery if the members compact and disarm the alarm themselves. What is left
// for the operator is to raise a quota that is too small for the live data.
func (w *State) planProtectedQuota(hasAlarm bool) *Decision {
	for _, m := range w.Members {
		if !w.Quota.IsAboutToRestrict(m) {
			continue
		}
		if d, pending := w.pendingQuotaIncrease(); pending {
			return d
		}
		if hasAlarm && m.usedBytesNearQuota() {
			return w.planQuotaIncrease(m)
		}
		canAutoGrow := w.Quota.GrowsWithVolume && w.nextAutoGrowBytes() > 0 && w.Spec.QuotaScalesWithVolume
		if canAutoGrow {
			return w.planQuotaIncrease(m)
		}
	}
	if !hasAlarm {
		return nil
	}
	return w.waitWithTimeout(opReclaimSpace, -1, w.Limits.DefragmentTimeout, v1alpha1.ReasonNoSpace,
		"waiting for quota protection to compact the history and disarm the NOSPACE alarm%s", w.Quota.LargestClause)
}
