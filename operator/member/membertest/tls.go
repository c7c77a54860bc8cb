package membertest

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"metastore.io/metastore/operator/member"
)

// peerPort describes whether a server accepts plaintext and TLS connections from peers.
type peerPort struct{ plain, secure bool }

// Listen sets which peer connections the next server in a pod accepts. The default is plaintext only. A
// server that accepts TLS can also dial with TLS.
func (f *Fake) Listen(pod string, plain, secure bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ports == nil {
		f.ports = map[string]peerPort{}
	}
	f.ports[pod] = peerPort{plain, secure}
}

// ReachabilityFailures returns every occasion on which a running member could not reach another at its peer
// URL.
func (f *Fake) ReachabilityFailures() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.reachabilityFailures)
}

// UpdatePeerURL implements member.Client.
func (f *Fake) UpdatePeerURL(_ context.Context, _ []string, id member.ID, peerURL string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.beginChange("update"); err != nil {
		return err
	}
	m := f.members[id]
	if m == nil {
		return member.ErrNotFound
	}
	m.PeerURLs = []string{peerURL}
	scheme, _, _ := strings.Cut(peerURL, ":")
	f.record("update %s %s", podFromURL(peerURL), scheme)
	f.checkReachability()
	return nil
}

// checkReachability records which running members cannot reach each other.
func (f *Fake) checkReachability() {
	for _, m := range f.members {
		if !f.alive(m) {
			continue
		}
		secure := strings.HasPrefix(m.PeerURLs[0], "https:")
		for pod, id := range f.running {
			here := f.port(pod)
			if id == m.ID && (secure && !here.secure || !secure && !here.plain) || secure && !here.secure {
				f.reachabilityFailures = append(f.reachabilityFailures, fmt.Sprintf("%s cannot reach %s", pod, m.PeerURLs[0]))
			}
		}
	}
}

func (f *Fake) port(pod string) peerPort {
	if p, ok := f.ports[pod]; ok {
		return p
	}
	return peerPort{plain: true}
}
