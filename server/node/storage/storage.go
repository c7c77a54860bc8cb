// Package storage opens the contents of a member's data directory: the WAL, which all Raft groups share, and
// one engine and state machine per group. Package node runs the groups on top of it. The offline data
// directory check, restore and --force-new-cluster use it while Raft is not running.
package storage

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/metrics"
	"metastore.io/metastore/server/node/sizing"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/engine/rocksdb"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// Options configures how a member's data is opened.
type Options struct {
	Config          *config.Config
	ResourceBudgets *sizing.ResourceBudgets
	Metrics         *metrics.Metrics
	// RocksDBBudget is the memory shared by the RocksDB engines of all groups. If it is nil, each engine has
	// its own.
	RocksDBBudget *rocksdb.SharedBudget
	// OnLatentCorruption is passed to rocksdb.Opener, and may be nil.
	OnLatentCorruption func(error)
	// WrapEngineOpener, if not nil, wraps the default engine opener of a group.
	WrapEngineOpener func(id state.GroupID, base engine.Opener) engine.Opener
	// OpenStateMachine, if not nil, replaces the default function that opens each Raft group's state machine.
	// If it returns both a state machine and an error, Storage.Close closes that state machine.
	OpenStateMachine func(*raftgroup.Engines, state.Options) (*state.Machine, error)
	// IndexMemory is passed on to state.Options.
	IndexMemory func() state.IndexMemory
}

// Storage holds a member's open data directory, WAL and storage engines. FirstGroupStateMachine,
// MarkInitialized and RecordFeatureLevel are safe for concurrent use with all other methods.
type Storage struct {
	DataDir *datadir.Dir
	WAL     *wal.Log
	// FirstGroup holds the storage engine and state machine of the first Raft group. Its fields are unset
	// until Open is called.
	FirstGroup *GroupStorage

	opts             Options
	additionalGroups []*GroupStorage
}

// New returns an unopened Storage for a data directory. Close also closes dir.
func New(dir *datadir.Dir, o Options) *Storage {
	return &Storage{DataDir: dir, FirstGroup: &GroupStorage{}, opts: o}
}

// Open opens the WAL, and the engine and state machine of the first group.
func (s *Storage) Open() error {
	e, err := s.openWALAndFirstGroupEngine()
	if err != nil {
		return err
	}
	s.FirstGroup.Engines.HasCheckpointSpace = s.opts.ResourceBudgets.HasSpaceForIndexCheckpoint
	s.FirstGroup.initialStateMachine, err = s.openStateMachine(s.FirstGroup.Engines, s.stateMachineOptions(e))
	return err
}

// openWALAndFirstGroupEngine opens the WAL and the engine of the first group.
func (s *Storage) openWALAndFirstGroupEngine() (e engine.Engine, err error) {
	c := s.opts.Config
	s.WAL, err = wal.Open(wal.Options{
		FS: s.DataDir.FS(), Dir: s.DataDir.WALPath(), SegmentSizeBytes: s.opts.ResourceBudgets.WALSegmentBytes(),
		Logger: c.Logger, Observer: s.opts.Metrics.WALObserver,
	})
	if err != nil {
		return nil, fmt.Errorf("open the WAL: %w", err)
	}
	s.FirstGroup.Engines, e, err = raftgroup.OpenEngines(s.DataDir.FS(), s.DataDir.EnginePath(state.FirstGroup),
		s.newEngineOpener(state.FirstGroup))
	return e, err
}

func (s *Storage) openStateMachine(engines *raftgroup.Engines, o state.Options) (*state.Machine, error) {
	if err := engines.CleanupErr; err != nil {
		s.opts.Config.Logger.Warn("failed to remove obsolete storage engine data; will retry at the next start", "error", err)
	}
	if s.opts.OpenStateMachine != nil {
		return s.opts.OpenStateMachine(engines, o)
	}
	m, err := engines.OpenStateMachine(o)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open the state machine: %w", err), o.Engine.Close())
	}
	return m, nil
}

func (s *Storage) stateMachineOptions(e engine.Engine) state.Options {
	// Simple auth tokens are kept only in memory, so every start begins with an empty token store.
	tokens := auth.NewSimpleTokenStore(time.Duration(s.opts.Config.AuthTokenTTLSeconds)*time.Second, time.Now)
	return state.Options{
		Engine: e, Group: state.FirstGroup, AuthTokens: tokens, LeaseObserver: s.opts.Metrics.LeaseObserver,
		OnCheckpointLoad: s.logIndexCheckpointLoad,
		IndexMemory:      s.opts.IndexMemory,
		HashCompactions:  s.opts.Config.FeatureGates.Enabled(config.CompactHashCheck),
	}
}

// logIndexCheckpointLoad logs whether startup could load the index checkpoint, which is faster than rebuilding
// the index.
func (s *Storage) logIndexCheckpointLoad(err error) {
	switch {
	case err == nil:
		s.opts.Config.Logger.Info("loaded the key index from its checkpoint")
	case errors.Is(err, mvcc.ErrCheckpointMismatch):
		s.opts.Config.Logger.Info("rebuilding the key index from all rows", "reason", err)
	default:
		s.opts.Config.Logger.Warn("rebuilding the key index from all rows because its checkpoint is unreadable", "error", err)
	}
}

func (s *Storage) newEngineOpener(id state.GroupID) engine.Opener {
	c := s.opts.Config
	var base engine.Opener = memory.Opener{FS: s.DataDir.FS(), Logger: c.Logger}
	if c.StorageEngine == config.EngineRocksDB {
		options := c.RocksDBOptions
		options.WriteBufferBytes = s.opts.ResourceBudgets.WriteBufferBytes()
		base = rocksdb.Opener{
			Options: options, VolumeBytes: s.opts.ResourceBudgets.VolumeBytes(),
			Logger: slog.New(rocksDBLogFilter{c.Logger.Handler()}), Budget: s.opts.RocksDBBudget,
			OnLatentCorruption: s.opts.OnLatentCorruption,
		}
	}
	base = engine.WithObserver(base, s.opts.Metrics.EngineObserver)
	if s.opts.WrapEngineOpener != nil {
		return s.opts.WrapEngineOpener(id, base)
	}
	return base
}

// Close closes everything that is open. The Raft drivers must be closed first.
func (s *Storage) Close() error { return errors.Join(s.closeEnginesAndWAL(), s.DataDir.Close()) }

// closeEnginesAndWAL closes the engines and the WAL, but keeps the data directory locked.
func (s *Storage) closeEnginesAndWAL() error {
	var errs []error
	for _, g := range slices.Concat(s.additionalGroups, []*GroupStorage{s.FirstGroup}) {
		errs = append(errs, g.close())
	}
	if s.WAL != nil {
		errs = append(errs, s.WAL.Close())
	}
	return errors.Join(errs...)
}
