package node

import (
	"errors"
	"time"

	"metastore.io/metastore/server/node/exit"
)

// onDataCorruption stops the member when a storage engine detects corruption. Early in startup there is no
// driver to stop, and the failing call returns the error to Start instead.
func (n *Node) onDataCorruption(err error) {
	n.recordIfCorrupt(err)
	if n.firstGroupDriver != nil {
		n.firstGroupDriver.Fail(err)
	}
}

// recordIfCorrupt records err in the data directory if it means corruption, so that the member stays down. A
// start reads only part of the data, so the member would otherwise come back healthy and never be replaced.
//
// Errors from opening the WAL and the first group are not recorded: every start finds them again, until a
// person puts the files back. Nor is anything recorded in a directory that the next start bootstraps again.
func (n *Node) recordIfCorrupt(err error) {
	if !exit.IsDataCorrupt(err) || n.initialStateMachine == nil || !n.dataDir.Metadata().IsInitialized {
		return
	}
	if errors.Is(err, errNotNeededForQuorum) {
		return // The member must be able to start if the others lose their quorum.
	}
	if err := n.dataDir.RecordCorruption(err, time.Now()); err != nil {
		n.cfg.Logger.Error("this member may start again although its data is corrupt; replace it", "error", err)
	}
}
