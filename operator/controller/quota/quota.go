// Package quota reports what fills the quota of a cluster or keyspace. Both controllers use it for their QuotaPressure
// condition.
package quota

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/events"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/member"
)

const (
	// Below nearPercent of a quota, quota protection restricts nothing, so members need not scan.
	nearPercent       = 75
	nearlyFullPercent = 80
	// scanInterval is the minimum time between two scans for one object.
	scanInterval = time.Minute
	// retention is how long the last result stands in for scans that fail.
	retention = 15 * time.Minute
	// maxListed limits the prefixes or keyspaces in a message.
	maxListed = 5
)

// Pressure describes how full a quota is. The zero value is that of a store with enough space.
type Pressure struct {
	UsedBytes, QuotaBytes int64
	// Usage is empty unless the store was scanned.
	member.Usage
}

// IsNear reports whether enough of the quota is used to justify a scan.
func (p Pressure) IsNear() bool { return p.reaches(nearPercent) }

func (p Pressure) reaches(percent int64) bool {
	return p.QuotaBytes > 0 && p.UsedBytes >= p.QuotaBytes/100*percent
}

// SetCondition sets or removes the QuotaPressure condition. Its message has no sizes, so that it rarely changes.
func (p Pressure) SetCondition(all *[]metav1.Condition, object client.Object, now time.Time) {
	var places []string
	if len(p.RestrictedPrefixes) > 0 {
		places = append(places, "under "+list(p.RestrictedPrefixes))
	}
	if len(p.RestrictedTenants) > 0 {
		places = append(places, "under a prefix of keyspace "+list(p.RestrictedTenants))
	}
	reason := v1alpha1.ReasonQuotaNearlyFull
	message := "at least 80% of the quota is used"
	switch {
	case len(places) > 0:
		reason = v1alpha1.ReasonPrefixRestricted
		message = "quota protection refuses new keys and growth " + strings.Join(places, " and ")
	case !p.reaches(nearlyFullPercent):
		meta.RemoveStatusCondition(all, v1alpha1.ConditionQuotaPressure)
		return
	}
	kube.SetCondition(all, object, now, v1alpha1.ConditionQuotaPressure, kube.TrueCondition(reason, message+p.DescribeLargest()))
}

func list(names []string) string {
	if len(names) > maxListed {
		return strings.Join(names[:maxListed], ", ") + " and others"
	}
	return strings.Join(names, ", ")
}

// EmitWarning emits an event if the QuotaPressure condition has appeared or has another reason.
func EmitWarning(recorder events.EventRecorder, object client.Object, before, after []metav1.Condition) {
	previous := meta.FindStatusCondition(before, v1alpha1.ConditionQuotaPressure)
	current := meta.FindStatusCondition(after, v1alpha1.ConditionQuotaPressure)
	if kube.HasNewReason(previous, current) {
		recorder.Eventf(object, nil, corev1.EventTypeWarning, current.Reason, "CheckQuota", "%s", current.Message)
	}
}

// Scans limits how often members scan for an object. The zero value is ready, and safe for concurrent use.
type Scans struct {
	mu    sync.Mutex
	byUID map[types.UID]scan
}

type scan struct {
	usage                    member.Usage
	attemptedAt, succeededAt time.Time
}

// Usage returns a recent result of read for an object. If read fails, it logs the error and returns the previous
// result; isKnown is false if there is none.
func (s *Scans) Usage(
	ctx context.Context, uid types.UID, now time.Time, read func() (member.Usage, error),
) (u member.Usage, isKnown bool) {
	s.mu.Lock()
	last := s.byUID[uid]
	s.mu.Unlock()
	if now.Sub(last.attemptedAt) >= scanInterval {
		last.attemptedAt = now
		if u, err := read(); err != nil {
			ctrl.LoggerFrom(ctx).Error(err, "failed to find out what fills the quota")
		} else {
			last.usage = u
			last.succeededAt = now
		}
		s.record(uid, last)
	}
	if now.Sub(last.succeededAt) >= retention {
		return member.Usage{}, false
	}
	return last.usage, true
}

func (s *Scans) record(uid types.UID, latest scan) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byUID == nil {
		s.byUID = map[types.UID]scan{}
	}
	maps.DeleteFunc(s.byUID, func(_ types.UID, old scan) bool { return latest.attemptedAt.Sub(old.attemptedAt) >= retention })
	s.byUID[uid] = latest
}
