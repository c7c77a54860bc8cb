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

// CodecOptions configures the compression and encryption of a backup or change archive.
type CodecOptions struct {
	// Compression is "zstd" or "none". Restores ignore it and use the manifest.
	Compression string
	// AgeRecipientsFile lists the age recipients to encrypt to, one per line. AgeIdentityFile contains the age
	// identities for decryption. Either may be empty.
	AgeRecipientsFile, AgeIdentityFile string
	// AgeIdentityText, if not nil, is used in place of the contents of AgeIdentityFile.
	AgeIdentityText []byte
}

func (c CodecOptions) validate() error {
	if c.Compression != CompressionZstd && c.Compression != CompressionNone {
		return failure.Errorf(failure.InvalidArgument, "--compression=%s is not valid: expected zstd or none", c.Compression)
	}
	return nil
}

func (c CodecOptions) loadAgeRecipients() ([]age.Recipient, error) {
	if c.AgeRecipientsFile == "" {
		return nil, nil
	}
	b, err := os.ReadFile(c.AgeRecipientsFile)
	if err != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "--age-recipients-file: %w", err)
	}
	all, err := age.ParseRecipients(bytes.NewReader(b))
	if err != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "--age-recipients-file=%s is not valid: %w", c.AgeRecipientsFile, err)
	}
	return all, nil
}

func (c CodecOptions) loadAgeIdentities() ([]age.Identity, error) {
	if c.AgeIdentityFile == "" {
		return nil, nil
	}
	b := c.AgeIdentityText
	if b == nil {
		var err error
		if b, err = os.ReadFile(c.AgeIdentityFile); err != nil {
			return nil, failure.Errorf(failure.InvalidArgument, "--age-identity-file: %w", err)
		}
	}
	all, err := age.ParseIdentities(bytes.NewReader(b))
	if err != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "--age-identity-file=%s is not valid: %w", c.AgeIdentityFile, err)
	}
	return all, nil
}

// digestReader computes the length and SHA-256 of the data that is read through it.
type digestReader struct {
	r         io.Reader
	hasher    hash.Hash
	bytesRead int64
}

func newDigestReader(r io.Reader) *digestReader { return &digestReader{r: r, hasher: sha256.New()} }

func (d *digestReader) Read(b []byte) (int, error) {
	n, err := d.r.Read(b)
	d.hasher.Write(b[:n]) // this call never returns an error
	d.bytesRead += int64(n)
	return n, err
}

const (
	// copyChunkBytes and copyBufferCount are the size and number of the buffers that digestReader.copyTo
	// uses.
	copyChunkBytes  = 1 << 20
	copyBufferCount = 4
)

// copyTo copies the remaining data to w, while a separate goroutine hashes the chunks already written. It
// uses several buffers, so that copying and hashing do not wait for each other after every chunk.
func (d *digestReader) copyTo(w io.Writer) error {
	written := make(chan []byte, copyBufferCount)
	spare := make(chan []byte, copyBufferCount)
	for range copyBufferCount {
		spare <- make([]byte, copyChunkBytes)
	}
	hashed := make(chan struct{})
	go func() {
		defer close(hashed)
		for b := range written {
			d.hasher.Write(b) // this call never returns an error
			spare <- b[:copyChunkBytes]
		}
	}()
	defer func() {
		close(written)
		<-hashed
	}()
	for {
		b := <-spare
		n, err := io.ReadFull(d.r, b)
		d.bytesRead += int64(n)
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

func (d *digestReader) sha256Hex() string { return hex.EncodeToString(d.hasher.Sum(nil)) }

// producerPipe is the read end of a pipe that a goroutine writes to. Close stops the goroutine and waits for
// it.
type producerPipe struct {
	*io.PipeReader
	producerDone chan struct{}
}

func (p *producerPipe) Close() error {
	err := p.PipeReader.Close()
	<-p.producerDone
	return err
}

// newProducerPipe runs write in a goroutine and returns a reader of its output.
func newProducerPipe(write func(io.Writer) error) io.ReadCloser {
	pr, pw := io.Pipe()
	p := &producerPipe{PipeReader: pr, producerDone: make(chan struct{})}
	go func() {
		defer close(p.producerDone)
		buffer := bufio.NewWriterSize(pw, codec.CopyBufferBytes)
		err := write(buffer)
		if err == nil {
			err = buffer.Flush()
		}
		pw.CloseWithError(err)
	}()
	return p
}

// newEncodingReader returns a reader of the contents of r, compressed and then encrypted.
func newEncodingReader(r io.Reader, compression string, recipients []age.Recipient) io.ReadCloser {
	return newProducerPipe(func(w io.Writer) error { return codec.Encode(w, r, compression, recipients) })
}

// requireAgeIdentity returns an error if the backup is encrypted and no age identity was provided.
func requireAgeIdentity(m *Manifest, keys []age.Identity) error {
	if m.Encryption == EncryptionAge && len(keys) == 0 {
		return failure.Errorf(failure.WrongKey, "backup %q is encrypted: specify --age-identity-file", m.Name)
	}
	return nil
}

// readObject downloads and decodes an object of a backup, and writes the result to w. A nil error means that
// sizes and checksums match the manifest. After an error, the output must be discarded.
func readObject(ctx context.Context, s destination.Store, m *Manifest, o backupObject, keys []age.Identity, w io.Writer) error {
	r, err := openObject(ctx, s, m, o)
	if err != nil {
		return err
	}
	defer func() { _ = r.Close() }() // a close error is harmless after only reading
	source := destination.NewErrorCapturingReader(ctx, r)
	stored := newDigestReader(source)
	target := &errRecordingWriter{w: w}
	plain, err := decodeObjectTo(stored, m, o, keys, target)
	switch {
	case target.writeErr != nil:
		return target.writeErr
	case source.Err != nil:
		return failure.WithReason(failure.Unreachable, fmt.Errorf("read %s: %w", o.name, source.Err))
	}
	// Drain the stream to complete the checksum of the stored bytes. A mismatch with the manifest means
	// corruption, and takes precedence over any decoder error.
	if _, drainErr := io.Copy(io.Discard, stored); drainErr != nil {
		return failure.WithReason(failure.Unreachable, fmt.Errorf("read %s: %w", o.name, drainErr))
	}
	if sum := stored.sha256Hex(); stored.bytesRead != o.storedBytes || sum != o.storedSHA256 {
		return failure.Errorf(failure.Corrupt, "%s is corrupt: its SHA-256 is %s, but the manifest has %s", o.name, sum, o.storedSHA256)
	}
	var noKey *age.NoIdentityMatchError
	if errors.As(err, &noKey) {
		return failure.Errorf(failure.WrongKey,
			"cannot decrypt backup %q: no identity in --age-identity-file matches its recipients", m.Name)
	}
	if err != nil {
		return failure.Errorf(failure.Corrupt, "cannot decode %s: %w", o.name, err)
	}
	if plain.bytesRead != o.plainBytes || plain.sha256Hex() != o.plainSHA256 {
		return failure.Errorf(failure.Corrupt, "%s is corrupt: its SHA-256 after decoding is %s, but the manifest has %s",
			o.name, plain.sha256Hex(), o.plainSHA256)
	}
	return nil
}

// streamObject is like readObject, but passes the object to read, which runs in another goroutine.
func streamObject(
	ctx context.Context, s destination.Store, m *Manifest, o backupObject, keys []age.Identity, read func(io.Reader) error,
) error {
	r, w := io.Pipe()
	done := make(chan error)
	go func() {
		err := read(r)
		// Drain the pipe, so that a checksum mismatch is detected and takes precedence over other errors.
		_, _ = io.Copy(io.Discard, r)
		done <- err
	}()
	readErr := readObject(ctx, s, m, o, keys, w)
	_ = w.Close() // this call never returns an error
	if err := <-done; readErr == nil {
		return err
	}
	return readErr
}

// openObject opens an object of a backup and checks its size against the manifest.
func openObject(ctx context.Context, s destination.Store, m *Manifest, o backupObject) (io.ReadCloser, error) {
	r, size, err := s.Open(ctx, o.name)
	if failure.ReasonOf(err) == failure.NotFound {
		return nil, failure.Errorf(failure.Corrupt, "backup %q is missing object %s", m.Name, o.name)
	}
	if err != nil {
		return nil, err
	}
	if size != o.storedBytes {
		_ = r.Close() // the object was only opened, so a close error is harmless
		return nil, failure.Errorf(failure.Corrupt, "%s has %d bytes, but the manifest lists %d", o.name, size, o.storedBytes)
	}
	return r, nil
}

func decodeObjectTo(stored io.Reader, m *Manifest, o backupObject, keys []age.Identity, w io.Writer) (*digestReader, error) {
	r, err := codec.Decode(bufio.NewReaderSize(stored, codec.CopyBufferBytes), m.Compression, m.Encryption, keys)
	if err != nil {
		return nil, err
	}
	defer func() { _ = r.Close() }() // Close only releases the decoder, so its error does not matter
	// Reading one byte more than the manifest lists is enough to detect excess data.
	plain := newDigestReader(io.LimitReader(r, o.plainBytes+1))
	return plain, plain.copyTo(w)
}

// errRecordingWriter records the error of the underlying writer, so that the caller can distinguish a write error
// from a read error.
type errRecordingWriter struct {
	w        io.Writer
	writeErr error
}

func (t *errRecordingWriter) Write(b []byte) (int, error) {
	n, err := t.w.Write(b)
	if err != nil {
		t.writeErr = failure.WrapLocalIOError("write the snapshot", err)
	}
	return n, err
}

// copyRawSnapshot copies a raw snapshot file, which has no manifest, to w.
func copyRawSnapshot(ctx context.Context, r io.Reader, w io.Writer) error {
	source := destination.NewErrorCapturingReader(ctx, r)
	target := &errRecordingWriter{w: w}
	_, err := io.CopyBuffer(target, source, make([]byte, codec.CopyBufferBytes))
	if err != nil && target.writeErr == nil {
		return failure.WithReason(failure.Unreachable, fmt.Errorf("read the snapshot: %w", err))
	}
	return target.writeErr
}
