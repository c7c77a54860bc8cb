package wal

import "fmt"

// sealNumberOffset is added to the number of the next segment's first append to get the append number of a
// seal. A segment may end with an ignored sync mark that has the first number, after which recovery expects
// the second. A seal must have neither, so that it is never replayed.
const sealNumberOffset = 2

// sealSegment durably records in s that the segment after it exists, so that recovery notices if that segment
// is lost. nextFirstAppend is the number of the first append in that segment, whose header and name must
// already be durable. Sealing a segment again writes the same bytes.
//
// A separate file that names the newest segment would be lost along with that segment by an incomplete copy.
func (l *Log) sealSegment(s *segment, nextFirstAppend uint64) error {
	seal := appendRecord(nil, s.endOffset, s.checksumSeed, nextFirstAppend+sealNumberOffset, true,
		&record{kind: recordSyncMark})
	if _, err := s.file.WriteAt(seal, s.endOffset); err != nil {
		return fmt.Errorf("seal %s at offset %d: %w", s.path, s.endOffset, err)
	}
	if grownBytes := s.endOffset + int64(len(seal)) - s.sizeBytes; grownBytes > 0 {
		s.sizeBytes += grownBytes
		l.sizeBytes.Add(grownBytes)
	}
	if err := l.syncFile(s); err != nil {
		return fmt.Errorf("seal %s: %w", s.path, err)
	}
	return nil
}
