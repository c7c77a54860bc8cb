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
	"metastore.io/metastore/server/raft/replica"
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
	Config  *config.Config
	Budgets *sizing.Budgets
	Metrics *metrics.Metrics
	// EngineBudget is the memory shared by the RocksDB engines of all groups. If it is nil, each engine has
	// its own.
	EngineBudget *rocksdb.Budget
	// WrapOpener, if not nil, wraps the default engine opener of a group.
	WrapOpener func(id state.GroupID, base engine.Opener) engine.Opener
	// OpenState, if not nil, replaces the default (fastest) way of opening a group's state machine. If it
	// returns both a machine and an error, Close closes the machine.
	OpenState func(*replica.Engines, state.Options) (*state.Machine, error)
}

// Storage holds a member's open data. FirstMachine, MarkReady and PrepareLevel are safe for concurrent use
// with all other methods.
type Storage struct {
	Dir *datadir.Dir
	Log *wal.Log
	// First is the first Raft group. It is empty until Open is called.
	First *Group

	opts             Options
	additionalGroups []*Group
}

// New returns an unopened Storage for a data directory. Close also closes dir.
func New(dir *datadir.Dir, o Options) *Storage { return &Storage{Dir: dir, First: &Group{}, opts: o} }

// Open opens the WAL, and the engine and state machine of the first group.
func (s *Storage) Open() error {
	e, err := s.openEngine()
	if err != nil {
		return err
	}
	s.First.Engines.HasCheckpointSpace = s.opts.Budgets.HasCheckpointSpace
	s.First.machine, err = s.openState(s.First.Engines, s.stateOptions(e))
	return err
}

// openEngine opens the WAL and the engine of the first group.
func (s *Storage) openEngine() (e engine.Engine, err error) {
	c := s.opts.Config
	s.Log, err = wal.Open(wal.Options{FS: s.Dir.FS(), Dir: s.Dir.LogPath(), SegmentSizeBytes: s.opts.Budgets.SegmentBytes(), Logger: c.Logger, Observer: s.opts.Metrics.Log})
	if err != nil {
		return nil, fmt.Errorf("open the WAL: %w", err)
	}
	s.First.Engines, e, err = replica.OpenEngines(s.Dir.FS(), s.Dir.EnginePath(state.FirstGroup), s.opener(state.FirstGroup))
	return e, err
}

func (s *Storage) openState(engines *replica.Engines, o state.Options) (*state.Machine, error) {
	if err := engines.CleanupErr; err != nil {
		s.opts.Config.Logger.Warn("failed to remove obsolete data; will retry at the next start", "error", err)
	}
	if s.opts.OpenState != nil {
		return s.opts.OpenState(engines, o)
	}
	m, err := engines.OpenState(o)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open the state: %w", err), o.Engine.Close())
	}
	return m, nil
}

func (s *Storage) stateOptions(e engine.Engine) state.Options {
	// Simple tokens do not survive a restart.
	tokens := auth.NewTokens(time.Duration(s.opts.Config.AuthTokenTTLSeconds)*time.Second, time.Now)
	return state.Options{Engine: e, Group: state.FirstGroup, Tokens: tokens, Leases: s.opts.Metrics.Lease, OnCheckpoint: s.logCheckpointResult}
}

// logCheckpointResult logs whether startup could load the index checkpoint, which is faster than rebuilding
// the index.
func (s *Storage) logCheckpointResult(err error) {
	switch {
	case err == nil:
		s.opts.Config.Logger.Info("loaded the key index from its checkpoint")
	case errors.Is(err, mvcc.ErrCheckpointMismatch):
		s.opts.Config.Logger.Info("rebuilding the key index from all rows", "reason", err)
	default:
		s.opts.Config.Logger.Warn("rebuilding the key index from all rows because its checkpoint is unreadable", "error", err)
	}
}

func (s *Storage) opener(id state.GroupID) engine.Opener {
	c := s.opts.Config
	var base engine.Opener = memory.Opener{FS: s.Dir.FS(), Logger: c.Logger}
	if c.StorageEngine == config.EngineRocksDB {
		base = rocksdb.Opener{Options: c.RocksDB, VolumeBytes: s.opts.Budgets.VolumeBytes(), Logger: slog.New(rocksDBLogFilter{c.Logger.Handler()}), Budget: s.opts.EngineBudget}
	}
	base = engine.Observe(base, s.opts.Metrics.Engine)
	if s.opts.WrapOpener != nil {
		return s.opts.WrapOpener(id, base)
	}
	return base
}

// Close closes everything that is open. The Raft drivers must be closed first.
func (s *Storage) Close() error { return errors.Join(s.closeData(), s.Dir.Close()) }

// closeData closes the engines and the WAL, but keeps the data directory locked.
func (s *Storage) closeData() error {
	var errs []error
	for _, g := range slices.Concat(s.additionalGroups, []*Group{s.First}) {
		errs = append(errs, g.close())
	}
	if s.Log != nil {
		errs = append(errs, s.Log.Close())
	}
	return errors.Join(errs...)
}
