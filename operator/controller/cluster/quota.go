package cluster

import (
	"context"

	"k8s.io/apimachinery/pkg/api/resource"

	"metastore.io/metastore/operator/controller/quota"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/tuning"
)

// observeQuotaPressure finds out what fills the quota of the fullest member, if that is nearly used.
func (r *Reconciler) observeQuotaPressure(ctx context.Context, o *observedCluster) {
	var fullest quota.Pressure
	var endpoint string
	share := func(p quota.Pressure) float64 { return float64(p.UsedBytes) / float64(p.QuotaBytes) }
	for _, ordinal := range sortedOrdinals(o.podsByOrdinal) {
		s, _ := o.reportedMemberStatus(ordinal)
		p := quota.Pressure{UsedBytes: s.DBUsedBytes, QuotaBytes: s.QuotaBytes}
		if !p.IsNear() {
			continue
		}
		if endpoint == "" || share(p) > share(fullest) {
			fullest = p
			endpoint = o.clientURL(ordinal)
		}
	}
	if endpoint == "" {
		return
	}
	var isKnown bool
	fullest.Usage, isKnown = r.usageScans.Usage(ctx, o.cluster.UID, o.now, func() (member.Usage, error) {
		return o.memberClient.Usage(ctx, []string{endpoint}, "")
	})
	if s := o.cluster.Spec.Server; !isKnown && s != nil {
		fullest.IsProtected = s.QuotaProtection // a failed scan is no reason to compact all history
	}
	o.quotaPressure = fullest
}

// quotaGrowsWithVolume reports whether a larger volume would raise the quota, which the memory limit may cap.
func (o *observedCluster) quotaGrowsWithVolume() bool {
	spec := o.clusterWithExpandedStorage.Spec.DeepCopy()
	spec.Storage.Size = *resource.NewQuantity(spec.Storage.Size.Value()/2*3, resource.BinarySI)
	larger, err := tuning.Derive(spec)
	return err == nil && larger.QuotaBackendBytes > o.effectiveTuning.QuotaBackendBytes
}
