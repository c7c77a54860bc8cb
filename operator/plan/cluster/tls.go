package cluster

import (
	"slices"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// TLSState is the desired TLS configuration and the availability of certificates.
type TLS struct {
	// DesiredModes holds the TLS modes from the spec.
	Desired v1alpha1.TLSModes
	// ClientCertReady and PeerCertReady are true if pods can mount the certificates for that port.
	ClientCertReady, PeerCertReady bool
	// CertificateProblem explains why certificates are missing or cannot be renewed, and how to fix it. It is
	// empty if nothing is wrong.
	Problem string
	// CertIssuanceDeadline is the deadline for cert-manager to issue a certificate. It is set only if
	// CertificateProblem is about that pending certificate.
	IssuingUntil time.Time
}

// NextTLSModes returns the TLS modes that the pod template should have now. A transition between Disabled and
// Required always passes through Permissive, which ends:
//
//   - for the client port, when no pod runs in the old mode;
//   - for the peer port, when in addition every member's peer URL has the new scheme.
//
// Invariant: in any mix of old and new pods, each pod accepts connections at its member's peer URL, and every
// other pod can dial that URL.
func NextTLSModes(w *State) v1alpha1.TLSModes {
	from := w.currentTLSModes()
	return v1alpha1.TLSModes{
		Client: nextMode(from.Client, w.TLS.Desired.Client, w.TLS.ClientCertReady, w.noPodInOppositeMode(clientMode, w.TLS.Desired.Client)),
		Peer: nextMode(from.Peer, w.TLS.Desired.Peer, w.TLS.PeerCertReady,
			w.noPodInOppositeMode(peerMode, w.TLS.Desired.Peer) && w.peerURLsMatch(w.TLS.Desired.Peer)),
	}
}

func clientMode(m v1alpha1.TLSModes) v1alpha1.TLSMode { return orDisabled(m.Client) }
func peerMode(m v1alpha1.TLSModes) v1alpha1.TLSMode   { return orDisabled(m.Peer) }

// tlsModeOrDisabled returns m, or Disabled if m is empty.
func orDisabled(m v1alpha1.TLSMode) v1alpha1.TLSMode {
	if m == "" {
		return v1alpha1.TLSDisabled
	}
	return m
}

// nextTLSMode returns the next mode on the way from the current mode to the desired one: Permissive as soon
// as certificates are available, and the desired mode once oldModeUnused indicates that no pod or peer URL
// needs the old mode.
func nextMode(from, desired v1alpha1.TLSMode, certsReady, oldModeUnused bool) v1alpha1.TLSMode {
	from, desired = orDisabled(from), orDisabled(desired)
	switch {
	case from == desired:
		return from
	case desired != v1alpha1.TLSDisabled && !certsReady:
		return from
	case from != v1alpha1.TLSPermissive:
		return v1alpha1.TLSPermissive
	case oldModeUnused:
		return desired
	}
	return from
}

// currentTLSModes returns the modes that the next transition starts from. A cluster that was never
// bootstrapped starts with the desired modes. A recreated StatefulSet starts as Permissive if the existing
// pods, or the peer URLs stored on the volumes, may require that.
func (w *State) currentTLSModes() v1alpha1.TLSModes {
	if w.StatefulSet != nil {
		return w.StatefulSet.Modes
	}
	if !w.Bootstrapped {
		return w.TLS.Desired
	}
	if len(w.Pods) == 0 {
		return v1alpha1.TLSModes{Client: w.TLS.Desired.Client, Peer: permissiveIfTLS(w.TLS.Desired.Peer)}
	}
	out := w.Pods[sortedOrdinals(w.Pods)[0]].Modes
	for _, p := range w.Pods {
		if orDisabled(p.Modes.Client) != orDisabled(out.Client) {
			out.Client = v1alpha1.TLSPermissive
		}
		if orDisabled(p.Modes.Peer) != orDisabled(out.Peer) {
			out.Peer = v1alpha1.TLSPermissive
		}
	}
	return out
}

// haltIfVolumesNeedPeerTLS refuses to start members without TLS while their stored peer URLs use https. They
// could not reach each other, and peer URLs cannot be changed without quorum.
func (w *State) volumesNeedTLS() *Decision {
	if len(w.Pods) > 0 || orDisabled(w.TLS.Desired.Peer) != v1alpha1.TLSDisabled {
		return nil
	}
	for _, ordinal := range sortedOrdinals(w.Volumes) {
		if v := w.Volumes[ordinal]; v.Member != 0 && v.PeerTLS && !v.Terminating {
			return w.waitWithTimeout(opSetup, -1, 0, ReasonPeerTLSNeeded,
				"members on the existing volumes, such as member %d, use peer TLS; set spec.tls.peer to mode Permissive with a source, "+
					"and disable TLS once they are serving", ordinal)
		}
	}
	return nil
}

// downgradeToPermissive returns Permissive in place of Required.
func permissiveIfTLS(m v1alpha1.TLSMode) v1alpha1.TLSMode {
	if orDisabled(m) == v1alpha1.TLSDisabled {
		return m
	}
	return v1alpha1.TLSPermissive
}

// noPodInOppositeTLSMode reports whether no pod runs in the mode opposite to the desired one. The opposite of
// Required and Permissive is Disabled, and the opposite of Disabled is Required.
func (w *State) noPodInOppositeMode(modeOf func(v1alpha1.TLSModes) v1alpha1.TLSMode, desired v1alpha1.TLSMode) bool {
	other := v1alpha1.TLSDisabled
	if orDisabled(desired) == v1alpha1.TLSDisabled {
		other = v1alpha1.TLSRequired
	}
	for _, p := range w.Pods {
		if modeOf(p.Modes) == other {
			return false
		}
	}
	return true
}

// peerURLSchemesMatch reports whether every member's peer URL already has the scheme of the desired mode.
func (w *State) peerURLsMatch(desired v1alpha1.TLSMode) bool {
	if !w.MembershipKnown {
		return false
	}
	for _, m := range w.Members {
		if m.Ordinal >= 0 && m.PeerTLS != (orDisabled(desired) != v1alpha1.TLSDisabled) {
			return false
		}
	}
	return true
}

// wantPeerTLS reports whether peer URLs should use https now. While the StatefulSet is Permissive, the URLs
// switch to the desired scheme once every pod can accept and dial it.
func wantPeerTLS(w *State) bool {
	mode := peerMode(w.currentTLSModes())
	if mode != v1alpha1.TLSPermissive {
		return mode == v1alpha1.TLSRequired
	}
	desired := orDisabled(w.TLS.Desired.Peer) != v1alpha1.TLSDisabled
	if w.noPodInOppositeMode(peerMode, w.TLS.Desired.Peer) {
		return desired
	}
	return !desired
}

// Reasons of the two steps that change a peer URL: updating the URL, and recording it on the member's PVC.
const (
	reasonPeerURLDiffers = "PeerURLDiffers"
	reasonPeerURLChanged = "PeerURLChanged"
)

// planPeerURLSchemeChange changes the scheme of the members' peer URLs one at a time. Each change waits until
// the previous member has shown that it still has a leader, so that broken certificates isolate only one
// member instead of all.
func peerURLs(w *State) *Decision {
	tls := wantPeerTLS(w)
	next, leaderless := w.urlsToChange(tls)
	switch {
	case next == nil:
		return nil
	case leaderless != nil:
		return w.waitWithTimeout(opRoll, leaderless.Ordinal, w.Limits.StartTimeout, "PeerURLRefused",
			"member %d has had no leader since its peer URL was changed; check its log for TLS handshake errors; the other members keep their URLs", leaderless.Ordinal)
	}
	if last := w.Operation; last.Type == opRoll && (last.Reason == reasonPeerURLDiffers || last.Reason == reasonPeerURLChanged) && w.Now.Before(last.StartedAt.Add(w.Limits.PeerURLPause)) {
		return wait(opRoll, last.Ordinal, last.StartedAt.Add(w.Limits.PeerURLPause), last.Reason, "verifying the new peer URL of member %d", last.Ordinal)
	}
	s := step(UpdatePeerURL, next.Ordinal)
	s.Member, s.PeerTLS = next.ID, tls
	scheme := map[bool]string{true: "https", false: "http"}[tls]
	return act(opRoll, next.Ordinal, s, reasonPeerURLDiffers, "all members accept %s peer connections; updating the peer URL of member %d", scheme, next.Ordinal)
}

// planPeerURLCorrection corrects peer URLs that do not point to their member's pod, because they were edited
// manually or the volumes were moved to another namespace. It runs before any member is added, because a new
// member could not reach the others.
func mismatchedPeerURLs(w *State) *Decision {
	if !slices.ContainsFunc(w.Members, func(m Member) bool { return m.PeerURLMismatch }) {
		return nil
	}
	return peerURLs(w)
}

// nextPeerURLToChange returns the next member whose peer URL must change, and a member that has had no leader
// since its URL was changed. Either may be nil.
func (w *State) urlsToChange(tls bool) (next, leaderless *Member) {
	for _, m := range w.Members {
		switch {
		case m.Ordinal < 0 || m.Learner && !m.Started:
		case m.PeerTLS == tls && m.Leaderless:
			leaderless = &m
		case (m.PeerTLS != tls || m.PeerURLMismatch) && (next == nil || m.Ordinal < next.Ordinal):
			next = &m
		}
	}
	return next, leaderless
}

// reportCertificateProblems reports problems with the certificates. Later stages continue with the existing
// certificates.
func certificateProblems(w *State, blocked *[]Blocked) *stageResult {
	if w.TLS.Problem != "" {
		*blocked = append(*blocked, Blocked{Reason: ReasonCertificatesMissing, Message: w.TLS.Problem, ExpectedUntil: w.TLS.IssuingUntil})
	}
	return nil
}

// awaitCertificates prevents a new cluster from starting until the certificates for its TLS modes exist.
func (w *State) awaitCertificates() *Decision {
	missing := orDisabled(w.TLS.Desired.Client) != v1alpha1.TLSDisabled && !w.TLS.ClientCertReady ||
		orDisabled(w.TLS.Desired.Peer) != v1alpha1.TLSDisabled && !w.TLS.PeerCertReady
	switch {
	case !missing:
		return nil
	case !w.TLS.IssuingUntil.IsZero():
		return wait(opSetup, -1, w.TLS.IssuingUntil, ReasonCertificatesMissing, "%s", w.TLS.Problem)
	case w.TLS.Problem != "":
		return w.waitWithTimeout(opSetup, -1, 0, ReasonCertificatesMissing, "%s", w.TLS.Problem)
	}
	return w.waitWithTimeout(opSetup, -1, w.Limits.ObjectTimeout, ReasonCertificatesMissing, "waiting for the certificates")
}
