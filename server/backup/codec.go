package backup

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"

	"filippo.io/age"

	"metastore.io/metastore/server/backup/codec"
	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// Codec says how snapshots are compressed and encrypted.
type Codec struct {
	// Compression is "zstd" or "none"; restores take it from the manifest.
	Compression string
	// RecipientsFile has the age recipients for which a backup is encrypted, one per
	// line. IdentityFile has the age identities that can decrypt it. Either may be empty.
	RecipientsFile, IdentityFile string
}

func (c Codec) validate() error {
	if c.Compression != CompressionZstd && c.Compression != CompressionNone {
		return failure.Errorf(failure.InvalidArgument, "--compression=%s is not valid: zstd or none is allowed", c.Compression)
	}
	return nil
}

func (c Codec) recipients() ([]age.Recipient, error) {
	if c.RecipientsFile == "" {
		return nil, nil
	}
	b, err := os.ReadFile(c.RecipientsFile)
	if err != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "--age-recipients-file: %w", err)
	}
	all, err := age.ParseRecipients(bytes.NewReader(b))
	if err != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "--age-recipients-file=%s is not valid: %w", c.RecipientsFile, err)
	}
	return all, nil
}

func (c Codec) identities() ([]age.Identity, error) {
	if c.IdentityFile == "" {
		return nil, nil
	}
	b, err := os.ReadFile(c.IdentityFile)
	if err != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "--age-identity-file: %w", err)
	}
	all, err := age.ParseIdentities(bytes.NewReader(b))
	if err != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "--age-identity-file=%s is not valid: %w", c.IdentityFile, err)
	}
	return all, nil
}

// digest is a reader that computes the length and the SHA-256 of what is read through it.
type digest struct {
	r     io.Reader
	sum   hash.Hash
	bytes int64
}

func newDigest(r io.Reader) *digest { return &digest{r: r, sum: sha256.New()} }

func (d *digest) Read(b []byte) (int, error) {
	n, err := d.r.Read(b)
	d.sum.Write(b[:n]) // never fails
	d.bytes += int64(n)
	return n, err
}

const (
	// copyTo copies in pieces of pieceBytes, with pieces buffers.
	pieceBytes = 1 << 20
	pieces     = 4
)

// copyTo copies the rest to w. Meanwhile a goroutine hashes the pieces that are written.
// Several buffers let the two run without waiting for each other after each piece.
func (d *digest) copyTo(w io.Writer) error {
	written, spare := make(chan []byte, pieces), make(chan []byte, pieces)
	for range pieces {
		spare <- make([]byte, pieceBytes)
	}
	summed := make(chan struct{})
	go func() {
		defer close(summed)
		for b := range written {
			d.sum.Write(b) // never fails
			spare <- b[:pieceBytes]
		}
	}()
	defer func() {
		close(written)
		<-summed
	}()
	for {
		b := <-spare
		n, err := io.ReadFull(d.r, b)
		d.bytes += int64(n)
		if _, failed := w.Write(b[:n]); failed != nil {
			return failed
		}
		written <- b[:n]
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func (d *digest) hex() string { return hex.EncodeToString(d.sum.Sum(nil)) }

// piped is a stream that a goroutine writes. Close ends the goroutine and waits for it.
type piped struct {
	*io.PipeReader
	done chan struct{}
}

func (p *piped) Close() error {
	err := p.PipeReader.Close()
	<-p.done
	return err
}

// pipe returns a stream of what write writes.
func pipe(write func(io.Writer) error) io.ReadCloser {
	pr, pw := io.Pipe()
	p := &piped{PipeReader: pr, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		buffer := bufio.NewWriterSize(pw, codec.BufferBytes)
		err := write(buffer)
		if err == nil {
			err = buffer.Flush()
		}
		pw.CloseWithError(err)
	}()
	return p
}

// encode returns the compressed and then encrypted contents of r.
func encode(r io.Reader, compression string, to []age.Recipient) io.ReadCloser {
	return pipe(func(w io.Writer) error { return codec.Encode(w, r, compression, to) })
}

// checkKeys returns an error if the backup is encrypted and there is no key.
func checkKeys(m *Manifest, keys []age.Identity) error {
	if m.Encryption == EncryptionAge && len(keys) == 0 {
		return failure.Errorf(failure.WrongKey, "backup %q is encrypted: give --age-identity-file", m.Name)
	}
	return nil
}

// unpack decodes an object of a backup and writes it to w. If it returns nil, every
// byte matches the manifest; otherwise what it has written must not be used.
func unpack(ctx context.Context, s destination.Store, m *Manifest, o object, keys []age.Identity, w io.Writer) error {
	r, err := openObject(ctx, s, m, o)
	if err != nil {
		return err
	}
	defer func() { _ = r.Close() }() // only read from
	source := destination.NewSourceReader(ctx, r)
	stored := newDigest(source)
	target := &targetWriter{w: w}
	plain, err := decodeAll(stored, m, o, keys, target)
	switch {
	case target.err != nil:
		return target.err
	case source.Err != nil:
		return failure.WithReason(failure.Unreachable, fmt.Errorf("read %s: %w", o.name, source.Err))
	}
	// Read the rest too, for the sum of the stored bytes. If that does not match the
	// manifest, the backup is damaged, whatever error the decoders have returned.
	if _, drained := io.Copy(io.Discard, stored); drained != nil {
		return failure.WithReason(failure.Unreachable, fmt.Errorf("read %s: %w", o.name, drained))
	}
	if sum := stored.hex(); stored.bytes != o.storedBytes || sum != o.storedSHA256 {
		return failure.Errorf(failure.Corrupt, "%s is damaged: its sha256 is %s, its manifest says %s", o.name, sum, o.storedSHA256)
	}
	var noKey *age.NoIdentityMatchError
	if errors.As(err, &noKey) {
		return failure.Errorf(failure.WrongKey, "backup %q: no identity of --age-identity-file is one of its recipients'", m.Name)
	}
	if err != nil {
		return failure.Errorf(failure.Corrupt, "%s cannot be read: %w", o.name, err)
	}
	if plain.bytes != o.bytes || plain.hex() != o.sha256 {
		return failure.Errorf(failure.Corrupt, "%s has the sha256 %s when it is decoded, its manifest says %s", o.name, plain.hex(), o.sha256)
	}
	return nil
}

// openObject opens an object of a backup. Its size must match the manifest.
func openObject(ctx context.Context, s destination.Store, m *Manifest, o object) (io.ReadCloser, error) {
	r, size, err := s.Open(ctx, o.name)
	if failure.ReasonOf(err) == failure.NotFound {
		return nil, failure.Errorf(failure.Corrupt, "backup %q lacks its object %s", m.Name, o.name)
	}
	if err != nil {
		return nil, err
	}
	if size != o.storedBytes {
		_ = r.Close() // nothing was read
		return nil, failure.Errorf(failure.Corrupt, "%s has %d bytes, its manifest says %d", o.name, size, o.storedBytes)
	}
	return r, nil
}

func decodeAll(stored io.Reader, m *Manifest, o object, keys []age.Identity, w io.Writer) (*digest, error) {
	r, err := codec.Decode(bufio.NewReaderSize(stored, codec.BufferBytes), m.Compression, m.Encryption, keys)
	if err != nil {
		return nil, err
	}
	defer func() { _ = r.Close() }() // ends the decoder only
	// One byte more than in the manifest is enough to find that the contents are too long.
	plain := newDigest(io.LimitReader(r, o.bytes+1))
	return plain, plain.copyTo(w)
}

// targetWriter remembers the error of the writer, to tell it from an error of the reader.
type targetWriter struct {
	w   io.Writer
	err error
}

func (t *targetWriter) Write(b []byte) (int, error) {
	n, err := t.w.Write(b)
	if err != nil {
		t.err = failure.LocalIO("write the snapshot", err)
	}
	return n, err
}

// copyBare copies an object that has no manifest to w.
func copyBare(ctx context.Context, r io.Reader, w io.Writer) error {
	source, target := destination.NewSourceReader(ctx, r), &targetWriter{w: w}
	_, err := io.CopyBuffer(target, source, make([]byte, codec.BufferBytes))
	if err != nil && target.err == nil {
		return failure.WithReason(failure.Unreachable, fmt.Errorf("read the snapshot: %w", err))
	}
	return target.err
}
