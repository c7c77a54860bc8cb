package differential

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// caller returns the user who sends the next request.
func (w *workload) caller() string {
	if !w.g.authEnabled && w.g.chance(90) {
		return ""
	}
	return w.g.pick("root", "root", "root", "root", "u1", "u1", "u2", "u2", "u3", "")
}

// next returns a random request that needs no setup.
func (w *workload) next() step {
	g, as := w.g, w.caller()
	switch n := g.rng.IntN(1000); {
	case n < 290:
		return w.call(as, pb.KV_Put_FullMethodName, g.put())
	case n < 370:
		return w.call(as, pb.KV_DeleteRange_FullMethodName, g.delete())
	case n < 580:
		return w.call(as, pb.KV_Txn_FullMethodName, g.txn(2, g.chance(15)))
	case n < 790:
		return w.call(as, pb.KV_Range_FullMethodName, g.get())
	case n < 830:
		return w.call(as, pb.KV_RangeStream_FullMethodName, g.stream())
	case n < 880:
		return w.lease(as)
	case n < 900:
		if len(w.watchers) < maxWatchers {
			return createWatch{as, g.watch()}
		}
		return w.call(as, pb.Maintenance_Status_FullMethodName, &pb.StatusRequest{})
	case n < 925:
		method, r := g.authRequest()
		return w.call(as, method, r)
	case n < 940:
		user := g.user()
		return w.call("", pb.Auth_Authenticate_FullMethodName,
			&pb.AuthenticateRequest{Name: user, Password: g.pick(user, user, user, user, "wrong", "")})
	case n < 950:
		return w.call(as, pb.KV_Compact_FullMethodName, w.invalidCompaction())
	}
	return w.maintenanceRequest(as)
}

func (w *workload) lease(as string) step {
	g := w.g
	id := g.lease()
	switch g.rng.IntN(10) {
	case 0, 1, 2, 3:
		return w.call(as, pb.Lease_LeaseGrant_FullMethodName, g.grant())
	case 4, 5:
		return w.call(as, pb.Lease_LeaseRevoke_FullMethodName, &pb.LeaseRevokeRequest{ID: id})
	case 6:
		return w.call(as, pb.Lease_LeaseKeepAlive_FullMethodName, &pb.LeaseKeepAliveRequest{ID: id})
	case 7, 8:
		return w.call(as, pb.Lease_LeaseTimeToLive_FullMethodName, &pb.LeaseTimeToLiveRequest{ID: id, Keys: g.chance(70)})
	}
	return w.call(as, pb.Lease_LeaseLeases_FullMethodName, &pb.LeaseLeasesRequest{})
}

// invalidCompaction returns a request to compact to a revision that is already compacted or does not exist
// yet. It avoids revision 0 before the first compaction, because etcd accepts that and stores a hash for it.
func (w *workload) invalidCompaction() *pb.CompactionRequest {
	rev := w.g.rev + 1_000_000
	if w.g.compacted > 0 && w.g.chance(50) {
		rev = w.g.rng.Int64N(w.g.compacted + 1)
	}
	return &pb.CompactionRequest{Revision: rev, Physical: w.g.chance(50)}
}

// invalidMemberChange returns a membership change that is rejected: the member does not exist, or the URL is
// invalid or in use.
func (w *workload) invalidMemberChange(as string) step {
	if w.g.chance(50) {
		return w.call(as, pb.Cluster_MemberRemove_FullMethodName, &pb.MemberRemoveRequest{ID: uint64(w.g.rng.IntN(3))})
	}
	return w.call(as, pb.Cluster_MemberAdd_FullMethodName,
		&pb.MemberAddRequest{PeerURLs: []string{w.g.pick("http://127.0.0.1:0", "127.0.0.1:0")}})
}

func (w *workload) maintenanceRequest(as string) step {
	g := w.g
	switch g.rng.IntN(8) {
	case 0, 1:
		if g.recreates {
			return w.call(as, pb.Maintenance_Status_FullMethodName, &pb.StatusRequest{})
		}
		return w.call(as, pb.Maintenance_HashKV_FullMethodName, &pb.HashKVRequest{Revision: w.hashableRevision()})
	case 2:
		return w.call(as, pb.Maintenance_Status_FullMethodName, &pb.StatusRequest{})
	case 3:
		return w.call(as, pb.Cluster_MemberList_FullMethodName, &pb.MemberListRequest{Linearizable: g.chance(50)})
	case 4, 5:
		if w.inKeyspace {
			return w.call(as, pb.Auth_AuthStatus_FullMethodName, &pb.AuthStatusRequest{})
		}
		return w.invalidMemberChange(as)
	case 6:
		return w.call(as, pb.Maintenance_Alarm_FullMethodName, &pb.AlarmRequest{})
	}
	return w.call(as, pb.Maintenance_Hash_FullMethodName, &pb.HashRequest{})
}

// hashableRevision returns a revision that was never the target of a compaction. For such a target, etcd
// returns the hash from the time of the compaction until it restarts.
func (w *workload) hashableRevision() int64 {
	for {
		if rev := w.g.revision(); !slices.Contains(w.compactions, rev) && !w.recreates(rev) {
			return rev
		}
	}
}
