package cluster

import "slices"

// MemberConfig is the part of a member's startup configuration that depends on the membership.
type MemberConfig struct {
	Ordinal int
	// BootstrapNewCluster tells the member to bootstrap a new cluster. Invariant: it is true only for ordinal
	// 0, and only until the cluster has served for the first time. A member that later finds its data
	// directory empty must not bootstrap an empty cluster.
	BootstrapNewCluster bool
	// PeerOrdinals lists the ordinals of all members, including this one, in ascending order.
	PeerOrdinals []int
	// TLSPeerOrdinals lists the PeerOrdinals whose peer URL uses https, in ascending order.
	TLSPeerOrdinals []int
	// QuorumRecoveryID, if set, makes the member force a new cluster with itself as the only member, to
	// recover from quorum loss. The member does this only once for each ID.
	QuorumRecoveryID string
}

// MemberConfigs returns the startup configuration of every member. If the membership is unknown, ok is false:
// the caller should keep the existing configuration, and use the returned one only if none exists.
func MemberConfigs(w State) (configs []MemberConfig, ok bool) {
	switch {
	case w.isRestoredMemberStartingOrServing() && !w.MembershipKnown:
		return []MemberConfig{w.singleMemberConfig(MemberConfig{Ordinal: firstMemberOrdinal})}, true
	case w.ActiveRecovery != nil && !w.MembershipKnown:
		s := w.ActiveRecovery.SurvivorOrdinal
		return []MemberConfig{w.singleMemberConfig(MemberConfig{Ordinal: s, QuorumRecoveryID: w.ActiveRecovery.ID})}, true
	case !w.Bootstrapped:
		return []MemberConfig{w.singleMemberConfig(MemberConfig{Ordinal: 0, BootstrapNewCluster: true})}, true
	case !w.MembershipKnown:
		peers := make([]int, w.inferredReplicas())
		for i := range peers {
			peers[i] = i
		}
		if wantPeerTLS(&w) {
			return memberConfigsForPeers(peers, peers), false
		}
		return memberConfigsForPeers(peers, nil), false
	}
	var peers, tlsPeers []int
	for _, m := range w.Members {
		if m.Ordinal < 0 {
			continue
		}
		peers = append(peers, m.Ordinal)
		if m.UsesPeerTLS {
			tlsPeers = append(tlsPeers, m.Ordinal)
		}
	}
	slices.Sort(peers)
	slices.Sort(tlsPeers)
	return memberConfigsForPeers(peers, tlsPeers), true
}

// singleMemberConfig returns the startup configuration c, with the member itself as the only peer.
func (w *State) singleMemberConfig(c MemberConfig) MemberConfig {
	c.PeerOrdinals = []int{c.Ordinal}
	if wantPeerTLS(w) {
		c.TLSPeerOrdinals = c.PeerOrdinals
	}
	return c
}

func memberConfigsForPeers(peers, tlsPeers []int) []MemberConfig {
	configs := make([]MemberConfig, 0, len(peers))
	for _, p := range peers {
		configs = append(configs, MemberConfig{Ordinal: p, PeerOrdinals: peers, TLSPeerOrdinals: tlsPeers})
	}
	return configs
}

// inferredReplicas returns the number of replicas that the cluster had (at least 1), based on the
// StatefulSet, the pods and the non-terminating PVCs that record a member. If the first member starts from
// restored data, the other pods and PVCs predate the restore and are ignored.
func (w *State) inferredReplicas() int {
	n := 1
	if w.isRestoredMemberStartingOrServing() {
		return n
	}
	if w.StatefulSet != nil {
		n = max(n, w.StatefulSet.Replicas)
	}
	for ordinal, p := range w.PodsByOrdinal {
		if !p.Terminating {
			n = max(n, ordinal+1)
		}
	}
	for ordinal, v := range w.VolumesByOrdinal {
		if !v.Terminating && v.MemberID != 0 {
			n = max(n, ordinal+1)
		}
	}
	return n
}
