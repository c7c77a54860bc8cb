package cluster

import "slices"

// MemberConfig is the part of a member's start-up settings that depends on the
// membership.
type MemberConfig struct {
	Ordinal int
	// NewCluster tells the member to begin a new cluster. Invariant: it is only ever
	// true for ordinal 0, and only before the cluster has served for the first time. A
	// member that finds no data later must not begin an empty cluster.
	NewCluster bool
	// Peers are the ordinals of all members, itself included, in order.
	Peers []int
	// TLSPeers are the Peers whose peer URL has TLS, in order.
	TLSPeers []int
	// RecoveryWord identifies a recovery. It makes the member forget all others, once for
	// each word.
	RecoveryWord string
}

// MemberConfigs gives the start-up settings of every member. ok is false when the
// membership is unknown: then keep the settings that are already written, and use the
// returned ones only if there are none.
func MemberConfigs(w World) (configs []MemberConfig, ok bool) {
	switch {
	case w.runsRestored() && !w.ListKnown:
		return []MemberConfig{w.alone(MemberConfig{Ordinal: seedOrdinal})}, true
	case w.Recovery != nil && !w.ListKnown:
		s := w.Recovery.Ordinal
		return []MemberConfig{w.alone(MemberConfig{Ordinal: s, RecoveryWord: w.Recovery.Word})}, true
	case !w.Bootstrapped:
		return []MemberConfig{w.alone(MemberConfig{Ordinal: 0, NewCluster: true})}, true
	case !w.ListKnown:
		peers := make([]int, w.foundReplicas())
		for i := range peers {
			peers[i] = i
		}
		if wantPeerTLS(&w) {
			return among(peers, peers), false
		}
		return among(peers, nil), false
	}
	var peers, tlsPeers []int
	for _, m := range w.Members {
		if m.Ordinal < 0 {
			continue
		}
		peers = append(peers, m.Ordinal)
		if m.PeerTLS {
			tlsPeers = append(tlsPeers, m.Ordinal)
		}
	}
	slices.Sort(peers)
	slices.Sort(tlsPeers)
	return among(peers, tlsPeers), true
}

// alone completes the config of a member that starts as the only one.
func (w *World) alone(c MemberConfig) MemberConfig {
	c.Peers = []int{c.Ordinal}
	if wantPeerTLS(w) {
		c.TLSPeers = c.Peers
	}
	return c
}

func among(peers, tlsPeers []int) []MemberConfig {
	configs := make([]MemberConfig, 0, len(peers))
	for _, p := range peers {
		configs = append(configs, MemberConfig{Ordinal: p, Peers: peers, TLSPeers: tlsPeers})
	}
	return configs
}

// foundReplicas is how many replicas the cluster had, judging by its pods and by the
// recorded volumes that are not being deleted. It is at least 1. If the first member
// starts from restored data, the other pods and volumes are older than the restore and
// do not count.
func (w *World) foundReplicas() int {
	n := 1
	if w.runsRestored() {
		return n
	}
	if w.StatefulSet != nil {
		n = max(n, w.StatefulSet.Replicas)
	}
	for ordinal, p := range w.Pods {
		if !p.Terminating {
			n = max(n, ordinal+1)
		}
	}
	for ordinal, v := range w.Volumes {
		if !v.Terminating && v.Member != 0 {
			n = max(n, ordinal+1)
		}
	}
	return n
}
