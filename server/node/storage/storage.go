// Package storage opens what a member has in its data dir: the log, which all groups share, and an
// engine with the state of each group. node runs hosts over it. The check of a data dir, a restore
// and --force-new-cluster work on it while nobody takes part in Raft.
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

// Options say how the data of a member are opened.
type Options struct {
	Config  *config.Config
	Shares  *sizing.Shares
	Metrics *metrics.Metrics
	// EngineBudget is the memory that the RocksDB engines of all groups share; nil: each engine has
	// its own.
	EngineBudget *rocksdb.Budget
	// Opener returns what opens the engines of a group, given what usually does; nil: the usual.
	Opener func(id state.GroupID, usual engine.Opener) engine.Opener
	// OpenState opens the state of a group; nil: as quickly as possible. If it returns a state with
	// an error, Close closes the state.
	OpenState func(*replica.Engines, state.Options) (*state.Machine, error)
}

// Storage has the open data of a member. Home, Begin and PrepareLevel may run concurrently with
// everything.
type Storage struct {
	Dir *datadir.Dir
	Log *wal.Log
	// First is the first group. It is empty before Open.
	First *Group

	o       Options
	further []*Group
}

// New returns the storage in a data dir, without opening it. Close also closes the dir.
func New(dir *datadir.Dir, o Options) *Storage { return &Storage{Dir: dir, First: &Group{}, o: o} }

// Open opens the log, and engine and state of the first group.
func (s *Storage) Open() error {
	e, err := s.openEngine()
	if err != nil {
		return err
	}
	s.First.Engines.HasImageRoom = s.o.Shares.HasImageRoom
	s.First.machine, err = s.openState(s.First.Engines, s.stateOptions(e))
	return err
}

// openEngine opens the log, and the engine of the first group.
func (s *Storage) openEngine() (e engine.Engine, err error) {
	c := s.o.Config
	s.Log, err = wal.Open(wal.Options{FS: s.Dir.FS(), Dir: s.Dir.LogPath(), SegmentSizeBytes: s.o.Shares.SegmentBytes(), Logger: c.Logger, Observer: s.o.Metrics.Log})
	if err != nil {
		return nil, fmt.Errorf("open the log: %w", err)
	}
	s.First.Engines, e, err = replica.OpenEngines(s.Dir.FS(), s.Dir.EnginePath(state.FirstGroup), s.opener(state.FirstGroup))
	return e, err
}

func (s *Storage) openState(engines *replica.Engines, o state.Options) (*state.Machine, error) {
	if err := engines.Unremoved; err != nil {
		s.o.Config.Logger.Warn("could not remove data that are no longer used; the next start tries it again", "error", err)
	}
	if s.o.OpenState != nil {
		return s.o.OpenState(engines, o)
	}
	m, err := engines.OpenState(o)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open the state: %w", err), o.Engine.Close())
	}
	return m, nil
}

func (s *Storage) stateOptions(e engine.Engine) state.Options {
	// Simple tokens end with the process.
	tokens := auth.NewTokens(time.Duration(s.o.Config.AuthTokenTTLSeconds)*time.Second, time.Now)
	return state.Options{Engine: e, Group: state.FirstGroup, Tokens: tokens, Leases: s.o.Metrics.Lease, OnImage: s.noteImage}
}

// noteImage logs whether the start could use the image of the index, which saves time.
func (s *Storage) noteImage(err error) {
	switch {
	case err == nil:
		s.o.Config.Logger.Info("the index of the keys was read from its image")
	case errors.Is(err, mvcc.ErrNoImage):
		s.o.Config.Logger.Info("the index of the keys is built from all rows", "reason", err)
	default:
		s.o.Config.Logger.Warn("the index of the keys is built from all rows, its image cannot be read", "error", err)
	}
}

func (s *Storage) opener(id state.GroupID) engine.Opener {
	c := s.o.Config
	var usual engine.Opener = memory.Opener{FS: s.Dir.FS(), Logger: c.Logger}
	if c.StorageEngine == config.EngineRocksDB {
		usual = rocksdb.Opener{Options: c.RocksDB, VolumeBytes: s.o.Shares.VolumeBytes(), Logger: slog.New(rocksDBLog{c.Logger.Handler()}), Budget: s.o.EngineBudget}
	}
	usual = engine.Observe(usual, s.o.Metrics.Engine)
	if s.o.Opener != nil {
		return s.o.Opener(id, usual)
	}
	return usual
}

// Close closes everything that is open. Hosts have to be closed before.
func (s *Storage) Close() error { return errors.Join(s.closeData(), s.Dir.Close()) }

// closeData closes the engines and the log, and keeps the lock of the data directory.
func (s *Storage) closeData() error {
	var errs []error
	for _, g := range slices.Concat(s.further, []*Group{s.First}) {
		errs = append(errs, g.close())
	}
	if s.Log != nil {
		errs = append(errs, s.Log.Close())
	}
	return errors.Join(errs...)
}
