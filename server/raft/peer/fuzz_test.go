package peer

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// FuzzStream changes up to four bytes of a stream of frames, or cuts it off. The reader must
// notice this. The messages that it has read until then must be the first ones that were sent,
// apart from keepalives.
func FuzzStream(f *testing.F) {
	var whole []byte
	var sent []*raftpb.Message
	for i := range uint64(4) {
		m := sample(i)
		var err error
		if whole, err = appendFrame(whole, 9, m); err != nil {
			f.Fatal(err)
		}
		whole = append(whole, 0, 0, 0, 0) // a keepalive frame
		sent = append(sent, m)
	}
	f.Add(uint32(0), uint32(1), uint32(0))
	f.Add(uint32(3), uint32(0xff00), uint32(0))
	f.Add(uint32(0), uint32(0), uint32(6))
	f.Fuzz(func(t *testing.T, offset, xor, cut uint32) {
		bad := bytes.Clone(whole)
		at := int(offset) % len(bad)
		for i := range min(4, len(bad)-at) {
			bad[at+i] ^= byte(xor >> (8 * i))
		}
		frames := &frameReader{source: bufio.NewReader(bytes.NewReader(bad[:len(bad)-int(cut)%len(bad)]))}
		for n := 0; ; {
			group, m, err := frames.readMessage()
			if err != nil {
				if !errors.Is(err, errCorruptFrame) && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
					t.Fatalf("offset %d, bits %x: %v", offset, xor, err)
				}
				return
			}
			if m == nil {
				continue
			}
			if n == len(sent) || group != 9 || !proto.Equal(m, sent[n]) {
				t.Fatalf("offset %d, bits %x, cut by %d: message %d is %v", offset, xor, cut, n, m)
			}
			n++
		}
	})
}

// FuzzReadLead checks that an accepted snapshot header contains a MsgSnap and round-trips, and that the bytes
// after it are not consumed.
func FuzzReadLead(f *testing.F) {
	snap := &raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), To: proto.Uint64(2),
		Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: proto.Uint64(5)}},
	}
	f.Add(append(snapshotHeader(f, snap), "MSSNAP"...))
	f.Add(snapshotHeader(f, sample(1)))
	f.Add([]byte("ffffffff"))
	f.Add([]byte("0000000"))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bytes.NewReader(b)
		m, err := readSnapshotHeader(r)
		if err != nil {
			if !errors.Is(err, errCorruptFrame) {
				t.Fatalf("%q: %v", b, err)
			}
			return
		}
		again := bytes.NewReader(append(snapshotHeader(t, m), b[len(b)-r.Len():]...))
		m2, err := readSnapshotHeader(again)
		if err != nil || m.GetType() != raftpb.MsgSnap || !proto.Equal(m, m2) || again.Len() != r.Len() {
			t.Fatalf("%v was written and %v read, %v", m, m2, err)
		}
	})
}

// snapshotHeader returns the bytes that a sender writes before a snapshot.
func snapshotHeader(t testing.TB, m *raftpb.Message) []byte {
	t.Helper()
	b, err := appendSnapshotHeader(nil, m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
