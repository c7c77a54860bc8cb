package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"metastore.io/metastore/server/backup/codec"
	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/store/etcdsnap"
)

// decompressSnapshotFile returns the path of an uncompressed version of a user-supplied snapshot file. If the
// file is compressed, it writes an uncompressed copy to the directory that tempDir returns.
func decompressSnapshotFile(ctx context.Context, file string, tempDir func() (string, error)) (string, error) {
	source, err := etcdsnap.OpenDecompressingReader(file)
	if errors.Is(err, etcdsnap.ErrDatabaseBehindWAL) {
		return "", failure.WithReason(failure.InvalidArgument, err)
	}
	if err != nil {
		return "", failure.WrapSnapshotFileError(err)
	}
	defer func() { _ = source.Close() }() // a close error is harmless after only reading
	if source.CompressionFormat == "" {
		return file, nil
	}
	dir, err := tempDir()
	if err != nil {
		return "", err
	}
	f, err := os.OpenFile(filepath.Join(dir, "decompressed.db"), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return "", failure.WrapLocalIOError("create file", err)
	}
	target := &errRecordingWriter{w: f}
	_, err = io.CopyBuffer(target, destination.NewErrorCapturingReader(ctx, source), make([]byte, codec.CopyBufferBytes))
	if err = failure.WrapSnapshotFileError(err); target.writeErr != nil {
		err = target.writeErr
	}
	return f.Name(), errors.Join(err, f.Close())
}

// replaceTempPathInError rewrites an error about a temporary copy so that it names the user's source instead.
func replaceTempPathInError(err error, temp string, from destination.Store, name string) error {
	if err == nil || !strings.Contains(err.Error(), temp+":") {
		return err
	}
	return failure.Errorf(failure.ReasonOf(err), "%s", strings.ReplaceAll(err.Error(), temp+":", from.String()+"/"+name+":"))
}
