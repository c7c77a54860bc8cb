package destination

import (
	"context"
	"errors"
	"io"
)

// ErrorCapturingReader records the error of the underlying reader in Err, so that the caller of io.Copy can
// distinguish a read error from a write error.
type ErrorCapturingReader struct {
	ctx context.Context // the context of the operation that uses this reader
	r   io.Reader
	Err error
}

// NewErrorCapturingReader returns a reader of r that fails once ctx is canceled.
func NewErrorCapturingReader(ctx context.Context, r io.Reader) *ErrorCapturingReader {
	return &ErrorCapturingReader{ctx: ctx, r: r}
}

func (s *ErrorCapturingReader) Read(b []byte) (int, error) {
	if s.Err = s.ctx.Err(); s.Err != nil {
		return 0, s.Err
	}
	n, err := s.r.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		s.Err = err
	}
	return n, err
}
