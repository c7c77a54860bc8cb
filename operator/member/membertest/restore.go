package membertest

import "metastore.io/metastore/operator/member"

// preRestoreState is the fake cluster's state from before a restore, which UndoRestore brings back.
type preRestoreState struct {
	clusterID      uint64
	commitIndex    uint64
	memberByID     map[member.ID]*member.Member
	volumeMemberID member.ID
	clusterToken   string
	auth           authState
}

// RestoreVolume simulates a restore to a volume, which then holds the only member of a new cluster with this
// revision and token. The previous content is kept for UndoRestore. No member may be running.
func (f *FakeCluster) RestoreVolume(volume, pod, peerURL, token string, revision uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.runningMemberIDByPod) > 0 {
		f.recordChange("restore %s under %d running members", pod, len(f.runningMemberIDByPod))
	}
	if f.preRestoreStateByVolume[volume] == nil {
		f.preRestoreStateByVolume[volume] = &preRestoreState{
			f.clusterID, f.commitIndex, f.memberByID, f.memberIDByVolume[volume], f.clusterTokenByVolume[volume], f.auth,
		}
		f.recordChange("restore %s", pod)
	}
	f.clusterID++
	f.memberByID = map[member.ID]*member.Member{}
	m := f.addMember(peerURL, false)
	m.Name = pod
	f.memberIDByVolume[volume] = m.ID
	f.clusterTokenByVolume[volume] = token
	f.commitIndex = revision
}

// UndoRestore rolls back RestoreVolume.
func (f *FakeCluster) UndoRestore(volume string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := f.preRestoreStateByVolume[volume]
	if b == nil {
		return
	}
	delete(f.preRestoreStateByVolume, volume)
	f.clusterID = b.clusterID
	f.commitIndex = b.commitIndex
	f.memberByID = b.memberByID
	f.memberIDByVolume[volume] = b.volumeMemberID
	f.clusterTokenByVolume[volume] = b.clusterToken
	f.auth.enabled = b.auth.enabled
	f.auth.rootPassword = b.auth.rootPassword
	if m := f.memberByID[b.volumeMemberID]; m != nil { // nil if the restore created a new cluster, whose volume had no previous member
		f.recordChange("undo %s", m.Name)
	}
}

// FinishRestore discards the data that RestoreVolume has replaced.
func (f *FakeCluster) FinishRestore(volume string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.preRestoreStateByVolume, volume)
	f.recordChange("finish")
}

// CheckClusterToken simulates the server's startup check that --initial-cluster-token matches the token
// stored on the volume, and returns the resulting exit code.
func (f *FakeCluster) CheckClusterToken(volume, token string) ExitCode {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, used := f.memberIDByVolume[volume]; !used {
		f.clusterTokenByVolume[volume] = token
	}
	if token != "" && f.clusterTokenByVolume[volume] != token {
		return ExitForeignDataDir
	}
	return StillRunning
}
