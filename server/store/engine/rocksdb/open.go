//go:build rocksdb

package rocksdb

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/linxGnu/grocksdb"

	"metastore.io/metastore/server/store/engine"
)

// IsCompiledIn reports whether this binary was built with RocksDB.
const IsCompiledIn = true

// columnFamilyNames lists the column families, which are part of the on-disk format. RocksDB requires the
// default column family, which stays empty. Each of the others stores one engine.Space.
var columnFamilyNames = [1 + engine.SpaceCount]string{"default", "meta", "revisions"}

// Open opens the database in dir, or creates one if dir is empty.
func (o Opener) Open(dir string) (engine.Engine, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	e, err := o.openEngine(dir, true)
	if err != nil {
		return nil, fmt.Errorf("open RocksDB in %s: %w", dir, err)
	}
	o.Logger.Info("opened RocksDB", "dir", dir, "options", o.Options)
	return e, nil
}

// openEngine opens the database. If autoCompact is false, automatic compactions are disabled.
func (o Opener) openEngine(dir string, autoCompact bool) (*rocksEngine, error) {
	if err := prepareDir(dir); err != nil {
		return nil, err
	}
	if err := checkManifest(dir); err != nil {
		return nil, err
	}
	b := o.Budget
	if b == nil {
		b = NewSharedBudget()
	}
	parts, cache := b.acquireBlockCache(o.Options)
	e, err := o.openWithSharedResources(dir, autoCompact, parts, cache)
	if err != nil {
		b.releaseEngine(nil)
		return nil, err
	}
	if err := b.registerEngine(e, o, parts); err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return e, nil
}

// openWithSharedResources opens the database with 1/parts of the memtable memory and compaction space that the
// member's engines share.
func (o Opener) openWithSharedResources(dir string, autoCompact bool, parts int, cache *grocksdb.Cache) (*rocksEngine, error) {
	part, p := o.perEngineOptions(parts)
	s, err := newNativeOptions(part, p, cache)
	if err != nil {
		return nil, err
	}
	defer s.destroy()
	s.dbOptions.SetDisableAutoCompactions(!autoCompact)
	if err := attachLogger(s.dbOptions, o.Logger); err != nil {
		return nil, err
	}
	if err := separateLargeRows(s.dbOptions); err != nil {
		return nil, err
	}
	families := []*grocksdb.Options{s.dbOptions, s.dbOptions, s.dbOptions}
	if err := keepUsableAfterDiskFull(s.dbOptions); err != nil {
		return nil, err
	}
	if err := tolerateCorruptCompactions(s.dbOptions, o.OnLatentCorruption); err != nil {
		return nil, err
	}
	barrier, err := newWriteBarrier(s.dbOptions)
	if err != nil {
		return nil, err
	}
	db, cfs, err := grocksdb.OpenDbColumnFamilies(s.dbOptions, dir, columnFamilyNames[:], families)
	if err != nil {
		return nil, translateOpenError(err)
	}
	e, err := newRocksEngine(db, cfs, barrier, p)
	if err != nil {
		for _, cf := range cfs {
			cf.Destroy()
		}
		db.Close()
		return nil, err
	}
	return e, nil
}

// prepareDir creates dir durably. It rejects a directory that has SST files but no CURRENT file, which names
// the manifest: RocksDB would treat the directory as empty and create a new database over the old one.
func prepareDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	parent, err := os.Open(filepath.Dir(dir))
	if err != nil {
		return err
	}
	if err := errors.Join(parent.Sync(), parent.Close()); err != nil {
		return err
	}
	current := filepath.Join(dir, "CURRENT")
	if _, err := os.Stat(current); err == nil || !errors.Is(err, os.ErrNotExist) {
		return err
	}
	tables, err := filepath.Glob(filepath.Join(dir, "*.sst"))
	if err == nil && len(tables) > 0 {
		err = fmt.Errorf("%w: %s is missing, but %d table files exist", engine.ErrCorrupt, current, len(tables))
	}
	return err
}

// translateOpenError converts an error from opening RocksDB: a failure to lock the database gets a clearer
// message, and corruption wraps engine.ErrCorrupt.
func translateOpenError(err error) error {
	text := err.Error()
	for _, lockMessage := range []string{"While lock file", "lock hold by current process", "No locks available"} {
		if strings.Contains(text, lockMessage) {
			return fmt.Errorf("another process has the database open (%s)", text)
		}
	}
	return wrapCorruptionError(err)
}

// nativeOptions holds the grocksdb option objects for opening a database. RocksDB copies them.
type nativeOptions struct {
	dbOptions    *grocksdb.Options
	tableOptions *grocksdb.BlockBasedTableOptions
}

// fixedOptions holds RocksDB options that have no setter in grocksdb. Flushing at shutdown is disabled,
// because unflushed writes are replayed from the Raft log. Only one flush runs at a time: with two, the later
// one could finish first, and batches would become durable out of order.
const fixedOptions = "avoid_flush_during_shutdown=true;max_background_flushes=1"

func newNativeOptions(o Options, p compactionLimits, cache *grocksdb.Cache) (*nativeOptions, error) {
	base := grocksdb.NewDefaultOptions()
	defer base.Destroy()
	text := fixedOptions
	for name, value := range p.dynamicOptions(o) {
		text += fmt.Sprintf(";%s=%d", name, value)
	}
	opts, err := grocksdb.GetOptionsFromString(base, text)
	if err != nil {
		return nil, fmt.Errorf("parse RocksDB options %s: %w", text, err)
	}
	s := &nativeOptions{dbOptions: opts, tableOptions: grocksdb.NewDefaultBlockBasedTableOptions()}
	s.setTableOptions(o, cache)
	s.setTunableOptions(o)
	s.setRequiredOptions()
	return s, nil
}

// sstBlockBytes is the SST block size, the unit of compression and reads. With RocksDB's default of 4 KiB,
// writing a million rows takes 25% longer and the indexes need four times the memory. Large rows end
// a block earlier; see block_policy.cc.
const sstBlockBytes = 16 << 10

// indexRestartInterval is the number of SST index entries that are delta-encoded together. RocksDB's default
// of 1 stores each in full, which takes too much of the block cache when every large row has an entry.
const indexRestartInterval = 16

// tableFormatVersion is the newest SST format that RocksDB 7.8 reads. Later releases default to
// newer formats, which would prevent a rollback to a binary that links an older RocksDB.
const tableFormatVersion = 5

// setTableOptions sets the SST options. Indexes and filters are kept in the block cache, so that the cache size
// limits the memory used by reads.
func (s *nativeOptions) setTableOptions(o Options, cache *grocksdb.Cache) {
	s.tableOptions.SetBlockCache(cache)
	s.tableOptions.SetCacheIndexAndFilterBlocks(true)
	s.tableOptions.SetCacheIndexAndFilterBlocksWithHighPriority(true)
	s.tableOptions.SetPinL0FilterAndIndexBlocksInCache(true)
	s.tableOptions.SetFormatVersion(tableFormatVersion)
	s.tableOptions.SetBlockSize(sstBlockBytes)
	s.tableOptions.SetIndexBlockRestartInterval(indexRestartInterval)
	if o.BloomBitsPerKey > 0 {
		s.tableOptions.SetFilterPolicy(grocksdb.NewBloomFilterFull(float64(o.BloomBitsPerKey)))
	}
	s.dbOptions.SetBlockBasedTableFactory(s.tableOptions)
}

func (s *nativeOptions) setTunableOptions(o Options) {
	s.dbOptions.SetMaxWriteBufferNumber(o.MaxWriteBufferNumber)
	s.setBackgroundJobs(o.MaxBackgroundJobs)
	s.dbOptions.SetCompression(map[Compression]grocksdb.CompressionType{
		NoCompression: grocksdb.NoCompression, SnappyCompression: grocksdb.SnappyCompression,
		LZ4Compression: grocksdb.LZ4Compression, ZSTDCompression: grocksdb.ZSTDCompression,
	}[o.Compression])
	s.dbOptions.SetLevel0FileNumCompactionTrigger(o.Level0FileNumCompactionTrigger)
	s.dbOptions.SetMaxOpenFiles(o.MaxOpenFiles)
	s.dbOptions.SetBytesPerSync(uint64(o.BytesPerSync))
}

// setBackgroundJobs assigns a quarter of the n background threads to flushes and the rest to compactions, as
// RocksDB does by default. Several flush threads are useful because all engines share them, although each
// engine runs only one flush at a time.
func (s *nativeOptions) setBackgroundJobs(n int) {
	flushes := max(n/4, 1)
	s.dbOptions.SetMaxBackgroundJobs(n)
	s.dbOptions.SetMaxBackgroundCompactions(max(n-flushes, 1)) //nolint:staticcheck // RocksDB sets it to 1 beside max_background_flushes
	env := grocksdb.NewDefaultEnv()
	defer env.Destroy()
	env.SetHighPriorityBackgroundThreads(flushes)
}

// manifestPreallocationBytes is how much disk space RocksDB preallocates for a manifest at a time. It is far
// below RocksDB's default of 4 MiB, because every open creates a new manifest, which must succeed even on a
// nearly full volume.
const manifestPreallocationBytes = 64 << 10

// manifestRolloverBytes is the size at which RocksDB starts a new manifest that lists only the live files. It
// is enough for 20,000 files. RocksDB's default is 1 GiB, which does not fit on a small volume and would have
// to be read at every start.
const manifestRolloverBytes = 4 << 20

// setRequiredOptions sets the RocksDB options that are not tunable, because the guarantees of engine.Engine
// depend on them.
func (s *nativeOptions) setRequiredOptions() {
	s.dbOptions.SetCreateIfMissing(true)
	s.dbOptions.SetCreateIfMissingColumnFamilies(true)
	s.dbOptions.SetParanoidChecks(true)
	s.dbOptions.SetAtomicFlush(true)
	s.dbOptions.SetLevelCompactionDynamicLevelBytes(true)
	s.dbOptions.SetStatsDumpPeriodSec(0)
	s.dbOptions.SetStatsPersistPeriodSec(0)
	s.dbOptions.SetManifestPreallocationSize(manifestPreallocationBytes)
	s.dbOptions.SetMaxManifestFileSize(manifestRolloverBytes)
}

func (s *nativeOptions) destroy() {
	s.dbOptions.Destroy()
	s.tableOptions.Destroy()
}
