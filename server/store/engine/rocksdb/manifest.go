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

// A manifest is RocksDB's list of its table files, in the format of its logs
// (doc/log_format.txt there): blocks of 32 KiB of records
//
//	masked CRC32C of type and payload 4 | length 2 | type 1 | payload    little endian
//
// that do not cross blocks; fewer than 7 bytes at a block's end are not used.
// RocksDB takes a record that reaches beyond the end of the file for a torn tail:
// it silently drops the record and everything behind it, and goes on with the files
// that are left. So a single damaged length could make rows vanish.
const (
	manifestBlockBytes  = 32 << 10
	manifestHeaderBytes = 7
	// maxManifestBytes is more than RocksDB has ever let a manifest grow to.
	maxManifestBytes = 2 << 30
	// manifestTypes are the types of records: whole, first, middle, last.
	manifestTypes = 4
)

var (
	castagnoli   = crc32.MakeTable(crc32.Castagnoli)
	manifestName = regexp.MustCompile(`^MANIFEST-[0-9]{6,20}\n$`)
)

// checkManifest verifies the file CURRENT in a folder and the manifest that it names, since
// RocksDB would not notice all damage. A folder without CURRENT is valid.
func checkManifest(dir string) error {
	current := filepath.Join(dir, "CURRENT")
	text, err := os.ReadFile(current)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if !manifestName.Match(text) {
		return fmt.Errorf("%w: %s: offset 0: %q is not the name of a manifest", engine.ErrCorrupt, current, text)
	}
	name := filepath.Join(dir, string(text[:len(text)-1]))
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %s names %s, which is not there", engine.ErrCorrupt, current, name)
	}
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // it was only read from
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if info.Size() > maxManifestBytes {
		return fmt.Errorf("%w: %s has %d bytes", engine.ErrCorrupt, name, info.Size())
	}
	at, err := damagedRecord(f, info.Size())
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	if at >= 0 {
		return fmt.Errorf("%w: %s: offset %d: the record does not verify", engine.ErrCorrupt, name, at)
	}
	return nil
}

// damagedRecord returns the offset of the first record that does not verify and is no torn
// tail, or a negative number if there is none. It has one block in memory at a time, since
// manifests of earlier versions can have 1 GiB.
func damagedRecord(manifest io.Reader, sizeBytes int64) (int64, error) {
	buffer := make([]byte, manifestBlockBytes)
	for begin := int64(0); begin < sizeBytes; begin += manifestBlockBytes {
		block := buffer[:min(sizeBytes-begin, manifestBlockBytes)]
		if _, err := io.ReadFull(manifest, block); err != nil {
			return 0, err
		}
		isLast := begin+manifestBlockBytes >= sizeBytes
		if at := damagedInBlock(block, isLast); at >= 0 {
			return begin + int64(at), nil
		}
	}
	return -1, nil
}

// damagedInBlock is damagedRecord for a single block. Only the last block can have a torn tail.
func damagedInBlock(block []byte, isLast bool) int {
	at := 0
	for len(block)-at >= manifestHeaderBytes {
		rest := block[at:]
		n, ok := recordLength(rest)
		if !ok {
			return at
		}
		if n > len(rest) {
			if !isLast || tailIsDamaged(rest) {
				return at
			}
			return -1
		}
		at += n
	}
	return -1
}

// recordLength returns the length of the record at the start of a block's rest. ok is false
// if the block has the whole record and it does not verify.
func recordLength(block []byte) (n int, ok bool) {
	n = manifestHeaderBytes + int(binary.LittleEndian.Uint16(block[4:]))
	return n, n > len(block) || verifies(block, n)
}

// verifies tells whether a block's rest begins with a valid record of n bytes.
func verifies(block []byte, n int) bool {
	if n > len(block) || block[6] == 0 || block[6] > manifestTypes {
		return false
	}
	sum := crc32.Checksum(block[6:n], castagnoli)
	return binary.LittleEndian.Uint32(block) == (sum>>15|sum<<17)+0xa282ead8
}

// tailIsDamaged tells whether a record that reaches beyond the end of the file is damaged rather
// than torn. It is damaged if it verifies with one bit of its length flipped, or if a valid record
// follows.
func tailIsDamaged(rest []byte) bool {
	length := binary.LittleEndian.Uint16(rest[4:])
	for bit := range 16 {
		if verifies(rest, manifestHeaderBytes+int(length^1<<bit)) {
			return true
		}
	}
	for i := 1; i+manifestHeaderBytes <= len(rest); i++ {
		if n, _ := recordLength(rest[i:]); n <= len(rest)-i && verifies(rest[i:], n) {
			return true
		}
	}
	return false
}
