package admin

import (
	"context"
	"encoding/binary"
	"hash/fnv"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
)

func (s *KeyspacesServer) List(ctx context.Context, r *metastorepb.KeyspaceListRequest) (*metastorepb.KeyspaceListResponse, error) {
	if _, err := s.opts.DefaultServer.KeyspaceForRead(ctx, r.Serializable); err != nil {
		return nil, err
	}
	if r.Deleted {
		return &metastorepb.KeyspaceListResponse{Deleted: s.listSoftDeletedKeyspaces()}, nil
	}
	if r.UnlessDigest != nil && !r.Serializable {
		if err := s.awaitOtherGroups(ctx); err != nil {
			return nil, rpcerr.ToGRPC(err)
		}
	}
	resp := &metastorepb.KeyspaceListResponse{Deletions: map[string]*metastorepb.KeyspaceDeletion{}}
	for _, k := range s.opts.Catalog.Keyspaces() {
		d := s.keyspaceToProto(k)
		if r.OmitClientCa {
			d.Settings.ClientCa = nil
		}
		resp.Keyspaces = append(resp.Keyspaces, d)
	}
	// A deletion is recorded before its keyspace leaves the list, so the records are read second.
	for _, name := range r.DeletedNames {
		if id, rev := s.opts.Catalog.LastDeletion(name); id != 0 {
			resp.Deletions[name] = &metastorepb.KeyspaceDeletion{Id: uint32(id), Revision: rev}
		}
	}
	if r.UnlessDigest != nil {
		if resp.Digest = listDigest(resp.Keyspaces); resp.Digest == *r.UnlessDigest {
			resp.Keyspaces = nil
		}
	}
	return resp, nil
}

// awaitOtherGroups completes a linearizable read in each Raft group that stores a keyspace, except the first.
func (s *KeyspacesServer) awaitOtherGroups(ctx context.Context) error {
	done := map[state.GroupID]bool{0: true}
	for _, k := range s.opts.Catalog.Keyspaces() {
		if group := s.opts.Catalog.CatalogEntry(k).Group; !done[group] && k.IsServable() {
			done[group] = true
			if err := s.opts.DefaultServer.TenantServerFor(k).Backend().ReadBarrier(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

func listDigest(all []*metastorepb.Keyspace) uint64 {
	var b []byte
	for _, k := range all {
		b = binary.AppendVarint(binary.AppendUvarint(b, MetadataDigest(k)), k.Revision)
	}
	return nonzeroHash(b)
}

// MetadataDigest returns a nonzero hash of what a replica copies from a keyspace, except its keys. It is the same on
// all members.
func MetadataDigest(k *metastorepb.Keyspace) uint64 {
	b := []byte(k.Name)
	s := k.Settings
	for _, n := range []int64{
		int64(k.Id), k.CompactRevision, k.Leases, int64(k.UsersRevision), int64(k.ClientCaCrc32),
		s.GetQuotaBytes(), s.GetRequestsPerSecond(), s.GetWatchers(), s.GetHistorySeconds(),
	} {
		b = binary.AppendVarint(b, n)
	}
	for _, flag := range []bool{k.Importing, k.Reloading, k.Fenced, k.Replica} {
		if b = append(b, 0); flag {
			b[len(b)-1] = 1
		}
	}
	if n := s.GetQuotaProtection(); n != 0 { // otherwise, members of older versions compute the same digest
		b = binary.AppendVarint(b, n)
	}
	return nonzeroHash(b)
}

func nonzeroHash(b []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(b) // writing to a hash never fails
	return max(h.Sum64(), 1)
}
