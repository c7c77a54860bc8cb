// Package membertest provides fake cluster members for tests of code that uses package member. Production
// code does not import it.
package membertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"

	"metastore.io/metastore/operator/member"
)

// Version is the version that fake members report.
const Version = "1.4.0"

// FakeCluster is an in-memory cluster that enforces etcd's membership rules: member IDs are never reused,
// every change needs a quorum, and learners must catch up before they are promoted. Tests control its
// processes with StartServer, StopServer and WipeVolume, and inject errors with SetErrorHook. An endpoint is
// identified by the first label of its host, which is the pod's name.
type Fake struct {
	mu        sync.Mutex
	clusterID uint64
	nextID    member.ID
	committed uint64
	// otherKeyspaceWrites counts the writes to non-default keyspaces.
	otherKeyspaceWrites int
	leader              member.ID
	members             map[member.ID]*member.Member
	// removed holds the IDs of removed members, which must never rejoin.
	removed map[member.ID]bool
	// disks maps each volume to the member whose data it holds.
	disks map[string]member.ID
	// running maps each pod with a running server to its member.
	running map[string]member.ID
	applied map[member.ID]uint64
	// recoveryIDs maps each volume to the last recovery ID that it was started with.
	recoveryIDs map[string]string
	// clusterTokenByVolume holds the cluster token that each volume is marked with, and
	// preRestoreStateByVolume the data that a restore has replaced.
	tokens     map[string]string
	preRestore map[string]*preRestoreState
	lagging    map[string]bool
	space      space
	fail       func(call string) error
	auth       authState
	groups     groups
	// upgradeUnfinished is true if the cluster's feature level is below that of its members.
	upgradeUnfinished    bool
	changes              []string
	ports                map[string]peerPort
	reachabilityFailures []string
}

var _ member.Client = (*Fake)(nil)

// ExitCode is the exit code of a fake server, or StillRunning.
type ExitCode int

// The server exit codes that the fake can return.
const (
	Running     ExitCode = 0
	ExitOther   ExitCode = 1
	ExitEmpty   ExitCode = 3
	ExitForeign ExitCode = 4
	ExitRemoved ExitCode = 8
)

// NewFake returns a cluster without members.
func NewFake() *Fake {
	return &Fake{
		clusterID: 0xc1, nextID: 0x10, committed: 5,
		members: map[member.ID]*member.Member{}, removed: map[member.ID]bool{}, disks: map[string]member.ID{},
		running: map[string]member.ID{}, recoveryIDs: map[string]string{}, tokens: map[string]string{}, preRestore: map[string]*preRestoreState{}, applied: map[member.ID]uint64{}, lagging: map[string]bool{}, space: newSpace(),
	}
}

// Start starts a server in a pod. volume identifies its data volume, and peerURL is its own peer URL. If seed
// is true, the server bootstraps a new cluster. A new recoveryID makes it force a new cluster.
func (f *Fake) Start(pod, volume, peerURL string, seed bool, recoveryID string) ExitCode {
	f.mu.Lock()
	defer f.mu.Unlock()
	if id, ok := f.disks[volume]; ok {
		m := f.members[id]
		if f.removed[id] {
			return ExitRemoved
		}
		if m == nil {
			return ExitForeign
		}
		if recoveryID != "" && f.recoveryIDs[volume] != recoveryID {
			f.recoveryIDs[volume] = recoveryID
			f.forceNewCluster(m)
		}
		return f.serve(pod, m)
	}
	if seed {
		m := f.add(peerURL, false)
		f.disks[volume] = m.ID
		m.Name = pod
		return f.serve(pod, m)
	}
	m := f.byPeer(peerURL)
	switch {
	case m == nil || len(f.running) == 0:
		return ExitOther
	case m.Name != "":
		return ExitEmpty // any running member reports that this one has started before
	case !f.hasQuorum():
		return ExitOther
	}
	f.disks[volume] = m.ID
	m.Name = pod
	return f.serve(pod, m)
}

// forceNewCluster makes survivor the only member. Entries that it had not applied are lost.
func (f *Fake) forceNewCluster(survivor *member.Member) {
	for id := range f.members {
		if id != survivor.ID {
			delete(f.members, id)
			f.removed[id] = true
		}
	}
	survivor.Learner = false
	f.committed = f.applied[survivor.ID] + 1
	f.record("force %s", survivor.Name)
	f.elect()
}

// Stop stops the server in a pod, and keeps its data.
func (f *Fake) Stop(pod string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.running, pod)
	f.elect()
}

// Wipe empties a volume.
func (f *Fake) Wipe(volume string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.disks, volume)
}

// Lag makes a pod's member fall behind, or lets it catch up.
func (f *Fake) Lag(pod string, on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lagging[pod] = on
}

// Write commits n client writes. It returns false if there is no quorum.
func (f *Fake) Write(n uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.hasQuorum() {
		return false
	}
	f.committed += n
	return true
}

// WriteOtherKeyspace simulates a client write to a non-default keyspace.
func (f *Fake) WriteOtherKeyspace() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.otherKeyspaceWrites++
}

// Fail installs a hook that can fail each call. call is, for example, "look POD", "add", "promote", "remove"
// or "move". A nil fn removes the hook.
func (f *Fake) Fail(fn func(call string) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fail = fn
}

// Changes returns the log of the changes to the cluster, in order.
func (f *Fake) Changes() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.changes)
}

// Ready reports whether the server in a pod would pass a linearizable readiness probe.
func (f *Fake) Ready(pod string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.members[f.running[pod]] != nil && f.leader != 0 && !f.space.corrupt()
}

// Alive reports whether the server in a pod is running. The server of a removed member exits by itself.
func (f *Fake) Alive(pod string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.members[f.running[pod]] != nil
}

// Leader returns the name of the leader's pod, or "" if there is no leader.
func (f *Fake) Leader() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.members[f.leader]; m != nil {
		return m.Name
	}
	return ""
}

// ClusterID returns the cluster ID.
func (f *Fake) ClusterID() uint64 { return f.clusterID }

// Observe implements member.Client.
func (f *Fake) Observe(_ context.Context, endpoints []string) member.View {
	f.mu.Lock()
	defer f.mu.Unlock()
	v := member.View{Status: map[string]member.Status{}, Errs: map[string]error{}}
	for _, endpoint := range endpoints {
		s, err := f.status(podFromURL(endpoint))
		if err != nil {
			v.Errs[endpoint] = err
			continue
		}
		v.Status[endpoint] = s
	}
	if len(v.Status) == 0 || !f.hasQuorum() {
		v.ListErr = errors.New("no member confirmed the membership list with a quorum")
		return f.enforceAuth(v, endpoints)
	}
	v.ClusterID = f.clusterID
	for _, m := range f.members {
		v.Members = append(v.Members, *m)
	}
	slices.SortFunc(v.Members, func(a, b member.Member) int { return cmp.Compare(a.ID, b.ID) })
	return f.enforceAuth(v, endpoints)
}

// AddLearner implements member.Client.
func (f *Fake) AddLearner(_ context.Context, _ []string, peerURL string) (member.ID, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.beginChange("add"); err != nil {
		return 0, err
	}
	if f.byPeer(peerURL) != nil {
		return 0, fmt.Errorf("add learner %s: peer URLs already exist", peerURL)
	}
	m := f.add(peerURL, true)
	f.record("add %s", podFromURL(peerURL))
	return m.ID, nil
}

// Promote implements member.Client.
func (f *Fake) Promote(_ context.Context, _ []string, id member.ID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.beginChange("promote"); err != nil {
		return err
	}
	m := f.members[id]
	switch {
	case m == nil:
		return member.ErrNotFound
	case m.Name == "" || f.lagging[m.Name]:
		return member.ErrNotReady
	}
	m.Learner = false
	f.record("promote %s", m.Name)
	return nil
}

// Remove implements member.Client.
func (f *Fake) Remove(_ context.Context, _ []string, id member.ID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.beginChange("remove"); err != nil {
		return err
	}
	m := f.members[id]
	if m == nil {
		return member.ErrNotFound
	}
	delete(f.members, id)
	f.removed[id] = true
	f.record("remove %s", podFromURL(m.PeerURLs[0]))
	f.elect()
	return nil
}

// MoveLeader implements member.Client.
func (f *Fake) MoveLeader(_ context.Context, leaderEndpoint string, to member.ID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.beginChange("move"); err != nil {
		return err
	}
	m := f.members[to]
	switch {
	case m == nil:
		return member.ErrNotFound
	case f.running[podFromURL(leaderEndpoint)] != f.leader:
		return errors.New("move leader: this member is not the leader")
	case m.Learner || !f.alive(m):
		return errors.New("move leader: the target cannot lead")
	}
	f.leader = to
	f.record("move %s", m.Name)
	return nil
}

func (f *Fake) beginChange(call string) error {
	if f.fail != nil {
		if err := f.fail(call); err != nil {
			return err
		}
	}
	if !f.hasQuorum() {
		return errors.New("no quorum")
	}
	f.committed++
	return nil
}

func (f *Fake) status(pod string) (member.Status, error) {
	if f.fail != nil {
		if err := f.fail("look " + pod); err != nil {
			return member.Status{}, err
		}
	}
	id := f.running[pod]
	m := f.members[id]
	if m == nil {
		return member.Status{}, errors.New("connection refused")
	}
	if !f.lagging[pod] {
		f.applied[id] = f.committed
	}
	return member.Status{
		ID: id, ClusterID: f.clusterID, Leader: f.leader, Learner: m.Learner, Version: Version,
		RaftIndex: f.committed, AppliedIndex: f.applied[id], RaftTerm: 2, DBSizeBytes: f.space.sizes[id], DBUsedBytes: f.space.used[id],
		LogTerm: 2, LogIndex: f.applied[id], Revision: int64(f.committed), WriteFingerprint: fmt.Sprint(f.otherKeyspaceWrites),
		QuotaBytes: f.space.quotas[id], Alarms: slices.Clone(f.space.alarms),
		Compacted: f.space.compacted,
	}, nil
}

func (f *Fake) serve(pod string, m *member.Member) ExitCode {
	f.running[pod] = m.ID
	f.checkReachability()
	m.ClientURLs = []string{strings.Replace(m.PeerURLs[0], ":2380", ":2379", 1)}
	f.elect()
	return Running
}

func (f *Fake) add(peerURL string, learner bool) *member.Member {
	f.nextID++
	m := &member.Member{ID: f.nextID, PeerURLs: []string{peerURL}, Learner: learner}
	f.members[m.ID] = m
	return m
}

func (f *Fake) byPeer(peerURL string) *member.Member {
	for _, m := range f.members {
		if slices.Contains(m.PeerURLs, peerURL) {
			return m
		}
	}
	return nil
}

func (f *Fake) alive(m *member.Member) bool { return m.Name != "" && f.running[m.Name] == m.ID }

// hasQuorum reports whether a majority of the voters is running.
func (f *Fake) hasQuorum() bool {
	voters, up := 0, 0
	for _, m := range f.members {
		if m.Learner {
			continue
		}
		voters++
		if f.alive(m) {
			up++
		}
	}
	return up > voters/2
}

// elect keeps the current leader if possible, and otherwise elects the running voter with the lowest ID.
func (f *Fake) elect() {
	if !f.hasQuorum() {
		f.leader = 0
		return
	}
	if m := f.members[f.leader]; m != nil && !m.Learner && f.alive(m) {
		return
	}
	f.leader = 0
	for id, m := range f.members {
		if !m.Learner && f.alive(m) && (f.leader == 0 || id < f.leader) {
			f.leader = id
		}
	}
}

func (f *Fake) record(format string, args ...any) {
	f.changes = append(f.changes, fmt.Sprintf(format, args...))
}

// podFromURL returns the first label of a URL's host, which is the pod's name.
func podFromURL(rawURL string) string {
	u, err := url.Parse(rawURL)
	if err != nil {
		return rawURL
	}
	name, _, _ := strings.Cut(u.Hostname(), ".")
	return name
}
