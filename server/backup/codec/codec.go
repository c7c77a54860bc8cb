// Package codec compresses and encrypts the objects of backups and change archives. Data is compressed with
// zstd and then encrypted with age; both steps are optional. Encoding and decoding are streaming, so memory
// use does not depend on the size of an object.
package codec

import (
	"fmt"
	"io"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"
)

// Names of the compression and encryption methods, as manifests and segment headers record them.
const (
	CompressionZstd = "zstd"
	CompressionNone = "none"
	EncryptionAge   = "age"
)

// CopyBufferBytes is the size of the buffers used to copy streams.
const CopyBufferBytes = 256 << 10

// maxZstdWindowBytes limits the window size that a corrupt zstd stream can request. The decoder allocates up
// to twice this amount.
const maxZstdWindowBytes = 64 << 20

// Encode compresses r, encrypts the result if there are recipients, and writes it to w.
func Encode(w io.Writer, r io.Reader, compression string, recipients []age.Recipient) (err error) {
	var closers []io.Closer
	if len(recipients) > 0 {
		e, err := age.Encrypt(w, recipients...)
		if err != nil {
			return fmt.Errorf("encrypt: %w", err)
		}
		w = e
		closers = append(closers, e)
	}
	if compression == CompressionZstd {
		z, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
		if err != nil {
			return fmt.Errorf("compress: %w", err)
		}
		w = z
		closers = append(closers, z)
	}
	_, err = io.CopyBuffer(struct{ io.Writer }{w}, struct{ io.Reader }{r}, make([]byte, CopyBufferBytes))
	for i := len(closers) - 1; i >= 0 && err == nil; i-- {
		err = closers[i].Close()
	}
	return err
}

// Decode returns a reader that decrypts and decompresses r, reversing Encode. The caller must close the
// reader.
func Decode(r io.Reader, compression, encryption string, identities []age.Identity) (io.ReadCloser, error) {
	if encryption == EncryptionAge {
		plain, err := age.Decrypt(r, identities...)
		if err != nil {
			return nil, fmt.Errorf("decrypt: %w", err)
		}
		r = plain
	}
	if compression != CompressionZstd {
		return io.NopCloser(r), nil
	}
	// With these options, the decoder runs synchronously and uses a larger window buffer. That takes less
	// than half the time of its concurrent mode.
	z, err := zstd.NewReader(r, zstd.WithDecoderMaxMemory(maxZstdWindowBytes), zstd.WithDecoderConcurrency(1),
		zstd.WithDecoderLowmem(false))
	if err != nil {
		return nil, fmt.Errorf("decompress: %w", err)
	}
	return z.IOReadCloser(), nil
}
