package keyspace

import (
	"context"
	"fmt"
	"time"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/plan/keyspace"
)

// quotaProtectionFeatureLevel is the feature level from which members store spec.quotaProtection.
const quotaProtectionFeatureLevel = 12

// computeKeyspaceLimits computes the keyspace's desired quota, rate limit and other limits from its spec and the
// cluster's maximums. They are computed independently of the credentials Secret, so that a tenant cannot
// evade them by tampering with that Secret.
func computeKeyspaceLimits(_ context.Context, o *observedKeyspace) error {
	w := &o.plannerState
	if w.ClusterUnreachableReason != nil || w.ClusterRejectionReason != nil || w.Deleting {
		return nil
	}
	requested, err := keyspaceSettingsFromSpec(&o.keyspaceObject.Spec)
	if err != nil {
		return err
	}
	if o.cluster.Status.FeatureLevel < quotaProtectionFeatureLevel {
		w.QuotaProtectionPending = requested.QuotaProtection != 0
		requested.QuotaProtection = 0
		if p := w.ObservedKeyspace; p != nil { // the cluster's status may be behind
			requested.QuotaProtection = p.Settings.QuotaProtection
		}
	}
	limits := o.clusterKeyspaceLimits()
	w.DesiredSettings, w.CappedSettingsMessage = limits.CapSettings(requested)
	w.AtMaxQuota = limits.MaxQuotaBytes != 0 && w.DesiredSettings.QuotaBytes == limits.MaxQuotaBytes
	p := w.ObservedKeyspace
	// A replica that is loading a snapshot counts as importing, and may need a larger quota to finish.
	blockedByImport := p != nil && p.IsImporting && o.keyspaceObject.Status.Replica == nil
	if p != nil && !blockedByImport && !p.HasCorruptAlarm {
		limited := w.DesiredSettings
		limited.ClientCA = p.Settings.ClientCA
		if !limited.Equal(p.Settings) {
			w.PendingLimitsUpdate = &limited
		}
	}
	return nil
}

// keyspaceSettingsFromSpec returns the settings in the spec. Omitted ones are 0, which selects the server's default.
func keyspaceSettingsFromSpec(s *v1alpha1.MetaStoreKeyspaceSpec) (out member.KeyspaceSettings, err error) {
	if s.Quota != nil {
		out.QuotaBytes = s.Quota.Value()
	}
	if s.RequestsPerSecond != nil {
		out.RequestsPerSecond = *s.RequestsPerSecond
	}
	if s.Watchers != nil {
		out.MaxWatchers = *s.Watchers
	}
	if s.QuotaProtection != nil {
		out.QuotaProtection = -1
		if *s.QuotaProtection {
			out.QuotaProtection = 1
		}
	}
	if s.History != "" {
		history, err := time.ParseDuration(s.History)
		if err != nil {
			return out, fmt.Errorf("parse spec.history: %w", err)
		}
		out.HistoryRetentionSeconds = int64(history / time.Second)
	}
	return out, nil
}

// clusterKeyspaceLimits returns the maximums that the cluster allows for each keyspace.
func (o *observedKeyspace) clusterKeyspaceLimits() (out keyspace.Limits) {
	if t := o.cluster.Status.EffectiveTuning; t != nil {
		out.BackendQuotaBytes = t.QuotaBackendBytes
	}
	limits := o.cluster.Spec.Keyspaces.Limits
	if limits == nil {
		return out
	}
	if limits.Quota != nil {
		out.MaxQuotaBytes = limits.Quota.Value()
	}
	if limits.RequestsPerSecond != nil {
		out.MaxRequestsPerSecond = *limits.RequestsPerSecond
	}
	if limits.Watchers != nil {
		out.MaxWatchers = *limits.Watchers
	}
	return out
}
