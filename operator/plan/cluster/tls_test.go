package cluster

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"metastore.io/metastore/api/v1alpha1"
)

var tlsModes = []v1alpha1.TLSMode{v1alpha1.TLSDisabled, v1alpha1.TLSPermissive, v1alpha1.TLSRequired}

// tlsSimulator is a three-member cluster that executes the planner's steps and has no faults. A template's
// revision is derived from its TLS modes, so returning to earlier modes makes their revision current again,
// as with a real StatefulSet.
type tlsSimulator struct{ State }

func newTLSSimulator(modes v1alpha1.TLSModes) *tlsSimulator {
	w := &tlsSimulator{State{
		Now: epoch, Limits: DefaultLimits(), Bootstrapped: true, MembershipKnown: true,
		Spec: Spec{Replicas: 3}, PodsByOrdinal: map[int]Pod{}, VolumesByOrdinal: map[int]Volume{},
		TLS:         TLSState{DesiredModes: modes, ClientCertReady: true, PeerCertReady: true},
		StatefulSet: &StatefulSet{Replicas: 3, GenerationObserved: true, TLSModes: modes, UpdateRevision: fmt.Sprint(modes)},
	}}
	for i := range 3 {
		w.PodsByOrdinal[i] = w.newPod()
		w.VolumesByOrdinal[i] = Volume{MemberID: MemberID(i + 1), UsesPeerTLS: modes.Peer == v1alpha1.TLSRequired}
		w.Members = append(w.Members, Member{
			ID: MemberID(i + 1), Ordinal: i, HasStarted: true, Responsive: true, IsLeader: i == 0,
			UsesPeerTLS: modes.Peer == v1alpha1.TLSRequired,
		})
	}
	return w
}

func (w *tlsSimulator) newPod() Pod {
	return Pod{ControllerRevision: w.StatefulSet.UpdateRevision, TLSModes: w.StatefulSet.TLSModes, Ready: true, Running: true}
}

// advance executes the planner's next step. It returns false if there is none.
func (w *tlsSimulator) advance(t *testing.T) bool {
	w.Now = w.Now.Add(w.Limits.PeerURLChangeInterval)
	w.StatefulSet.DiffersFromSpec = NextTLSModes(&w.State) != w.StatefulSet.TLSModes
	d := Next(w.State)
	switch d.Step.Action {
	case NoAction:
		return d.Operation != opNone
	case ApplyStatefulSet:
		w.StatefulSet.TLSModes = NextTLSModes(&w.State)
		w.StatefulSet.UpdateRevision = fmt.Sprint(w.StatefulSet.TLSModes)
	case DeletePod:
		w.PodsByOrdinal[d.Step.PodOrdinal] = w.newPod()
	case UpdatePeerURL:
		w.Members[d.Step.PodOrdinal].UsesPeerTLS = d.Step.UsePeerTLS
	case RecordMemberIDOnPVC:
		w.VolumesByOrdinal[d.Step.PodOrdinal] = Volume{MemberID: d.Step.MemberID, UsesPeerTLS: d.Step.UsePeerTLS}
	case MoveLeader:
		for i := range w.Members {
			w.Members[i].IsLeader = w.Members[i].ID == d.Step.MemberID
		}
	default:
		t.Fatalf("unexpected step %s", d.Step)
	}
	return true
}

// check verifies that every member can reach every other, and that clients can reach all members with one
// scheme.
func (w *tlsSimulator) check(t *testing.T) {
	t.Helper()
	plain, secure := true, true
	for _, m := range w.Members {
		pod := w.PodsByOrdinal[m.Ordinal]
		plain = plain && pod.TLSModes.Client != v1alpha1.TLSRequired
		secure = secure && pod.TLSModes.Client != v1alpha1.TLSDisabled
		refused := v1alpha1.TLSRequired
		if m.UsesPeerTLS {
			refused = v1alpha1.TLSDisabled
		}
		if pod.TLSModes.Peer == refused {
			t.Fatalf("member %d does not accept its own peer URL, https %v, with %s", m.Ordinal, m.UsesPeerTLS, pod.TLSModes.Peer)
		}
		for other, p := range w.PodsByOrdinal {
			if m.UsesPeerTLS && p.TLSModes.Peer == v1alpha1.TLSDisabled {
				t.Fatalf("pod %d has no certificates to dial member %d", other, m.Ordinal)
			}
		}
	}
	if !plain && !secure {
		t.Fatal("no client reaches all members")
	}
}

// Every change of TLS modes must converge, even if it is changed again midway, and members must be able to
// reach each other throughout.
func TestTLSModeTransitionsKeepConnectivity(t *testing.T) {
	for seed := range uint64(300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			pick := func() v1alpha1.TLSModes {
				return v1alpha1.TLSModes{Client: tlsModes[random.IntN(3)], Peer: tlsModes[random.IntN(3)]}
			}
			w := newTLSSimulator(v1alpha1.TLSModes{Client: v1alpha1.TLSDisabled, Peer: v1alpha1.TLSDisabled})
			for range 5 {
				w.TLS.DesiredModes = pick()
				for range random.IntN(30) {
					w.advance(t)
					w.check(t)
				}
			}
			for range 100 {
				if !w.advance(t) {
					break
				}
				w.check(t)
			}
			if w.StatefulSet.TLSModes != w.TLS.DesiredModes {
				t.Errorf("got to %v, wanted %v: %+v", w.StatefulSet.TLSModes, w.TLS.DesiredModes, Next(w.State))
			}
			for i, p := range w.PodsByOrdinal {
				if p.TLSModes != w.TLS.DesiredModes {
					t.Errorf("pod %d: %v", i, p.TLSModes)
				}
			}
		})
	}
}

// If the StatefulSet is deleted during a TLS mode change, it must be recreated in a mode in which all old
// pods can reach the new ones.
func TestTLSModesOfRecreatedStatefulSet(t *testing.T) {
	for _, c := range []struct {
		pods    []v1alpha1.TLSMode
		desired v1alpha1.TLSMode
		want    v1alpha1.TLSMode
	}{
		{[]v1alpha1.TLSMode{v1alpha1.TLSRequired, v1alpha1.TLSPermissive}, v1alpha1.TLSRequired, v1alpha1.TLSPermissive},
		{[]v1alpha1.TLSMode{v1alpha1.TLSDisabled, v1alpha1.TLSPermissive}, v1alpha1.TLSRequired, v1alpha1.TLSPermissive},
		{[]v1alpha1.TLSMode{v1alpha1.TLSRequired, v1alpha1.TLSRequired}, v1alpha1.TLSRequired, v1alpha1.TLSRequired},
		{[]v1alpha1.TLSMode{v1alpha1.TLSRequired, v1alpha1.TLSRequired}, v1alpha1.TLSDisabled, v1alpha1.TLSPermissive},
		{nil, v1alpha1.TLSRequired, v1alpha1.TLSPermissive},
		{nil, v1alpha1.TLSDisabled, v1alpha1.TLSDisabled},
	} {
		w := State{
			Bootstrapped: true, PodsByOrdinal: map[int]Pod{},
			TLS: TLSState{DesiredModes: v1alpha1.TLSModes{Peer: c.desired}, PeerCertReady: true},
		}
		for i, m := range c.pods {
			w.PodsByOrdinal[i] = Pod{TLSModes: v1alpha1.TLSModes{Peer: m}}
		}
		if got := NextTLSModes(&w).Peer; got != c.want {
			t.Errorf("pods %v, wanted %s: %s, not %s", c.pods, c.desired, got, c.want)
		}
	}
}
