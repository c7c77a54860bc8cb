package rpc

import (
	"context"

	"metastore.io/metastore/server/rpc/protection"
	"metastore.io/metastore/server/store/state"
)

// RunQuotaProtection protects the quotas for which it is enabled, until ctx is canceled.
func (s *Server) RunQuotaProtection(ctx context.Context) { s.services.Protection.Run(ctx) }

func (s *Server) newQuotaProtection() *protection.Manager {
	catalog := s.opts.Keyspaces
	return protection.New(protection.Options{
		Enabled: s.opts.QuotaProtection, QuotaBytes: s.opts.QuotaBytes, Default: s.backend, Logger: s.opts.Logger,
		Tenants: func(match func(*state.KeyspaceSettings) bool) (all []protection.Keyspace) {
			if catalog == nil {
				return nil
			}
			for _, k := range catalog.Keyspaces() {
				if k.IsServable() && match(&catalog.CatalogEntry(k).Settings) {
					all = append(all, catalog.BackendFor(k))
				}
			}
			return all
		},
		SoftDeletedBytes: func() (bytes int64) {
			if catalog != nil {
				for _, k := range catalog.SoftDeletedKeyspaces() {
					bytes += k.SizeBytes
				}
			}
			return bytes
		},
	})
}
