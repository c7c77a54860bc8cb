package cluster

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

var lastCopySeeds = flag.Int("lastcopy.seeds", 300, "how many random clusters to try")

// simVolume is the actual state of a volume, which may differ from the operator's view.
type simVolume struct {
	Volume
	// uid distinguishes a volume from a later one with the same name.
	uid int
	// data is the ID of the member whose data is on the volume.
	data MemberID
	// index is the last write that the data on the volume contains.
	index int
	// recovery is the ID of the quorum recovery that the operator has recorded on this volume's PVC. forced
	// is the ID of the last recovery for which its member has forced a new cluster.
	recovery, forced string
}

// simulator models a small Kubernetes that runs one cluster. Clients write continuously, members become
// unresponsive, and users make arbitrary changes.
type simulator struct {
	random  *rand.Rand
	now     time.Time
	spec    Spec
	set     StatefulSet
	pods    map[int]Pod
	disks   map[int]*simVolume
	members []Member
	silent  map[int]bool
	class   int
	classes map[int]int // the storage class of each volume, by uid
	next    int
	// written is the index of the latest acknowledged write.
	written int
	// approved is true if the user has approved forcing a new cluster.
	approved bool
	// settings is the ID of the quorum recovery that the members' ConfigMap requests, with the ordinal of the
	// surviving member. Pods that start at other ordinals in the meantime have no configuration.
	settings    string
	settingsFor int
	unset       map[int]bool
	recoveries  int
	// faultsStopped is true once no more faults are injected and no foreign cluster responds.
	faultsStopped bool
	last          OperationStatus
	log           []string
}

func newSimulator(seed uint64) *simulator {
	r := &simulator{
		random: rand.New(rand.NewPCG(seed, 0)), now: epoch, spec: Spec{Replicas: 1, VolumeSizeBytes: 10},
		set:  StatefulSet{Replicas: 1, UpdateRevision: "0", GenerationObserved: true},
		pods: map[int]Pod{}, disks: map[int]*simVolume{}, silent: map[int]bool{}, classes: map[int]int{}, next: 100, unset: map[int]bool{},
	}
	r.members = []Member{{ID: 1, HasStarted: true, IsLeader: true}}
	r.disks[0] = &simVolume{Volume: Volume{MemberID: 1, ClusterID: ourCluster, RequestedBytes: 10, CapacityBytes: 10}, data: 1}
	return r
}

// tick advances the Kubernetes controllers, the members and their clients.
func (r *simulator) tick(t *testing.T) {
	r.now = r.now.Add(6 * time.Minute)
	for ordinal, p := range r.pods {
		if p.Terminating && p.TerminatingSince.Before(r.now.Add(-6*time.Minute)) {
			delete(r.pods, ordinal)
			if d := r.disks[ordinal]; d != nil && d.Terminating {
				delete(r.disks, ordinal)
			}
		}
	}
	for ordinal := range r.set.Replicas {
		if _, ok := r.pods[ordinal]; ok {
			continue
		}
		if r.disks[ordinal] == nil {
			r.next++
			r.disks[ordinal] = &simVolume{uid: r.next, Volume: Volume{CreatedAt: r.now, RequestedBytes: 10, CapacityBytes: 10}}
			r.classes[r.next] = r.class
		}
		r.pods[ordinal] = Pod{ControllerRevision: r.set.UpdateRevision, CreatedAt: r.now, ReadyChangedAt: r.now}
		r.unset[ordinal] = r.settings != "" && ordinal != r.settingsFor
	}
	r.forceNewCluster(t)
	for i := range r.members {
		m := &r.members[i]
		if d := r.disks[m.Ordinal]; d != nil && d.data == 0 && !m.HasStarted && r.hasPod(m.Ordinal) {
			d.data, m.HasStarted = m.ID, true
		}
	}
	for ordinal, p := range r.pods {
		p.Running, p.Ready, p.ExitCode = r.serves(ordinal), r.serves(ordinal), 0
		switch d := r.disks[ordinal]; {
		case p.Ready:
		case d.data == 0:
			p.ExitCode = exitCodeDataDirEmpty
		case !slices.ContainsFunc(r.members, func(m Member) bool { return m.ID == d.data }):
			p.ExitCode = exitCodeDataDirMismatch
		}
		r.pods[ordinal] = p
	}
	r.write()
}

func (r *simulator) hasPod(ordinal int) bool { _, ok := r.pods[ordinal]; return ok }

// serves reports whether the member at ordinal is running with its data and can reach its peers.
func (r *simulator) serves(ordinal int) bool {
	d := r.disks[ordinal]
	return r.hasPod(ordinal) && d != nil && !r.silent[ordinal] && !r.unset[ordinal] &&
		slices.ContainsFunc(r.members, func(m Member) bool { return m.ID == d.data && m.HasStarted })
}

// forceNewCluster starts a member with a recovery configuration, which removes all other members. Data that
// only the others have is lost, as the user has approved.
func (r *simulator) forceNewCluster(t *testing.T) {
	if r.settings == "" {
		clear(r.unset)
		return
	}
	d, p := r.disks[r.settingsFor], r.pods[r.settingsFor]
	if d == nil || p.CreatedAt != r.now || d.forced == r.settings {
		return
	}
	survivor := slices.IndexFunc(r.members, func(m Member) bool { return m.ID == d.data })
	if survivor < 0 {
		return // the server exits because the volume holds data that is not its own
	}
	for other := range r.pods {
		if other != r.settingsFor && !r.unset[other] {
			r.logHistory(t)
			t.Fatalf("member %d begins anew while member %d runs", r.settingsFor, other)
		}
	}
	m := r.members[survivor]
	m.IsLearner, m.IsLeader = false, true
	r.members, d.forced = []Member{m}, r.settings
	d.index++
	r.written = d.index
	r.recoveries++
}

// write commits a write on a random majority of the voters, and on no other voter.
func (r *simulator) write() {
	var alive, voters []Member
	for _, m := range r.members {
		if m.IsLearner {
			if r.serves(m.Ordinal) {
				r.disks[m.Ordinal].index = r.written
			}
			continue
		}
		voters = append(voters, m)
		if r.serves(m.Ordinal) {
			alive = append(alive, m)
		}
	}
	if len(alive) < quorumSize(len(voters)) {
		return
	}
	r.written++
	r.random.Shuffle(len(alive), func(i, j int) { alive[i], alive[j] = alive[j], alive[i] })
	for _, m := range alive[:quorumSize(len(voters))] {
		r.disks[m.Ordinal].index = r.written
	}
}

// copies returns the number of voters that have every acknowledged write.
func (r *simulator) copies() int {
	n := 0
	for _, m := range r.members {
		d := r.disks[m.Ordinal]
		if !m.IsLearner && d != nil && d.data == m.ID && d.index == r.written && !(d.Terminating && r.pods[m.Ordinal].Terminating) {
			n++
		}
	}
	return n
}

// terminatePod starts terminating a pod. A deleted PVC that the pod protects disappears with it.
func (r *simulator) terminatePod(ordinal int) {
	if p, ok := r.pods[ordinal]; ok && !p.Terminating {
		p.Terminating, p.TerminatingSince = true, r.now
		r.pods[ordinal] = p
	}
}

func (r *simulator) deletePVC(ordinal int) {
	if d := r.disks[ordinal]; d != nil {
		d.Terminating = true
		if !r.hasPod(ordinal) {
			delete(r.disks, ordinal)
		}
	}
}

// injectFault simulates user actions and failures. It also deletes PVCs, but only those that a pod still
// uses, because nothing could save the others.
func (r *simulator) injectFault() {
	ordinal := r.random.IntN(5)
	switch r.random.IntN(16) {
	case 0, 1:
		r.spec.Replicas = 1 + r.random.IntN(5)
	case 2:
		r.set.UpdateRevision = fmt.Sprint(r.next)
	case 3, 4:
		if r.hasPod(ordinal) && !r.pods[ordinal].Terminating {
			r.deletePVC(ordinal)
		}
	case 5:
		r.spec.Hibernated = !r.spec.Hibernated
	case 6:
		r.silent[ordinal] = !r.silent[ordinal]
	case 7, 13:
		clear(r.silent)
	case 8:
		r.class = 1 - r.class
	case 9:
		for i, m := range r.members { // the user edits a peer URL with "metastore ctl member update"
			if d := r.disks[m.Ordinal]; m.Ordinal == ordinal && d != nil && d.MemberID == m.ID {
				r.members[i].PeerURLMismatch = true
			}
		}
	case 10:
		r.set.Replicas++
	case 11:
		r.approved = true
	case 12:
		// The user believes that quorum is permanently lost, and approves a recovery.
		r.approved = true
		for other := range 5 {
			if r.silent[other] = other != ordinal; r.silent[other] && r.hasPod(other) && !r.pods[other].Terminating &&
				r.random.IntN(2) == 0 {
				r.deletePVC(other)
			}
		}
	}
}

// ordinal returns the ordinal that the operator associates with m, or -1 if neither its peer URL nor a PVC
// identifies one.
func (r *simulator) ordinal(m Member) int {
	if d := r.disks[m.Ordinal]; m.PeerURLMismatch && (d == nil || d.MemberID != m.ID) {
		return -1
	}
	return m.Ordinal
}

// observe returns the operator's view of the simulated cluster.
func (r *simulator) observe() State {
	set := r.set
	w := State{
		Now: r.now, Spec: r.spec, Limits: DefaultLimits(), Bootstrapped: true, StatefulSet: &set, CurrentOperation: r.last,
		PodsByOrdinal: maps.Clone(r.pods), VolumesByOrdinal: map[int]Volume{},
		SurvivorsByOrdinal: map[int]SurvivorRaftState{}, ClusterID: ourCluster, StatusClusterID: ourCluster,
	}
	for ordinal, d := range r.disks {
		v := d.Volume
		v.StorageClassDiffers = r.classes[d.uid] != r.class
		w.VolumesByOrdinal[ordinal] = v
	}
	voters, alive := 0, 0
	for _, m := range r.members {
		m.Responsive = r.serves(m.Ordinal)
		m.Ordinal = r.ordinal(m)
		w.Members = append(w.Members, m)
		if !m.IsLearner {
			voters++
			if m.Responsive {
				alive++
			}
		}
	}
	if w.MembershipKnown = alive >= quorumSize(voters); !w.MembershipKnown {
		w.Members = nil
	}
	if !r.faultsStopped && r.random.IntN(5) == 0 {
		r.injectForeignResponses(&w)
	}
	r.observeRecovery(&w)
	return w
}

func (r *simulator) observeRecovery(w *State) {
	w.QuorumRecoveryApproved, w.RecoveryIDInConfigMap = r.approved, r.settings
	for _, m := range r.members {
		if d := r.disks[m.Ordinal]; !m.IsLearner && r.serves(m.Ordinal) && (d.MemberID == 0 || d.MemberID == m.ID) {
			w.SurvivorsByOrdinal[m.Ordinal] = SurvivorRaftState{
				MemberID: m.ID, LastLogTerm: 1, LastLogIndex: uint64(d.index), CommitIndex: uint64(d.index),
			}
		}
	}
	for _, ordinal := range slices.Sorted(maps.Keys(r.disks)) {
		if word := r.disks[ordinal].recovery; word != "" && w.ActiveRecovery == nil {
			w.ActiveRecovery = &QuorumRecovery{SurvivorOrdinal: ordinal, ID: word}
		}
	}
	word, _, known := recoveryIn(*w)
	w.ConfigMapDiffers = known && word != r.settings
}

// recoveryIn returns the ID and the ordinal of the quorum recovery that the desired member configuration
// requests.
func recoveryIn(w State) (word string, ordinal int, known bool) {
	configs, known := MemberConfigs(w)
	for _, c := range configs {
		if c.QuorumRecoveryID != "" {
			word, ordinal = c.QuorumRecoveryID, c.Ordinal
		}
	}
	return word, ordinal, known
}

// injectForeignResponses makes the members of another cluster respond instead of the real ones.
func (r *simulator) injectForeignResponses(w *State) {
	w.ClusterID, w.MembershipKnown, w.Members = ourCluster+1, true, nil
	for i := range 1 + r.random.IntN(3) {
		m := Member{ID: MemberID(50 + i), Ordinal: i, HasStarted: true, Responsive: true, IsLeader: i == 0}
		if r.random.IntN(2) == 0 {
			m.Ordinal = -1
		}
		w.Members = append(w.Members, m)
	}
}

// execute performs a step, as the controller would.
func (r *simulator) execute(t *testing.T, w State, s Step) {
	member := slices.IndexFunc(r.members, func(m Member) bool { return m.ID == s.MemberID })
	switch s.Action {
	case ApplyStatefulSet:
		r.set.Replicas = s.Replicas
		for ordinal := range r.pods {
			if ordinal >= s.Replicas {
				r.terminatePod(ordinal)
			}
		}
	case DeletePod, ForceDeletePod:
		r.terminatePod(s.PodOrdinal)
	case DeletePVC:
		r.deletePVC(s.PodOrdinal)
	case RemoveMember:
		if member >= 0 {
			r.members = slices.Delete(r.members, member, member+1)
		}
	case AddLearner:
		r.next++
		r.members = append(r.members, Member{ID: MemberID(r.next), Ordinal: s.PodOrdinal, IsLearner: true})
	case PromoteLearner:
		if member >= 0 {
			r.members[member].IsLearner = false
		}
	case RecordMemberIDOnPVC:
		if d := r.disks[s.PodOrdinal]; d != nil {
			d.MemberID, d.ClusterID = s.MemberID, w.ClusterID
		}
	case UpdatePeerURL:
		if member >= 0 {
			r.members[member].PeerURLMismatch = false
		}
	case MoveLeader:
		for i := range r.members {
			r.members[i].IsLeader = r.members[i].ID == s.MemberID
		}
	case StartQuorumRecovery:
		if d := r.disks[s.PodOrdinal]; d != nil {
			d.recovery = w.SurvivorsByOrdinal[s.PodOrdinal].RecoveryID()
		}
	case EndQuorumRecovery:
		if d := r.disks[s.PodOrdinal]; d != nil {
			d.recovery = ""
		}
	case ApplyMemberConfigMap:
		r.settings, r.settingsFor, _ = recoveryIn(w)
	case RemoveRecoveryApproval:
		r.approved = false
	default:
		t.Fatalf("unexpected step %s", s)
	}
}

// No step may destroy the last copy of an acknowledged write, regardless of what users do, which members
// respond, and how stale the operator's view is. The cluster must converge once it has enough members and
// faults stop.
func TestNeverLosesTheLastCopy(t *testing.T) {
	recoveries := 0
	for seed := range uint64(*lastCopySeeds) {
		r := newSimulator(seed)
		old := r.observe()
		for range 150 {
			r.tick(t)
			if r.random.IntN(3) == 0 {
				r.injectFault()
			}
			r.reconcile(t, seed, &old)
		}
		r.faultsStopped, r.spec.Hibernated, r.spec.Replicas = true, false, 7
		clear(r.silent)
		var d Decision
		for range 300 {
			r.tick(t)
			if slices.ContainsFunc(d.SpecProblems, func(b SpecProblem) bool { return b.Reason == v1alpha1.ReasonUnmanagedMember }) {
				// The user removes unmanaged members, as the condition message advises.
				r.members = slices.DeleteFunc(r.members, func(m Member) bool { return r.ordinal(m) < 0 })
			}
			if d = r.reconcile(t, seed, &old); d.Reason == ReasonFullyReconciled && len(d.SpecProblems) == 0 {
				break
			}
		}
		if d.Reason != ReasonFullyReconciled || len(d.SpecProblems) > 0 || r.copies() < 4 {
			r.logHistory(t)
			t.Fatalf("seed %d: it does not get well: %+v", seed, d)
		}
		recoveries += r.recoveries
	}
	t.Log(recoveries, "recoveries")
}

func (r *simulator) logHistory(t *testing.T) {
	for _, line := range r.log[max(0, len(r.log)-20):] {
		t.Log(line)
	}
	for _, m := range r.members {
		t.Logf("member %+v", m)
	}
	for ordinal, d := range r.disks {
		t.Logf("disk %d %+v, pod %+v", ordinal, *d, r.pods[ordinal])
	}
}

// reconcile runs one reconcile, whose caches may hold a stale state of the Kubernetes objects.
func (r *simulator) reconcile(t *testing.T, seed uint64, old *State) Decision {
	w := r.observe()
	fresh := w
	if r.random.IntN(3) == 0 {
		w.PodsByOrdinal, w.VolumesByOrdinal, w.StatefulSet, w.ActiveRecovery =
			old.PodsByOrdinal, old.VolumesByOrdinal, old.StatefulSet, old.ActiveRecovery
	}
	*old = fresh
	d := Next(w)
	if d.Step.IsDestructive() {
		w = r.observe()
		d = Next(w)
	}
	if last := r.last; last.Type != d.Operation || last.MemberOrdinal != d.MemberOrdinal || last.Reason != d.Reason {
		r.last = OperationStatus{Type: d.Operation, MemberOrdinal: d.MemberOrdinal, Reason: d.Reason, StartedAt: r.now}
	}
	if d.Step.Action == NoAction {
		return d
	}
	before := r.copies()
	r.log = append(r.log, fmt.Sprintf("%s (%s), %d copies", d.Step, d.Message, before))
	r.execute(t, w, d.Step)
	if w.ActiveRecovery != nil {
		return d // the user accepts losing the writes that the survivor lacks
	}
	if before > 0 && r.copies() == 0 {
		r.logHistory(t)
		t.Fatalf("seed %d: the last step has cost the last copy", seed)
	}
	return d
}
