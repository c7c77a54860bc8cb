package rpc

import (
	"context"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/changefeed"
	"metastore.io/metastore/server/store/state"
)

const (
	// maxChangesResponseBytes is the approximate size limit of a ChangesResponse.
	maxChangesResponseBytes = 1 << 20
	// maxConcurrentChangeFeedReads limits the concurrent change feed reads per keyspace.
	maxConcurrentChangeFeedReads = 2
)

// changesServer implements the Changes service, which serves the change feed.
type changesServer struct {
	*Server
	metastorepb.UnsafeChangesServer
}

func (s *changesServer) Read(ctx context.Context, r *metastorepb.ChangesRequest) (resp *metastorepb.ChangesResponse, err error) {
	sources, err := s.changeFeedSources(ctx)
	if err != nil {
		return nil, err
	}
	err = withSemaphoreSlot(ctx, s.changeFeedReadSemaphore, func() (err error) {
		maxBytes, reservation := int(min(maxChangesResponseBytes, s.responseMemoryBudget.MaxReservationBytes()/4)), responseReservation(ctx)
		// This reservation is an upper bound; finishCall later reserves the response's actual size.
		defer reservation.Release()
		if err := reservation.Grow(maxBytes); err != nil {
			return err
		}
		resp, err = changefeed.ReadChanges(sources, r,
			changefeed.ReadOptions{ClusterID: s.backend.Status().ClusterID, MaxResponseBytes: maxBytes, Now: s.jwtClock()})
		return err
	})
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if err := s.authorizeAdmin(ctx); err != nil { // the permission may have been revoked during the read
		return nil, err
	}
	if since := s.opts.ClusterStartUnixMillis; since != 0 {
		resp.DataSince, resp.DataAgeMillis = since, s.jwtClock().UnixMilli()-since
	}
	return resp, nil
}

// changeFeedSources returns the keyspaces whose changes the caller receives. It first waits until this member
// has applied all acknowledged writes in each of them.
func (s *changesServer) changeFeedSources(ctx context.Context) ([]changefeed.KeyspaceSource, error) {
	own, err := s.keyspaceForRead(ctx, false)
	if err != nil {
		return nil, err
	}
	var catalog changefeed.KeyspaceCatalog
	if s.keyspaceRouter != nil {
		catalog = s.opts.Keyspaces
	}
	all, err := changefeed.ListKeyspaceSources(ctx, own, catalog, func(ctx context.Context, k *state.Keyspace) error {
		return s.opts.Keyspaces.BackendFor(k).ReadBarrier(ctx)
	})
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return all, nil
}
