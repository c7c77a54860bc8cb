// Package check implements `metastore check`, which verifies the data directory of a stopped member. It opens
// the storage with the same code as member startup, but through an overlay file system that keeps all writes
// out of the directory.
package check

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path"
	"strings"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/node/metrics"
	"metastore.io/metastore/server/node/sizing"
	"metastore.io/metastore/server/node/storage"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/engine/rocksdb"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// Options selects the data directory to check and the revision to hash.
type Options struct {
	DataDir string
	// HashRevision is the revision to hash; 0 means the latest. Hashes of two members are comparable only for the
	// same revision and the same compact revision.
	HashRevision int64
	// OnCheckPassed, if not nil, is called with the state machine of the first Raft group after all checks
	// have passed.
	OnCheckPassed func(*state.Machine) error
}

// Report describes a data directory that passed the check. IDs are hexadecimal.
type Report struct {
	DataDir          string `json:"dataDir"`
	StorageEngine    string `json:"engine"`
	ClusterID        string `json:"clusterID"`
	MemberID         string `json:"memberID"`
	MemberStartCount uint64 `json:"incarnations"`
	// Bootstrapped is false if the member never finished bootstrapping. The following fields are then unset,
	// except Notes.
	Bootstrapped bool `json:"started"`
	MemberCount  int  `json:"members"`

	Log
	// WALSegmentCount is the number of segment files in the WAL, which all Raft groups share.
	WALSegmentCount int `json:"segments"`

	Content
	// Keyspaces lists all keyspaces except the default one, sorted by ID.
	Keyspaces []KeyspaceReport `json:"keyspaces,omitempty"`
	// OtherRaftGroups describes all Raft groups except the first. The first group is described by the
	// embedded Log field.
	OtherRaftGroups []RaftGroupReport `json:"groups,omitempty"`

	// Notes lists findings that are unusual but harmless.
	Notes []string `json:"notes,omitempty"`
}

func (r *Report) addNote(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

// Run verifies the data directory of a stopped member without modifying it. It runs the startup recovery
// code, and then also reads all the data that startup does not read. Its errors carry the exit code with
// which startup would fail.
func Run(o Options) (*Report, error) {
	k, err := newDataDirChecker(o.DataDir)
	if err != nil {
		return nil, err
	}
	if err := k.close(k.runChecks(o)); err != nil {
		return nil, err
	}
	return k.report, nil
}

// dataDirChecker opens a data directory as a member does, but through an overlay file system. Repairs made by
// recovery and the effects of replayed entries stay in memory or in the scratch directory.
type dataDirChecker struct {
	config     *config.Config
	storage    *storage.Storage // storage is nil until the data directory has been opened.
	scratchDir string
	report     *Report
}

func newDataDirChecker(dataDir string) (*dataDirChecker, error) {
	c := config.Default()
	c.DataDir = path.Clean(dataDir)
	c.Logger = slog.New(slog.DiscardHandler)
	scratch, err := createScratchDir(os.TempDir(), "/dev/shm")
	if err != nil {
		return nil, err
	}
	return &dataDirChecker{config: &c, scratchDir: scratch, report: &Report{DataDir: c.DataDir}}, nil
}

// createScratchDir creates a temporary directory in the first of dirs that is writable. It holds the data of
// replayed entries and RocksDB's small files. There are several candidates because a minimal container image
// has no /tmp, while every container has /dev/shm.
func createScratchDir(dirs ...string) (scratch string, err error) {
	var errs error
	for _, dir := range dirs {
		if scratch, err = os.MkdirTemp(dir, "metastore-check-"); err == nil {
			return scratch, nil
		}
		errs = errors.Join(errs, err)
	}
	return "", fmt.Errorf("cannot create a temporary directory for the check; set TMPDIR: %w", errs)
}

// close releases the checker's resources. It returns err, the result of the check, with an exit code
// attached.
func (k *dataDirChecker) close(err error) error {
	var closeErr error
	if k.storage != nil {
		closeErr = k.storage.Close()
	}
	closeErr = errors.Join(closeErr, os.RemoveAll(k.scratchDir))
	if err == nil {
		return closeErr
	}
	return k.replaceScratchPathsInError(exit.WithCode(err))
}

func (k *dataDirChecker) runChecks(o Options) (err error) {
	if err = k.openStorage(); !k.report.Bootstrapped {
		return err
	}
	if err == nil {
		err = k.verifyData(o.HashRevision)
	}
	// Recorded corruption does not end the check early, so that a person learns whether the files confirm it.
	dir := k.storage.DataDir
	if recorded := errors.Join(dir.RequireNoRecordedCorruption(), dir.RequireNoLatentCorruption()); recorded != nil {
		if err == nil {
			return fmt.Errorf("this check found no corruption in the files, but %w", recorded)
		}
		return errors.Join(recorded, err)
	}
	if err != nil || o.OnCheckPassed == nil {
		return err
	}
	return o.OnCheckPassed(k.storage.FirstGroupStateMachine())
}

// verifyData replays the logs and reads the keyspaces of all Raft groups.
func (k *dataDirChecker) verifyData(hashRevision int64) (err error) {
	k.report.WALSegmentCount = k.storage.WAL.SegmentCount()
	if k.report.Log, err = k.replayCommittedEntries(k.storage.FirstGroupStateMachine()); err != nil {
		return err
	}
	if err := k.verifyFirstGroupKeyspaces(hashRevision); err != nil {
		return err
	}
	return k.checkGroups()
}

// openStorage opens the WAL and the storage engine, and verifies that they are consistent with each other.
func (k *dataDirChecker) openStorage() (err error) {
	c := k.config
	if info, err := os.Stat(c.DataDir); err != nil {
		return &exit.Error{Code: exit.InvalidUsage, Err: err}
	} else if !info.IsDir() {
		return exit.Errorf(exit.InvalidUsage, "%s is not a directory", c.DataDir)
	}
	dir, err := datadir.Open(disk.Overlay(), c.DataDir)
	if err != nil {
		return err
	}
	k.storage = storage.New(dir, storage.Options{
		Config: c, ResourceBudgets: sizing.New(c), Metrics: metrics.New(), WrapEngineOpener: k.readOnlyEngineOpener,
		OpenStateMachine: k.openStateMachine,
	})
	if err := dir.RequireMemberMetadata(); err != nil {
		return err
	}
	m := dir.Metadata()
	r := k.report
	r.StorageEngine = m.StorageEngine
	r.ClusterID = m.ClusterID
	r.MemberID = m.MemberID
	r.MemberStartCount = m.StartCount
	switch {
	case m.StorageEngine != config.EngineMemory && m.StorageEngine != config.EngineRocksDB:
		return exit.Errorf(exit.VersionTooOld,
			"data directory %s was written by engine %q, which this version does not support; run a newer version",
			c.DataDir, m.StorageEngine)
	case m.RestoreInProgress:
		return exit.Errorf(exit.DataCorrupt, "a restore into data directory %s was interrupted; run the restore again", c.DataDir)
	case !m.IsInitialized:
		r.addNote("the member's first start was interrupted; the next start will bootstrap it again")
		return nil
	}
	r.Bootstrapped = true
	c.StorageEngine = m.StorageEngine
	if err := k.storage.Open(); err != nil {
		return errors.Join(err, k.checkEngineWithoutWAL())
	}
	if torn := k.storage.WAL.TornTail(); torn.File != "" {
		r.addNote("%s: offset %d: the last WAL append is incomplete; it was never acknowledged, and the next start will truncate it",
			torn.File, torn.Offset)
	}
	return k.storage.Recover()
}

// checkEngineWithoutWAL verifies the storage engine on its own. It is called if the WAL fails to open, so
// that a single run reports corruption in both.
func (k *dataDirChecker) checkEngineWithoutWAL() error {
	if k.storage.WAL != nil {
		return nil
	}
	dir := k.storage.DataDir
	_, e, err := raftgroup.OpenEngines(dir.FS(), dir.EnginePath(state.FirstGroup), k.readOnlyEngineOpener(state.FirstGroup, nil))
	if e != nil {
		err = errors.Join(err, e.Close())
	}
	return err
}

// openStateMachine rebuilds the state machine and its key index from the engine's rows. It also verifies that
// the index checkpoint, which a normal start would load instead, matches the rebuilt index.
func (k *dataDirChecker) openStateMachine(engines *raftgroup.Engines, o state.Options) (*state.Machine, error) {
	m, err := state.Open(o)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open the state machine: %w", err), o.Engine.Close())
	}
	checkpoint, err := engines.OpenCheckpoint()
	if err != nil || checkpoint == nil {
		return m, err
	}
	defer func() { _ = checkpoint.Close() }() // The file is only read, so a close error does not matter.
	dir := k.storage.DataDir.EnginePath(o.Group)
	switch err := m.VerifyCheckpoint(checkpoint); {
	case errors.Is(err, mvcc.ErrCheckpointMismatch):
	case errors.Is(err, mvcc.ErrCheckpointCorrupt):
		k.report.addNote("%s: the index checkpoint is corrupt; the next start will rebuild the index from all rows: %v", dir, err)
	case err != nil:
		return m, fmt.Errorf("%s: %w", dir, err)
	}
	return m, nil
}

// readOnlyEngineOpener returns an engine.Opener that does not modify the engine's files.
func (k *dataDirChecker) readOnlyEngineOpener(id state.GroupID, _ engine.Opener) engine.Opener {
	if k.config.StorageEngine == config.EngineRocksDB {
		return rocksdb.NonModifyingOpener{
			Opener:     rocksdb.Opener{Options: k.config.RocksDBOptions, Logger: k.config.Logger},
			ScratchDir: path.Join(k.scratchDir, datadir.GroupEngineDirName(id)),
		}
	}
	return memory.Opener{FS: k.storage.DataDir.FS()}
}

// Log describes a group's Raft log, which holds the entries from FirstIndex to LastIndex. The engine has
// persisted all entries up to FlushedIndex, and the check has replayed the log up to AppliedIndex.
type Log struct {
	FirstIndex   uint64 `json:"firstIndex"`
	LastIndex    uint64 `json:"lastIndex"`
	CommitIndex  uint64 `json:"commitIndex"`
	FlushedIndex uint64 `json:"flushedIndex"`
	AppliedIndex uint64 `json:"appliedIndex"`
	AppliedTerm  uint64 `json:"appliedTerm"`
	// LastTerm is the term of the entry at LastIndex. Of two logs, the one with the higher LastTerm is more up
	// to date, and LastIndex only breaks a tie (section 3.6.1 of the Raft thesis).
	LastTerm uint64 `json:"lastTerm"`
}

// replayCommittedEntries applies the entries that startup would apply without contacting other members: those
// known to be committed, or the whole log if the member is the only voter.
func (k *dataDirChecker) replayCommittedEntries(m *state.Machine) (r Log, err error) {
	log := raftgroup.GroupLog(k.storage.WAL, m.Group())
	if err := raftgroup.CheckLog(log); err != nil {
		return r, err
	}
	r.FirstIndex = log.FirstIndex()
	r.LastIndex = log.LastIndex()
	r.CommitIndex = log.HardState().GetCommit()
	if r.LastTerm, err = log.Term(r.LastIndex); err != nil {
		return r, fmt.Errorf("read the term of entry %d: %w", r.LastIndex, err)
	}
	r.FlushedIndex, _ = m.AppliedIndexAndTerm()
	last := r.CommitIndex
	if len(m.ConfState().Voters) == 1 {
		last = r.LastIndex
	}
	err = raftgroup.ReplayLog(log, m, last)
	r.AppliedIndex, r.AppliedTerm = m.AppliedIndexAndTerm()
	return r, err
}

// verifyFirstGroupKeyspaces reads all keys and revisions of the keyspaces in the first Raft group, to verify that
// they are readable, and adds the results to the report. rev is the revision at which the default keyspace is
// hashed.
func (k *dataDirChecker) verifyFirstGroupKeyspaces(rev int64) (err error) {
	m := k.storage.FirstGroupStateMachine()
	r := k.report
	r.MemberCount = len(m.Members())
	_, self, err := k.storage.DataDir.Metadata().ParseClusterAndMemberID()
	if err != nil {
		return err
	}
	if _, ok := m.Member(self); !ok && r.AppliedIndex > 0 {
		r.addNote("according to its own data, this member has been removed from the cluster")
	}
	if r.Content, err = ReadKeyspaceContent(m.Keyspace, rev); err != nil {
		return err
	}
	r.Keyspaces, err = checkKeyspaces(m, m)
	return err
}

// replaceScratchPathsInError replaces the scratch directory with the data directory in the text of err. RocksDB
// opens the data files through links in the scratch directory, so its errors name temporary paths that mean
// nothing to the user.
func (k *dataDirChecker) replaceScratchPathsInError(err error) error {
	var coded *exit.Error
	text := strings.ReplaceAll(err.Error(), k.scratchDir, k.config.DataDir)
	if !errors.As(err, &coded) || text == err.Error() {
		return err
	}
	return &exit.Error{Code: coded.Code, Err: errors.New(text)}
}
