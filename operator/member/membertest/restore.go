package membertest

import "metastore.io/metastore/operator/member"

// preRestoreState holds the data that a restore has replaced.
type preRestoreState struct {
	clusterID uint64
	committed uint64
	members   map[member.ID]*member.Member
	disk      member.ID
	token     string
	users     authState
}

// RestoreVolume simulates a restore to a volume, which then holds the only member of a new cluster with this
// revision and token. The previous content is kept for UndoRestore. No member may be running.
func (f *Fake) Restore(volume, pod, peerURL, token string, revision uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.running) > 0 {
		f.record("restore %s under %d running members", pod, len(f.running))
	}
	if f.preRestore[volume] == nil {
		f.preRestore[volume] = &preRestoreState{f.clusterID, f.committed, f.members, f.disks[volume], f.tokens[volume], f.auth}
		f.record("restore %s", pod)
	}
	f.clusterID++
	f.members = map[member.ID]*member.Member{}
	m := f.add(peerURL, false)
	m.Name = pod
	f.disks[volume], f.tokens[volume], f.committed = m.ID, token, revision
}

// UndoRestore rolls back RestoreVolume.
func (f *Fake) Undo(volume string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := f.preRestore[volume]
	if b == nil {
		return
	}
	delete(f.preRestore, volume)
	f.clusterID, f.committed, f.members = b.clusterID, b.committed, b.members
	f.disks[volume], f.tokens[volume] = b.disk, b.token
	f.auth.enabled, f.auth.password = b.users.enabled, b.users.password
	if m := f.members[b.disk]; m != nil { // before a restore into a new cluster, the volume held no member
		f.record("undo %s", m.Name)
	}
}

// FinishRestore discards the data that RestoreVolume has replaced.
func (f *Fake) Finish(volume string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.preRestore, volume)
	f.record("finish")
}

// CheckToken compares the token in a member's configuration with the token from the volume's first start, as
// the server does.
func (f *Fake) CheckToken(volume, token string) ExitCode {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, used := f.disks[volume]; !used {
		f.tokens[volume] = token
	}
	if token != "" && f.tokens[volume] != token {
		return ExitForeign
	}
	return Running
}
