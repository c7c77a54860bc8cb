package etcdsnap

import (
	"bytes"
	"errors"
	"fmt"
	"io"
)

// fileFormat describes a file type that is recognized by its magic number. It is used to identify compressed,
// archived or encrypted files that users pass instead of a plain snapshot.
type fileFormat struct {
	name        string
	magicOffset int
	magic       string
	// unsupportedMessage is the error message for a format that OpenDecompressingReader cannot decompress.
	unsupportedMessage string
}

const (
	formatGzip = "gzip"
	formatZip  = "zip"
	formatZstd = "zstd"

	// formatDetectionBytes is how much of the start of a file is read to detect its format. It is enough to
	// include the magic number of every known format.
	formatDetectionBytes = 512

	encryptedFileErrorMessage = "the file is encrypted with age; decrypt it first (age --decrypt --identity KEY), " +
		"or restore the backup by " +
		"name with metastore backup restore"
)

var (
	formatBolt = fileFormat{name: "bbolt", magicOffset: 16, magic: "\xed\xda\x0c\xed"}

	// knownFileFormats lists the formats in the order in which they are tried. bbolt is first, because a
	// bbolt file could happen to contain the magic number of another format.
	knownFileFormats = []fileFormat{
		formatBolt,
		{name: formatGzip, magic: "\x1f\x8b"},
		{name: formatZip, magic: "PK\x03\x04"},
		{name: formatZstd, magic: "\x28\xb5\x2f\xfd"},
		// Files compressed with pzstd (parallel zstd) begin with the magic number of a skippable frame.
		{name: formatZstd, magic: "\x50\x2a\x4d\x18"},
		{name: "xz", magic: "\xfd7zXZ\x00", unsupportedMessage: "the file is compressed with xz; decompress it first"},
		{name: "bzip2", magic: "BZh", unsupportedMessage: "the file is compressed with bzip2; decompress it first"},
		{name: "tar", magicOffset: 257, magic: "ustar", unsupportedMessage: "the file is a tar archive; extract the snapshot first"},
		{name: "age", magic: "age-encryption.org/", unsupportedMessage: encryptedFileErrorMessage},
		{name: "age", magic: "-----BEGIN AGE ENCRYPTED FILE-----", unsupportedMessage: encryptedFileErrorMessage},
		{name: "placeholder", magic: "This data dir is MetaStore's",
			unsupportedMessage: "the file is the placeholder from a MetaStore data " +
				"directory and has no data; take snapshots with metastore ctl snapshot save"},
	}
)

// detectFormat returns the format of a file that begins with header, or the zero fileFormat if the format is
// unknown.
func detectFormat(header []byte) fileFormat {
	for _, f := range knownFileFormats {
		if len(header) > f.magicOffset && bytes.HasPrefix(header[f.magicOffset:], []byte(f.magic)) {
			return f
		}
	}
	return fileFormat{}
}

// rejectNonBoltFormat returns an error that names the file's format if it is a known format other than bbolt,
// such as gzip. Without this check, such a file would be reported as corrupt.
func rejectNonBoltFormat(file io.ReaderAt) error {
	header := make([]byte, formatDetectionBytes)
	n, err := file.ReadAt(header, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return errorWithoutPath{err}
	}
	switch f := detectFormat(header[:n]); {
	case f == formatBolt, f == fileFormat{}:
		return nil
	case f.unsupportedMessage != "":
		return errors.New(f.unsupportedMessage)
	default:
		return fmt.Errorf("the file is compressed with %s; decompress it first", f.name)
	}
}
