package node

import (
	"encoding/json"
	"net/http"
	"strconv"

	"metastore.io/metastore/server/raft/peer"
)

// serveMemberList returns the membership to a member that wants to join or whose data directory is empty. The
// response is up to date if there is a leader; otherwise it is this member's local view.
func (n *Node) serveMemberList(w http.ResponseWriter, r *http.Request) {
	a := n.firstGroupDriver.AdmissionResponse(r.Context())
	status := n.firstGroupDriver.Status()
	if n.firstGroupDriver.Machine().ClusterID() == 0 {
		http.Error(w, "this member is still joining and does not know the membership yet", http.StatusServiceUnavailable)
		return
	}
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
		ClusterID: strconv.FormatUint(status.ClusterID, 16), FeatureLevel: n.firstGroupDriver.FeatureLevel(), InitialFeatureLevel: marker.InitialFeatureLevel, ClusterStartUnixMillis: marker.ClusterStartUnixMillis,
		Responder: &peer.ResponderInfo{MemberID: strconv.FormatUint(status.ID, 16), HasEmptyLog: a.HasEmptyLog, IsLeader: a.IsLeader, Term: a.Term},
	}
	for _, m := range n.firstGroupDriver.Machine().Members() {
		info.Members = append(info.Members, peer.MemberInfo{
			ID: strconv.FormatUint(m.ID, 16), Name: m.Name, PeerURLs: m.PeerURLs, IsLearner: m.Learner,
			HasStarted: m.Name != "" || n.seenPeers.has(m.ID),
		})
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(info); err != nil {
		n.cfg.Logger.Debug("failed to send the member list", "error", err)
	}
}
