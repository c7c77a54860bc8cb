package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"metastore.io/metastore/server/store/etcdsnap"
)

// decompress returns the path of the uncompressed form of a user's snapshot file. If the file is
// compressed, that is a copy in the directory that tempDir returns.
func decompress(ctx context.Context, file string, tempDir func() (string, error)) (string, error) {
	source, err := etcdsnap.OpenSource(file)
	if errors.Is(err, etcdsnap.ErrBehindWAL) {
		return "", withReason(InvalidArgument, err)
	}
	if err != nil {
		return "", fileError(err)
	}
	defer func() { _ = source.Close() }() // only read from
	if source.Compression == "" {
		return file, nil
	}
	dir, err := tempDir()
	if err != nil {
		return "", err
	}
	f, err := os.OpenFile(filepath.Join(dir, "decompressed.db"), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return "", scratchError("create a file", err)
	}
	target := &targetWriter{w: f}
	_, err = io.CopyBuffer(target, &sourceReader{ctx: ctx, r: source}, make([]byte, copyBytes))
	if err = fileError(err); target.err != nil {
		err = target.err
	}
	return f.Name(), errors.Join(err, f.Close())
}

// nameSource makes an error about a temporary copy name the user's source instead.
func nameSource(err error, temp string, from store, name string) error {
	if err == nil || !strings.Contains(err.Error(), temp+":") {
		return err
	}
	return failf(ReasonOf(err), "%s", strings.ReplaceAll(err.Error(), temp+":", from.String()+"/"+name+":"))
}
