package destination

import (
	"context"
	"errors"
	"io"
)

// ErrRecordingReader records the error of the underlying reader in Err, so that the caller of io.Copy can
// distinguish a read error from a write error.
type ErrRecordingReader struct {
	ctx context.Context // the context of the operation that uses this reader
	r   io.Reader
	Err error
}

// NewErrRecordingReader returns a reader of r that fails once ctx is canceled.
func NewErrRecordingReader(ctx context.Context, r io.Reader) *ErrRecordingReader {
	return &ErrRecordingReader{ctx: ctx, r: r}
}

func (s *ErrRecordingReader) Read(b []byte) (int, error) {
	if s.Err = s.ctx.Err(); s.Err != nil {
		return 0, s.Err
	}
	n, err := s.r.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		s.Err = err
	}
	return n, err
}
