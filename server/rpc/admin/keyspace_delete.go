package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func (s *KeyspacesServer) Delete(ctx context.Context, r *metastorepb.KeyspaceDeleteRequest) (*metastorepb.KeyspaceDeleteResponse, error) {
	if _, err := s.opts.DefaultServer.KeyspaceForRead(ctx, false); err != nil {
		return nil, err
	}
	resp := &metastorepb.KeyspaceDeleteResponse{}
	identity, err := s.opts.DefaultServer.IdentifyCaller(ctx)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	k, err := s.findKeyspace(r.Name)
	isLive := err == nil
	if isLive && r.Id != 0 {
		isLive = r.Id == uint32(k.ID())
	}
	deleted := s.findSoftDeletedKeyspace(r.Name, state.KeyspaceID(r.Id))
	switch {
	case isLive && r.Now:
		err = s.opts.Catalog.DeleteKeyspace(ctx, identity, k.ID())
	case isLive:
		var until time.Time
		if until, err = s.opts.Catalog.SoftDeleteKeyspace(ctx, identity, k.ID()); !until.IsZero() {
			resp.KeptUntil = until.Unix()
		}
	case r.Now && r.Id != 0 && deleted != nil:
		// Check the permission again, because the purge command carries no identity and so is not checked when it
		// is applied.
		if err := s.opts.DefaultServer.RequireAdmin(ctx); err != nil {
			return nil, err
		}
		err = s.opts.Catalog.PurgeKeyspace(ctx, deleted.ID)
	case r.Id != 0:
		return nil, status.Errorf(codes.NotFound, "keyspace %q with ID %d not found", r.Name, r.Id)
	case r.Now && deleted != nil:
		// Require the ID before purging a soft-deleted keyspace. Otherwise, retrying a successful delete
		// would purge an older keyspace that had the same name.
		return nil, status.Errorf(codes.NotFound,
			"keyspace %q not found, but a soft-deleted keyspace has that name; to purge it, specify its ID, %d", r.Name, deleted.ID)
	}
	if err != nil {
		return nil, addKeyspaceNameToError(rpcerr.ToGRPC(err), r.Name)
	}
	return resp, nil
}

func (s *KeyspacesServer) Undelete(
	ctx context.Context, r *metastorepb.KeyspaceUndeleteRequest,
) (*metastorepb.KeyspaceUndeleteResponse, error) {
	if _, err := s.opts.DefaultServer.KeyspaceForRead(ctx, false); err != nil {
		return nil, err
	}
	last := s.findSoftDeletedKeyspace(r.Name, state.KeyspaceID(r.Id))
	if last == nil {
		return nil, status.Errorf(codes.NotFound, "soft-deleted keyspace %q not found", r.Name)
	}
	name := r.NewName
	if name == "" {
		name = r.Name
	}
	identity, err := s.opts.DefaultServer.IdentifyCaller(ctx)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	k, err := s.opts.Catalog.UndeleteKeyspace(ctx, identity, last.ID, name)
	switch {
	case errors.Is(err, state.ErrKeyspaceExists):
		return nil, status.Errorf(codes.AlreadyExists, "keyspace %q already exists; undelete the keyspace under a different name", name)
	case errors.Is(err, state.ErrNameUsedByDeletedKeyspace):
		return nil, status.Errorf(codes.FailedPrecondition, "another keyspace has used the name %q since the deletion; undelete the "+
			"keyspace under a name that has never been used", name)
	case err != nil:
		return nil, addKeyspaceNameToError(rpcerr.ToGRPC(err), name)
	}
	return &metastorepb.KeyspaceUndeleteResponse{Keyspace: s.keyspaceToProto(k)}, nil
}

// findSoftDeletedKeyspace returns the most recently soft-deleted keyspace with the given name and, unless id is 0,
// the given ID. It returns nil if there is none.
func (s *KeyspacesServer) findSoftDeletedKeyspace(name string, id state.KeyspaceID) (last *raftgroup.SoftDeletedKeyspace) {
	for _, k := range s.opts.Catalog.SoftDeletedKeyspaces() {
		matchesID := id == 0 || id == k.ID
		if k.Name == name && matchesID {
			last = &k
		}
	}
	return last
}

// softDeletedPurgeHint returns a suffix for quota errors that explains how to free the space of soft-deleted keyspaces.
// It is empty if there are none.
func (s *KeyspacesServer) softDeletedPurgeHint() string {
	all := s.opts.Catalog.SoftDeletedKeyspaces()
	if len(all) == 0 {
		return ""
	}
	size := int64(0)
	for _, k := range all {
		size += k.SizeBytes
	}
	return fmt.Sprintf(", %d of them by soft-deleted keyspaces; to purge the oldest, run: metastore keyspace delete %s --now --id=%d",
		size, all[0].Name, all[0].ID)
}

// listSoftDeletedKeyspaces describes all soft-deleted keyspaces.
func (s *KeyspacesServer) listSoftDeletedKeyspaces() (all []*metastorepb.DeletedKeyspace) {
	for _, k := range s.opts.Catalog.SoftDeletedKeyspaces() {
		all = append(all, &metastorepb.DeletedKeyspace{
			Name: k.Name, Id: uint32(k.ID), SizeBytes: k.SizeBytes, DeletedAt: k.DeletedAtUnixMillis / 1000, KeptUntil: k.PurgeAt.Unix(),
		})
	}
	return all
}
