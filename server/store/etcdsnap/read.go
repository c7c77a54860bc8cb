package etcdsnap

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// ErrNewerVersion is wrapped by the error for a snapshot file whose etcd storage version is newer than this
// package supports.
var ErrNewerVersion = errors.New("the file was written by a newer version")

var errNotAFile = errors.New("not a regular file")

// fileLockTimeout is how long Open waits for the file lock on a database that a running etcd has open.
const fileLockTimeout = time.Second

// maxStorageMajor and maxStorageMinor form the newest etcd storage version that this package can read.
const maxStorageMajor, maxStorageMinor = 3, 7

// File is a validated, read-only etcd database. It is not safe for concurrent use.
type File struct {
	path string
	// file is the open snapshot file, and db is the same file opened as a bbolt database. Each is nil until
	// it is opened.
	file *os.File
	db   *bbolt.DB
	// pauseFunc is called periodically while the file is read, to throttle the work. It may be nil.
	pauseFunc func() error
	// bytesSincePause is how much was read since pauseFunc was last called.
	bytesSincePause int
	// isUntrusted is true for a file that a client uploaded, whose pages must be validated even if its hash
	// matches.
	isUntrusted bool
	// maxRowBytes is the maximum allowed size of a row in an uploaded file, or 0 for no limit.
	maxRowBytes int
	// missingLeaseKeyCount is the number of keys that were copied without their lease, because the lease is
	// not in the file.
	missingLeaseKeyCount int
	// keepLeaseCheckpoints is set by SetFeatureLevel, and copiedLeaseCheckpoints is read by CopiedFeatureLevel.
	keepLeaseCheckpoints, copiedLeaseCheckpoints bool
	// copiedContentDigest is the hash of the data that the last CopyToEngine call copied.
	copiedContentDigest contentDigest
}

// HashCheck specifies how a file's SHA-256 hash is verified.
type HashCheck int

const (
	// HashRequired requires the file to have a matching hash.
	HashRequired HashCheck = iota
	// HashIfPresent verifies the hash if the file has one.
	HashIfPresent
	// HashSkipped does not verify the hash. The file's page structure is validated instead.
	HashSkipped
	// HashVerifiedByCaller skips all integrity checks, because the caller has verified the whole file against
	// its own SHA-256 hash.
	HashVerifiedByCaller
)

// SizeImpliesHashTrailer reports whether a file of this size ends with a SHA-256 hash, as a snapshot does. A
// database copied from a data directory does not.
func SizeImpliesHashTrailer(sizeBytes int64) bool {
	return sizeBytes%dbSizeAlignmentBytes == sha256TrailerBytes
}

// Open opens and verifies a snapshot or a database from an etcd data directory. If no SHA-256 hash verifies
// the file, Open validates its page structure. Errors start with the path.
func Open(path string, check HashCheck) (*File, error) {
	return OpenThrottled(path, check, nil)
}

// OpenThrottled is like Open, but throttles its work so that a member can keep serving requests. It calls pause
// between short units of work. ExportRows also calls pause during its initial scan of the file. An error from
// pause aborts the work.
func OpenThrottled(path string, check HashCheck, pause func() error) (*File, error) {
	return openFile(&File{path: path, pauseFunc: pause}, check)
}

// OpenUntrusted is like OpenThrottled, for a file that a client uploaded. Its SHA-256 hash does not prove that
// the pages are valid, because the client can compute a hash of any bytes, so the pages are validated too. No
// row may exceed maxRowBytes; 0 means no limit.
func OpenUntrusted(path string, check HashCheck, maxRowBytes int, pause func() error) (*File, error) {
	return openFile(&File{path: path, pauseFunc: pause, isUntrusted: true, maxRowBytes: maxRowBytes}, check)
}

func openFile(f *File, check HashCheck) (*File, error) {
	if err := runWithFaultRecovery(func() error { return f.openAndVerify(check) }); err != nil {
		return nil, fmt.Errorf("%s: %w", f.path, errors.Join(err, f.Close()))
	}
	return f, nil
}

// Close closes the file.
func (f *File) Close() error {
	if f.db != nil {
		return f.db.Close() // closing the database also closes f.file
	}
	if f.file == nil {
		return nil
	}
	if err := f.file.Close(); !errors.Is(err, os.ErrClosed) { // a failed bbolt.Open has already closed the file
		return err
	}
	return nil
}

// runWithFaultRecovery calls work, which reads a memory-mapped bbolt file. If a corrupt file causes a
// memory fault or a panic, it returns an error instead of crashing the process.
func runWithFaultRecovery(work func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("the file is corrupt: %v", r)
		}
	}()
	return work()
}

// openOSFile opens f.file, unless it is already set to an open, decompressed copy.
func (f *File) openOSFile() error {
	if f.file != nil {
		return nil
	}
	info, err := os.Stat(f.path)
	if err != nil {
		return errorWithoutPath{err}
	}
	if !info.Mode().IsRegular() {
		return errNotAFile
	}
	if f.file, err = os.Open(f.path); err != nil {
		return errorWithoutPath{err}
	}
	return nil
}

func (f *File) openAndVerify(check HashCheck) error {
	if err := f.openOSFile(); err != nil {
		return err
	}
	info, err := f.file.Stat()
	if err != nil {
		return errorWithoutPath{err}
	}
	if info.Size() == 0 {
		return errors.New("the file is empty, not a bbolt file")
	}
	if err := rejectNonBoltFormat(f.file); err != nil {
		return err
	}
	options := &bbolt.Options{
		ReadOnly: true, Timeout: fileLockTimeout, NoStatistics: true,
		OpenFile: func(string, int, os.FileMode) (*os.File, error) { return f.file, nil },
	}
	if f.db, err = bbolt.Open(f.path, 0, options); errors.Is(err, bolterrors.ErrTimeout) {
		return fmt.Errorf("the file is locked by another process, such as a running etcd: %w", err)
	} else if err != nil {
		return fmt.Errorf("the file is not a bbolt file (the format of etcd snapshots) or cannot be opened: %w", err)
	}
	tx, err := f.db.Begin(false)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // rolling back a read-only transaction loses nothing
	if size := f.db.Info().PageSize; tx.Size() <= 0 || size < minPageBytes || size > maxPageBytes {
		return fmt.Errorf("%w: invalid database size %d or page size %d", errCorruptPage, tx.Size(), f.db.Info().PageSize)
	}
	if info.Size() < tx.Size() {
		return fmt.Errorf("the file is truncated: it has %d bytes, expected %d", info.Size(), tx.Size())
	}
	file := throttledFileReader{f}
	verified, err := verifyHash(file, info.Size(), check)
	needsValidation := !verified || f.isUntrusted
	if err == nil && needsValidation {
		err = validatePages(file, tx, f.maxRowBytes)
	}
	if err != nil {
		return err
	}
	return checkSchema(tx)
}

// pauseIntervalBytes is how much of the file is read between two calls to File.pauseFunc. Reading that much
// takes a few tenths of a millisecond.
const pauseIntervalBytes = 128 << 10

// maybePause counts the bytes just read, and calls pauseFunc once per pauseIntervalBytes to throttle reading.
// It must be called after each read.
func (f *File) maybePause(read int) error {
	if f.bytesSincePause += read; f.pauseFunc == nil || f.bytesSincePause < pauseIntervalBytes {
		return nil
	}
	f.bytesSincePause = 0
	return f.pauseFunc()
}

// throttledFileReader reads the file during verification, pausing periodically.
type throttledFileReader struct{ file *File }

func (p throttledFileReader) Read(b []byte) (int, error) {
	if err := p.file.maybePause(len(b)); err != nil {
		return 0, err
	}
	return p.file.file.Read(b)
}

func (p throttledFileReader) ReadAt(b []byte, at int64) (int, error) {
	if err := p.file.maybePause(len(b)); err != nil {
		return 0, err
	}
	return p.file.file.ReadAt(b, at)
}

// errorWithoutPath is an OS error whose text omits the path, because Open prefixes every error with the path.
type errorWithoutPath struct{ error }

func (u errorWithoutPath) Error() string {
	var p *os.PathError
	if errors.As(u.error, &p) {
		return p.Err.Error()
	}
	return u.error.Error()
}

func (u errorWithoutPath) Unwrap() error { return u.error }

// verifyHash compares the file with the SHA-256 hash at its end. verified is true if there is a hash and it
// matches.
func verifyHash(file io.Reader, size int64, check HashCheck) (verified bool, err error) {
	if check == HashSkipped || check == HashVerifiedByCaller {
		return check == HashVerifiedByCaller, nil
	}
	if !SizeImpliesHashTrailer(size) {
		if check == HashIfPresent {
			return false, nil
		}
		return false, errors.New("the file does not end with a sha256 hash, as a snapshot does; use --skip-hash-check for a file " +
			"copied from a data directory")
	}
	sum := sha256.New()
	if _, err := io.CopyN(sum, file, size-sha256TrailerBytes); err != nil {
		return false, err
	}
	var want [sha256TrailerBytes]byte
	if _, err := io.ReadFull(file, want[:]); err != nil {
		return false, err
	}
	if got := sum.Sum(nil); !bytes.Equal(got, want[:]) {
		return false, fmt.Errorf("the file is corrupt: its sha256 is %x, but the hash at its end is %x", got, want)
	}
	return true, nil
}

// checkSchema verifies that the database was written by a supported version of etcd.
func checkSchema(tx *bbolt.Tx) error {
	for _, name := range [][]byte{keyBucketName, metaBucketName} {
		if tx.Bucket(name) == nil {
			return fmt.Errorf("the file is a bbolt file, but not an etcd database: it has no bucket %q", name)
		}
	}
	v := tx.Bucket(metaBucketName).Get(storageVersionKey)
	if v == nil {
		return nil // etcd before v3.6 does not record a storage version
	}
	var major, minor int
	if _, err := fmt.Sscanf(string(v), "%d.%d.", &major, &minor); err != nil {
		return fmt.Errorf("invalid storage version %q", v)
	}
	isNewerMinor := major == maxStorageMajor && minor > maxStorageMinor
	if major > maxStorageMajor || isNewerMinor {
		return fmt.Errorf("the storage version is %s, but this version supports only up to %d.%d: %w", v,
			maxStorageMajor, maxStorageMinor, ErrNewerVersion)
	}
	return nil
}
