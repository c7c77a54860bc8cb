package raftgroup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

const fuzzGroup state.GroupID = 3

func fuzzEngine(t testing.TB) engine.Engine {
	t.Helper()
	e, err := memory.Opener{FS: memdisk.New(1)}.Open("/engine")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() })
	return e
}

// rowsOf lists all rows of an engine.
func rowsOf(t testing.TB, e engine.Reader) (rows []string) {
	t.Helper()
	for s := range engine.Space(engine.SpaceCount) {
		err := e.Scan(s, nil, nil, func(k, v []byte) (bool, error) {
			rows = append(rows, fmt.Sprintf("%d %q = %q", s, k, v))
			return true, nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return rows
}

// sampleSnapshot returns a snapshot with rows in both of the engine's key spaces (engine.Space), and with
// rows of additional keyspaces.
func sampleSnapshot(t testing.TB) (b []byte, rows []string) {
	t.Helper()
	e := fuzzEngine(t)
	batch := engine.NewBatch()
	for i := range 30 {
		batch.Put(engine.MetaSpace, fuzzGroup.Prefix().NewKey([]byte{byte(i)}), bytes.Repeat([]byte{byte(i)}, i))
		batch.Put(engine.RevisionsSpace, fuzzGroup.Prefix().NewKey([]byte{byte(i), 1}), nil)
		batch.Put(engine.RevisionsSpace, (engine.FirstKeyspacePrefix + engine.KeyPrefix(i)).NewKey([]byte{1}), nil)
	}
	if err := e.Apply(batch); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := WriteSnapshot(&out, state.MaxSupportedFeatureLevel, fuzzGroup, 77, 5, e); err != nil {
		t.Fatal(err)
	}
	return out.Bytes(), rowsOf(t, e)
}

// FuzzSnapshotDamage corrupts up to four bytes of a snapshot or truncates it, which must always be detected.
func FuzzSnapshotDamage(f *testing.F) {
	good, rows := sampleSnapshot(f)
	f.Add(uint32(0), uint32(0), uint32(0))
	f.Add(uint32(8), uint32(1), uint32(0))
	f.Add(uint32(snapshotHeaderBytes+4), uint32(0xff00), uint32(0))
	f.Add(uint32(len(good)-1), uint32(1), uint32(0))
	f.Add(uint32(0), uint32(0), uint32(12))
	f.Fuzz(func(t *testing.T, offset, xor, cut uint32) {
		bad := bytes.Clone(good)
		at := int(offset) % len(bad)
		for i := range min(4, len(bad)-at) {
			bad[at+i] ^= byte(xor >> (8 * i))
		}
		bad = bad[:len(bad)-int(cut)%len(bad)]
		e := fuzzEngine(t)
		index, term, err := ReadSnapshot(bytes.NewReader(bad), fuzzGroup, e)
		if bytes.Equal(bad, good) {
			if err != nil || index != 77 || term != 5 || !slices.Equal(rowsOf(t, e), rows) {
				t.Fatalf("the whole stream gives %d, %d, %v", index, term, err)
			}
			return
		}
		if !errors.Is(err, ErrSnapshotCorrupt) {
			t.Fatalf("offset %d, bits %x, cut by %d: %v", offset, xor, cut, err)
		}
	})
}

// singleBlockSnapshot returns a snapshot with one block and valid checksums.
func singleBlockSnapshot(payload []byte, rows uint64) []byte {
	h := append([]byte(snapshotMagic), snapshotVersionUncompressed)
	h = binary.BigEndian.AppendUint32(h, uint32(fuzzGroup))
	h = binary.BigEndian.AppendUint64(h, 9)
	h = binary.BigEndian.AppendUint64(h, 4)
	b := binary.BigEndian.AppendUint32(h, crc32.Checksum(h, crc32cTable))
	var sums uint32
	if len(payload) > 0 {
		sum := crc32.Checksum(payload, crc32cTable)
		sums = crc32.Update(0, crc32cTable, binary.BigEndian.AppendUint32(nil, sum))
		b = binary.BigEndian.AppendUint32(b, uint32(len(payload)))
		b = append(binary.BigEndian.AppendUint32(b, sum), payload...)
	}
	b = binary.BigEndian.AppendUint32(b, 0)
	b = binary.BigEndian.AppendUint64(b, rows)
	return binary.BigEndian.AppendUint32(b, sums)
}

// FuzzSnapshotBlock reads arbitrary blocks with valid checksums. An accepted block has only rows of the group
// and its keyspaces, and is accepted again after re-encoding.
func FuzzSnapshotBlock(f *testing.F) {
	row := func(s engine.Space, key, value string) []byte {
		w := &snapshotWriter{}
		w.writeRow(s, []byte(key), []byte(value))
		return w.blockBuf
	}
	prefix := string(fuzzGroup.Prefix().AppendTo(nil))
	f.Add(row(engine.MetaSpace, prefix+"k", "v"), uint64(1))
	f.Add(append(row(engine.RevisionsSpace, prefix, ""), row(engine.MetaSpace, prefix+"a", "x")...), uint64(2))
	f.Add(row(engine.MetaSpace, "\x00\x00\x00\x04k", "v"), uint64(1))
	f.Add(row(engine.MetaSpace, string(engine.FirstKeyspacePrefix.NewKey([]byte("k"))), "v"), uint64(1))
	f.Add(row(engine.MetaSpace, string(engine.UnreplicatedRowsPrefix.NewKey([]byte("k"))), "v"), uint64(1))
	f.Add(row(9, prefix+"k", "v"), uint64(1))
	f.Add([]byte{0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1}, uint64(1))
	f.Add([]byte{}, uint64(0))
	f.Fuzz(func(t *testing.T, payload []byte, rows uint64) {
		e := fuzzEngine(t)
		index, term, err := ReadSnapshot(bytes.NewReader(singleBlockSnapshot(payload, rows)), fuzzGroup, e)
		if err != nil {
			if !errors.Is(err, ErrSnapshotCorrupt) {
				t.Fatal(err)
			}
			return
		}
		got := rowsOf(t, e)
		if index != 9 || term != 4 || uint64(len(got)) > rows {
			t.Fatalf("index %d, term %d, %d rows of %d", index, term, len(got), rows)
		}
		var out bytes.Buffer
		if err := WriteSnapshot(&out, state.MaxSupportedFeatureLevel, fuzzGroup, index, term, e); err != nil {
			t.Fatal(err)
		}
		again := fuzzEngine(t)
		if _, _, err := ReadSnapshot(&out, fuzzGroup, again); err != nil || !slices.Equal(rowsOf(t, again), got) {
			t.Fatalf("sent on: %v, rows\n%q, want\n%q", err, rowsOf(t, again), got)
		}
	})
}

// FuzzReadSnapshot reads arbitrary input.
func FuzzReadSnapshot(f *testing.F) {
	good, _ := sampleSnapshot(f)
	f.Add(good)
	f.Add(good[:snapshotHeaderBytes+4])
	f.Add(append(bytes.Clone(good[:snapshotHeaderBytes+4]), 0xff, 0xff, 0xff, 0xff))
	f.Fuzz(func(t *testing.T, b []byte) {
		if _, _, err := ReadSnapshot(bytes.NewReader(b), fuzzGroup, fuzzEngine(t)); err == nil &&
			!bytes.HasPrefix(b, good[:snapshotHeaderBytes-16]) {
			t.Fatalf("%x was taken", b)
		}
	})
}

// FuzzDecodeEntry decodes committed entries. An accepted entry encodes to the same
// bytes.
func FuzzDecodeEntry(f *testing.F) {
	origin := state.ProposerID{MemberID: 1, ProcessIncarnation: 2}
	change := state.MemberChange{Kind: state.AddLearner, Member: state.Member{ID: 5, PeerURLs: []string{"http://a:1"}}}
	cc, err := proto.Marshal(&raftpb.ConfChange{
		Type: raftpb.ConfChangeAddLearnerNode.Enum(), NodeId: proto.Uint64(5), Context: encodeConfChangeContext(origin, 3, change),
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(int32(raftpb.EntryNormal), state.EncodeCommands(origin, 3, []state.Command{{Kind: state.KindPut, Body: []byte("b")}}))
	f.Add(int32(raftpb.EntryNormal),
		state.EncodeCommands(origin, 3,
			[]state.Command{{Keyspace: 1 << 16, Kind: state.KindPut, Body: []byte("b")}, state.NewDeleteKeyspaceCommand(1 << 16)}))
	f.Add(int32(raftpb.EntryNormal), []byte{})
	f.Add(int32(raftpb.EntryConfChange), cc)
	f.Add(int32(raftpb.EntryConfChange), []byte{})
	f.Add(int32(raftpb.EntryConfChangeV2), cc)
	f.Fuzz(func(t *testing.T, kind int32, data []byte) {
		e := &raftpb.Entry{Type: raftpb.EntryType(kind).Enum(), Index: proto.Uint64(math.MaxUint64), Term: proto.Uint64(6), Data: data}
		got, id, err := decodeEntry(e)
		if err != nil {
			return
		}
		if got.Index != math.MaxUint64 || got.Term != 6 || id.isConfChange != (got.MemberChange != nil) ||
			id.isConfChange && len(got.Commands) > 0 {
			t.Fatalf("entry %+v of %+v", got, id)
		}
		if got.MemberChange != nil {
			var cc raftpb.ConfChange
			if err := proto.Unmarshal(data, &cc); err != nil ||
				!bytes.Equal(encodeConfChangeContext(id.proposer, id.seq, *got.MemberChange), cc.Context) {
				t.Fatalf("%x gives %+v of %+v: %v", data, got.MemberChange, id, err)
			}
		} else if len(data) > 0 && !bytes.Equal(state.EncodeCommands(id.proposer, id.seq, got.Commands), data) {
			t.Fatalf("%x gives %+v of %+v", data, got.Commands, id)
		}
	})
}

// FuzzCurrent checks that any content of CURRENT either is a number that round-trips or is reported as
// corrupt.
func FuzzCurrent(f *testing.F) {
	f.Add([]byte("1\n"))
	f.Add([]byte("18446744073709551615"))
	f.Add([]byte("0\n"))
	f.Add([]byte("+1\n"))
	f.Fuzz(func(t *testing.T, content []byte) {
		if len(content) > 64 {
			return
		}
		d := memdisk.New(1)
		e := &Engines{fs: d, dir: "/"}
		if err := disk.WriteFileAtomic(d, "/", currentEngineFileName, content); err != nil {
			t.Fatal(err)
		}
		n, err := e.readCurrentFile()
		if err != nil {
			if !errors.Is(err, engine.ErrCorrupt) {
				t.Fatal(err)
			}
			return
		}
		if err := e.writeCurrentFile(n); err != nil {
			t.Fatal(err)
		}
		if again, err := e.readCurrentFile(); err != nil || again != n || n == 0 {
			t.Fatalf("%q is %d, and that %d: %v", content, n, again, err)
		}
	})
}
