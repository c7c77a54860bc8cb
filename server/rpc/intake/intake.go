// Package intake spools, verifies and admits the snapshots that a member receives: those of imports and restores, and
// those that a replica downloads from its source.
//
// All of them share the member's volume and quota, so each member has one Intake that counts them together. Package
// copyspace holds the thresholds. Raft snapshots do not pass through here.
package intake

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/copyspace"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/sys/pace"
)

// MaxTenantRevision is the highest revision that a tenant's snapshot may have. Normal use would take nine years at a
// million writes per second to reach it. The limit is far below the largest int64 because one tenant's revision
// affects the others: after a cluster restore, new keyspaces start above the revisions of all existing ones.
const MaxTenantRevision = 1 << 48

// These errors and state.ErrNoSpaceForKeyspaceCopy mean that the member lacks the space for a snapshot.
var (
	// ErrBusy means that other snapshots occupy the space, so that a retry can succeed.
	ErrBusy = errors.New(metastorepb.NoRoomNow)
	// ErrOverQuota means that the file exceeds the member's free quota even without other snapshots.
	ErrOverQuota = errors.New("the snapshot does not fit into the members' quota")
)

// InvalidError reports a file that is not a valid snapshot.
type InvalidError struct{ error }

// Options holds the dependencies of an Intake.
type Options struct {
	// Dir holds the spooled files. If it is empty, the system's temporary directory is used.
	Dir   string
	Space copyspace.Member
	// Size returns the size of the member's data.
	Size func() engine.SpaceUsage
}

// Intake receives the snapshots of one member. It is safe for concurrent use.
type Intake struct {
	opts Options
	// spooledBytes is the size of all spooled files. It includes writingBytes, the chunks that are being written
	// and that the volume's free space may not reflect yet.
	spooledBytes, writingBytes atomic.Int64
	// reservedBytes is the quota that admitted snapshots have yet to fill.
	reservedBytes atomic.Int64
}

// New returns an Intake.
func New(o Options) *Intake { return &Intake{opts: o} }

// Request describes a snapshot to receive.
type Request struct {
	Operation copyspace.Operation
	// Next returns the next chunk, or io.EOF after the last one. It must return when its stream ends, because Receive
	// does not wait for a call that has timed out.
	Next func() (Chunk, error)
	// CheckSize may reject the file for its size, including the bytes that are only announced. It may be nil.
	CheckSize func(sizeBytes int64) error
	// RequireMinRate fails a transfer that trickles.
	RequireMinRate bool
	HashCheck      etcdsnap.HashCheck
	// MaxRowBytes limits a key with its value. Zero means no limit.
	MaxRowBytes int
}

// Chunk is a part of a snapshot file.
type Chunk struct {
	Data []byte
	// RemainingBytes is the size of the rest of the file, or 0 if the sender does not announce it.
	RemainingBytes int64
}

// Snapshot is a spooled and verified file. It is not safe for concurrent use.
type Snapshot struct {
	*etcdsnap.File
	intake    *Intake
	operation copyspace.Operation
	path      string
	// spooledBytes and reservedBytes are this snapshot's shares of the Intake's counters.
	spooledBytes, reservedBytes int64
}

// Receive writes a snapshot to a temporary file, and verifies its hash and structure. The caller must close the result.
func (in *Intake) Receive(ctx context.Context, r Request) (*Snapshot, error) {
	f, err := in.createFile()
	if err != nil {
		return nil, fmt.Errorf("create a file for the snapshot: %w", err)
	}
	s := &Snapshot{intake: in, operation: r.Operation, path: f.Name()}
	pacer := pace.New()
	pause := func() error { return pacer.Pause(ctx) }
	err = s.spool(f, r, pause)
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err == nil {
		err = s.verify(ctx, r, pause)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Close removes the file and releases its space.
func (s *Snapshot) Close() {
	if s.File != nil {
		_ = s.File.Close() // the file was only read
	}
	_ = os.Remove(s.path) // if this fails, the member removes the file at its next start
	s.intake.spooledBytes.Add(-s.spooledBytes)
	s.intake.reservedBytes.Add(-s.reservedBytes)
	s.spooledBytes = 0
	s.reservedBytes = 0
}

func (in *Intake) createFile() (*os.File, error) {
	if in.opts.Dir != "" {
		if err := os.MkdirAll(in.opts.Dir, 0o700); err != nil {
			return nil, err
		}
	}
	return os.CreateTemp(in.opts.Dir, "import-*.db")
}

func (s *Snapshot) verify(ctx context.Context, r Request, pause func() error) (err error) {
	if s.File, err = etcdsnap.OpenUntrusted(s.path, r.HashCheck, r.MaxRowBytes, pause); err == nil {
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return InvalidError{errors.Unwrap(err)} // without the temporary file's path
}
