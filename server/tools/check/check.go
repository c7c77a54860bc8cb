// Package check verifies the data dir of a member that does not run, for metastore check. It opens
// the same storage as a start, and changes nothing.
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
	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/engine/rocksdb"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// Options say what Run looks at.
type Options struct {
	DataDir string
	// Revision is the revision to hash; 0 is the newest. To compare members, hash the same revision
	// at the same compact revision.
	Revision int64
	// Read may read more of the state of the first group when everything else is sound; nil: nothing.
	Read func(*state.Machine) error
}

// Report describes a data dir without damage. IDs are hexadecimal.
type Report struct {
	DataDir      string `json:"dataDir"`
	Engine       string `json:"engine"`
	ClusterID    string `json:"clusterID"`
	MemberID     string `json:"memberID"`
	Incarnations uint64 `json:"incarnations"`
	// Started is false if there is no first state yet. Then nothing below is set.
	Started bool `json:"started"`
	Members int  `json:"members"`

	Log
	// Segments are the files of the log, which all groups share.
	Segments int `json:"segments"`

	Content
	// Keyspaces has all keyspaces except the default one, by ID.
	Keyspaces []Keyspace `json:"keyspaces,omitempty"`
	// Groups has all groups except the first one, whose log is above.
	Groups []Group `json:"groups,omitempty"`

	// Notes tell what is unusual but harmless.
	Notes []string `json:"notes,omitempty"`
}

func (r *Report) note(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

// Run verifies the data dir of a member that does not run. It runs the code of a start, and also
// reads all other blocks and rows. It changes nothing. Its errors have the exit codes that a start
// would end with.
func Run(o Options) (*Report, error) {
	k, err := newChecker(o.DataDir)
	if err != nil {
		return nil, err
	}
	if err := k.close(k.run(o)); err != nil {
		return nil, err
	}
	return k.report, nil
}

// checker opens a data dir as a member does, but over an overlay. So recovery's repairs and the
// applied entries stay in memory or in scratch.
type checker struct {
	c       *config.Config
	storage *storage.Storage // nil until the data dir is open
	scratch string
	report  *Report
}

func newChecker(dataDir string) (*checker, error) {
	c := config.Default()
	c.DataDir, c.Logger = path.Clean(dataDir), slog.New(slog.DiscardHandler)
	scratch, err := makeScratch(os.TempDir(), "/dev/shm")
	if err != nil {
		return nil, err
	}
	return &checker{c: &c, scratch: scratch, report: &Report{DataDir: c.DataDir}}, nil
}

// makeScratch makes a folder for temporary files in the first of dirs that allows it. An image with
// nothing but the binary has no /tmp, but every container has shared memory. The folder gets the
// data of applied entries, and small files of RocksDB.
func makeScratch(dirs ...string) (scratch string, err error) {
	var failed error
	for _, dir := range dirs {
		if scratch, err = os.MkdirTemp(dir, "metastore-check-"); err == nil {
			return scratch, nil
		}
		failed = errors.Join(failed, err)
	}
	return "", fmt.Errorf("the check needs a folder for temporary files, set TMPDIR: %w", failed)
}

// close ends a check. It returns the error of the check with its exit code.
func (k *checker) close(err error) error {
	var closing error
	if k.storage != nil {
		closing = k.storage.Close()
	}
	closing = errors.Join(closing, os.RemoveAll(k.scratch))
	if err == nil {
		return closing
	}
	return k.withPlaces(exit.WithCode(err))
}

func (k *checker) run(o Options) (err error) {
	if err := k.open(); err != nil || !k.report.Started {
		return err
	}
	k.report.Segments = k.storage.Log.Segments()
	if k.report.Log, err = k.replay(k.storage.Home()); err != nil {
		return err
	}
	if err := k.readState(o.Revision); err != nil {
		return err
	}
	if err := k.checkGroups(); err != nil || o.Read == nil {
		return err
	}
	return o.Read(k.storage.Home())
}

// open opens everything and compares the parts.
func (k *checker) open() (err error) {
	c := k.c
	if info, err := os.Stat(c.DataDir); err != nil {
		return &exit.Error{Code: exit.Usage, Err: err}
	} else if !info.IsDir() {
		return exit.Errorf(exit.Usage, "%s is not a folder", c.DataDir)
	}
	dir, err := datadir.Open(disk.Overlay(), c.DataDir)
	if err != nil {
		return err
	}
	k.storage = storage.New(dir, storage.Options{Config: c, Shares: sizing.New(c), Metrics: metrics.New(), Opener: k.opener, OpenState: k.openState})
	if err := dir.RequireMember(); err != nil {
		return err
	}
	m, r := dir.Marker(), k.report
	r.Engine, r.ClusterID, r.MemberID, r.Incarnations = m.Engine, m.ClusterID, m.MemberID, m.Starts
	switch {
	case m.Engine != config.EngineMemory && m.Engine != config.EngineRocksDB:
		return exit.Errorf(exit.Newer, "the data dir %s was written by the engine %q, which this version does not have; run a newer version", c.DataDir, m.Engine)
	case m.Restoring:
		return exit.Errorf(exit.Corrupt, "a restore into the data dir %s was cut off; run it again", c.DataDir)
	case !m.Ready:
		r.note("the member's first start was cut off; the next one begins anew")
		return nil
	}
	r.Started = true
	c.StorageEngine = m.Engine
	if err := k.storage.Open(); err != nil {
		return errors.Join(err, k.tryEngine())
	}
	if torn := k.storage.Log.TornTail(); torn.File != "" {
		r.note("%s: offset %d: the last append was not finished; nobody was told that it was, and a start cuts it", torn.File, torn.Offset)
	}
	return k.storage.MatchUp()
}

// tryEngine opens the engine if the log is damaged, so that damage to either is reported at once.
func (k *checker) tryEngine() error {
	if k.storage.Log != nil {
		return nil
	}
	dir := k.storage.Dir
	_, e, err := replica.OpenEngines(dir.FS(), dir.EnginePath(state.FirstGroup), k.opener(state.FirstGroup, nil))
	if e != nil {
		err = errors.Join(err, e.Close())
	}
	return err
}

// openState opens the state from its rows, and compares them with the image that a start may use
// instead.
func (k *checker) openState(engines *replica.Engines, o state.Options) (*state.Machine, error) {
	m, err := state.Open(o)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open the state: %w", err), o.Engine.Close())
	}
	image, err := engines.OpenImage()
	if err != nil || image == nil {
		return m, err
	}
	defer func() { _ = image.Close() }() // only read from
	dir := k.storage.Dir.EnginePath(o.Group)
	switch err := m.CheckImage(image); {
	case errors.Is(err, mvcc.ErrNoImage):
	case errors.Is(err, mvcc.ErrImageDamaged):
		k.report.note("%s: the image of the index is damaged; the next start builds the index from all rows: %v", dir, err)
	case err != nil:
		return m, fmt.Errorf("%s: %w", dir, err)
	}
	return m, nil
}

// opener opens engines without changing their files.
func (k *checker) opener(id state.GroupID, _ engine.Opener) engine.Opener {
	if k.c.StorageEngine == config.EngineRocksDB {
		return rocksdb.Inspector{Opener: rocksdb.Opener{Options: k.c.RocksDB, Logger: k.c.Logger}, Scratch: path.Join(k.scratch, datadir.EngineDir(id))}
	}
	return memory.Opener{FS: k.storage.Dir.FS()}
}

// Log describes the log of a group, with the entries from FirstIndex to LastIndex. The
// engine on disk has everything up to FlushedIndex. The check has applied the log up to
// AppliedIndex.
type Log struct {
	FirstIndex   uint64 `json:"firstIndex"`
	LastIndex    uint64 `json:"lastIndex"`
	CommitIndex  uint64 `json:"commitIndex"`
	FlushedIndex uint64 `json:"flushedIndex"`
	AppliedIndex uint64 `json:"appliedIndex"`
	AppliedTerm  uint64 `json:"appliedTerm"`
}

// replay applies what a start would apply without asking other members: all entries that are known
// to be committed, or the whole log if the member is the only voter.
func (k *checker) replay(m *state.Machine) (r Log, err error) {
	log := replica.LogOf(k.storage.Log, m.Group())
	if err := replica.CheckLog(log); err != nil {
		return r, err
	}
	r.FirstIndex, r.LastIndex, r.CommitIndex = log.FirstIndex(), log.LastIndex(), log.HardState().GetCommit()
	r.FlushedIndex, _ = m.Applied()
	last := r.CommitIndex
	if len(m.ConfState().Voters) == 1 {
		last = r.LastIndex
	}
	err = replica.Replay(log, m, last)
	r.AppliedIndex, r.AppliedTerm = m.Applied()
	return r, err
}

// readState reads every row that a client can ask for.
func (k *checker) readState(rev int64) (err error) {
	m, r := k.storage.Home(), k.report
	r.Members = len(m.Members())
	_, self, err := k.storage.Dir.Marker().IDs()
	if err != nil {
		return err
	}
	if _, ok := m.Member(self); !ok && r.AppliedIndex > 0 {
		r.note("the cluster does not have this member any more, as far as it knows")
	}
	if r.Content, err = ReadContent(m.Keyspace, rev); err != nil {
		return err
	}
	r.Keyspaces, err = checkKeyspaces(m, m)
	return err
}

// withPlaces makes errors name the damaged files in the data dir. RocksDB names the links to its
// files in scratch.
func (k *checker) withPlaces(err error) error {
	var coded *exit.Error
	text := strings.ReplaceAll(err.Error(), k.scratch, k.c.DataDir)
	if !errors.As(err, &coded) || text == err.Error() {
		return err
	}
	return &exit.Error{Code: coded.Code, Err: errors.New(text)}
}
