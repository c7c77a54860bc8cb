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

// Codec configures the compression and encryption of a backup or change archive.
type Codec struct {
	// Compression is "zstd" or "none". Restores ignore it and use the manifest.
	Compression string
	// RecipientsFile lists the age recipients to encrypt to, one per line. IdentityFile contains the age
	// identities for decryption. Either may be empty.
	RecipientsFile, IdentityFile string
}

func (c Codec) validate() error {
	if c.Compression != CompressionZstd && c.Compression != CompressionNone {
		return failure.Errorf(failure.InvalidArgument, "--compression=%s is not valid: expected zstd or none", c.Compression)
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

// digestReader computes the length and SHA-256 of the data that is read through it.
type digestReader struct {
	r     io.Reader
	sum   hash.Hash
	bytes int64
}

func newDigestReader(r io.Reader) *digestReader { return &digestReader{r: r, sum: sha256.New()} }

func (d *digestReader) Read(b []byte) (int, error) {
	n, err := d.r.Read(b)
	d.sum.Write(b[:n]) // never fails
	d.bytes += int64(n)
	return n, err
}

const (
	// digestReader.copyTo uses chunkBuffers buffers of chunkBytes each.
	chunkBytes   = 1 << 20
	chunkBuffers = 4
)

// copyTo copies the remaining data to w, while a separate goroutine hashes the chunks already written.
// Multiple buffers keep the two from waiting for each other after every chunk.
func (d *digestReader) copyTo(w io.Writer) error {
	written, spare := make(chan []byte, chunkBuffers), make(chan []byte, chunkBuffers)
	for range chunkBuffers {
		spare <- make([]byte, chunkBytes)
	}
	hashed := make(chan struct{})
	go func() {
		defer close(hashed)
		for b := range written {
			d.sum.Write(b) // never fails
			spare <- b[:chunkBytes]
		}
	}()
	defer func() {
		close(written)
		<-hashed
	}()
	for {
		b := <-spare
		n, err := io.ReadFull(d.r, b)
		d.bytes += int64(n)
		if _, writeErr := w.Write(b[:n]); writeErr != nil {
			return writeErr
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

func (d *digestReader) hex() string { return hex.EncodeToString(d.sum.Sum(nil)) }

// producerPipe is the read end of a pipe that a goroutine writes to. Close stops the goroutine and waits for
// it.
type producerPipe struct {
	*io.PipeReader
	done chan struct{}
}

func (p *producerPipe) Close() error {
	err := p.PipeReader.Close()
	<-p.done
	return err
}

// newProducerPipe runs write in a goroutine and returns a reader of its output.
func newProducerPipe(write func(io.Writer) error) io.ReadCloser {
	pr, pw := io.Pipe()
	p := &producerPipe{PipeReader: pr, done: make(chan struct{})}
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

// encode returns a reader of the contents of r, compressed and then encrypted.
func encode(r io.Reader, compression string, recipients []age.Recipient) io.ReadCloser {
	return newProducerPipe(func(w io.Writer) error { return codec.Encode(w, r, compression, recipients) })
}

// checkIdentities returns an error if the backup is encrypted and no age identity was provided.
func checkIdentities(m *Manifest, keys []age.Identity) error {
	if m.Encryption == EncryptionAge && len(keys) == 0 {
		return failure.Errorf(failure.WrongKey, "backup %q is encrypted: specify --age-identity-file", m.Name)
	}
	return nil
}

// readObject downloads and decodes an object of a backup, and writes the result to w. A nil error means that
// sizes and checksums match the manifest. After an error, the output must be discarded.
func readObject(ctx context.Context, s destination.Store, m *Manifest, o object, keys []age.Identity, w io.Writer) error {
	r, err := openObject(ctx, s, m, o)
	if err != nil {
		return err
	}
	defer func() { _ = r.Close() }() // read-only
	source := destination.NewSourceReader(ctx, r)
	stored := newDigestReader(source)
	target := &targetWriter{w: w}
	plain, err := decodeAll(stored, m, o, keys, target)
	switch {
	case target.err != nil:
		return target.err
	case source.Err != nil:
		return failure.WithReason(failure.Unreachable, fmt.Errorf("read %s: %w", o.name, source.Err))
	}
	// Drain the stream to complete the checksum of the stored bytes. A mismatch with the manifest means
	// corruption, and takes precedence over any decoder error.
	if _, drainErr := io.Copy(io.Discard, stored); drainErr != nil {
		return failure.WithReason(failure.Unreachable, fmt.Errorf("read %s: %w", o.name, drainErr))
	}
	if sum := stored.hex(); stored.bytes != o.storedBytes || sum != o.storedSHA256 {
		return failure.Errorf(failure.Corrupt, "%s is corrupt: its SHA-256 is %s, but the manifest has %s", o.name, sum, o.storedSHA256)
	}
	var noKey *age.NoIdentityMatchError
	if errors.As(err, &noKey) {
		return failure.Errorf(failure.WrongKey, "cannot decrypt backup %q: no identity in --age-identity-file matches its recipients", m.Name)
	}
	if err != nil {
		return failure.Errorf(failure.Corrupt, "cannot decode %s: %w", o.name, err)
	}
	if plain.bytes != o.bytes || plain.hex() != o.sha256 {
		return failure.Errorf(failure.Corrupt, "%s is corrupt: its SHA-256 after decoding is %s, but the manifest has %s", o.name, plain.hex(), o.sha256)
	}
	return nil
}

// openObject opens an object of a backup and checks its size against the manifest.
func openObject(ctx context.Context, s destination.Store, m *Manifest, o object) (io.ReadCloser, error) {
	r, size, err := s.Open(ctx, o.name)
	if failure.ReasonOf(err) == failure.NotFound {
		return nil, failure.Errorf(failure.Corrupt, "backup %q is missing object %s", m.Name, o.name)
	}
	if err != nil {
		return nil, err
	}
	if size != o.storedBytes {
		_ = r.Close() // nothing was read
		return nil, failure.Errorf(failure.Corrupt, "%s has %d bytes, but the manifest lists %d", o.name, size, o.storedBytes)
	}
	return r, nil
}

func decodeAll(stored io.Reader, m *Manifest, o object, keys []age.Identity, w io.Writer) (*digestReader, error) {
	r, err := codec.Decode(bufio.NewReaderSize(stored, codec.BufferBytes), m.Compression, m.Encryption, keys)
	if err != nil {
		return nil, err
	}
	defer func() { _ = r.Close() }() // only releases the decoder
	// Reading one byte more than the manifest lists is enough to detect excess data.
	plain := newDigestReader(io.LimitReader(r, o.bytes+1))
	return plain, plain.copyTo(w)
}

// targetWriter records the error of the underlying writer, so that the caller can distinguish a write error
// from a read error.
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

// copyRaw copies a raw snapshot file, which has no manifest, to w.
func copyRaw(ctx context.Context, r io.Reader, w io.Writer) error {
	source, target := destination.NewSourceReader(ctx, r), &targetWriter{w: w}
	_, err := io.CopyBuffer(target, source, make([]byte, codec.BufferBytes))
	if err != nil && target.err == nil {
		return failure.WithReason(failure.Unreachable, fmt.Errorf("read the snapshot: %w", err))
	}
	return target.err
}
