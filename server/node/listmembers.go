package node

import (
	"encoding/json"
	"net/http"
	"strconv"

	"metastore.io/metastore/server/raft/peer"
)

// serveMembers tells the membership to a member that wants to join, or whose disk is empty. It is
// the newest membership if there is a leader, and otherwise the one that this member knows.
func (n *Node) serveMembers(w http.ResponseWriter, r *http.Request) {
	a := n.host.AnswerNewcomer(r.Context())
	status := n.host.Status()
	if n.host.Machine().ClusterID() == 0 {
		http.Error(w, "this member is joining itself and knows nobody yet", http.StatusServiceUnavailable)
		return
	}
	if !n.host.Replayed() {
		// This member may not know yet that the asking member has started before.
		http.Error(w, "this member has just started and still reads its log", http.StatusServiceUnavailable)
		return
	}
	if peer.RefusesOlder(w, r, n.host.Level()) {
		return
	}
	marker := n.dir.Marker()
	info := peer.ClusterInfo{
		ClusterID: strconv.FormatUint(status.ClusterID, 16), Level: n.host.Level(), InitialLevel: marker.InitialLevel, SinceMillis: marker.SinceMillis,
		Answerer: &peer.Answerer{ID: strconv.FormatUint(status.ID, 16), Empty: a.Empty, Leads: a.Leads, Term: a.Term},
	}
	for _, m := range n.host.Machine().Members() {
		info.Members = append(info.Members, peer.MemberInfo{
			ID: strconv.FormatUint(m.ID, 16), Name: m.Name, PeerURLs: m.PeerURLs, Learner: m.Learner,
			Started: m.Name != "" || n.callers.has(m.ID),
		})
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(info); err != nil {
		n.c.Logger.Debug("members not sent", "error", err)
	}
}
