package etcdsnap

import (
	"bytes"
	"errors"
	"fmt"
	"io"
)

// format is a file format that users may pass instead of a plain snapshot.
type format struct {
	name   string
	offset int
	magic  string
	// advice is the error message for a format that OpenSource cannot decompress.
	advice string
}

const (
	formatGzip = "gzip"
	formatZip  = "zip"
	formatZstd = "zstd"

	// headerBytes covers the magic number of every format.
	headerBytes = 512

	decryptAdvice = "the file is encrypted with age; decrypt it first (age --decrypt --identity KEY), or restore the backup by " +
		"name with metastore backup restore"
)

var (
	formatBolt = format{name: "bbolt", offset: 16, magic: "\xed\xda\x0c\xed"}

	// formats lists bbolt first, because its content could match the magic number of another format.
	formats = []format{
		formatBolt,
		{name: formatGzip, magic: "\x1f\x8b"},
		{name: formatZip, magic: "PK\x03\x04"},
		{name: formatZstd, magic: "\x28\xb5\x2f\xfd"},
		{name: formatZstd, magic: "\x50\x2a\x4d\x18"}, // pzstd begins with a skippable frame
		{name: "xz", magic: "\xfd7zXZ\x00", advice: "the file is compressed with xz; decompress it first"},
		{name: "bzip2", magic: "BZh", advice: "the file is compressed with bzip2; decompress it first"},
		{name: "tar", offset: 257, magic: "ustar", advice: "the file is a tar archive; extract the snapshot first"},
		{name: "age", magic: "age-encryption.org/", advice: decryptAdvice},
		{name: "age", magic: "-----BEGIN AGE ENCRYPTED FILE-----", advice: decryptAdvice},
		{name: "placeholder", magic: "This data dir is MetaStore's", advice: "the file is the placeholder from a MetaStore data " +
			"directory and has no data; take snapshots with metastore ctl snapshot save"},
	}
)

// detectFormat returns the format of a file that begins with header, or the zero format.
func detectFormat(header []byte) format {
	for _, f := range formats {
		if len(header) > f.offset && bytes.HasPrefix(header[f.offset:], []byte(f.magic)) {
			return f
		}
	}
	return format{}
}

// rejectOtherFormat returns an error that names the format of a non-bbolt file, which would otherwise be
// reported as corrupt.
func rejectOtherFormat(file io.ReaderAt) error {
	header := make([]byte, headerBytes)
	n, err := file.ReadAt(header, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return pathlessError{err}
	}
	switch f := detectFormat(header[:n]); {
	case f == formatBolt, f == format{}:
		return nil
	case f.advice != "":
		return errors.New(f.advice)
	default:
		return fmt.Errorf("the file is compressed with %s; decompress it first", f.name)
	}
}
