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

// MemberVersion is the version that fake members report.
const MemberVersion = "1.4.0"

// FakeCluster is an in-memory cluster that enforces etcd's membership rules: member IDs are never reused,
// every change needs a quorum, and learners must catch up before they are promoted. Tests control its
// processes with StartServer, StopServer and WipeVolume, and inject errors with SetErrorHook. An endpoint is
// identified by the first label of its host, which is the pod's name.
type FakeCluster struct {
	mu           sync.Mutex
	clusterID    uint64
	nextMemberID member.ID
	commitIndex  uint64
	// nonDefaultKeyspaceWriteCount counts the writes to non-default keyspaces.
	nonDefaultKeyspaceWriteCount int
	leaderID                     member.ID
	memberByID                   map[member.ID]*member.Member
	// removedMemberIDs holds the IDs of removed members, which must never rejoin.
	removedMemberIDs map[member.ID]bool
	// memberIDByVolume maps each volume to the member whose data it holds.
	memberIDByVolume map[string]member.ID
	// runningMemberIDByPod maps each pod with a running server to its member.
	runningMemberIDByPod map[string]member.ID
	appliedIndexByMember map[member.ID]uint64
	// recoveryIDByVolume maps each volume to the ID of the last quorum recovery that forced a new cluster
	// from it.
	recoveryIDByVolume map[string]string
	// clusterTokenByVolume holds the cluster token stored in each volume's data.
	clusterTokenByVolume map[string]string
	// preRestoreStateByVolume holds the data that a restore has replaced on each volume.
	preRestoreStateByVolume map[string]*preRestoreState
	laggingPods             map[string]bool
	storage                 storageState
	injectError             func(call string) error
	auth                    authState
	raftGroups              raftGroupState
	// upgradeUnfinished is true if the cluster's feature level is below that of its members.
	upgradeUnfinished    bool
	changeLog            []string
	peerPortByPod        map[string]peerPort
	reachabilityFailures []string
}

var _ member.Client = (*FakeCluster)(nil)

// ExitCode is the exit code of a fake server, or StillRunning.
type ExitCode int

// The server exit codes that the fake can return.
const (
	StillRunning       ExitCode = 0
	ExitOtherError     ExitCode = 1
	ExitDataDirEmpty   ExitCode = 3
	ExitForeignDataDir ExitCode = 4
	ExitMemberRemoved  ExitCode = 8
)

// NewFakeCluster returns a cluster without members.
func NewFakeCluster() *FakeCluster {
	return &FakeCluster{
		clusterID: 0xc1, nextMemberID: 0x10, commitIndex: 5,
		memberByID: map[member.ID]*member.Member{}, removedMemberIDs: map[member.ID]bool{}, memberIDByVolume: map[string]member.ID{},
		runningMemberIDByPod: map[string]member.ID{}, recoveryIDByVolume: map[string]string{},
		clusterTokenByVolume: map[string]string{}, preRestoreStateByVolume: map[string]*preRestoreState{},
		appliedIndexByMember: map[member.ID]uint64{}, laggingPods: map[string]bool{}, storage: newStorageState(),
	}
}

// StartServer starts a fake server in a pod. volume identifies its data volume, and peerURL is its own peer
// URL. If seed is true, the server bootstraps a new cluster. A recoveryID that the volume has not been
// started with before makes the server force a new cluster.
func (f *FakeCluster) StartServer(pod, volume, peerURL string, seed bool, recoveryID string) ExitCode {
	f.mu.Lock()
	defer f.mu.Unlock()
	if id, ok := f.memberIDByVolume[volume]; ok {
		m := f.memberByID[id]
		if f.removedMemberIDs[id] {
			return ExitMemberRemoved
		}
		if m == nil {
			return ExitForeignDataDir
		}
		if recoveryID != "" && f.recoveryIDByVolume[volume] != recoveryID {
			f.recoveryIDByVolume[volume] = recoveryID
			f.forceNewCluster(m)
		}
		return f.markServerRunning(pod, m)
	}
	if seed {
		m := f.addMember(peerURL, false)
		f.memberIDByVolume[volume] = m.ID
		m.Name = pod
		return f.markServerRunning(pod, m)
	}
	m := f.memberByPeerURL(peerURL)
	switch {
	case m == nil || len(f.runningMemberIDByPod) == 0:
		return ExitOtherError
	case m.Name != "":
		return ExitDataDirEmpty // the member has started before, so its data directory must not be empty
	case !f.hasQuorum():
		return ExitOtherError
	}
	f.memberIDByVolume[volume] = m.ID
	m.Name = pod
	return f.markServerRunning(pod, m)
}

// forceNewCluster makes survivor the only member. Entries that it had not applied are lost.
func (f *FakeCluster) forceNewCluster(survivor *member.Member) {
	for id := range f.memberByID {
		if id != survivor.ID {
			delete(f.memberByID, id)
			f.removedMemberIDs[id] = true
		}
	}
	survivor.IsLearner = false
	f.commitIndex = f.appliedIndexByMember[survivor.ID] + 1
	f.recordChange("force %s", survivor.Name)
	f.electLeader()
}

// StopServer stops the server in a pod, and keeps its data.
func (f *FakeCluster) StopServer(pod string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.runningMemberIDByPod, pod)
	f.electLeader()
}

// WipeVolume empties a volume.
func (f *FakeCluster) WipeVolume(volume string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.memberIDByVolume, volume)
}

// SetLagging makes a pod's member fall behind, or lets it catch up.
func (f *FakeCluster) SetLagging(pod string, on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.laggingPods[pod] = on
}

// CommitWrites commits n client writes. It returns false if there is no quorum.
func (f *FakeCluster) CommitWrites(n uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.hasQuorum() {
		return false
	}
	f.commitIndex += n
	return true
}

// WriteNonDefaultKeyspace simulates a client write to a non-default keyspace.
func (f *FakeCluster) WriteNonDefaultKeyspace() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.nonDefaultKeyspaceWriteCount++
}

// SetErrorHook installs a hook that runs before each request to the fake, and can fail it by returning an
// error. call names the request, such as "look POD" (a status request), "add", "promote", "remove" or "move".
// A nil fn removes the hook.
func (f *FakeCluster) SetErrorHook(fn func(call string) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.injectError = fn
}

// ChangeLog returns a description of each change made to the fake cluster, oldest first.
func (f *FakeCluster) ChangeLog() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.changeLog)
}

// IsServerReady reports whether the server in a pod would pass a linearizable readiness probe.
func (f *FakeCluster) IsServerReady(pod string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.memberByID[f.runningMemberIDByPod[pod]] != nil && f.leaderID != 0 && !f.storage.hasCorruptAlarm()
}

// IsServerRunning reports whether the server in a pod is running. The server of a removed member exits by itself.
func (f *FakeCluster) IsServerRunning(pod string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.memberByID[f.runningMemberIDByPod[pod]] != nil
}

// LeaderPod returns the name of the leader's pod, or "" if there is no leader.
func (f *FakeCluster) LeaderPod() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.memberByID[f.leaderID]; m != nil {
		return m.Name
	}
	return ""
}

// ClusterID returns the cluster ID.
func (f *FakeCluster) ClusterID() uint64 { return f.clusterID }

// Observe implements member.Client.
func (f *FakeCluster) Observe(_ context.Context, endpoints []string) member.ClusterView {
	f.mu.Lock()
	defer f.mu.Unlock()
	v := member.ClusterView{StatusByEndpoint: map[string]member.Status{}, ErrByEndpoint: map[string]error{}}
	for _, endpoint := range endpoints {
		s, err := f.memberStatus(podFromURL(endpoint))
		if err != nil {
			v.ErrByEndpoint[endpoint] = err
			continue
		}
		v.StatusByEndpoint[endpoint] = s
	}
	if len(v.StatusByEndpoint) == 0 || !f.hasQuorum() {
		v.MemberListErr = errors.New("no member confirmed the membership list with a quorum")
		return f.enforceAuth(v, endpoints)
	}
	v.ClusterID = f.clusterID
	for _, m := range f.memberByID {
		v.Members = append(v.Members, *m)
	}
	slices.SortFunc(v.Members, func(a, b member.Member) int { return cmp.Compare(a.ID, b.ID) })
	return f.enforceAuth(v, endpoints)
}

// AddLearner implements member.Client.
func (f *FakeCluster) AddLearner(_ context.Context, _ []string, peerURL string) (member.ID, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.commitChange("add"); err != nil {
		return 0, err
	}
	if f.memberByPeerURL(peerURL) != nil {
		return 0, fmt.Errorf("add learner %s: peer URLs already exist", peerURL)
	}
	m := f.addMember(peerURL, true)
	f.recordChange("add %s", podFromURL(peerURL))
	return m.ID, nil
}

// PromoteLearner implements member.Client.
func (f *FakeCluster) PromoteLearner(_ context.Context, _ []string, id member.ID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.commitChange("promote"); err != nil {
		return err
	}
	m := f.memberByID[id]
	switch {
	case m == nil:
		return member.ErrMemberNotFound
	case m.Name == "" || f.laggingPods[m.Name]:
		return member.ErrTemporarilyRejected
	}
	m.IsLearner = false
	f.recordChange("promote %s", m.Name)
	return nil
}

// RemoveMember implements member.Client.
func (f *FakeCluster) RemoveMember(_ context.Context, _ []string, id member.ID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.commitChange("remove"); err != nil {
		return err
	}
	m := f.memberByID[id]
	if m == nil {
		return member.ErrMemberNotFound
	}
	delete(f.memberByID, id)
	f.removedMemberIDs[id] = true
	f.recordChange("remove %s", podFromURL(m.PeerURLs[0]))
	f.electLeader()
	return nil
}

// MoveLeader implements member.Client.
func (f *FakeCluster) MoveLeader(_ context.Context, leaderEndpoint string, to member.ID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.commitChange("move"); err != nil {
		return err
	}
	m := f.memberByID[to]
	switch {
	case m == nil:
		return member.ErrMemberNotFound
	case f.runningMemberIDByPod[podFromURL(leaderEndpoint)] != f.leaderID:
		return errors.New("move leader: this member is not the leader")
	case m.IsLearner || !f.isMemberRunning(m):
		return errors.New("move leader: the target cannot lead")
	}
	f.leaderID = to
	f.recordChange("move %s", m.Name)
	return nil
}

func (f *FakeCluster) commitChange(call string) error {
	if f.injectError != nil {
		if err := f.injectError(call); err != nil {
			return err
		}
	}
	if !f.hasQuorum() {
		return errors.New("no quorum")
	}
	f.commitIndex++
	return nil
}

func (f *FakeCluster) memberStatus(pod string) (member.Status, error) {
	if f.injectError != nil {
		if err := f.injectError("look " + pod); err != nil {
			return member.Status{}, err
		}
	}
	id := f.runningMemberIDByPod[pod]
	m := f.memberByID[id]
	if m == nil {
		return member.Status{}, errors.New("connection refused")
	}
	if !f.laggingPods[pod] {
		f.appliedIndexByMember[id] = f.commitIndex
	}
	return member.Status{
		ID: id, ClusterID: f.clusterID, LeaderID: f.leaderID, IsLearner: m.IsLearner, Version: MemberVersion,
		RaftIndex: f.commitIndex, AppliedIndex: f.appliedIndexByMember[id], RaftTerm: 2,
		DBSizeBytes: f.storage.dbSizeBytesByMember[id], DBUsedBytes: f.storage.dbUsedBytesByMember[id],
		LastLogTerm: 2, LastLogIndex: f.appliedIndexByMember[id], Revision: int64(f.commitIndex),
		WriteFingerprint: fmt.Sprint(f.nonDefaultKeyspaceWriteCount),
		QuotaBytes:       f.storage.quotaBytesByMember[id], Alarms: slices.Clone(f.storage.alarms),
		IsFullyCompacted: f.storage.isFullyCompacted,
	}, nil
}

func (f *FakeCluster) markServerRunning(pod string, m *member.Member) ExitCode {
	f.runningMemberIDByPod[pod] = m.ID
	f.checkReachability()
	m.ClientURLs = []string{strings.Replace(m.PeerURLs[0], ":2380", ":2379", 1)}
	f.electLeader()
	return StillRunning
}

func (f *FakeCluster) addMember(peerURL string, learner bool) *member.Member {
	f.nextMemberID++
	m := &member.Member{ID: f.nextMemberID, PeerURLs: []string{peerURL}, IsLearner: learner}
	f.memberByID[m.ID] = m
	return m
}

func (f *FakeCluster) memberByPeerURL(peerURL string) *member.Member {
	for _, m := range f.memberByID {
		if slices.Contains(m.PeerURLs, peerURL) {
			return m
		}
	}
	return nil
}

func (f *FakeCluster) isMemberRunning(m *member.Member) bool {
	return m.Name != "" && f.runningMemberIDByPod[m.Name] == m.ID
}

// hasQuorum reports whether a majority of the voters is running.
func (f *FakeCluster) hasQuorum() bool {
	voters, up := 0, 0
	for _, m := range f.memberByID {
		if m.IsLearner {
			continue
		}
		voters++
		if f.isMemberRunning(m) {
			up++
		}
	}
	return up > voters/2
}

// electLeader keeps the current leader if possible, and otherwise elects the running voter with the lowest ID.
func (f *FakeCluster) electLeader() {
	if !f.hasQuorum() {
		f.leaderID = 0
		return
	}
	if m := f.memberByID[f.leaderID]; m != nil && !m.IsLearner && f.isMemberRunning(m) {
		return
	}
	f.leaderID = 0
	for id, m := range f.memberByID {
		isLowest := f.leaderID == 0 || id < f.leaderID
		if !m.IsLearner && f.isMemberRunning(m) && isLowest {
			f.leaderID = id
		}
	}
}

func (f *FakeCluster) recordChange(format string, args ...any) {
	f.changeLog = append(f.changeLog, fmt.Sprintf(format, args...))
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
