package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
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

// snapshotMetadataHeader is the gRPC header in which a MetaStore member sends the metadata of a snapshot.
const snapshotMetadataHeader = "metastore-snapshot"

// snapshotStream reads a snapshot while a member sends it. A backup therefore needs no local disk space,
// unless the snapshot is first copied to a file with spoolToFile.
type snapshotStream struct {
	etcdsnap.SnapshotMetadata
	// sizeBytes is the total size of the snapshot: the database plus its SHA-256.
	sizeBytes int64

	receiveChunk chunkReceiver
	// unreadChunkData is the unconsumed part of the last chunk.
	unreadChunkData []byte
	// remainingBytes is the number of database bytes not yet received.
	remainingBytes int64
	// hasher hashes the database bytes received so far, and after they are verified, the trailer.
	hasher hash.Hash
	// sha256Hex is the digest of the whole snapshot. It is set once the snapshot is received and verified.
	sha256Hex string
	// trailerSHA256 is the checksum that the member sends after the database.
	trailerSHA256 []byte
	// spoolFile is a local copy of the snapshot, or nil if the snapshot is streamed.
	spoolFile *os.File
}

// chunkReceiver returns the next chunk of a snapshot and the number of database bytes that follow it.
type chunkReceiver func() (part []byte, remaining uint64, err error)

// sourceMemberError marks an error as caused by the member being backed up, so a retry with another member
// may succeed. The type lets the caller recognize the error after Store.Put has returned it, instead of
// blaming the destination.
type sourceMemberError struct{ error }

func (m sourceMemberError) Unwrap() error { return m.error }

var errIncompleteSnapshot = errors.New("the member sent an incomplete snapshot")

// receiveSnapshot returns a stream of a member's snapshot once the first chunk has arrived. etcd and older
// MetaStore versions send no snapshot metadata, so their snapshots are first copied to the named file, and
// the metadata is read from there. The caller must close the result.
func receiveSnapshot(header func() (metadata.MD, error), receive chunkReceiver, file string) (*snapshotStream, error) {
	part, remaining, err := receive()
	if errors.Is(err, io.EOF) {
		err = errIncompleteSnapshot
	}
	if err != nil {
		return nil, err
	}
	database := int64(len(part)) + int64(remaining)
	if database < int64(len(part)) {
		return nil, fmt.Errorf("the member announced an invalid snapshot size of %d more bytes", remaining)
	}
	in := &snapshotStream{receiveChunk: receive, hasher: sha256.New(), remainingBytes: database, sizeBytes: database + sha256.Size}
	if err := in.addChunk(part); err != nil {
		return nil, err
	}
	md, err := header()
	if err != nil {
		return nil, err
	}
	c := &in.SnapshotMetadata
	if values := md.Get(snapshotMetadataHeader); len(values) > 0 {
		if _, err := fmt.Sscan(values[0], &c.Revision, &c.Compaction.ScheduledRev, &c.RaftIndex, &c.RaftTerm); err != nil {
			return nil, fmt.Errorf("cannot parse response header %s: %w", snapshotMetadataHeader, err)
		}
		return in, nil
	}
	return in, in.spoolToFile(file)
}

// addChunk hashes a chunk and buffers it for Read.
func (in *snapshotStream) addChunk(part []byte) error {
	in.unreadChunkData = part
	n := min(int64(len(part)), in.remainingBytes)
	in.remainingBytes -= n
	in.hasher.Write(part[:n]) // this call never returns an error
	in.trailerSHA256 = append(in.trailerSHA256, part[n:]...)
	if len(in.trailerSHA256) > sha256.Size {
		return errors.New("the member sent more data than the announced snapshot size")
	}
	return nil
}

// Read implements io.Reader. It returns io.EOF only if the snapshot is complete and its checksum matches.
func (in *snapshotStream) Read(b []byte) (int, error) {
	if in.spoolFile != nil {
		return in.spoolFile.Read(b)
	}
	for len(in.unreadChunkData) == 0 {
		if in.sha256Hex != "" {
			return 0, io.EOF
		}
		part, _, err := in.receiveChunk()
		if errors.Is(err, io.EOF) {
			if in.remainingBytes == 0 && bytes.Equal(in.hasher.Sum(nil), in.trailerSHA256) {
				in.hasher.Write(in.trailerSHA256)
				in.sha256Hex = hex.EncodeToString(in.hasher.Sum(nil))
				return 0, io.EOF
			}
			err = errIncompleteSnapshot
		}
		if err == nil {
			err = in.addChunk(part)
		}
		if err != nil {
			return 0, sourceMemberError{err}
		}
	}
	n := copy(b, in.unreadChunkData)
	in.unreadChunkData = in.unreadChunkData[n:]
	return n, nil
}

// spoolToFile copies the snapshot to a local file. Subsequent reads use that file.
func (in *snapshotStream) spoolToFile(name string) error {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return failure.WrapLocalIOError("create file", err)
	}
	target := &errRecordingWriter{w: f}
	_, err = io.CopyBuffer(struct{ io.Writer }{target}, struct{ io.Reader }{in}, make([]byte, codec.CopyBufferBytes))
	if target.writeErr != nil {
		err = target.writeErr
	}
	if err == nil {
		in.SnapshotMetadata, err = inspectSnapshot(name, etcdsnap.HashRequired)
	}
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return errors.Join(err, f.Close(), os.Remove(name))
	}
	in.spoolFile = f
	return nil
}

// close deletes the temporary local copy of the snapshot, if there is one.
func (in *snapshotStream) close() error {
	if in.spoolFile == nil {
		return nil
	}
	if err := errors.Join(in.spoolFile.Close(), os.Remove(in.spoolFile.Name())); err != nil {
		return failure.WrapLocalIOError("remove the temporary snapshot", err)
	}
	return nil
}
