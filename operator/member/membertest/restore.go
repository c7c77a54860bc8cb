package membertest

import "metastore.io/metastore/operator/member"

// preRestoreState holds the data that a restore has replaced.
type before struct {
	clusterID uint64
	committed uint64
	members   map[member.ID]*member.Member
	disk      member.ID
	token     string
	users     users
}

// Restore simulates a restore to a volume, which then holds the only member of a new cluster with this
// revision and token. The previous content is kept for Undo. No member may be running.
func (f *Fake) Restore(volume, pod, peerURL, token string, revision uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.running) > 0 {
		f.note("restore %s under %d running members", pod, len(f.running))
	}
	if f.before[volume] == nil {
		f.before[volume] = &before{f.clusterID, f.committed, f.members, f.disks[volume], f.tokens[volume], f.users}
		f.note("restore %s", pod)
	}
	f.clusterID++
	f.members = map[member.ID]*member.Member{}
	m := f.add(peerURL, false)
	m.Name = pod
	f.disks[volume], f.tokens[volume], f.committed = m.ID, token, revision
}

// Undo rolls back Restore.
func (f *Fake) Undo(volume string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := f.before[volume]
	if b == nil {
		return
	}
	delete(f.before, volume)
	f.clusterID, f.committed, f.members = b.clusterID, b.committed, b.members
	f.disks[volume], f.tokens[volume] = b.disk, b.token
	f.users.enabled, f.users.password = b.users.enabled, b.users.password
	if m := f.members[b.disk]; m != nil { // a new cluster had none
		f.note("undo %s", m.Name)
	}
}

// Finish discards the data that Restore has replaced.
func (f *Fake) Finish(volume string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.before, volume)
	f.note("finish")
}

// CheckToken compares the token in a member's configuration with the token from the volume's first start, as
// the server does.
func (f *Fake) Token(volume, token string) Exit {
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
