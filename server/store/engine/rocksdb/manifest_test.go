//go:build rocksdb

package rocksdb

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

func corruptOffset(t *testing.T, manifest []byte) int64 {
	t.Helper()
	at, err := findCorruptRecord(bytes.NewReader(manifest), int64(len(manifest)))
	if err != nil {
		t.Fatal(err)
	}
	return at
}

// Every flipped bit in the manifest and in CURRENT is detected before RocksDB reads them, and the error names
// the file. A manifest with a torn tail, as after a power failure, is left to RocksDB.
func TestManifestDamageIsFound(t *testing.T) {
	dir := flushedDir(t)
	for range 3 { // each reopen and flush adds manifest records
		e := openRocks(t, Options{}, dir)
		putRows(t, e, 50)
		if err := errors.Join(e.Flush(), e.Close()); err != nil {
			t.Fatal(err)
		}
	}
	if err := checkManifest(dir); err != nil {
		t.Fatal(err)
	}
	// Flip only every 101st bit of the manifest, because each flip needs a slow disk write.
	for pattern, step := range map[string]int{"MANIFEST-*": 101, "CURRENT": 1} {
		name, content := newest(t, filepath.Join(dir, pattern))
		for bit := 0; bit < len(content)*8; bit += step {
			content[bit/8] ^= 1 << (bit % 8)
			if err := os.WriteFile(name, content, 0o600); err != nil {
				t.Fatal(err)
			}
			err := checkManifest(dir)
			if !errors.Is(err, engine.ErrCorrupt) || !strings.Contains(err.Error(), name) {
				t.Fatalf("bit %d of %s: %v", bit, name, err)
			}
			content[bit/8] ^= 1 << (bit % 8)
		}
		if err := os.WriteFile(name, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	_, all := newest(t, filepath.Join(dir, "MANIFEST-*"))
	for bit := range len(all) * 8 {
		all[bit/8] ^= 1 << (bit % 8)
		if corruptOffset(t, all) < 0 {
			t.Fatalf("bit %d of the manifest is not found", bit)
		}
		all[bit/8] ^= 1 << (bit % 8)
	}
	name, content := newest(t, filepath.Join(dir, "MANIFEST-*"))
	if err := os.WriteFile(name, content[:len(content)-3], 0o600); err != nil {
		t.Fatal(err)
	}
	if err := checkManifest(dir); err != nil {
		t.Errorf("a torn tail: %v", err)
	}
}

// A manifest record may span several blocks.
func TestManifestOfSeveralBlocks(t *testing.T) {
	dir := t.TempDir()
	e := openRocks(t, Options{}, dir)
	for i := 0; ; i++ {
		putRows(t, e, 1+i)
		if err := e.Flush(); err != nil {
			t.Fatal(err)
		}
		if _, content := newest(t, filepath.Join(dir, "MANIFEST-*")); len(content) > manifestBlockBytes+1000 {
			break
		}
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	name, content := newest(t, filepath.Join(dir, "MANIFEST-*"))
	if at := corruptOffset(t, content); at >= 0 {
		t.Fatalf("%s: a sound record at %d is called damaged", name, at)
	}
	content[5] ^= 0x40 // corrupt the first record's length so that it exceeds the block
	if at := corruptOffset(t, content); at != 0 {
		t.Errorf("a damaged length in the first block: %d", at)
	}
	if err := readAll(dir); err != nil {
		t.Error(fmt.Errorf("open: %w", err))
	}
}

// The check of a long manifest takes hardly any memory. Manifests of earlier versions could grow to
// 1 GiB.
func TestManifestIsCheckedInPieces(t *testing.T) {
	block := make([]byte, manifestBlockBytes) // the block holds a single record
	binary.LittleEndian.PutUint16(block[4:], manifestBlockBytes-manifestHeaderBytes)
	block[6] = 1
	sum := crc32.Checksum(block[6:], crc32cTable)
	binary.LittleEndian.PutUint32(block, (sum>>15|sum<<17)+0xa282ead8)
	dir := t.TempDir()
	const blocks = 512
	err := errors.Join(os.WriteFile(filepath.Join(dir, "CURRENT"), []byte("MANIFEST-000005\n"), 0o600),
		os.WriteFile(filepath.Join(dir, "MANIFEST-000005"), bytes.Repeat(block, blocks), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	err = checkManifest(dir)
	runtime.ReadMemStats(&after)
	if taken := after.TotalAlloc - before.TotalAlloc; err != nil || taken > blocks*manifestBlockBytes/8 {
		t.Errorf("the check of %d bytes takes %d bytes of memory: %v", blocks*manifestBlockBytes, taken, err)
	}
}
