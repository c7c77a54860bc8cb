package memdisk

// Crash simulates a power failure and then makes the file system usable again. The package comment describes
// what is lost. Crash cancels the faults that CrashAfterOperations and FailSyncAfter have scheduled, but
// keeps the capacity limit.
func (m *FS) Crash() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.root.simulateCrash(m.rng)
	m.lockedPaths = map[string]bool{}
	m.crashCount++
	m.crashPointReached = false
	m.opsUntilCrash = -1
	m.syncsUntilFailure = -1
}

// CrashAfterOperations sets a crash point. The given number of mutating operations (writes, syncs and directory
// changes) succeed. The next one takes effect only partially and returns ErrCrashed, as do all later
// operations until Crash is called. A negative number clears the crash point.
func (m *FS) CrashAfterOperations(operations int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.opsUntilCrash = operations
}

// FailSyncAfter lets the given number of Sync and SyncDir calls succeed, and makes the next one fail. A negative
// number disables the fault.
func (m *FS) FailSyncAfter(syncs int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.syncsUntilFailure = syncs
}

// SetCapacity limits the total size of all files. Writes beyond the limit return ENOSPC. A negative size
// means no limit.
func (m *FS) SetCapacity(sizeBytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.capacityBytes = sizeBytes
}

// FlipBit corrupts one bit of a file. Bit 0 is the least significant bit of the first byte.
func (m *FS) FlipBit(name string, bit int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.findInode("flip", name)
	if err != nil {
		return err
	}
	for _, data := range [][]byte{n.data, n.durableData} {
		if bit/8 < int64(len(data)) {
			data[bit/8] ^= 1 << (bit % 8)
		}
	}
	return nil
}

// InjectBitRot makes reads return one bit inverted, as on a failing disk, until the byte is overwritten or
// ClearBitRot is called. Bits are numbered as in FlipBit.
func (m *FS) InjectBitRot(name string, bit int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n, err := m.findInode("rot", name)
	if err != nil {
		return err
	}
	if n.bitRotMaskByOffset == nil {
		n.bitRotMaskByOffset = map[int64]byte{}
	}
	n.bitRotMaskByOffset[bit/8] ^= 1 << (bit % 8)
	return nil
}

// ClearBitRot removes all injected bit rot.
func (m *FS) ClearBitRot() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.root.clearBitRot()
}

// Clone returns a copy of the file system with all its files, but without its locks or scheduled faults. seed
// determines the copy's random faults.
func (m *FS) Clone(seed uint64) *FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := New(seed)
	c.root = m.root.clone(map[*inode]*inode{})
	c.capacityBytes = m.capacityBytes
	return c
}

// OperationCount returns the number of mutating operations so far.
func (m *FS) OperationCount() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.operationCount
}

// SyncCount returns how many Sync and SyncDir calls have succeeded so far.
func (m *FS) SyncCount() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.syncCount
}

// beginMutatingOp counts an operation that changes the file system, and checks whether a simulated crash
// affects it:
//   - If err is not nil, the crash happened earlier. The caller must return err without making its change.
//   - If crashErr is not nil, the crash interrupts this operation. The caller must make its change without
//     syncing it, and then return crashErr.
func (m *FS) beginMutatingOp() (crashErr, err error) {
	if m.crashPointReached {
		return nil, ErrCrashed
	}
	m.operationCount++
	if m.opsUntilCrash == 0 {
		m.crashPointReached = true
		return ErrCrashed, nil
	}
	if m.opsUntilCrash > 0 {
		m.opsUntilCrash--
	}
	return nil, nil
}

func (m *FS) shouldFailSync() bool {
	if m.syncsUntilFailure == 0 {
		m.syncsUntilFailure = -1
		return true
	}
	if m.syncsUntilFailure > 0 {
		m.syncsUntilFailure--
	}
	m.syncCount++
	return false
}

// writableBytes returns how many of length bytes fit on the disk if they are written at offset.
func (m *FS) writableBytes(n *inode, offset int64, length int) int {
	if m.capacityBytes < 0 {
		return length
	}
	free := max(0, m.capacityBytes-m.root.sizeBytes())
	growth := offset + int64(length) - int64(len(n.data))
	if growth <= free {
		return length
	}
	return max(0, length-int(growth-free))
}
