package cluster

import (
	"slices"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// TLSState is the desired TLS configuration and the availability of certificates.
type TLSState struct {
	// DesiredModes holds the TLS modes from the spec.
	DesiredModes v1alpha1.TLSModes
	// ClientCertReady and PeerCertReady are true if pods can mount the certificates for that port.
	ClientCertReady, PeerCertReady bool
	// CertificateProblem explains why certificates are missing or cannot be renewed, and how to fix it. It is
	// empty if nothing is wrong.
	CertificateProblem string
	// CertIssuanceDeadline is the time by which cert-manager is expected to issue a pending certificate. It
	// is set only if CertificateProblem reports that this certificate has not been issued yet.
	CertIssuanceDeadline time.Time
}

// NextTLSModes returns the TLS modes that the pod template should have now. A transition between Disabled and
// Required always passes through Permissive, which accepts both plaintext and TLS. The Permissive phase ends:
//
//   - for the client port, when no pod runs in the old mode;
//   - for the peer port, when in addition every member's peer URL has the new scheme.
//
// Invariant: in any mix of old and new pods, each pod accepts connections at its member's peer URL, and every
// other pod can dial that URL.
func NextTLSModes(w *State) v1alpha1.TLSModes {
	from := w.currentTLSModes()
	return v1alpha1.TLSModes{
		Client: nextTLSMode(from.Client, w.TLS.DesiredModes.Client, w.TLS.ClientCertReady,
			w.noPodInOppositeTLSMode(clientTLSMode, w.TLS.DesiredModes.Client)),
		Peer: nextTLSMode(from.Peer, w.TLS.DesiredModes.Peer, w.TLS.PeerCertReady,
			w.noPodInOppositeTLSMode(peerTLSMode, w.TLS.DesiredModes.Peer) && w.peerURLSchemesMatch(w.TLS.DesiredModes.Peer)),
	}
}

func clientTLSMode(m v1alpha1.TLSModes) v1alpha1.TLSMode { return tlsModeOrDisabled(m.Client) }
func peerTLSMode(m v1alpha1.TLSModes) v1alpha1.TLSMode   { return tlsModeOrDisabled(m.Peer) }

// tlsModeOrDisabled returns m, or Disabled if m is empty.
func tlsModeOrDisabled(m v1alpha1.TLSMode) v1alpha1.TLSMode {
	if m == "" {
		return v1alpha1.TLSDisabled
	}
	return m
}

// nextTLSMode returns the next TLS mode in the transition from the current mode to the desired one. The mode
// becomes Permissive once the certificates are ready, and changes to the desired mode once no pod or peer URL
// needs the old mode (oldModeUnused).
func nextTLSMode(from, desired v1alpha1.TLSMode, certsReady, oldModeUnused bool) v1alpha1.TLSMode {
	from = tlsModeOrDisabled(from)
	desired = tlsModeOrDisabled(desired)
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

// currentTLSModes returns the TLS modes that are in effect. For a cluster that was never bootstrapped, these
// are the desired modes. If the StatefulSet is missing and existing pods or stored peer URLs may still need
// another mode, the mode is Permissive.
func (w *State) currentTLSModes() v1alpha1.TLSModes {
	if w.StatefulSet != nil {
		return w.StatefulSet.TLSModes
	}
	if !w.Bootstrapped {
		return w.TLS.DesiredModes
	}
	if len(w.PodsByOrdinal) == 0 {
		return v1alpha1.TLSModes{Client: w.TLS.DesiredModes.Client, Peer: downgradeToPermissive(w.TLS.DesiredModes.Peer)}
	}
	out := w.PodsByOrdinal[sortedOrdinals(w.PodsByOrdinal)[0]].TLSModes
	for _, p := range w.PodsByOrdinal {
		if tlsModeOrDisabled(p.TLSModes.Client) != tlsModeOrDisabled(out.Client) {
			out.Client = v1alpha1.TLSPermissive
		}
		if tlsModeOrDisabled(p.TLSModes.Peer) != tlsModeOrDisabled(out.Peer) {
			out.Peer = v1alpha1.TLSPermissive
		}
	}
	return out
}

// haltIfVolumesNeedPeerTLS refuses to start members without TLS while their stored peer URLs use https. They
// could not reach each other, and peer URLs cannot be changed without quorum.
func (w *State) haltIfVolumesNeedPeerTLS() *Decision {
	if len(w.PodsByOrdinal) > 0 || tlsModeOrDisabled(w.TLS.DesiredModes.Peer) != v1alpha1.TLSDisabled {
		return nil
	}
	for _, ordinal := range sortedOrdinals(w.VolumesByOrdinal) {
		if v := w.VolumesByOrdinal[ordinal]; v.MemberID != 0 && v.UsesPeerTLS && !v.Terminating {
			return w.waitWithTimeout(opReconcileObjects, -1, 0, v1alpha1.ReasonPeerTLSNeeded,
				"members on the existing volumes, such as member %d, use peer TLS; set spec.tls.peer to mode Permissive with a source, "+
					"and disable TLS once they are serving", ordinal)
		}
	}
	return nil
}

// downgradeToPermissive returns Permissive in place of Required.
func downgradeToPermissive(m v1alpha1.TLSMode) v1alpha1.TLSMode {
	if tlsModeOrDisabled(m) == v1alpha1.TLSDisabled {
		return m
	}
	return v1alpha1.TLSPermissive
}

// noPodInOppositeTLSMode reports whether every pod is compatible with the desired TLS mode. If TLS is desired
// (Required or Permissive), no pod may run in mode Disabled. If it is not, no pod may run in mode Required.
func (w *State) noPodInOppositeTLSMode(modeOf func(v1alpha1.TLSModes) v1alpha1.TLSMode, desired v1alpha1.TLSMode) bool {
	other := v1alpha1.TLSDisabled
	if tlsModeOrDisabled(desired) == v1alpha1.TLSDisabled {
		other = v1alpha1.TLSRequired
	}
	for _, p := range w.PodsByOrdinal {
		if modeOf(p.TLSModes) == other {
			return false
		}
	}
	return true
}

// peerURLSchemesMatch reports whether every member's peer URL already has the scheme of the desired mode.
func (w *State) peerURLSchemesMatch(desired v1alpha1.TLSMode) bool {
	if !w.MembershipKnown {
		return false
	}
	for _, m := range w.Members {
		if m.Ordinal >= 0 && m.UsesPeerTLS != (tlsModeOrDisabled(desired) != v1alpha1.TLSDisabled) {
			return false
		}
	}
	return true
}

// wantPeerTLS reports whether peer URLs should use https now. While the peer TLS mode is Permissive, the URLs
// switch to the desired scheme once every pod can accept and dial that scheme.
func wantPeerTLS(w *State) bool {
	mode := peerTLSMode(w.currentTLSModes())
	if mode != v1alpha1.TLSPermissive {
		return mode == v1alpha1.TLSRequired
	}
	desired := tlsModeOrDisabled(w.TLS.DesiredModes.Peer) != v1alpha1.TLSDisabled
	if w.noPodInOppositeTLSMode(peerTLSMode, w.TLS.DesiredModes.Peer) {
		return desired
	}
	return !desired
}

// planPeerURLSchemeChange changes the scheme of the members' peer URLs one at a time. Each change waits until
// the previous member has shown that it still has a leader, so that broken certificates isolate only one
// member instead of all.
func planPeerURLSchemeChange(w *State) *Decision {
	tls := wantPeerTLS(w)
	next, leaderless := w.nextPeerURLToChange(tls)
	switch {
	case next == nil:
		return nil
	case leaderless != nil:
		return w.waitWithTimeout(opRollingUpdate, leaderless.Ordinal, w.Limits.MemberStartTimeout, v1alpha1.ReasonPeerURLRefused,
			"member %d has had no leader since its peer URL was changed; check its log for TLS handshake errors; "+
				"the other members keep their URLs", leaderless.Ordinal)
	}
	last := w.CurrentOperation
	changedURL := last.Reason == v1alpha1.ReasonPeerURLDiffers || last.Reason == v1alpha1.ReasonPeerURLChanged
	if last.Type == opRollingUpdate && changedURL && w.Now.Before(last.StartedAt.Add(w.Limits.PeerURLChangeInterval)) {
		return waitDecision(opRollingUpdate, last.MemberOrdinal, last.StartedAt.Add(w.Limits.PeerURLChangeInterval),
			last.Reason, "verifying the new peer URL of member %d", last.MemberOrdinal)
	}
	s := newStep(UpdatePeerURL, next.Ordinal)
	s.MemberID = next.ID
	s.UsePeerTLS = tls
	scheme := map[bool]string{true: "https", false: "http"}[tls]
	return stepDecision(opRollingUpdate, next.Ordinal, s, v1alpha1.ReasonPeerURLDiffers,
		"all members accept %s peer connections; updating the peer URL of member %d", scheme, next.Ordinal)
}

// planPeerURLCorrection corrects peer URLs that do not point to their member's pod, because they were edited
// manually or the volumes were moved to another namespace. It runs before any member is added, because a new
// member could not reach the others.
func planPeerURLCorrection(w *State) *Decision {
	if !slices.ContainsFunc(w.Members, func(m Member) bool { return m.PeerURLMismatch }) {
		return nil
	}
	return planPeerURLSchemeChange(w)
}

// nextPeerURLToChange returns the next member whose peer URL must change, and a member that has had no leader
// since its URL was changed. Either may be nil.
func (w *State) nextPeerURLToChange(tls bool) (next, leaderless *Member) {
	for _, m := range w.Members {
		unstartedLearner := m.IsLearner && !m.HasStarted
		needsChange := m.UsesPeerTLS != tls || m.PeerURLMismatch
		isLowest := next == nil || m.Ordinal < next.Ordinal
		switch {
		case m.Ordinal < 0 || unstartedLearner:
		case m.UsesPeerTLS == tls && m.HasNoLeader:
			leaderless = &m
		case needsChange && isLowest:
			next = &m
		}
	}
	return next, leaderless
}

// reportCertificateProblems reports missing or unrenewable certificates. It does not block later planning
// stages, which continue with the existing certificates.
func reportCertificateProblems(w *State, blocked *[]SpecProblem) *stageResult {
	if w.TLS.CertificateProblem != "" {
		*blocked = append(*blocked, SpecProblem{
			Reason: v1alpha1.ReasonCertificatesMissing, Message: w.TLS.CertificateProblem, GracePeriodEnd: w.TLS.CertIssuanceDeadline,
		})
	}
	return nil
}

// awaitCertificates prevents a new cluster from starting until the certificates for its TLS modes exist.
func (w *State) awaitCertificates() *Decision {
	clientCertMissing := tlsModeOrDisabled(w.TLS.DesiredModes.Client) != v1alpha1.TLSDisabled && !w.TLS.ClientCertReady
	peerCertMissing := tlsModeOrDisabled(w.TLS.DesiredModes.Peer) != v1alpha1.TLSDisabled && !w.TLS.PeerCertReady
	switch {
	case !clientCertMissing && !peerCertMissing:
		return nil
	case !w.TLS.CertIssuanceDeadline.IsZero():
		return waitDecision(opReconcileObjects, -1, w.TLS.CertIssuanceDeadline, v1alpha1.ReasonCertificatesMissing,
			"%s", w.TLS.CertificateProblem)
	case w.TLS.CertificateProblem != "":
		return w.waitWithTimeout(opReconcileObjects, -1, 0, v1alpha1.ReasonCertificatesMissing, "%s", w.TLS.CertificateProblem)
	}
	return w.waitWithTimeout(opReconcileObjects, -1, w.Limits.ObjectCreateDeleteTimeout,
		v1alpha1.ReasonCertificatesMissing, "waiting for the certificates")
}
