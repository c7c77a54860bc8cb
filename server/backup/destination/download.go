package destination

import (
	"context"
	"errors"
	"io"

	"github.com/minio/minio-go/v7"
)

// resumableDownload reads an object from a bucket. If the connection drops, it resumes with a range request instead of
// restarting. It uses minio.Core because minio.Object sends an extra HEAD request to get the size.
type resumableDownload struct {
	ctx          context.Context // the context of the operation that uses this reader
	client       minio.Core
	bucket, key  string
	objectInfo   minio.ObjectInfo
	responseBody io.ReadCloser
	// readOffset is the read position in the object. responseStartOffset is the position at which the current
	// HTTP response body started.
	readOffset, responseStartOffset int64
}

func startDownload(ctx context.Context, client minio.Core, bucket, key string) (*resumableDownload, error) {
	body, info, _, err := client.GetObject(ctx, bucket, key, minio.GetObjectOptions{})
	if err != nil {
		return nil, err
	}
	if info.Size < 0 { // the size is unknown if a proxy replaced Content-Length with chunked encoding
		head, err := client.StatObject(ctx, bucket, key, minio.StatObjectOptions{})
		if err != nil {
			_ = body.Close() // the object was only opened, so a close error is harmless
			return nil, err
		}
		info.Size = head.Size
	}
	return &resumableDownload{ctx: ctx, client: client, bucket: bucket, key: key, objectInfo: info, responseBody: body}, nil
}

func (d *resumableDownload) Read(p []byte) (int, error) {
	n, err := d.responseBody.Read(p)
	d.readOffset += int64(n)
	switch {
	case err == nil, errors.Is(err, io.EOF), d.ctx.Err() != nil:
		return n, err
	case d.readOffset == d.responseStartOffset, d.readOffset >= d.objectInfo.Size:
		// Give up if this HTTP response delivered no bytes, or if the whole object has already been read.
		return n, err
	}
	if resumeErr := d.resume(); resumeErr != nil {
		return n, errors.Join(err, resumeErr)
	}
	return n, nil
}

func (d *resumableDownload) Close() error { return d.responseBody.Close() }

func (d *resumableDownload) resume() error {
	o := minio.GetObjectOptions{}
	if err := o.SetRange(d.readOffset, 0); err != nil {
		return err
	}
	if d.objectInfo.ETag != "" {
		if err := o.SetMatchETag(d.objectInfo.ETag); err != nil {
			return err
		}
	}
	body, _, _, err := d.client.GetObject(d.ctx, d.bucket, d.key, o)
	if err != nil {
		return err
	}
	_ = d.responseBody.Close() // the old response has already failed, so a close error does not matter
	d.responseBody = body
	d.responseStartOffset = d.readOffset
	return nil
}
