package service

import (
	"log/slog"
	"testing"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/callmetrics"
	"metastore.io/metastore/server/rpc/limits"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/state/statetest"
)

// The tests of package rpc call the services through a connection. Those here need their internal state.

// readOnlyBackend serves serializable reads.
type readOnlyBackend struct {
	Backend
	keyspace *state.Keyspace
}

func (b readOnlyBackend) Keyspace() *state.Keyspace { return b.keyspace }
func (readOnlyBackend) Status() raftgroup.Status    { return raftgroup.Status{} }

func newTestKeyspace(t *testing.T) (*Keyspace, statetest.Store) {
	store := statetest.New(t)
	m := NewMember(Options{
		MaxRequestBytes: 1 << 20,
		QuotaBytes:      1 << 30,
		EngineSize:      store.Keyspace.Size,
		ResponseBudget:  budget.New(1<<30, 1<<30, nil),
		RequestMetrics:  callmetrics.NewRequestMetrics(),
		Logger:          slog.New(slog.DiscardHandler),
	})
	return m.NewKeyspace(readOnlyBackend{keyspace: store.Keyspace}, nil, limits.NewDefault(m.QuotaBytes), nil), store
}
