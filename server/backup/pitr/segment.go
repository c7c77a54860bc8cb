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

// A segment holds the responses of a few seconds, see package changes. An object holds one segment
// or, in format 2, a pack of consecutive segments. layout.go describes the names of the objects.
//
//	format 2  "MSCHANGE" | 2 | segment... | SHA-256 of all before
//	segment   header length 4 | header | records length 4 | records
//	format 1  "MSCHANGE" | 1 | header length 4 | header | records | SHA-256 of all before
//	header    a segmentHeader in JSON
//	records   compressed, then encrypted; each is a time 8 | a length 4 | a metastorepb.ChangesResponse
//
// Integers are big endian, and times are milliseconds since 1970. The header is not encrypted, since
// the archiver has to resume without the key. It has no names, keys or values, but the CRC of one row
// of each keyspace. A pack is built without decrypting its segments, for the same reason.
//
// The first record of a segment whose name ends in -checkpoint is not a member's response, but
// changes.Cursor.Checkpoint before the next record. A search can start there.
const (
	segmentMagic    = "MSCHANGE"
	flatFormat      = 1
	segmentFormat   = 2
	recordHeadLen   = 8 + 4
	MaxSegmentBytes = 1 << 30
)

// segmentHeader says how to read a segment, and how an archiver resumes after it.
type segmentHeader struct {
	// File is the name of the segment as an object of its own.
	File        string `json:"file"`
	Compression string `json:"compression"`
	Encryption  string `json:"encryption"`
	// Recipients changes when the recipients do.
	Recipients string `json:"recipients,omitempty"`
	// Positions are those after the segment. With Delta, only the keyspaces that have changed during
	// the segment are listed, and Deleted has the origins of those that are gone.
	Positions []position `json:"positions,omitempty"`
	Delta     bool       `json:"delta,omitempty"`
	Deleted   []uint32   `json:"deleted,omitempty"`
	progress
}

// position is a metastorepb.ChangesPosition without the key of its base snapshot, which is secret. An
// unfinished base snapshot of a keyspace restarts when the archiver does.
type position struct {
	Origin   uint32 `json:"origin"`
	ID       uint32 `json:"id"`
	Revision int64  `json:"revision"`
	Sub      uint32 `json:"sub,omitempty"`
	Sum      uint32 `json:"sum"`
	Copying  bool   `json:"copying,omitempty"`
	Whole    bool   `json:"whole"`
}

// encodeSegment returns the bytes of a segment, for encodeObject.
func encodeSegment(h *segmentHeader, records []byte, to []age.Recipient) ([]byte, error) {
	header, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	head := append(append(binary.BigEndian.AppendUint32(nil, uint32(len(header))), header...), 0, 0, 0, 0)
	b := bytes.NewBuffer(head)
	if err := codec.Encode(b, bytes.NewReader(records), h.Compression, to); err != nil {
		return nil, err
	}
	binary.BigEndian.PutUint32(b.Bytes()[len(head)-4:], uint32(b.Len()-len(head)))
	return b.Bytes(), nil
}

// encodeObject returns the bytes of an object that holds the encoded segments.
func encodeObject(segments ...[]byte) []byte {
	b := slices.Concat(slices.Concat([][]byte{[]byte(segmentMagic), {segmentFormat}}, segments, [][]byte{make([]byte, sha256.Size)})...)
	end := len(b) - sha256.Size
	sum := sha256.Sum256(b[:end])
	copy(b[end:], sum[:])
	return b
}

// appendRecord appends a response with its time.
func appendRecord(records []byte, at time.Time, r *metastorepb.ChangesResponse) ([]byte, error) {
	records = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(records, uint64(at.UnixMilli())), uint32(proto.Size(r)))
	return proto.MarshalOptions{}.MarshalAppend(records, r)
}

// storedSegment is a segment of an object whose checksum is right.
type storedSegment struct {
	segmentHeader
	// name is the parsed File.
	name    segment
	records []byte
	// encoded is the segment as encodeSegment has returned it; nil in format 1.
	encoded []byte
}

// fetchObject downloads an object, unless its segment has it already.
func fetchObject(ctx context.Context, s destination.Store, name string, of segment) ([]byte, error) {
	if of.fetched != "" {
		return []byte(of.fetched), nil
	}
	r, size, err := s.Open(ctx, of.in(name))
	if err != nil {
		return nil, err
	}
	defer func() { _ = r.Close() }() // only read from
	if size > MaxSegmentBytes {
		return nil, failure.Errorf(failure.Corrupt, "%s has %d bytes, which no version writes", of.in(name), size)
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, failure.WithReason(failure.Unreachable, fmt.Errorf("read %s: %w", of.in(name), err))
	}
	return b, nil
}

// readObject returns the segments in an object. There is at least one.
func readObject(ctx context.Context, s destination.Store, name string, of segment) ([]*storedSegment, error) {
	b, err := fetchObject(ctx, s, name, of)
	if err != nil {
		return nil, err
	}
	all, err := decodeObject(b)
	var together segment
	for _, one := range all {
		together = together.extend(one.name)
	}
	if err == nil && together.file() != of.file() {
		err = failure.Errorf(failure.Corrupt, "it was stored as %s", together.file())
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", of.in(name), err)
	}
	return all, nil
}

func decodeObject(b []byte) (all []*storedSegment, err error) {
	if len(b) <= len(segmentMagic)+sha256.Size || !bytes.HasPrefix(b, []byte(segmentMagic)) {
		return nil, failure.Errorf(failure.Corrupt, "it is not a segment of a change archive")
	}
	b, sum := b[:len(b)-sha256.Size], b[len(b)-sha256.Size:]
	if got := sha256.Sum256(b); !bytes.Equal(got[:], sum) {
		return nil, failure.Errorf(failure.Corrupt, "it is damaged: its sha256 is %x, its end says %x", got, sum)
	}
	format, b := b[len(segmentMagic)], b[len(segmentMagic)+1:]
	if format > segmentFormat {
		return nil, failure.Errorf(failure.NewerFormat, "it has format %d, this version knows up to %d; use a newer version", format, segmentFormat)
	}
	for len(b) > 0 {
		s := &storedSegment{}
		header, rest, ok := cutField(b)
		if ok = ok && json.Unmarshal(header, &s.segmentHeader) == nil; ok {
			s.name, ok = parseSegment(s.File)
		}
		if format == flatFormat {
			s.records, rest = rest, nil
		} else if ok {
			s.records, rest, ok = cutField(rest)
			s.encoded = b[:len(b)-len(rest)]
		}
		if !ok {
			return nil, failure.Errorf(failure.Corrupt, "the header of its segment %d is not readable", len(all)+1)
		}
		all, b = append(all, s), rest
	}
	return all, nil
}

// cutField splits b after a field that is prefixed with its length.
func cutField(b []byte) (field, rest []byte, ok bool) {
	if len(b) < 4 || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-4) {
		return nil, nil, false
	}
	end := 4 + int(binary.BigEndian.Uint32(b))
	return b[4:end], b[end:], true
}

// errStop ends a walk through records without an error.
var errStop = errors.New("backup: enough was read")

// recordFunc receives a response with the time at which the archiver has received it.
type recordFunc func(at time.Time, r *metastorepb.ChangesResponse) error

// eachRecord calls fn for the responses in a segment. The errors of fn are returned as they are.
func (s *storedSegment) eachRecord(keys []age.Identity, fn recordFunc) error {
	skip := s.name.checkpoint
	return s.decodeRecords(keys, func(at time.Time, r *metastorepb.ChangesResponse) error {
		if skip {
			skip = false
			return nil
		}
		return fn(at, r)
	})
}

// readCheckpoint returns the checkpoint that the segment begins with; nil if it has none.
func (s *storedSegment) readCheckpoint(keys []age.Identity) (checkpoint *metastorepb.ChangesResponse, err error) {
	if !s.name.checkpoint {
		return nil, nil
	}
	err = s.decodeRecords(keys, func(_ time.Time, r *metastorepb.ChangesResponse) error {
		checkpoint = r
		return errStop
	})
	if errors.Is(err, errStop) {
		err = nil
	}
	return checkpoint, err
}

func (s *storedSegment) decodeRecords(keys []age.Identity, fn recordFunc) error {
	if s.Encryption != "" && len(keys) == 0 {
		return failure.Errorf(failure.WrongKey, "the changes are encrypted: give --age-identity-file")
	}
	plain, err := codec.Decode(bytes.NewReader(s.records), s.Compression, s.Encryption, keys)
	if noKey := new(*age.NoIdentityMatchError); errors.As(err, noKey) {
		return failure.Errorf(failure.WrongKey, "%s: no identity of --age-identity-file is one of its recipients'", s.File)
	}
	if err != nil {
		return failure.Errorf(failure.Corrupt, "%s cannot be read: %w", s.File, err)
	}
	defer func() { _ = plain.Close() }() // ends the decoder only
	var b bytes.Buffer
	for records := bufio.NewReader(plain); ; {
		at, r, err := readRecord(records, &b)
		if errors.Is(err, errStop) {
			return nil
		}
		if err != nil {
			return failure.Errorf(failure.Corrupt, "%s cannot be read: %w", s.File, err)
		}
		if err := fn(at, r); err != nil {
			return err
		}
	}
}

// readRecord returns errStop at the end. It uses the memory of b.
func readRecord(from io.Reader, b *bytes.Buffer) (at time.Time, r *metastorepb.ChangesResponse, err error) {
	var head [recordHeadLen]byte
	if _, err := io.ReadFull(from, head[:]); errors.Is(err, io.EOF) {
		return at, nil, errStop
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
