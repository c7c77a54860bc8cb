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

// readBufferBytes is the maximum buffer size of a spoolReader. A merge has one reader per run.
const readBufferBytes = 32 << 10

// spool is a sequence of records that is written once and then read any number of times. It stays in memory while it
// is small, and otherwise moves to an unlinked temporary file, which vanishes with the process. A record is:
//
//	| key length (uvarint) | value length (uvarint) | key | value |
type spool struct {
	dir         string
	bufferBytes int
	sizeBytes   int64
	// buffer holds the records that are not in tempFile. tempFile is nil until buffer first exceeds
	// maxBufferBytes.
	buffer []byte
	file   *os.File
	// linked is set if the operating system cannot unlink an open file.
	linked bool
}

// add appends a record.
func (s *spool) add(key, value []byte) error {
	before := len(s.buffer)
	s.buffer = binary.AppendUvarint(binary.AppendUvarint(s.buffer, uint64(len(key))), uint64(len(value)))
	s.buffer = append(append(s.buffer, key...), value...)
	if s.sizeBytes += int64(len(s.buffer) - before); len(s.buffer) <= s.bufferBytes {
		return nil
	}
	return s.flush()
}

func (s *spool) flush() (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp(s.dir, "changes-*"); err != nil {
			return fmt.Errorf("create a temporary file: %w", err)
		}
		s.linked = os.Remove(s.file.Name()) != nil
	}
	if _, err := s.file.Write(s.buffer); err != nil {
		return fmt.Errorf("write a temporary file: %w", err)
	}
	s.buffer = s.buffer[:0]
	return nil
}

// finishWriting must be called after the last appendRecord and before the first newReader.
func (s *spool) finish() error {
	if s.file == nil {
		return nil
	}
	err := s.flush()
	s.buffer = nil
	return err
}

// read returns a reader of the records starting at offset, which must be an earlier value of sizeBytes.
func (s *spool) read(offset int64) *spoolReader {
	var from io.ReaderAt = s.file
	if s.file == nil {
		from = bytes.NewReader(s.buffer)
	}
	left := s.sizeBytes - offset
	return &spoolReader{reader: bufio.NewReaderSize(io.NewSectionReader(from, offset, left), int(min(left, readBufferBytes)))}
}

func (s *spool) close() error {
	if s.file == nil {
		return nil
	}
	err := s.file.Close()
	if s.linked {
		err = errors.Join(err, os.Remove(s.file.Name()))
	}
	return err
}

// spoolReader iterates over records. key and value are valid until the next call of next.
type spoolReader struct {
	reader     *bufio.Reader
	key, value []byte
	// err is set if next returned false because of a failure.
	err error
}

// next advances to the next record and reports whether there is one.
func (r *spoolReader) next() bool {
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
		r.key, r.value = record[:keyBytes], record[keyBytes:]
		_, err = io.ReadFull(r.reader, record)
	}
	if err != nil {
		r.err = fmt.Errorf("read a temporary file: %w", err)
	}
	return err == nil
}
