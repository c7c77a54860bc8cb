package differential

import (
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// normalize removes from a response whatever may legitimately differ between servers: identities, file sizes,
// random choices, and timing. For numbers, it preserves whether they were nonzero.
func normalize(request, resp proto.Message) {
	if h, ok := resp.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		normalizeHeader(h.GetHeader())
	}
	switch r := resp.(type) {
	case *pb.RangeStreamResponse:
		normalizeHeader(r.RangeResponse.GetHeader())
	case *pb.LeaseGrantResponse:
		if request.(*pb.LeaseGrantRequest).ID == 0 {
			r.ID = isSet(r.ID)
		}
	case *pb.LeaseTimeToLiveResponse:
		if r.TTL > 0 && r.GrantedTTL-r.TTL <= maxElapsedSeconds {
			r.TTL = r.GrantedTTL
		}
		slices.SortFunc(r.Keys, slices.Compare)
	case *pb.LeaseLeasesResponse: // etcd sorts leases by their remaining TTL.
		slices.SortFunc(r.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	case *pb.AuthenticateResponse:
		if r.Token != "" {
			r.Token = "a token"
		}
	case *pb.StatusResponse:
		r.DbSize, r.DbSizeInUse = isSet(r.DbSize), isSet(r.DbSizeInUse)
		r.Leader, r.RaftTerm = isSet(r.Leader), isSet(r.RaftTerm)
		r.RaftIndex, r.RaftAppliedIndex = isSet(r.RaftIndex), isSet(r.RaftAppliedIndex)
		r.StorageVersion = "" // etcd raises it a few seconds after startup.
	case *pb.HashResponse:
		r.Hash = isSet(r.Hash)
	case *pb.SnapshotResponse:
		proto.Reset(r)
	}
	normalizeMembers(resp)
}

// maxElapsedSeconds is how much of its TTL a lease may have used up. No run takes longer.
const maxElapsedSeconds = 3600

func normalizeMembers(resp proto.Message) {
	if r, ok := resp.(*pb.MemberAddResponse); ok {
		normalizeMember(r.Member)
	}
	if r, ok := resp.(interface{ GetMembers() []*pb.Member }); ok {
		members := r.GetMembers()
		for _, m := range members {
			normalizeMember(m)
		}
		slices.SortFunc(members, func(a, b *pb.Member) int { return slices.Compare(a.PeerURLs, b.PeerURLs) })
	}
}

func normalizeMember(m *pb.Member) {
	if m != nil {
		m.ID = isSet(m.ID)
		m.ClientURLs = make([]string, len(m.ClientURLs))
	}
}

func normalizeHeader(h *pb.ResponseHeader) {
	if h != nil {
		h.ClusterId, h.MemberId, h.RaftTerm = isSet(h.ClusterId), isSet(h.MemberId), isSet(h.RaftTerm)
	}
}

func isSet[T int64 | uint64 | uint32](n T) T {
	if n != 0 {
		return 1
	}
	return 0
}
