package backup

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"

	"google.golang.org/grpc/metadata"

	"metastore.io/metastore/server/backup/codec"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/store/etcdsnap"
)

// headerSnapshot is the header in which members of MetaStore describe their snapshots.
const headerSnapshot = "metastore-snapshot"

// incoming is a snapshot while a member sends it. So a backup needs no room on this machine,
// unless file is set.
type incoming struct {
	etcdsnap.Contents
	// sizeBytes is the size of the whole snapshot: a database, and its SHA-256.
	sizeBytes int64

	receive receiver
	// unread is the rest of the last received part.
	unread []byte
	// leftBytes is how much of the database is still to be received, and sum the SHA-256 of what
	// was received.
	leftBytes int64
	sum       hash.Hash
	// sentSum is the checksum that the member has sent after the database.
	sentSum []byte
	// file is a copy on this machine; nil if there is none.
	file *os.File
}

// receiver returns the next part of a snapshot, and how many bytes of the database follow it.
type receiver func() (part []byte, remaining uint64, err error)

// memberError says that a member has not sent what it should. A destination that returns it is
// not to blame, and another member may do better.
type memberError struct{ error }

func (m memberError) Unwrap() error { return m.error }

var errIncomplete = errors.New("it has sent an incomplete snapshot")

// receiveSnapshot returns once the snapshot has begun. Etcd and older versions do not say what
// a snapshot holds, so theirs is first copied to a file of the given name. The caller closes
// the result.
func receiveSnapshot(header func() (metadata.MD, error), receive receiver, file string) (*incoming, error) {
	part, remaining, err := receive()
	if errors.Is(err, io.EOF) {
		err = errIncomplete
	}
	if err != nil {
		return nil, err
	}
	database := int64(len(part)) + int64(remaining)
	if database < int64(len(part)) {
		return nil, fmt.Errorf("its snapshot cannot have %d more bytes", remaining)
	}
	in := &incoming{receive: receive, sum: sha256.New(), leftBytes: database, sizeBytes: database + sha256.Size}
	if err := in.take(part); err != nil {
		return nil, err
	}
	md, err := header()
	if err != nil {
		return nil, err
	}
	c := &in.Contents
	if told := md.Get(headerSnapshot); len(told) > 0 {
		if _, err := fmt.Sscan(told[0], &c.Revision, &c.Compaction.Scheduled, &c.Index, &c.Term); err != nil {
			return nil, fmt.Errorf("its header %s is not readable: %w", headerSnapshot, err)
		}
		return in, nil
	}
	return in, in.copyTo(file)
}

// take checks a part and keeps it until it is read.
func (in *incoming) take(part []byte) error {
	in.unread = part
	n := min(int64(len(part)), in.leftBytes)
	in.leftBytes -= n
	in.sum.Write(part[:n]) // never fails
	in.sentSum = append(in.sentSum, part[n:]...)
	if len(in.sentSum) > sha256.Size {
		return errors.New("it has sent more than its snapshot")
	}
	return nil
}

// Read implements io.Reader. It returns io.EOF only after a complete snapshot.
func (in *incoming) Read(b []byte) (int, error) {
	if in.file != nil {
		return in.file.Read(b)
	}
	for len(in.unread) == 0 {
		part, _, err := in.receive()
		if errors.Is(err, io.EOF) {
			if in.leftBytes == 0 && bytes.Equal(in.sum.Sum(nil), in.sentSum) {
				return 0, io.EOF
			}
			err = errIncomplete
		}
		if err == nil {
			err = in.take(part)
		}
		if err != nil {
			return 0, memberError{err}
		}
	}
	n := copy(b, in.unread)
	in.unread = in.unread[n:]
	return n, nil
}

// copyTo copies the snapshot to a file, which is read from then on.
func (in *incoming) copyTo(name string) error {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return failure.LocalIO("make a file", err)
	}
	target := &targetWriter{w: f}
	_, err = io.CopyBuffer(struct{ io.Writer }{target}, struct{ io.Reader }{in}, make([]byte, codec.BufferBytes))
	if target.err != nil {
		err = target.err
	}
	if err == nil {
		in.Contents, err = inspect(name, etcdsnap.HashRequired)
	}
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return errors.Join(err, f.Close(), os.Remove(name))
	}
	in.file = f
	return nil
}

// close removes the copy on this machine.
func (in *incoming) close() error {
	if in.file == nil {
		return nil
	}
	if err := errors.Join(in.file.Close(), os.Remove(in.file.Name())); err != nil {
		return failure.LocalIO("remove the snapshot", err)
	}
	return nil
}
