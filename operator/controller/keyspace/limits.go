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
	w := &o.world
	if w.Silent != nil || w.Refused != nil || w.Deleting {
		return nil
	}
	asked, err := settings(&o.object.Spec)
	if err != nil {
		return err
	}
	most := o.limits()
	w.Wanted, w.Lowered = most.Apply(asked)
	w.MostQuota = most.QuotaBytes != 0 && w.Wanted.QuotaBytes == most.QuotaBytes
	if p := w.Present; p != nil && !p.Importing && !p.Corrupt {
		limited := w.Wanted
		limited.ClientCA = p.Settings.ClientCA
		if !limited.Equal(p.Settings) {
			w.Limited = &limited
		}
	}
	return nil
}

// requestedSettings returns the settings in the spec. Omitted ones are 0, which selects the server's default.
func settings(s *v1alpha1.MetaStoreKeyspaceSpec) (out member.KeyspaceSettings, err error) {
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
		kept, err := time.ParseDuration(s.History)
		if err != nil {
			return out, fmt.Errorf("parse spec.history: %w", err)
		}
		out.HistorySeconds = int64(kept / time.Second)
	}
	return out, nil
}

// limits returns the maximums that the cluster allows for each keyspace.
func (o *observation) limits() (out keyspace.Limits) {
	if t := o.cluster.Status.EffectiveTuning; t != nil {
		out.MembersQuotaBytes = t.QuotaBackendBytes
	}
	most := o.cluster.Spec.Keyspaces.Limits
	if most == nil {
		return out
	}
	if most.Quota != nil {
		out.QuotaBytes = most.Quota.Value()
	}
	if most.RequestsPerSecond != nil {
		out.RequestsPerSecond = *most.RequestsPerSecond
	}
	if most.Watchers != nil {
		out.Watchers = *most.Watchers
	}
	return out
}
