package rpc

import (
	"context"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/changefeed"
	"metastore.io/metastore/server/store/state"
)

const (
	// maxChangesBytes is the approximate size limit of a ChangesResponse.
	maxChangesBytes = 1 << 20
	// maxChangesReads limits the concurrent change feed reads per keyspace.
	maxChangesReads = 2
)

// changesServer implements the Changes service, which serves the change feed.
type changesServer struct {
	*Server
	metastorepb.UnsafeChangesServer
}

func (s *changesServer) Read(ctx context.Context, r *metastorepb.ChangesRequest) (resp *metastorepb.ChangesResponse, err error) {
	if err := s.authorizeAdmin(ctx); err != nil {
		return nil, err
	}
	sources, err := s.sources(ctx)
	if err != nil {
		return nil, err
	}
	err = withSlot(ctx, s.changesReadSlots, func() (err error) {
		maxBytes, reservation := int(min(maxChangesBytes, s.responseBudget.MaxReservationBytes()/4)), responseReservation(ctx)
		defer reservation.Release() // the finished response makes its own reservation of the actual size
		if err := reservation.Grow(maxBytes); err != nil {
			return err
		}
		resp, err = changefeed.Read(sources, r, changefeed.ReadOptions{ClusterID: s.backend.Status().ClusterID, MaxBytes: maxBytes, Now: s.now()})
		return err
	})
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if err := s.authorizeAdmin(ctx); err != nil { // the permission may have been revoked during the read
		return nil, err
	}
	if since := s.opts.DataSinceMillis; since != 0 {
		resp.DataSince, resp.DataAgeMillis = since, s.now().UnixMilli()-since
	}
	return resp, nil
}

// sources returns the keyspaces in the caller's change feed, after a read barrier on each of them.
func (s *changesServer) sources(ctx context.Context) ([]changefeed.Source, error) {
	own, err := s.readState(ctx, false)
	if err != nil {
		return nil, err
	}
	var catalog changefeed.Catalog
	if s.router != nil {
		catalog = s.opts.Keyspaces
	}
	all, err := changefeed.Sources(ctx, own, catalog, func(ctx context.Context, k *state.Keyspace) error {
		return s.opts.Keyspaces.BackendFor(k).ReadBarrier(ctx)
	})
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return all, nil
}
