package etcdsnap

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/mvcc"
)

// These are offsets in a bbolt meta page; see databaseLayout.encodeMetaPages.
const (
	metaPageSizeOffset  = pageHeaderBytes + 8
	metaFreelistOffset  = pageHeaderBytes + 32
	metaPageCountOffset = pageHeaderBytes + 40
	metaTxIDOffset      = pageHeaderBytes + 48
)

// ScanRevisions reads a snapshot from a stream, and calls fn for each key revision in order. fn must not retain kv.
// The snapshot's hash is not verified.
//
// A file from this package has no stale pages, and its leaves are in key order, so it is decoded as it arrives. A file
// from etcd is first copied to tempDir.
func ScanRevisions(r io.Reader, tempDir string, fn func(revision int64, deleted bool, kv *mvccpb.KeyValue)) error {
	var kv mvccpb.KeyValue
	visit := func(key, row []byte) error {
		isRevision := len(key) >= encodedRevisionBytes && len(key) <= encodedRevisionBytes+1 && key[0] == 0 && key[8] == '_'
		if !isRevision {
			return nil // the leaf belongs to another bucket
		}
		kv.Reset()
		if err := mvcc.DecodeRow(row, &kv); err != nil {
			return fmt.Errorf("revision %x: %w", key, err)
		}
		fn(int64(binary.BigEndian.Uint64(key)), len(key) > encodedRevisionBytes, &kv)
		return nil
	}
	stream := bufio.NewReaderSize(r, maxReadAheadBytes)
	head, err := stream.Peek(metaPageCount * pageSizeBytes)
	if err != nil {
		return fmt.Errorf("read the meta pages: %w", err)
	}
	if !isWrittenSequentially(head) {
		return scanCopy(stream, tempDir, visit)
	}
	return scanPages(stream, boltPage(head).uint64At(metaPageCountOffset), visit)
}

// isWrittenSequentially recognizes the meta pages of a file that bbolt has never modified.
func isWrittenSequentially(metaPages boltPage) bool {
	for id := range metaPageCount {
		p := metaPages[id*pageSizeBytes:]
		isOurs := p.uint32At(metaPageSizeOffset) == pageSizeBytes && p.uint64At(metaFreelistOffset) == noFreelistPageID
		if !isOurs || p.uint64At(metaTxIDOffset) != uint64(id) {
			return false
		}
	}
	return true
}

func scanPages(r io.Reader, pageCount uint64, visit func(key, row []byte) error) error {
	var buffer bytes.Buffer
	for id := uint64(0); id < pageCount; id += uint64(buffer.Len() / pageSizeBytes) {
		buffer.Reset()
		_, err := io.CopyN(&buffer, r, pageSizeBytes)
		if err == nil {
			_, err = io.CopyN(&buffer, r, int64(boltPage(buffer.Bytes()).uint32At(12))*pageSizeBytes)
		}
		if err != nil {
			return fmt.Errorf("read page %d: %w", id, err)
		}
		isRoot := id+uint64(buffer.Len()/pageSizeBytes) == pageCount
		if isRoot {
			return visitLeaf(buffer.Bytes(), func(name, bucket []byte) error {
				isInline := len(bucket) >= bucketHeaderBytes+pageHeaderBytes
				if !bytes.Equal(name, keyBucketName) || !isInline {
					return nil
				}
				return visitLeaf(bucket[bucketHeaderBytes:], visit)
			})
		}
		if err := visitLeaf(buffer.Bytes(), visit); err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: the root page is missing", errCorruptPage)
}

// visitLeaf passes on the rows of p if it is a leaf.
func visitLeaf(p boltPage, visit func(key, value []byte) error) error {
	if p.flags() != leafPageFlag {
		return nil
	}
	if !p.fitsElements(p.elementCount()) {
		return fmt.Errorf("%w: page %d has %d elements", errCorruptPage, p.uint64At(0), p.elementCount())
	}
	return p.forEachRow(visit)
}

func scanCopy(r io.Reader, tempDir string, visit func(key, row []byte) error) (err error) {
	copied, err := os.CreateTemp(tempDir, "metastore-snapshot-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.Remove(copied.Name())) }()
	_, err = io.Copy(copied, r)
	if err := errors.Join(err, copied.Close()); err != nil {
		return err
	}
	f, err := Open(copied.Name(), HashIfPresent)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	return f.ExportRevisions(exportChunkBytes, func(rows []mvcc.Row) error {
		for _, row := range rows {
			if err := visit(row.Key, row.Value); err != nil {
				return err
			}
		}
		return nil
	})
}
