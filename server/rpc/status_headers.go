package rpc

import (
	"context"
	"fmt"
	"hash/fnv"
	"strconv"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

// A Status response carries these gRPC headers, even if the RPC fails because there is no leader.
const (
	headerClusterID        = "metastore-cluster"
	headerMemberID         = "metastore-member"
	headerMetaStoreVersion = "metastore-version"
	headerCommitIndex      = "metastore-committed"
	// These two headers hold the last index and term in the log of the default keyspace's Raft group. After
	// quorum loss, the operator compares them to find the most up-to-date member.
	headerLastLogIndex = "metastore-log-index"
	headerLastLogTerm  = "metastore-log-term"
	// This header holds the last log index and term of every Raft group except the default keyspace's (see
	// Server.formatGroupLogPositions).
	headerGroupLogPositions   = "metastore-other-logs"
	headerMemberSettings      = "metastore-settings" // holds Options.MemberSettingsSummary
	headerFeatureLevel        = "metastore-level"    // holds the cluster's feature level
	headerKeyspaceAndAuthHash = "metastore-written"  // holds a hash that changes with tenant writes and auth changes
)

// setStatusHeaders adds MetaStore's own gRPC headers, such as the member ID and the last Raft log index, to a
// Status response.
func (s *Server) setStatusHeaders(ctx context.Context) {
	number := func(n uint64) string { return strconv.FormatUint(n, 10) }
	index, term := s.backend.LastLogPosition()
	st := s.backend.Status()
	// The error is ignored, because SetHeader does not fail for an RPC that arrived over a connection.
	_ = grpc.SetHeader(ctx, metadata.Pairs(headerClusterID, number(st.ClusterID), headerMemberID, number(st.ID),
		headerMetaStoreVersion, Version, headerCommitIndex, number(st.CommitIndex),
		headerFeatureLevel, number(uint64(s.backend.Keyspace().FeatureLevel())),
		headerLastLogIndex, number(index), headerLastLogTerm, number(term), headerGroupLogPositions, s.formatGroupLogPositions(),
		metastorepb.IndexMemoryHeader, s.formatIndexMemory(),
		headerMemberSettings, s.opts.MemberSettingsSummary, headerKeyspaceAndAuthHash, s.keyspaceAndAuthStateHash()))
}

// formatGroupLogPositions formats the last log entry of each Raft group as group:term/index, omitting the
// default keyspace's group. For example, "2:7/31 3:6/40" means that the log of group 2 ends at index 31 in
// term 7.
func (s *Server) formatGroupLogPositions() string {
	var logs []string
	if s.servesTenants() {
		for _, g := range s.opts.Keyspaces.GroupStatus() {
			if g.GroupID != state.FirstGroup {
				logs = append(logs, fmt.Sprintf("%d:%d/%d", g.GroupID, g.LastLogTerm, g.LastLogIndex))
			}
		}
	}
	return strings.Join(logs, " ")
}

// keyspaceAndAuthStateHash returns a hash that changes with every write to a tenant keyspace and with every change to
// users or roles. Clients cannot detect these changes from the revision in a Status response, which covers
// only the keys of the default keyspace.
func (s *Server) keyspaceAndAuthStateHash() string {
	sum := fnv.New64a()
	add := func(id state.KeyspaceID, revision int64, users uint64) {
		_, _ = fmt.Fprintln(sum, id, revision, users) // writing to a hash cannot fail
	}
	add(0, 0, admin.AuthStateVersion(s.backend.Keyspace()))
	if s.servesTenants() {
		// Include keyspace deletions in the hash. Otherwise, deleting and undeleting a keyspace would leave
		// the hash unchanged, although a backup taken in between lacks that keyspace.
		if last := s.opts.Keyspaces.LastKeyspaceDeletionIndex(); last > 0 {
			add(0, int64(last), 0)
		}
		for _, k := range s.opts.Keyspaces.Keyspaces() {
			if k.IsServable() {
				add(k.ID(), k.KV().Rev(), admin.AuthStateVersion(k))
			}
		}
	}
	return strconv.FormatUint(sum.Sum64(), 16)
}
