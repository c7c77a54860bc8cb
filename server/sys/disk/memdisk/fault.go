package memdisk

// Crash cuts the power, and then makes the file system usable again. The package
// comment tells what is lost. Only the capacity stays set; other faults are removed.
func (m *FS) Crash() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.root.crash(m.rng)
	m.locks = map[string]bool{}
	m.generation++
	m.crashed, m.crashIn, m.failSyncIn = false, -1, -1
}

// CrashAfter sets a crash point. The given number of operations that change something
// (writes, syncs, names) succeed. The next one happens only in part. It returns
// ErrCrashed, as do all operations after it until Crash. Negative: there is no crash
// point.
func (m *FS) CrashAfter(operations int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.crashIn = operations
}

// FailSync lets the given number of Sync and SyncDir calls succeed, and the next one
// fail. Negative: none fails.
func (m *FS) FailSync(syncs int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failSyncIn = syncs
}

// SetCapacity limits the size of all files together. Writes beyond it return ENOSPC.
// Negative: no limit.
func (m *FS) SetCapacity(sizeBytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.capacity = sizeBytes
}

// FlipBit damages a file. bit counts from the lowest bit of the file's first byte.
func (m *FS) FlipBit(name string, bit int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.find("flip", name)
	if err != nil {
		return err
	}
	for _, data := range [][]byte{n.data, n.durable} {
		if bit/8 < int64(len(data)) {
			data[bit/8] ^= 1 << (bit % 8)
		}
	}
	return nil
}

// Rot makes reads return a bit inverted, as on a decaying disk, until the byte is
// written again or Mend is called. For bit, see FlipBit.
func (m *FS) Rot(name string, bit int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.find("rot", name)
	if err != nil {
		return err
	}
	if n.rot == nil {
		n.rot = map[int64]byte{}
	}
	n.rot[bit/8] ^= 1 << (bit % 8)
	return nil
}

// Mend ends all rot.
func (m *FS) Mend() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.root.mend()
}

// Clone copies all files, but no locks and faults. The copy has a seed of its own.
func (m *FS) Clone(seed uint64) *FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := New(seed)
	c.root = m.root.clone(map[*node]*node{})
	c.capacity = m.capacity
	return c
}

// Operations returns how many operations have changed something so far.
func (m *FS) Operations() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ops
}

// Syncs returns how many Sync and SyncDir calls have succeeded so far.
func (m *FS) Syncs() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.syncs
}

// step counts an operation that changes something. If it returns err, the operation
// must not happen. If it returns stop, the operation happens, but is not synced, and
// returns stop.
func (m *FS) step() (stop, err error) {
	if m.crashed {
		return nil, ErrCrashed
	}
	m.ops++
	if m.crashIn == 0 {
		m.crashed = true
		return ErrCrashed, nil
	}
	if m.crashIn > 0 {
		m.crashIn--
	}
	return nil, nil
}

func (m *FS) syncFails() bool {
	if m.failSyncIn == 0 {
		m.failSyncIn = -1
		return true
	}
	if m.failSyncIn > 0 {
		m.failSyncIn--
	}
	m.syncs++
	return false
}

// room returns how many of length bytes fit on the disk if they are written at offset.
func (m *FS) room(n *node, offset int64, length int) int {
	if m.capacity < 0 {
		return length
	}
	free := max(0, m.capacity-m.root.sizeBytes())
	growth := offset + int64(length) - int64(len(n.data))
	if growth <= free {
		return length
	}
	return max(0, length-int(growth-free))
}
