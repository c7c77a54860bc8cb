package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func (s *KeyspacesServer) Delete(ctx context.Context, r *metastorepb.KeyspaceDeleteRequest) (*metastorepb.KeyspaceDeleteResponse, error) {
	if _, err := s.o.Host.ReadState(ctx, false); err != nil {
		return nil, err
	}
	resp := &metastorepb.KeyspaceDeleteResponse{}
	by, err := s.o.Host.Identify(ctx)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	k, err := s.find(r.Name)
	isLive := err == nil && (r.Id == 0 || r.Id == uint32(k.ID()))
	deleted := s.lastDeleted(r.Name, state.KeyspaceID(r.Id))
	switch {
	case isLive && r.Now:
		err = s.o.Catalog.Delete(ctx, by, k.ID())
	case isLive:
		var until time.Time
		if until, err = s.o.Catalog.Retire(ctx, by, k.ID()); !until.IsZero() {
			resp.KeptUntil = until.Unix()
		}
	case r.Now && r.Id != 0 && deleted != nil:
		if err := s.o.Host.RequireAdmin(ctx); err != nil { // with the newest users, since the command names no caller
			return nil, err
		}
		err = s.o.Catalog.Purge(ctx, deleted.ID)
	case r.Id != 0:
		return nil, status.Errorf(codes.NotFound, "there is no keyspace %q with the ID %d", r.Name, r.Id)
	case r.Now && deleted != nil: // this may be a repeated call, and must not end an older keyspace
		return nil, status.Errorf(codes.NotFound, "there is no keyspace %q, but a deleted one that can come back: to end it, give its ID, %d", r.Name, deleted.ID)
	}
	if err != nil {
		return nil, named(rpcerr.ToGRPC(err), r.Name)
	}
	return resp, nil
}

func (s *KeyspacesServer) Undelete(ctx context.Context, r *metastorepb.KeyspaceUndeleteRequest) (*metastorepb.KeyspaceUndeleteResponse, error) {
	if _, err := s.o.Host.ReadState(ctx, false); err != nil {
		return nil, err
	}
	last := s.lastDeleted(r.Name, state.KeyspaceID(r.Id))
	if last == nil {
		return nil, status.Errorf(codes.NotFound, "there is no deleted keyspace %q that can come back", r.Name)
	}
	name := r.NewName
	if name == "" {
		name = r.Name
	}
	by, err := s.o.Host.Identify(ctx)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	k, err := s.o.Catalog.Revive(ctx, by, last.ID, name)
	switch {
	case errors.Is(err, state.ErrKeyspaceExists):
		return nil, status.Errorf(codes.AlreadyExists, "there is a keyspace %q already: bring the deleted one back under another name", name)
	case errors.Is(err, state.ErrFormerName):
		return nil, status.Errorf(codes.FailedPrecondition, "another keyspace has had the name %q since: bring the deleted one back under a name that was never used", name)
	case err != nil:
		return nil, named(rpcerr.ToGRPC(err), name)
	}
	return &metastorepb.KeyspaceUndeleteResponse{Keyspace: s.describe(k)}, nil
}

// lastDeleted returns the deleted keyspace with a name, and with an ID if that is not 0. nil: there is none
// that can come back.
func (s *KeyspacesServer) lastDeleted(name string, id state.KeyspaceID) (last *replica.RetiredKeyspace) {
	for _, k := range s.o.Catalog.Retired() {
		if k.Name == name && (id == 0 || id == k.ID) {
			last = &k
		}
	}
	return last
}

// heldByDeleted tells a client how to free the room that deleted keyspaces take; empty: they take none.
func (s *KeyspacesServer) heldByDeleted() string {
	all := s.o.Catalog.Retired()
	if len(all) == 0 {
		return ""
	}
	size := int64(0)
	for _, k := range all {
		size += k.SizeBytes
	}
	return fmt.Sprintf(", %d of them by deleted keyspaces that can come back; to end the first one: metastore keyspace delete %s --now --id=%d", size, all[0].Name, all[0].ID)
}

// deleted describes the deleted keyspaces that can come back.
func (s *KeyspacesServer) deleted() (all []*metastorepb.DeletedKeyspace) {
	for _, k := range s.o.Catalog.Retired() {
		all = append(all, &metastorepb.DeletedKeyspace{
			Name: k.Name, Id: uint32(k.ID), SizeBytes: k.SizeBytes, DeletedAt: k.DeletedAt / 1000, KeptUntil: k.Until.Unix(),
		})
	}
	return all
}
