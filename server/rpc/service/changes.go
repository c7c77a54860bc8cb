package service

import (
	"context"

	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/changefeed"
)

const (
	// maxChangesResponseBytes is the approximate size limit of a ChangesResponse.
	maxChangesResponseBytes = 1 << 20
	// maxConcurrentChangeFeedReads limits the concurrent change feed reads per keyspace.
	maxConcurrentChangeFeedReads = 2
)

// changesServer implements the Changes service, which serves the change feed.
type changesServer struct {
	*Keyspace
	metastorepb.UnsafeChangesServer
}

func (s *changesServer) Read(ctx context.Context, r *metastorepb.ChangesRequest) (resp *metastorepb.ChangesResponse, err error) {
	own, err := s.KeyspaceForRead(ctx, false)
	if err != nil {
		return nil, err
	}
	sources, err := s.cluster.ChangeFeedSources(ctx, own)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	err = withSemaphoreSlot(ctx, s.changeFeedReadSemaphore, func() (err error) {
		maxBytes := int(min(maxChangesResponseBytes, s.member.ResponseBudget.MaxReservationBytes()/4))
		reservation := call.ResponseReservation(ctx)
		// This reservation is an upper bound; package call later reserves the response's actual size.
		defer reservation.Release()
		if err := reservation.Grow(maxBytes); err != nil {
			return err
		}
		resp, err = changefeed.ReadChanges(sources, r,
			changefeed.ReadOptions{ClusterID: s.backend.Status().ClusterID, MaxResponseBytes: maxBytes, Now: s.member.Now()})
		return err
	})
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if err := s.authorizer.AuthorizeAdmin(ctx); err != nil { // the permission may have been revoked during the read
		return nil, err
	}
	if since := s.member.ClusterStartUnixMillis; since != 0 {
		resp.DataSince = since
		resp.DataAgeMillis = s.member.Now().UnixMilli() - since
	}
	return resp, nil
}
