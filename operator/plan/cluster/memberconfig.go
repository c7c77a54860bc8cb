package cluster

import "slices"

// MemberConfig is the part of a member's startup configuration that depends on the membership.
type MemberConfig struct {
	Ordinal int
	// NewCluster tells the member to bootstrap a new cluster. Invariant: it is true only for ordinal 0, and
	// only until the cluster has served for the first time. A member that later finds its data directory
	// empty must not bootstrap an empty cluster.
	NewCluster bool
	// Peers lists the ordinals of all members, including this one, in ascending order.
	Peers []int
	// TLSPeers lists the Peers whose peer URL uses https, in ascending order.
	TLSPeers []int
	// RecoveryID identifies a quorum recovery. It makes the member force a new cluster without the other
	// members, once per ID.
	RecoveryWord string
}

// MemberConfigs returns the startup configuration of every member. If the membership is unknown, ok is false:
// the caller should keep the existing configuration, and use the returned one only if none exists.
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

// singleMemberConfig fills in the peers of a member that starts as the cluster's only member.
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

// inferredReplicas returns the number of replicas that the cluster had (at least 1), based on the
// StatefulSet, the pods and the non-terminating PVCs that record a member. If the first member starts from
// restored data, the other pods and PVCs predate the restore and are ignored.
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
