package pitr

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"filippo.io/age"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/backup/codec"
	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// A segment holds a few seconds of change feed responses; see package changefeed. An object holds one segment
// or, in format 2, a pack of consecutive segments. layout.go describes the object names.
//
//	format 2  "MSCHANGE" | 2 | segment... | SHA-256 of the preceding bytes
//	segment   header length (4) | header | records length (4) | records
//	format 1  "MSCHANGE" | 1 | header length (4) | header | records | SHA-256 of the preceding bytes
//	header    a segmentHeader in JSON
//	records   compressed, then encrypted; each is time (8) | length (4) | metastorepb.ChangesResponse
//
// Integers are big-endian, and times are Unix milliseconds. The archiver does not have the private key, so
// the header, which it needs in order to resume, is not encrypted, and a pack is built without decrypting its
// segments. The header contains no names, keys or values, only the CRC of one change of each keyspace.
//
// In a segment whose name contains -checkpoint, the first record is not a response from a member. It lists
// the positions of all keyspaces just before the next record (see changefeed.Cursor.EncodePositionsAsResponse), and
// lets a search start at that segment.
const (
	segmentMagic         = "MSCHANGE"
	legacyFormatVersion  = 1
	segmentFormatVersion = 2
	recordHeaderBytes    = 8 + 4
	// MaxSegmentBytes is the maximum size of an archive object or a change feed response.
	MaxSegmentBytes = 1 << 30
)

// segmentHeader describes how to decode a segment, and holds the state that an archiver needs to resume after
// it.
type segmentHeader struct {
	// FileName is the file name that the segment has when it is stored as a separate object.
	FileName    string `json:"file"`
	Compression string `json:"compression"`
	Encryption  string `json:"encryption"`
	// RecipientsFingerprint is a fingerprint of the age recipients, used to detect a key rotation.
	RecipientsFingerprint string `json:"recipients,omitempty"`
	// KeyspacePositions are the keyspaces' change feed positions at the end of the segment.
	KeyspacePositions []storedFeedPosition `json:"positions,omitempty"`
	// ListsOnlyChangedKeyspaces is true if KeyspacePositions omits the keyspaces that did not change during the
	// segment.
	ListsOnlyChangedKeyspaces bool `json:"delta,omitempty"`
	// DeletedKeyspaceIDs identifies the keyspaces that were deleted during the segment, by the IDs that they were
	// created with. It is set only if ListsOnlyChangedKeyspaces is true.
	DeletedKeyspaceIDs []uint32 `json:"deleted,omitempty"`
	archiverProgress
}

// storedFeedPosition is a keyspace's change feed position (metastorepb.ChangesPosition) as stored in a
// segment header. It omits the key at which an unfinished base snapshot would continue, because headers are
// not encrypted and must not reveal keys. A restarted archiver therefore copies such a keyspace again from
// the beginning.
type storedFeedPosition struct {
	KeyspaceOriginalID     uint32 `json:"origin"`
	KeyspaceID             uint32 `json:"id"`
	Revision               int64  `json:"revision"`
	SubRevision            uint32 `json:"sub,omitempty"`
	FirstChangeChecksum    uint32 `json:"sum"`
	BaseSnapshotInProgress bool   `json:"copying,omitempty"`
	BaseSnapshotComplete   bool   `json:"whole"`
}

// encodeSegment serializes a segment for encodeObject.
func encodeSegment(h *segmentHeader, records []byte, recipients []age.Recipient) ([]byte, error) {
	header, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	head := append(append(binary.BigEndian.AppendUint32(nil, uint32(len(header))), header...), 0, 0, 0, 0)
	b := bytes.NewBuffer(head)
	if err := codec.Encode(b, bytes.NewReader(records), h.Compression, recipients); err != nil {
		return nil, err
	}
	binary.BigEndian.PutUint32(b.Bytes()[len(head)-4:], uint32(b.Len()-len(head)))
	return b.Bytes(), nil
}

// encodeObject serializes an object from encoded segments.
func encodeObject(segments ...[]byte) []byte {
	b := slices.Concat(slices.Concat([][]byte{[]byte(segmentMagic), {segmentFormatVersion}}, segments,
		[][]byte{make([]byte, sha256.Size)})...)
	end := len(b) - sha256.Size
	sum := sha256.Sum256(b[:end])
	copy(b[end:], sum[:])
	return b
}

// appendRecord appends a response and its timestamp to records.
func appendRecord(records []byte, at time.Time, r *metastorepb.ChangesResponse) ([]byte, error) {
	records = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(records, uint64(at.UnixMilli())), uint32(proto.Size(r)))
	return proto.MarshalOptions{}.MarshalAppend(records, r)
}

// storedSegment is a segment read from an object whose checksum has been verified.
type storedSegment struct {
	segmentHeader
	// info holds the segment's ID, time range and flags, parsed from its file name.
	info           segmentInfo
	encodedRecords []byte
	// encodedSegment is the whole serialized segment, including its header. It is nil for segments in the old
	// format 1.
	encodedSegment []byte
}

// fetchObject downloads an object, unless it was prefetched.
func fetchObject(ctx context.Context, s destination.Store, name string, object segmentInfo) ([]byte, error) {
	if object.prefetchedContent != "" {
		return []byte(object.prefetchedContent), nil
	}
	r, size, err := s.Open(ctx, object.objectName(name))
	if err != nil {
		return nil, err
	}
	defer func() { _ = r.Close() }() // a close error is harmless after only reading
	if size > MaxSegmentBytes {
		return nil, failure.Errorf(failure.Corrupt, "%s has an invalid size of %d bytes", object.objectName(name), size)
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, failure.WithReason(failure.Unreachable, fmt.Errorf("read %s: %w", object.objectName(name), err))
	}
	return b, nil
}

// readObject downloads and decodes an archive object, and returns its segments (at least one). It verifies
// that their IDs and times match those in the object's name.
func readObject(ctx context.Context, s destination.Store, name string, object segmentInfo) ([]*storedSegment, error) {
	b, err := fetchObject(ctx, s, name, object)
	if err != nil {
		return nil, err
	}
	all, err := decodeObject(b)
	var combined segmentInfo
	for _, one := range all {
		combined = combined.mergeWithNext(one.info)
	}
	if err == nil && combined.fileName() != object.fileName() {
		err = failure.Errorf(failure.Corrupt,
			"the object's name does not match its contents: it was originally stored as %s", combined.fileName())
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", object.objectName(name), err)
	}
	return all, nil
}

func decodeObject(b []byte) (all []*storedSegment, err error) {
	if len(b) <= len(segmentMagic)+sha256.Size || !bytes.HasPrefix(b, []byte(segmentMagic)) {
		return nil, failure.Errorf(failure.Corrupt, "not a change archive segment")
	}
	sum := b[len(b)-sha256.Size:]
	b = b[:len(b)-sha256.Size]
	if got := sha256.Sum256(b); !bytes.Equal(got[:], sum) {
		return nil, failure.Errorf(failure.Corrupt, "checksum mismatch: computed SHA-256 %x, but the object's trailer has %x", got, sum)
	}
	format := b[len(segmentMagic)]
	b = b[len(segmentMagic)+1:]
	if format > segmentFormatVersion {
		return nil, failure.Errorf(failure.NewerFormat,
			"the object has format %d, but this version supports only up to %d; use a newer version", format, segmentFormatVersion)
	}
	for len(b) > 0 {
		s := &storedSegment{}
		header, rest, ok := cutLengthPrefixed(b)
		if ok = ok && json.Unmarshal(header, &s.segmentHeader) == nil; ok {
			s.info, ok = parseSegmentFileName(s.FileName)
		}
		if format == legacyFormatVersion {
			s.encodedRecords = rest
			rest = nil
		} else if ok {
			s.encodedRecords, rest, ok = cutLengthPrefixed(rest)
			s.encodedSegment = b[:len(b)-len(rest)]
		}
		if !ok {
			return nil, failure.Errorf(failure.Corrupt, "cannot parse the header of segment %d", len(all)+1)
		}
		all = append(all, s)
		b = rest
	}
	return all, nil
}

// cutLengthPrefixed splits a length-prefixed field off the front of b.
func cutLengthPrefixed(b []byte) (field, rest []byte, ok bool) {
	if len(b) < 4 || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-4) {
		return nil, nil, false
	}
	end := 4 + int(binary.BigEndian.Uint32(b))
	return b[4:end], b[end:], true
}

// errStopIteration stops an iteration over records without reporting a failure.
var errStopIteration = errors.New("pitr: stop iteration")

// recordVisitor is called with a response and the time at which the archiver received it.
type recordVisitor func(at time.Time, r *metastorepb.ChangesResponse) error

// forEachRecord calls fn for each change feed response in the segment. It skips the checkpoint record that
// the segment may start with. Errors from fn are returned unwrapped.
func (s *storedSegment) forEachRecord(identities []age.Identity, fn recordVisitor) error {
	skip := s.info.hasCheckpoint
	return s.decodeRecords(identities, func(at time.Time, r *metastorepb.ChangesResponse) error {
		if skip {
			skip = false
			return nil
		}
		return fn(at, r)
	})
}

// readCheckpoint returns the checkpoint at the start of the segment, or nil if there is none.
func (s *storedSegment) readCheckpoint(identities []age.Identity) (checkpoint *metastorepb.ChangesResponse, err error) {
	if !s.info.hasCheckpoint {
		return nil, nil
	}
	err = s.decodeRecords(identities, func(_ time.Time, r *metastorepb.ChangesResponse) error {
		checkpoint = r
		return errStopIteration
	})
	if errors.Is(err, errStopIteration) {
		err = nil
	}
	return checkpoint, err
}

func (s *storedSegment) decodeRecords(identities []age.Identity, fn recordVisitor) error {
	if s.Encryption != "" && len(identities) == 0 {
		return failure.Errorf(failure.WrongKey, "the change archive is encrypted: specify --age-identity-file")
	}
	plain, err := codec.Decode(bytes.NewReader(s.encodedRecords), s.Compression, s.Encryption, identities)
	if noKey := new(*age.NoIdentityMatchError); errors.As(err, noKey) {
		return failure.Errorf(failure.WrongKey, "cannot decrypt %s: no identity in --age-identity-file matches its recipients", s.FileName)
	}
	if err != nil {
		return failure.Errorf(failure.Corrupt, "cannot decode %s: %w", s.FileName, err)
	}
	defer func() { _ = plain.Close() }() // Close only releases the decoder, so its error does not matter
	var b bytes.Buffer
	for records := bufio.NewReader(plain); ; {
		at, r, err := readRecord(records, &b)
		if errors.Is(err, errStopIteration) {
			return nil
		}
		if err != nil {
			return failure.Errorf(failure.Corrupt, "cannot decode %s: %w", s.FileName, err)
		}
		if err := fn(at, r); err != nil {
			return err
		}
	}
}

// readRecord reads the next record, using b as a buffer. It returns errStopIteration at the end of the stream.
func readRecord(from io.Reader, b *bytes.Buffer) (at time.Time, r *metastorepb.ChangesResponse, err error) {
	var head [recordHeaderBytes]byte
	if _, err := io.ReadFull(from, head[:]); errors.Is(err, io.EOF) {
		return at, nil, errStopIteration
	} else if err != nil {
		return at, nil, err
	}
	b.Reset()
	if _, err := io.CopyN(b, from, min(int64(binary.BigEndian.Uint32(head[8:])), MaxSegmentBytes)); err != nil {
		return at, nil, err
	}
	r = &metastorepb.ChangesResponse{}
	return time.UnixMilli(int64(binary.BigEndian.Uint64(head[:]))).UTC(), r, proto.Unmarshal(b.Bytes(), r)
}
