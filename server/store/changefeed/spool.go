package changefeed

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
)

// spoolReadBufferBytes is the maximum buffer size of a recordSpoolReader. A merge has one reader per run.
const spoolReadBufferBytes = 32 << 10

// recordSpool is a sequence of records that is written once and then read any number of times. It stays in
// memory while it is small, and otherwise moves to an unlinked temporary file, which vanishes with the
// process. A record is:
//
//	| key length (uvarint) | value length (uvarint) | key | value |
type recordSpool struct {
	tempDir        string
	maxBufferBytes int
	sizeBytes      int64
	// buffer holds the records that have not been written to tempFile.
	buffer []byte
	// tempFile is nil until buffer first exceeds maxBufferBytes.
	tempFile *os.File
	// needsRemoveOnClose is set if tempFile could not be unlinked while open, so close has to remove it.
	needsRemoveOnClose bool
}

// appendRecord adds a key-value record to the end of the spool.
func (s *recordSpool) appendRecord(key, value []byte) error {
	before := len(s.buffer)
	s.buffer = binary.AppendUvarint(binary.AppendUvarint(s.buffer, uint64(len(key))), uint64(len(value)))
	s.buffer = append(append(s.buffer, key...), value...)
	if s.sizeBytes += int64(len(s.buffer) - before); len(s.buffer) <= s.maxBufferBytes {
		return nil
	}
	return s.flushToTempFile()
}

func (s *recordSpool) flushToTempFile() (err error) {
	if s.tempFile == nil {
		if s.tempFile, err = os.CreateTemp(s.tempDir, "changes-*"); err != nil {
			return fmt.Errorf("create a temporary file: %w", err)
		}
		s.needsRemoveOnClose = os.Remove(s.tempFile.Name()) != nil
	}
	if _, err := s.tempFile.Write(s.buffer); err != nil {
		return fmt.Errorf("write a temporary file: %w", err)
	}
	s.buffer = s.buffer[:0]
	return nil
}

// finishWriting writes any buffered records to the temporary file, if there is one. It must be called after
// the last appendRecord and before the first newReader.
func (s *recordSpool) finishWriting() error {
	if s.tempFile == nil {
		return nil
	}
	err := s.flushToTempFile()
	s.buffer = nil
	return err
}

// newReader returns a reader of the records starting at offset. offset must be the start of a record, that
// is, the value that sizeBytes had before the record was appended.
func (s *recordSpool) newReader(offset int64) *recordSpoolReader {
	var from io.ReaderAt = s.tempFile
	if s.tempFile == nil {
		from = bytes.NewReader(s.buffer)
	}
	left := s.sizeBytes - offset
	return &recordSpoolReader{reader: bufio.NewReaderSize(io.NewSectionReader(from, offset, left), int(min(left, spoolReadBufferBytes)))}
}

func (s *recordSpool) close() error {
	if s.tempFile == nil {
		return nil
	}
	err := s.tempFile.Close()
	if s.needsRemoveOnClose {
		err = errors.Join(err, os.Remove(s.tempFile.Name()))
	}
	return err
}

// recordSpoolReader iterates over records. key and value are valid until the next call of next.
type recordSpoolReader struct {
	reader     *bufio.Reader
	key, value []byte
	// err is set if next returned false because of a failure.
	err error
}

// next advances to the next record and reports whether there is one.
func (r *recordSpoolReader) next() bool {
	keyBytes, err := binary.ReadUvarint(r.reader)
	if errors.Is(err, io.EOF) {
		return false
	}
	var valueBytes uint64
	if err == nil {
		valueBytes, err = binary.ReadUvarint(r.reader)
	}
	if err == nil {
		record := slices.Grow(r.key[:0], int(keyBytes+valueBytes))[:keyBytes+valueBytes]
		r.key = record[:keyBytes]
		r.value = record[keyBytes:]
		_, err = io.ReadFull(r.reader, record)
	}
	if err != nil {
		r.err = fmt.Errorf("read a temporary file: %w", err)
	}
	return err == nil
}
