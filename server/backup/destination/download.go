package destination

import (
	"context"
	"errors"
	"io"

	"github.com/minio/minio-go/v7"
)

// download reads an object from a bucket. If the connection drops, it resumes with a range request instead of
// restarting. It uses minio.Core because minio.Object sends an extra HEAD request to get the size.
type download struct {
	ctx         context.Context // the context of the operation that uses this reader
	client      minio.Core
	bucket, key string
	info        minio.ObjectInfo
	body        io.ReadCloser
	// offset is the read position in the object. responseOffset is the position at which the current response
	// started.
	offset, responseOffset int64
}

func startDownload(ctx context.Context, client minio.Core, bucket, key string) (*download, error) {
	body, info, _, err := client.GetObject(ctx, bucket, key, minio.GetObjectOptions{})
	if err != nil {
		return nil, err
	}
	if info.Size < 0 { // a proxy replaced Content-Length with chunked encoding
		head, err := client.StatObject(ctx, bucket, key, minio.StatObjectOptions{})
		if err != nil {
			_ = body.Close() // nothing was read
			return nil, err
		}
		info.Size = head.Size
	}
	return &download{ctx: ctx, client: client, bucket: bucket, key: key, info: info, body: body}, nil
}

func (d *download) Read(p []byte) (int, error) {
	n, err := d.body.Read(p)
	d.offset += int64(n)
	switch {
	case err == nil, errors.Is(err, io.EOF), d.ctx.Err() != nil:
		return n, err
	case d.offset == d.responseOffset, d.offset >= d.info.Size: // no progress since the last resume, or nothing left to read
		return n, err
	}
	if resumeErr := d.resume(); resumeErr != nil {
		return n, errors.Join(err, resumeErr)
	}
	return n, nil
}

func (d *download) Close() error { return d.body.Close() }

func (d *download) resume() error {
	o := minio.GetObjectOptions{}
	if err := o.SetRange(d.offset, 0); err != nil {
		return err
	}
	if d.info.ETag != "" {
		if err := o.SetMatchETag(d.info.ETag); err != nil {
			return err
		}
	}
	body, _, _, err := d.client.GetObject(d.ctx, d.bucket, d.key, o)
	if err != nil {
		return err
	}
	_ = d.body.Close() // the old response has already failed
	d.body, d.responseOffset = body, d.offset
	return nil
}
