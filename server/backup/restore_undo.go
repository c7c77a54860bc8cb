package backup

import (
	"metastore.io/metastore/server/backup/dirswap"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/sys/disk"
)

// UndoRestore reverts the restore with the given ID. It moves the previous data directory back, if there was
// one, and deletes the restored directory. If a member has started on the restored directory, it is kept
// as DIR.written-ID, and notice reports its size and how to delete it. Files that a user added to the
// restored directory are also kept. UndoRestore is idempotent.
func UndoRestore(dir, restoreID string) (notice string, err error) {
	s, err := newDataDirSwapForID(dir, restoreID)
	if err != nil {
		return "", err
	}
	return s.Undo()
}

// FinishRestore deletes the data directory that the restore with the given ID replaced, after which
// UndoRestore is no longer possible. After UndoRestore, it instead deletes the restored directory if that was
// kept. Files that a user added to the deleted directory are kept, and notice reports where. FinishRestore is
// idempotent.
func FinishRestore(dir, restoreID string) (notice string, err error) {
	s, err := newDataDirSwapForID(dir, restoreID)
	if err != nil {
		return "", err
	}
	return s.Finish()
}

func newDataDirSwapForID(dir, restoreID string) (*dirswap.Swap[RestoreResult], error) {
	if restoreID == "" {
		return nil, failure.Errorf(failure.InvalidArgument, "--once is required: specify the ID of the restore")
	}
	return dirswap.New[RestoreResult](disk.OS(), dir, restoreID)
}
