package keyspace

import (
	"context"
	"fmt"
	"time"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/plan/keyspace"
)

// observeLimits computes the desired limits of the keyspace. They do not depend on the Secret, which a tenant
// can modify.
func observeLimits(_ context.Context, o *observation) error {
	w := &o.state
	if w.Unreachable != nil || w.Rejected != nil || w.Deleting {
		return nil
	}
	requested, err := requestedSettings(&o.object.Spec)
	if err != nil {
		return err
	}
	limits := o.limits()
	w.Desired, w.Lowered = limits.Apply(requested)
	w.AtMaxQuota = limits.QuotaBytes != 0 && w.Desired.QuotaBytes == limits.QuotaBytes
	if p := w.Current; p != nil && !p.Importing && !p.Corrupt {
		limited := w.Desired
		limited.ClientCA = p.Settings.ClientCA
		if !limited.Equal(p.Settings) {
			w.LimitsUpdate = &limited
		}
	}
	return nil
}

// requestedSettings returns the settings in the spec. Omitted ones are 0, which selects the server's default.
func requestedSettings(s *v1alpha1.MetaStoreKeyspaceSpec) (out member.KeyspaceSettings, err error) {
	if s.Quota != nil {
		out.QuotaBytes = s.Quota.Value()
	}
	if s.RequestsPerSecond != nil {
		out.RequestsPerSecond = *s.RequestsPerSecond
	}
	if s.Watchers != nil {
		out.Watchers = *s.Watchers
	}
	if s.History != "" {
		history, err := time.ParseDuration(s.History)
		if err != nil {
			return out, fmt.Errorf("parse spec.history: %w", err)
		}
		out.HistorySeconds = int64(history / time.Second)
	}
	return out, nil
}

// clusterKeyspaceLimits returns the maximums that the cluster allows for each keyspace.
func (o *observation) limits() (out keyspace.Limits) {
	if t := o.cluster.Status.EffectiveTuning; t != nil {
		out.MembersQuotaBytes = t.QuotaBackendBytes
	}
	limits := o.cluster.Spec.Keyspaces.Limits
	if limits == nil {
		return out
	}
	if limits.Quota != nil {
		out.QuotaBytes = limits.Quota.Value()
	}
	if limits.RequestsPerSecond != nil {
		out.RequestsPerSecond = *limits.RequestsPerSecond
	}
	if limits.Watchers != nil {
		out.Watchers = *limits.Watchers
	}
	return out
}
