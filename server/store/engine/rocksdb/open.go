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

// Built reports whether this binary was built with RocksDB.
const Built = true

// familyNames lists the column families, which are part of the on-disk format. RocksDB requires the default
// column family, which stays empty. The others correspond to the spaces.
var familyNames = [1 + engine.SpaceCount]string{"default", "meta", "revisions"}

// Open opens the database in dir, or creates one if dir is empty.
func (o Opener) Open(dir string) (engine.Engine, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	e, err := o.open(dir, true)
	if err != nil {
		return nil, fmt.Errorf("open RocksDB in %s: %w", dir, err)
	}
	o.Logger.Info("opened RocksDB", "dir", dir, "options", o.Options)
	return e, nil
}

// open opens the database. If autoCompact is false, automatic compactions are disabled.
func (o Opener) open(dir string, autoCompact bool) (*rocksEngine, error) {
	if err := prepareDir(dir); err != nil {
		return nil, err
	}
	if err := checkManifest(dir); err != nil {
		return nil, err
	}
	b := o.Budget
	if b == nil {
		b = NewBudget()
	}
	parts, cache := b.acquire(o.Options)
	e, err := o.openWith(dir, autoCompact, parts, cache)
	if err != nil {
		b.release(nil)
		return nil, err
	}
	if err := b.register(e, o, parts); err != nil {
		return nil, errors.Join(err, e.Close())
	}
	return e, nil
}

// openWith opens the database with one share of a budget that has the given number of shares.
func (o Opener) openWith(dir string, autoCompact bool, parts int, cache *grocksdb.Cache) (*rocksEngine, error) {
	part, p := o.share(parts)
	s, err := newSettings(part, p, cache)
	if err != nil {
		return nil, err
	}
	defer s.destroy()
	s.opts.SetDisableAutoCompactions(!autoCompact)
	if err := logTo(s.opts, o.Logger); err != nil {
		return nil, err
	}
	families := []*grocksdb.Options{s.opts, s.opts, s.opts}
	if err := tolerateFullVolume(s.opts); err != nil {
		return nil, err
	}
	barrier, err := newWriteBarrier(s.opts)
	if err != nil {
		return nil, err
	}
	db, cfs, err := grocksdb.OpenDbColumnFamilies(s.opts, dir, familyNames[:], families)
	if err != nil {
		return nil, openError(err)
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

// openError translates an error from opening RocksDB.
func openError(err error) error {
	text := err.Error()
	for _, lockMessage := range []string{"While lock file", "lock hold by current process", "No locks available"} {
		if strings.Contains(text, lockMessage) {
			return fmt.Errorf("another process has the database open (%s)", text)
		}
	}
	return wrapError(err)
}

// settings holds the grocksdb option objects for opening a database. RocksDB copies them.
type settings struct {
	opts  *grocksdb.Options
	table *grocksdb.BlockBasedTableOptions
}

// fixedOptions holds options that have no setter in grocksdb. Close need not flush, because the Raft log has
// the rows. Flushes run sequentially: with two at a time, the later one could finish first, and batches would
// become durable out of order.
const fixedOptions = "avoid_flush_during_shutdown=true;max_background_flushes=1"

func newSettings(o Options, p compactionSizes, cache *grocksdb.Cache) (*settings, error) {
	base := grocksdb.NewDefaultOptions()
	defer base.Destroy()
	text := fixedOptions
	for name, value := range p.dynamicOptions(o) {
		text += fmt.Sprintf(";%s=%d", name, value)
	}
	opts, err := grocksdb.GetOptionsFromString(base, text)
	if err != nil {
		return nil, fmt.Errorf("options %s: %w", text, err)
	}
	s := &settings{opts: opts, table: grocksdb.NewDefaultBlockBasedTableOptions()}
	s.setTable(o, cache)
	s.setTunables(o)
	s.setFixed()
	return s, nil
}

// blockBytes is the SST block size, the unit of compression and reads. With RocksDB's default of 4 KiB,
// writing a million rows takes 25% longer and the indexes need four times the memory.
const blockBytes = 16 << 10

// tableFormatVersion is the newest SST format that RocksDB 7.8 reads. Later releases default to
// newer formats, which would prevent a rollback to a binary that links an older RocksDB.
const tableFormatVersion = 5

// setTable sets the SST options. Indexes and filters are kept in the block cache, so that the cache size
// limits the memory used by reads.
func (s *settings) setTable(o Options, cache *grocksdb.Cache) {
	s.table.SetBlockCache(cache)
	s.table.SetCacheIndexAndFilterBlocks(true)
	s.table.SetCacheIndexAndFilterBlocksWithHighPriority(true)
	s.table.SetPinL0FilterAndIndexBlocksInCache(true)
	s.table.SetFormatVersion(tableFormatVersion)
	s.table.SetBlockSize(blockBytes)
	if o.BloomBitsPerKey > 0 {
		s.table.SetFilterPolicy(grocksdb.NewBloomFilterFull(float64(o.BloomBitsPerKey)))
	}
	s.opts.SetBlockBasedTableFactory(s.table)
}

func (s *settings) setTunables(o Options) {
	s.opts.SetMaxWriteBufferNumber(o.MaxWriteBufferNumber)
	s.setJobs(o.MaxBackgroundJobs)
	s.opts.SetCompression(map[Compression]grocksdb.CompressionType{
		None: grocksdb.NoCompression, Snappy: grocksdb.SnappyCompression,
		LZ4: grocksdb.LZ4Compression, ZSTD: grocksdb.ZSTDCompression,
	}[o.Compression])
	s.opts.SetLevel0FileNumCompactionTrigger(o.Level0FileNumCompactionTrigger)
	s.opts.SetMaxOpenFiles(o.MaxOpenFiles)
	s.opts.SetBytesPerSync(uint64(o.BytesPerSync))
}

// setJobs divides the background jobs as RocksDB does by default, with a quarter for flushes. Each engine
// runs only one flush at a time (see fixedOptions), but all engines share the thread pool.
func (s *settings) setJobs(n int) {
	flushes := max(n/4, 1)
	s.opts.SetMaxBackgroundJobs(n)
	s.opts.SetMaxBackgroundCompactions(max(n-flushes, 1)) //nolint:staticcheck // RocksDB sets it to 1 beside max_background_flushes
	env := grocksdb.NewDefaultEnv()
	defer env.Destroy()
	env.SetHighPriorityBackgroundThreads(flushes)
}

// manifestPreallocationBytes is how much space RocksDB preallocates for a manifest at a time. Every open
// starts a new manifest, even on a nearly full volume. RocksDB's default is 4 MiB.
const manifestPreallocationBytes = 64 << 10

// manifestRolloverBytes is the size at which RocksDB starts a new manifest that lists only the live files. It
// is enough for 20,000 files. RocksDB's default is 1 GiB, which does not fit on a small volume and would have
// to be read at every start.
const manifestRolloverBytes = 4 << 20

// setFixed sets the options that the contract of package engine depends on.
func (s *settings) setFixed() {
	s.opts.SetCreateIfMissing(true)
	s.opts.SetCreateIfMissingColumnFamilies(true)
	s.opts.SetParanoidChecks(true)
	s.opts.SetAtomicFlush(true)
	s.opts.SetLevelCompactionDynamicLevelBytes(true)
	s.opts.SetStatsDumpPeriodSec(0)
	s.opts.SetStatsPersistPeriodSec(0)
	s.opts.SetManifestPreallocationSize(manifestPreallocationBytes)
	s.opts.SetMaxManifestFileSize(manifestRolloverBytes)
}

func (s *settings) destroy() {
	s.opts.Destroy()
	s.table.Destroy()
}
