package destination

import (
	"context"
	"errors"
	"io"
)

// objectContent is the response to a download.
type objectContent struct {
	body      io.ReadCloser
	sizeBytes int64
	// version is the object's ETag or generation, or empty if the object store sent none.
	version string
}

// resumableDownload reads an object. If the connection drops or stalls, it resumes with a range request instead of
// restarting.
type resumableDownload struct {
	ctx     context.Context // the context of the operation that uses this reader
	service objectService
	key     string
	objectContent
	// readOffset is the read position in the object. responseStartOffset is the position at which the current
	// HTTP response body started.
	readOffset, responseStartOffset int64
}

func (d *resumableDownload) Read(p []byte) (int, error) {
	n, err := d.body.Read(p)
	d.readOffset += int64(n)
	switch {
	case err == nil, errors.Is(err, io.EOF), d.ctx.Err() != nil:
		return n, err
	case d.readOffset == d.responseStartOffset, d.readOffset >= d.sizeBytes:
		// Give up if this HTTP response delivered no bytes, or if the whole object has already been read.
		return n, err
	}
	body, resumeErr := d.service.resumeObject(d.ctx, d.key, d.version, d.readOffset)
	if resumeErr != nil {
		return n, errors.Join(err, resumeErr)
	}
	_ = d.body.Close() // the old response has already failed, so a close error does not matter
	d.body = body
	d.responseStartOffset = d.readOffset
	return n, nil
}

func (d *resumableDownload) Close() error { return d.body.Close() }
