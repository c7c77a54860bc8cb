package cluster

import (
	"slices"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// TLS says which connections should be encrypted, and which certificates there are.
type TLS struct {
	// Wanted are the modes of the spec.
	Wanted v1alpha1.TLSModes
	// Client and Peer say that the certificates for that port are ready for pods.
	Client, Peer bool
	// Trouble says in one sentence why certificates are missing or cannot be renewed,
	// and what to do; empty if nothing is wrong.
	Trouble string
	// IssuingUntil is set if Trouble is only that cert-manager has not issued a certificate
	// yet. It is the deadline of that wait.
	IssuingUntil time.Time
}

// NextTLSModes are the TLS modes that the pod template should have now. Between Disabled and
// Required, the mode is always Permissive for a while. This ends when nobody needs it any
// more:
//
//   - for clients, when no pod is left in the mode that is being given up;
//   - for peers, when in addition every member's peer URL has the scheme that stays.
//
// Invariant: each member's pod accepts the member's own peer URL, and every other
// pod can dial it, in every mixture of old and new pods.
func NextTLSModes(w *World) v1alpha1.TLSModes {
	from := w.modes()
	return v1alpha1.TLSModes{
		Client: nextMode(from.Client, w.TLS.Wanted.Client, w.TLS.Client, w.noneHas(clientMode, w.TLS.Wanted.Client)),
		Peer: nextMode(from.Peer, w.TLS.Wanted.Peer, w.TLS.Peer,
			w.noneHas(peerMode, w.TLS.Wanted.Peer) && w.urlsHave(w.TLS.Wanted.Peer)),
	}
}

func clientMode(m v1alpha1.TLSModes) v1alpha1.TLSMode { return orDisabled(m.Client) }
func peerMode(m v1alpha1.TLSModes) v1alpha1.TLSMode   { return orDisabled(m.Peer) }

// orDisabled spells out an empty mode.
func orDisabled(m v1alpha1.TLSMode) v1alpha1.TLSMode {
	if m == "" {
		return v1alpha1.TLSDisabled
	}
	return m
}

// nextMode goes one step from a mode towards the wanted one: to Permissive as soon as there
// are certificates, and to the wanted mode when left says that no pod or URL needs the old
// mode any more.
func nextMode(from, wanted v1alpha1.TLSMode, certificates, left bool) v1alpha1.TLSMode {
	from, wanted = orDisabled(from), orDisabled(wanted)
	switch {
	case from == wanted:
		return from
	case wanted != v1alpha1.TLSDisabled && !certificates:
		return from
	case from != v1alpha1.TLSPermissive:
		return v1alpha1.TLSPermissive
	case left:
		return wanted
	}
	return from
}

// modes are the modes that the next step starts from. A cluster that has never
// served starts with the wanted ones. A StatefulSet that has to be recreated accepts
// both kinds of connection if its pods, or the old peer URLs of members on its
// volumes, may need that.
func (w *World) modes() v1alpha1.TLSModes {
	if w.StatefulSet != nil {
		return w.StatefulSet.Modes
	}
	if !w.Bootstrapped {
		return w.TLS.Wanted
	}
	if len(w.Pods) == 0 {
		return v1alpha1.TLSModes{Client: w.TLS.Wanted.Client, Peer: permissiveIfTLS(w.TLS.Wanted.Peer)}
	}
	out := w.Pods[sorted(w.Pods)[0]].Modes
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

// volumesNeedTLS refuses to start members without TLS while their peer URLs still have
// it. They could not reach each other, and the URLs cannot be changed without a quorum.
func (w *World) volumesNeedTLS() *Decision {
	if len(w.Pods) > 0 || orDisabled(w.TLS.Wanted.Peer) != v1alpha1.TLSDisabled {
		return nil
	}
	for _, ordinal := range sorted(w.Volumes) {
		if v := w.Volumes[ordinal]; v.Member != 0 && v.PeerTLS && !v.Terminating {
			return w.waitSinceReported(setup, -1, 0, ReasonPeerTLSNeeded,
				"the members on the existing volumes reach each other with TLS, such as member %d; set spec.tls.peer to mode "+
					"Permissive with a source, and turn TLS off once they serve", ordinal)
		}
	}
	return nil
}

// permissiveIfTLS replaces Required by Permissive.
func permissiveIfTLS(m v1alpha1.TLSMode) v1alpha1.TLSMode {
	if orDisabled(m) == v1alpha1.TLSDisabled {
		return m
	}
	return v1alpha1.TLSPermissive
}

// noneHas says that no pod runs in the mode opposite to the wanted one: Disabled for
// Required and Permissive, Required for Disabled.
func (w *World) noneHas(of func(v1alpha1.TLSModes) v1alpha1.TLSMode, wanted v1alpha1.TLSMode) bool {
	other := v1alpha1.TLSDisabled
	if orDisabled(wanted) == v1alpha1.TLSDisabled {
		other = v1alpha1.TLSRequired
	}
	for _, p := range w.Pods {
		if of(p.Modes) == other {
			return false
		}
	}
	return true
}

// urlsHave says that every member's peer URL already has the scheme for the wanted
// mode.
func (w *World) urlsHave(wanted v1alpha1.TLSMode) bool {
	if !w.ListKnown {
		return false
	}
	for _, m := range w.Members {
		if m.Ordinal >= 0 && m.PeerTLS != (orDisabled(wanted) != v1alpha1.TLSDisabled) {
			return false
		}
	}
	return true
}

// wantPeerTLS says whether peer URLs should have TLS now. While the StatefulSet
// accepts both, they change to the wanted scheme once every pod accepts and can dial
// it.
func wantPeerTLS(w *World) bool {
	mode := peerMode(w.modes())
	if mode != v1alpha1.TLSPermissive {
		return mode == v1alpha1.TLSRequired
	}
	wanted := orDisabled(w.TLS.Wanted.Peer) != v1alpha1.TLSDisabled
	if w.noneHas(peerMode, w.TLS.Wanted.Peer) {
		return wanted
	}
	return !wanted
}

// The two steps that change a peer URL: first the URL itself, then the record at the
// member's volume.
const (
	urlDiffers = "PeerURLDiffers"
	urlChanged = "PeerURLChanged"
)

// peerURLs changes the scheme of the members' peer URLs, one at a time. The next
// change waits until the last member has shown that it still follows the leader. If
// the certificates do not work, only one member is cut off, and not all.
func peerURLs(w *World) *Decision {
	tls := wantPeerTLS(w)
	next, lost := w.urlsToChange(tls)
	switch {
	case next == nil:
		return nil
	case lost != nil:
		return w.waitSinceReported(rolling, lost.Ordinal, w.Limits.StartTimeout, "PeerURLRefused",
			"member %d has lost its leader since its peer URL was changed; look at its log for refused handshakes, the other members keep their URLs", lost.Ordinal)
	}
	if last := w.Operation; last.Type == rolling && (last.Reason == urlDiffers || last.Reason == urlChanged) && w.Now.Before(last.StartedAt.Add(w.Limits.PeerURLPause)) {
		return wait(rolling, last.Ordinal, last.StartedAt.Add(w.Limits.PeerURLPause), last.Reason, "the new peer URL of member %d is being tried", last.Ordinal)
	}
	s := step(UpdatePeerURL, next.Ordinal)
	s.Member, s.PeerTLS = next.ID, tls
	scheme := map[bool]string{true: "https", false: "http"}[tls]
	return act(rolling, next.Ordinal, s, urlDiffers, "every member accepts %s from others; the peer URL of member %d is changed to it", scheme, next.Ordinal)
}

// otherURLs corrects peer URLs that do not lead to the members' pods. They were changed
// by hand, or the volumes were moved to another namespace. This happens before anybody
// joins, since a new member could not reach the others.
func otherURLs(w *World) *Decision {
	if !slices.ContainsFunc(w.Members, func(m Member) bool { return m.OtherURL }) {
		return nil
	}
	return peerURLs(w)
}

// urlsToChange returns the next member whose peer URL has to change, and a member
// that has lost its leader since its URL was changed.
func (w *World) urlsToChange(tls bool) (next, lost *Member) {
	for _, m := range w.Members {
		switch {
		case m.Ordinal < 0 || m.Learner && !m.Started:
		case m.PeerTLS == tls && m.Leaderless:
			lost = &m
		case (m.PeerTLS != tls || m.OtherURL) && (next == nil || m.Ordinal < next.Ordinal):
			next = &m
		}
	}
	return next, lost
}

// certificateProblems reports what is wrong with the certificates. Everything else
// goes on with the existing ones.
func certificateProblems(w *World, blocked *[]Blocked) *verdict {
	if w.TLS.Trouble != "" {
		*blocked = append(*blocked, Blocked{Reason: ReasonCertificates, Message: w.TLS.Trouble, ExpectedUntil: w.TLS.IssuingUntil})
	}
	return nil
}

// awaitCertificates keeps a new cluster from starting until the certificates for its TLS modes
// exist.
func (w *World) awaitCertificates() *Decision {
	needs := orDisabled(w.TLS.Wanted.Client) != v1alpha1.TLSDisabled && !w.TLS.Client ||
		orDisabled(w.TLS.Wanted.Peer) != v1alpha1.TLSDisabled && !w.TLS.Peer
	switch {
	case !needs:
		return nil
	case !w.TLS.IssuingUntil.IsZero():
		return wait(setup, -1, w.TLS.IssuingUntil, ReasonCertificates, "%s", w.TLS.Trouble)
	case w.TLS.Trouble != "":
		return w.waitSinceReported(setup, -1, 0, ReasonCertificates, "%s", w.TLS.Trouble)
	}
	return w.waitSinceReported(setup, -1, w.Limits.ObjectTimeout, ReasonCertificates, "the certificates are not there yet")
}
