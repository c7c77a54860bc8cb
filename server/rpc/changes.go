package rpc

import (
	"context"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/changefeed"
	"metastore.io/metastore/server/store/state"
)

const (
	// changesBytes is about the size of the largest answer with changes.
	changesBytes = 1 << 20
	// maxChangesReads is how many such answers are read at a time for the callers of one keyspace.
	maxChangesReads = 2
)

// changesServer is metastorepb.Changes.
type changesServer struct {
	*Server
	metastorepb.UnsafeChangesServer
}

func (s *changesServer) Read(ctx context.Context, r *metastorepb.ChangesRequest) (resp *metastorepb.ChangesResponse, err error) {
	if err := s.allowAdmin(ctx); err != nil {
		return nil, err
	}
	sources, err := s.sources(ctx)
	if err != nil {
		return nil, err
	}
	err = within(ctx, s.changesReads, func() (err error) {
		maxBytes, room := int(min(changesBytes, s.responses.LargestBytes()/4)), reservationOf(ctx)
		defer room.Release() // the answer reserves its real size
		if err := room.Grow(maxBytes); err != nil {
			return err
		}
		resp, err = changefeed.Read(sources, r, changefeed.ReadOptions{ClusterID: s.b.Status().ClusterID, MaxBytes: maxBytes, Now: s.now()})
		return err
	})
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if err := s.allowAdmin(ctx); err != nil { // the caller may have lost the right meanwhile
		return nil, err
	}
	if since := s.o.DataSinceMillis; since != 0 {
		resp.DataSince, resp.DataAgeMillis = since, s.now().UnixMilli()-since
	}
	return resp, nil
}

// sources returns the keyspaces that the caller follows, when this member has all that they have acknowledged.
func (s *changesServer) sources(ctx context.Context) ([]changefeed.Source, error) {
	own, err := s.readable(ctx, false)
	if err != nil {
		return nil, err
	}
	var catalog changefeed.Catalog
	if s.router != nil {
		catalog = s.o.Keyspaces
	}
	all, err := changefeed.Sources(ctx, own, catalog, func(ctx context.Context, k *state.Keyspace) error {
		return s.o.Keyspaces.In(k).ReadBarrier(ctx)
	})
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return all, nil
}
