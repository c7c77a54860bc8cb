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

// ErrNewer is wrapped by the error of a file in a newer version of the format.
var ErrNewer = errors.New("it was written by a newer version")

var errNotAFile = errors.New("it is not a file")

// openTimeout is how long Open waits for a database that a server has open.
const openTimeout = time.Second

// The newest version of the buckets that is known.
const maxStorageMajor, maxStorageMinor = 3, 7

// File is a database that was checked. It is never written to. One goroutine uses it.
type File struct {
	path string
	// file and db are the same file. Each is nil until it is open.
	file *os.File
	db   *bbolt.DB
	// pause is the argument of OpenPaced; nil: no pauses. unpaused is how much was read since the last one.
	pause    func() error
	unpaused int
	// foreign and rowBytes are set by OpenForeign.
	foreign  bool
	rowBytes int
	// leaseless is the result of Leaseless.
	leaseless int
	// digest is the result of Digest.
	digest digest
}

// HashCheck says how the SHA-256 of a file is checked.
type HashCheck int

const (
	// HashRequired means that the file must have one, which must match.
	HashRequired HashCheck = iota
	// HashIfPresent means that it must match if the file has one.
	HashIfPresent
	// HashSkipped means that it is not checked.
	HashSkipped
	// HashVerified means that the file is not checked at all, since the caller has compared
	// all of it with a SHA-256 of its own.
	HashVerified
)

// HasHash tells whether a file of this size ends with its SHA-256, as a snapshot does. The database of a
// data dir does not.
func HasHash(sizeBytes int64) bool { return sizeBytes%sectorBytes == sumBytes }

// Open opens a snapshot or the database of a data dir, and checks all of it. If no SHA-256
// verifies it, it checks the structure of the pages. An error is one sentence that begins
// with the path.
func Open(path string, check HashCheck) (*File, error) {
	return OpenPaced(path, check, nil)
}

// OpenPaced is Open for a member that serves requests: pause is called between short pieces of
// work, also by Fill before it has anything to put. Its error ends the work.
func OpenPaced(path string, check HashCheck, pause func() error) (*File, error) {
	return openFile(&File{path: path, pause: pause}, check)
}

// OpenForeign is OpenPaced for a file that a client has sent. Its SHA-256 does not prove that its pages
// are right, since the client may have computed it for any bytes. So the pages are checked as well. No row
// may be longer than rowBytes; 0: there is no limit.
func OpenForeign(path string, check HashCheck, rowBytes int, pause func() error) (*File, error) {
	return openFile(&File{path: path, pause: pause, foreign: true, rowBytes: rowBytes}, check)
}

func openFile(f *File, check HashCheck) (*File, error) {
	if err := guard(func() error { return f.open(check) }); err != nil {
		return nil, fmt.Errorf("%s: %w", f.path, errors.Join(err, f.Close()))
	}
	return f, nil
}

// Close closes the file.
func (f *File) Close() error {
	if f.db != nil {
		return f.db.Close() // also closes f.file
	}
	if f.file == nil {
		return nil
	}
	if err := f.file.Close(); !errors.Is(err, os.ErrClosed) { // bbolt.Open closes it when it fails
		return err
	}
	return nil
}

// guard runs work on a mapped file. If damage leads to a fault or to a panic of bbolt, it
// returns that as an error.
func guard(work func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("it is damaged: %v", r)
		}
	}()
	return work()
}

// openPath opens f.file, unless that is a decompressed copy which is open already.
func (f *File) openPath() error {
	if f.file != nil {
		return nil
	}
	info, err := os.Stat(f.path)
	if err != nil {
		return unnamed{err}
	}
	if !info.Mode().IsRegular() {
		return errNotAFile
	}
	if f.file, err = os.Open(f.path); err != nil {
		return unnamed{err}
	}
	return nil
}

func (f *File) open(check HashCheck) error {
	if err := f.openPath(); err != nil {
		return err
	}
	info, err := f.file.Stat()
	if err != nil {
		return unnamed{err}
	}
	if info.Size() == 0 {
		return errors.New("it is empty, not a bbolt file")
	}
	if err := refuseOtherFormat(f.file); err != nil {
		return err
	}
	options := &bbolt.Options{
		ReadOnly: true, Timeout: openTimeout, NoStatistics: true,
		OpenFile: func(string, int, os.FileMode) (*os.File, error) { return f.file, nil },
	}
	if f.db, err = bbolt.Open(f.path, 0, options); errors.Is(err, bolterrors.ErrTimeout) {
		return fmt.Errorf("it is locked by another process, such as a running etcd: %w", err)
	} else if err != nil {
		return fmt.Errorf("it is not a bbolt file, as etcd's snapshots are, or cannot be opened: %w", err)
	}
	tx, err := f.db.Begin(false)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // a read-only transaction
	if size := f.db.Info().PageSize; tx.Size() <= 0 || size < minPageBytes || size > maxPageBytes {
		return fmt.Errorf("%w: %d bytes in pages of %d", errPage, tx.Size(), f.db.Info().PageSize)
	}
	if info.Size() < tx.Size() {
		return fmt.Errorf("it is truncated: it has %d bytes of %d", info.Size(), tx.Size())
	}
	file := pausingFile{f}
	verified, err := checkSum(file, info.Size(), check)
	if err == nil && (!verified || f.foreign) {
		err = checkPages(file, tx, f.rowBytes)
	}
	if err != nil {
		return err
	}
	return checkContent(tx)
}

// checkBytes is how much is read between two pauses. That takes some tenths of a millisecond.
const checkBytes = 128 << 10

// rest is called for all that is read, and pauses now and then.
func (f *File) rest(read int) error {
	if f.unpaused += read; f.pause == nil || f.unpaused < checkBytes {
		return nil
	}
	f.unpaused = 0
	return f.pause()
}

// pausingFile is the file as it is read to check it.
type pausingFile struct{ f *File }

func (p pausingFile) Read(b []byte) (int, error) {
	if err := p.f.rest(len(b)); err != nil {
		return 0, err
	}
	return p.f.file.Read(b)
}

func (p pausingFile) ReadAt(b []byte, at int64) (int, error) {
	if err := p.f.rest(len(b)); err != nil {
		return 0, err
	}
	return p.f.file.ReadAt(b, at)
}

// unnamed is an error of the system about the file, without the path in its text: Open puts
// the path before every error.
type unnamed struct{ error }

func (u unnamed) Error() string {
	var p *os.PathError
	if errors.As(u.error, &p) {
		return p.Err.Error()
	}
	return u.error.Error()
}

func (u unnamed) Unwrap() error { return u.error }

// checkSum compares the file with the SHA-256 at its end. verified is true if there is one
// and it matches.
func checkSum(file io.Reader, size int64, check HashCheck) (verified bool, err error) {
	if check == HashSkipped || check == HashVerified {
		return check == HashVerified, nil
	}
	if !HasHash(size) {
		if check == HashIfPresent {
			return false, nil
		}
		return false, errors.New("it does not end with a sha256, as a snapshot does; --skip-hash-check is for files copied from a data dir")
	}
	sum := sha256.New()
	if _, err := io.CopyN(sum, file, size-sumBytes); err != nil {
		return false, err
	}
	var want [sumBytes]byte
	if _, err := io.ReadFull(file, want[:]); err != nil {
		return false, err
	}
	if got := sum.Sum(nil); !bytes.Equal(got, want[:]) {
		return false, fmt.Errorf("it is damaged: its sha256 is %x, at its end stands %x", got, want)
	}
	return true, nil
}

// checkContent checks that the database is of a version of etcd that is known here.
func checkContent(tx *bbolt.Tx) error {
	for _, name := range [][]byte{bucketKey, bucketMeta} {
		if tx.Bucket(name) == nil {
			return fmt.Errorf("it is a bbolt file, but none of etcd: it has no bucket %q", name)
		}
	}
	v := tx.Bucket(bucketMeta).Get(metaStorageVersion)
	if v == nil {
		return nil // before v3.6
	}
	var major, minor int
	if _, err := fmt.Sscanf(string(v), "%d.%d.", &major, &minor); err != nil {
		return fmt.Errorf("its storage version %q is not readable", v)
	}
	if major > maxStorageMajor || major == maxStorageMajor && minor > maxStorageMinor {
		return fmt.Errorf("its storage version is %s, this version knows up to %d.%d: %w", v, maxStorageMajor, maxStorageMinor, ErrNewer)
	}
	return nil
}
