package node

import (
	"encoding/json"
	"net/http"
	"strconv"

	"metastore.io/metastore/server/raft/peer"
)

// serveMemberList serves peer.PathMembers. Members of all releases expect peer.ClusterInfo there, and tools
// that were written for etcd expect etcd's format.
func (n *Node) serveMemberList(w http.ResponseWriter, r *http.Request) {
	if n.firstGroupDriver.Machine().ClusterID() == 0 {
		http.Error(w, "this member is still joining and does not know the membership yet", http.StatusServiceUnavailable)
		return
	}
	if peer.IsFromMember(r) {
		n.serveClusterInfo(w, r)
	} else {
		n.serveEtcdMemberList(w)
	}
}

// etcdMember is an element of the JSON array that etcd serves at /members.
type etcdMember struct {
	ID         uint64   `json:"id"`
	PeerURLs   []string `json:"peerURLs"`
	IsLearner  bool     `json:"isLearner,omitempty"`
	Name       string   `json:"name,omitempty"`
	ClientURLs []string `json:"clientURLs,omitempty"`
}

// serveEtcdMemberList returns this member's local view of the membership, as etcd does.
func (n *Node) serveEtcdMemberList(w http.ResponseWriter) {
	machine := n.firstGroupDriver.Machine()
	members := []etcdMember{}
	for _, m := range machine.Members() {
		members = append(members, etcdMember{
			ID: m.ID, PeerURLs: m.PeerURLs, IsLearner: m.Learner, Name: m.Name, ClientURLs: m.ClientURLs,
		})
	}
	w.Header().Set("X-Etcd-Cluster-ID", strconv.FormatUint(machine.ClusterID(), 16))
	n.writeMemberList(w, members)
}

// serveClusterInfo returns the membership to a member that wants to join or whose data directory is empty. The
// response is up to date if there is a leader; otherwise it is this member's local view.
func (n *Node) serveClusterInfo(w http.ResponseWriter, r *http.Request) {
	a := n.firstGroupDriver.AdmissionResponse(r.Context())
	status := n.firstGroupDriver.Status()
	if !n.firstGroupDriver.HasReplayedWAL() {
		// Until it has replayed its WAL, this member could wrongly report that the requester has never
		// started.
		http.Error(w, "this member has just started and is still replaying its Raft log", http.StatusServiceUnavailable)
		return
	}
	if peer.RejectIfVersionTooOld(w, r, n.firstGroupDriver.FeatureLevel()) {
		return
	}
	marker := n.dataDir.Metadata()
	info := peer.ClusterInfo{
		ClusterID: strconv.FormatUint(status.ClusterID, 16), FeatureLevel: n.firstGroupDriver.FeatureLevel(),
		InitialFeatureLevel: marker.InitialFeatureLevel, ClusterStartUnixMillis: marker.ClusterStartUnixMillis,
		InitialClusterToken: n.cfg.InitialClusterToken,
		Responder: &peer.ResponderInfo{
			MemberID: strconv.FormatUint(status.ID, 16), HasEmptyLog: a.HasEmptyLog, IsLeader: a.IsLeader, Term: a.Term,
		},
	}
	for _, m := range n.firstGroupDriver.Machine().Members() {
		info.Members = append(info.Members, peer.MemberInfo{
			ID: strconv.FormatUint(m.ID, 16), Name: m.Name, PeerURLs: m.PeerURLs, IsLearner: m.Learner,
			HasStarted: m.Name != "" || n.seenPeers.has(m.ID),
		})
	}
	n.writeMemberList(w, info)
}

func (n *Node) writeMemberList(w http.ResponseWriter, list any) {
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(list); err != nil {
		n.cfg.Logger.Debug("failed to send the member list", "error", err)
	}
}
