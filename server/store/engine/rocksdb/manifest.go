//go:build rocksdb

package rocksdb

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"metastore.io/metastore/server/store/engine"
)

// A manifest is RocksDB's list of its SST files. It uses RocksDB's log format (doc/log_format.txt in its
// repository): 32 KiB blocks of records
//
//	masked CRC32C of type and payload 4 | length 2 | type 1 | payload    little endian
//
// that do not cross block boundaries; a remainder of fewer than 7 bytes in a block is unused. RocksDB treats
// a record that extends beyond the end of the file as a torn tail: it silently drops that record and
// everything after it, and continues with the remaining files. A single corrupt length field could therefore
// make rows vanish.
const (
	manifestBlockBytes  = 32 << 10
	manifestHeaderBytes = 7
	// maxManifestBytes is larger than any manifest that RocksDB writes, so a larger file is treated as
	// corrupt.
	maxManifestBytes = 2 << 30
	// manifestRecordTypeCount is the number of record types in RocksDB's log format: full, first, middle and
	// last.
	manifestRecordTypeCount = 4
)

var (
	crc32cTable         = crc32.MakeTable(crc32.Castagnoli)
	manifestNamePattern = regexp.MustCompile(`^MANIFEST-[0-9]{6,20}\n$`)
)

// checkManifest verifies RocksDB's CURRENT file in dir and the manifest that CURRENT names, because RocksDB
// itself does not detect all corruption in them. A directory without a CURRENT file passes the check.
func checkManifest(dir string) error {
	current := filepath.Join(dir, "CURRENT")
	text, err := os.ReadFile(current)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if !manifestNamePattern.Match(text) {
		return fmt.Errorf("%w: %s: offset 0: %q is not the name of a manifest", engine.ErrCorrupt, current, text)
	}
	name := filepath.Join(dir, string(text[:len(text)-1]))
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %s refers to %s, which does not exist", engine.ErrCorrupt, current, name)
	}
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // a read-only file loses no data on close
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if info.Size() > maxManifestBytes {
		return fmt.Errorf("%w: %s is too large: %d bytes", engine.ErrCorrupt, name, info.Size())
	}
	at, err := findCorruptRecord(f, info.Size())
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	if at >= 0 {
		return fmt.Errorf("%w: %s: offset %d: invalid manifest record", engine.ErrCorrupt, name, at)
	}
	return nil
}

// findCorruptRecord returns the offset of the first corrupt record in a RocksDB manifest, or a negative
// number if there is none. A last record that a crash left incomplete does not count as corrupt. It reads one
// block at a time, because manifests written by earlier versions can reach 1 GiB.
func findCorruptRecord(manifest io.Reader, sizeBytes int64) (int64, error) {
	buffer := make([]byte, manifestBlockBytes)
	for begin := int64(0); begin < sizeBytes; begin += manifestBlockBytes {
		block := buffer[:min(sizeBytes-begin, manifestBlockBytes)]
		if _, err := io.ReadFull(manifest, block); err != nil {
			return 0, err
		}
		isLast := begin+manifestBlockBytes >= sizeBytes
		if at := findCorruptRecordInBlock(block, isLast); at >= 0 {
			return begin + int64(at), nil
		}
	}
	return -1, nil
}

// findCorruptRecordInBlock returns the offset of the first corrupt record in one manifest block, or -1. Only
// the last block of the file may end with an incomplete record.
func findCorruptRecordInBlock(block []byte, isLast bool) int {
	at := 0
	for len(block)-at >= manifestHeaderBytes {
		rest := block[at:]
		n, ok := manifestRecordLength(rest)
		if !ok {
			return at
		}
		if n > len(rest) {
			if !isLast || isManifestTailCorrupt(rest) {
				return at
			}
			return -1
		}
		at += n
	}
	return -1
}

// manifestRecordLength returns the length of the record at the start of block. ok is false if the record is
// complete but invalid.
func manifestRecordLength(block []byte) (n int, ok bool) {
	n = manifestHeaderBytes + int(binary.LittleEndian.Uint16(block[4:]))
	return n, n > len(block) || isValidManifestRecord(block, n)
}

// isValidManifestRecord reports whether block starts with a valid record of n bytes.
func isValidManifestRecord(block []byte, n int) bool {
	if n > len(block) || block[6] == 0 || block[6] > manifestRecordTypeCount {
		return false
	}
	sum := crc32.Checksum(block[6:n], crc32cTable)
	return binary.LittleEndian.Uint32(block) == (sum>>15|sum<<17)+0xa282ead8
}

// isManifestTailCorrupt reports whether a manifest record that extends beyond the end of the file is corrupt, rather
// than just cut short by a crash. The record is corrupt if flipping one bit of its length makes it valid, or
// if a valid record follows it.
func isManifestTailCorrupt(rest []byte) bool {
	length := binary.LittleEndian.Uint16(rest[4:])
	for bit := range 16 {
		if isValidManifestRecord(rest, manifestHeaderBytes+int(length^1<<bit)) {
			return true
		}
	}
	for i := 1; i+manifestHeaderBytes <= len(rest); i++ {
		if n, _ := manifestRecordLength(rest[i:]); n <= len(rest)-i && isValidManifestRecord(rest[i:], n) {
			return true
		}
	}
	return false
}
