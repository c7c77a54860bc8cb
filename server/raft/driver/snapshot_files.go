package driver

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
)

const (
	// peerCallFileFormat asks a member which engine files it accepts as a snapshot. A version that does not know
	// the call names none in its response, so no feature level is needed.
	peerCallFileFormat = "file-format"
	fileFormatTimeout  = 10 * time.Second
	// Of consecutive attempts to send a snapshot, every rowAttemptInterval-th sends rows. Rows get past whatever
	// blocks only files, such as deleted rows that do not fit on the receiver's volume. If a block is
	// corrupt, the sender finds that out by reading it, and transfers leadership.
	rowAttemptInterval = 3
)

type fileFormatResponse struct {
	Format string `json:"format"`
}

// shouldSendFiles reports whether the next snapshot for a member should hold engine files instead of rows.
func (d *Driver) shouldSendFiles(ctx context.Context, to uint64) (bool, error) {
	if d.hasCorruptRows.Load() {
		// Each attempt with files flushes the engine, and an engine that cannot compact survives few flushes.
		return false, nil
	}
	format := d.cfg.Engines.FileFormat()
	if failures, _ := d.logRetention.SnapshotTransferStatus(to); format == "" || (failures+1)%rowAttemptInterval == 0 {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, fileFormatTimeout)
	defer cancel()
	var response fileFormatResponse
	body, err := d.transport.Call(ctx, to, peerCallFileFormat, nil)
	if err == nil {
		err = json.Unmarshal(body, &response)
	}
	if err != nil {
		return false, fmt.Errorf("ask which files the member reads: %w", err)
	}
	return response.Format == format, nil
}

// importFiles stores a snapshot that holds engine files. Those can be newer than m says, so the result has a
// message that describes them exactly.
func (d *Driver) importFiles(m *raftpb.Message, r io.Reader) (*receivedSnapshot, error) {
	imp, err := d.cfg.Engines.ImportFiles(r, d.cfg.GroupID, d.spaceReservations.checkSpaceForSnapshot)
	if err != nil {
		return nil, err
	}
	at, err := state.ReadLogPosition(imp.Engine, d.cfg.GroupID)
	announced := m.GetSnapshot().GetMetadata().GetIndex()
	contradictsMessage := at.Index < announced || at.Term > m.GetTerm()
	if err == nil && contradictsMessage {
		err = fmt.Errorf("%w: it contains index %d and term %d, but the leader of term %d announced at least index %d",
			raftgroup.ErrSnapshotCorrupt, at.Index, at.Term, m.GetTerm(), announced)
	}
	return &receivedSnapshot{EngineImport: imp, message: raftgroup.NewSnapshotMessage(m, at.Index, at.Term, at.ConfState)}, err
}
