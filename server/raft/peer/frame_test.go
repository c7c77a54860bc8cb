package peer

import (
	"bufio"
	"bytes"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func sample(index uint64) *raftpb.Message {
	return &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), To: proto.Uint64(2), From: proto.Uint64(1), Term: proto.Uint64(3), Index: proto.Uint64(index),
		Entries: []*raftpb.Entry{{Term: proto.Uint64(3), Index: proto.Uint64(index + 1), Data: bytes.Repeat([]byte("x"), 100)}},
	}
}

func TestFrames(t *testing.T) {
	var b []byte
	var err error
	for i := range uint64(3) {
		if b, err = appendFrame(b, 9, sample(i)); err != nil {
			t.Fatal(err)
		}
		b = append(b, 0, 0, 0, 0) // a keepalive frame
	}
	frames := &frameReader{source: bufio.NewReader(bytes.NewReader(b))}
	var got []*raftpb.Message
	for range 3 {
		group, m, err := frames.readMessage()
		if err != nil || group != 9 {
			t.Fatalf("group %d, %v", group, err)
		}
		got = append(got, m)
		if _, m, err := frames.readMessage(); m != nil || err != nil {
			t.Fatalf("a keepalive gave %v, %v", m, err)
		}
	}
	// Check that reading later frames did not overwrite the earlier messages.
	for i, m := range got {
		if !proto.Equal(m, sample(uint64(i))) {
			t.Errorf("message %d is %v", i, m)
		}
	}
}

// Every bit flip in a frame is detected.
func TestFrameDamage(t *testing.T) {
	whole, err := appendFrame(nil, 9, sample(1))
	if err != nil {
		t.Fatal(err)
	}
	for i := range len(whole) * 8 {
		b := bytes.Clone(whole)
		b[i/8] ^= 1 << (i % 8)
		if _, m, err := (&frameReader{source: bufio.NewReader(bytes.NewReader(b))}).readMessage(); err == nil && m != nil {
			t.Fatalf("bit %d was changed and the frame was taken", i)
		}
	}
}

func FuzzReadFrame(f *testing.F) {
	whole, err := appendFrame(nil, 9, sample(1))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(whole)
	f.Add([]byte{0, 0, 0, 0})
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 1, 2, 3, 4})
	f.Fuzz(func(t *testing.T, b []byte) {
		group, m, err := (&frameReader{source: bufio.NewReader(bytes.NewReader(b))}).readMessage()
		if err != nil || m == nil {
			return
		}
		again, err := appendFrame(nil, group, m)
		if err != nil {
			t.Fatal(err)
		}
		if _, m2, err := (&frameReader{source: bufio.NewReader(bytes.NewReader(again))}).readMessage(); err != nil || !proto.Equal(m, m2) {
			t.Fatalf("%v was written and %v read, %v", m, m2, err)
		}
	})
}

// The snapshot header lists the voters, so any bit flip in it must be detected.
func TestSnapshotHeaderCorruption(t *testing.T) {
	kind, index := raftpb.MsgSnap, uint64(7)
	m := &raftpb.Message{Type: &kind, Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: &index, ConfState: &raftpb.ConfState{Voters: []uint64{1, 2, 3}},
	}}}
	announcement, err := appendSnapshotHeader(nil, m)
	if err != nil {
		t.Fatal(err)
	}
	got, err := readSnapshotHeader(bytes.NewReader(announcement))
	if err != nil || !proto.Equal(got, m) {
		t.Fatalf("got %v, %v", got, err)
	}
	for bit := range len(announcement) * 8 {
		announcement[bit/8] ^= 1 << (bit % 8)
		// A flip that only changes the case of a hexadecimal digit is accepted, but must decode to the same
		// message.
		if got, err := readSnapshotHeader(bytes.NewReader(announcement)); err == nil && !proto.Equal(got, m) {
			t.Fatalf("bit %d: got %v", bit, got)
		}
		announcement[bit/8] ^= 1 << (bit % 8)
	}
}
