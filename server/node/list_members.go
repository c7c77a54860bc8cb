package node

import (
	"encoding/json"
	"net/http"
	"strconv"

	"metastore.io/metastore/server/raft/peer"
)

// serveMembers returns the membership to a member that wants to join or whose data directory is empty. The
// response is up to date if there is a leader; otherwise it is this member's local view.
func (n *Node) serveMembers(w http.ResponseWriter, r *http.Request) {
	a := n.host.AdmissionResponse(r.Context())
	status := n.host.Status()
	if n.host.Machine().ClusterID() == 0 {
		http.Error(w, "this member is still joining and does not know the membership yet", http.StatusServiceUnavailable)
		return
	}
	if !n.host.HasReplayedWAL() {
		// This member may not know yet that the requesting member has started before.
		http.Error(w, "this member has just started and is still replaying its Raft log", http.StatusServiceUnavailable)
		return
	}
	if peer.RejectIfTooOld(w, r, n.host.Level()) {
		return
	}
	marker := n.dir.Marker()
	info := peer.ClusterInfo{
		ClusterID: strconv.FormatUint(status.ClusterID, 16), Level: n.host.Level(), InitialLevel: marker.InitialLevel, SinceMillis: marker.SinceMillis,
		Responder: &peer.Responder{ID: strconv.FormatUint(status.ID, 16), Empty: a.Empty, IsLeader: a.IsLeader, Term: a.Term},
	}
	for _, m := range n.host.Machine().Members() {
		info.Members = append(info.Members, peer.MemberInfo{
			ID: strconv.FormatUint(m.ID, 16), Name: m.Name, PeerURLs: m.PeerURLs, Learner: m.Learner,
			Started: m.Name != "" || n.seenPeers.has(m.ID),
		})
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(info); err != nil {
		n.cfg.Logger.Debug("failed to send the member list", "error", err)
	}
}
