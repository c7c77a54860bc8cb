package membertest

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"metastore.io/metastore/operator/member"
)

// peerPort describes whether a server accepts plaintext and TLS connections from peers.
type peerPort struct{ acceptsPlaintext, acceptsTLS bool }

// SetPeerListeners sets which peer connections the next server in a pod accepts. The default is plaintext only. A
// server that accepts TLS can also dial with TLS.
func (f *FakeCluster) SetPeerListeners(pod string, plain, secure bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.peerPortByPod == nil {
		f.peerPortByPod = map[string]peerPort{}
	}
	f.peerPortByPod[pod] = peerPort{plain, secure}
}

// ReachabilityFailures returns every occasion on which a running member could not reach another at its peer
// URL.
func (f *FakeCluster) ReachabilityFailures() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.reachabilityFailures)
}

// UpdatePeerURL implements member.Client.
func (f *FakeCluster) UpdatePeerURL(_ context.Context, _ []string, id member.ID, peerURL string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.commitChange("update"); err != nil {
		return err
	}
	m := f.memberByID[id]
	if m == nil {
		return member.ErrMemberNotFound
	}
	m.PeerURLs = []string{peerURL}
	scheme, _, _ := strings.Cut(peerURL, ":")
	f.recordChange("update %s %s", podFromURL(peerURL), scheme)
	f.checkReachability()
	return nil
}

// checkReachability records which running members cannot reach each other.
func (f *FakeCluster) checkReachability() {
	for _, m := range f.memberByID {
		if !f.isMemberRunning(m) {
			continue
		}
		secure := strings.HasPrefix(m.PeerURLs[0], "https:")
		for pod, id := range f.runningMemberIDByPod {
			here := f.peerPortForPod(pod)
			lacksTLS := secure && !here.acceptsTLS
			rejectsOwnURL := id == m.ID && !secure && !here.acceptsPlaintext
			if lacksTLS || rejectsOwnURL {
				f.reachabilityFailures = append(f.reachabilityFailures, fmt.Sprintf("%s cannot reach %s", pod, m.PeerURLs[0]))
			}
		}
	}
}

func (f *FakeCluster) peerPortForPod(pod string) peerPort {
	if p, ok := f.peerPortByPod[pod]; ok {
		return p
	}
	return peerPort{acceptsPlaintext: true}
}
