package backup

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// goldenChanges has a change archive of each format, as the first version with that format wrote it.
var goldenChanges = map[int]string{flatFormat: "testdata/changes1", segmentFormat: "testdata/changes2"}

var writeChanges = flag.Bool("changes.write", false, "write the change archive of the newest format to testdata, if it is missing")

func writeGoldenChanges(t *testing.T) {
	must(t)(nil, os.Mkdir(goldenChanges[segmentFormat], 0o755))
	endpoint, client := serve(t, 2)
	a := addKeyspace(t, endpoint, client, "a", 1)
	f := follow(t, followOptions(goldenChanges[segmentFormat], Members{Endpoints: []string{endpoint}}))
	f.stored()
	must(t)(client.Delete(t.Context(), "k0"))
	f.packSegments, f.sinceCheckpointBytes = 2, packBytes // a pack with a checkpoint, and a recent segment
	f.stored()
	must(t)(a.Txn(t.Context()).Then(clientv3.OpPut("x", "1"), clientv3.OpPut("y", "2")).Commit())
	f.stored()
	f.stored()
	must(t)(nil, f.prune(t.Context()))
}

func TestChangesOfEachFormat(t *testing.T) {
	if *writeChanges {
		writeGoldenChanges(t)
	}
	for format, length := range map[int]time.Duration{flatFormat: 3 * time.Second, segmentFormat: 4 * time.Second} {
		dir, first, last := goldenChanges[format], longAgo.Add(1001*time.Millisecond), longAgo.Add(length+time.Millisecond)
		firstKeys := map[string]string{"": "revision 3: k0=value 0(2 2 1 0) k1=value 1(3 3 1 0)", "a": "revision 2: k0=a(2 2 1 0)"}
		lastKeys := map[string]string{"": "revision 4: k1=value 1(3 3 1 0)", "a": "revision 3: k0=a(2 2 1 0) x=1(3 3 1 0) y=2(3 3 1 0)"}
		wantMoment(t, dir, at(Until{Time: first}), first, firstKeys)
		wantMoment(t, dir, at(Until{Revision: 3}), first, firstKeys)
		wantMoment(t, dir, at(Until{Latest: true}), last, lastKeys)
		wantMoment(t, dir, at(Until{Revision: 4}), last, lastKeys)
		_, _, err := restoreUntil(t, dir, at(Until{}), nil)
		if ReasonOf(err) != InvalidArgument || !strings.Contains(err.Error(), "give --until") {
			t.Errorf("format %d without a point: %v", format, err)
		}
	}
}

// goldenObjects returns the paths of the objects in a change archive, oldest first.
func goldenObjects(t testing.TB, dest string) (files []string) {
	all, err := listSegments(t.Context(), &folder{dir: dest}, "all")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		files = append(files, filepath.Join(dest, s.in("all")))
	}
	return files
}

// Neither verify nor a restore accepts changes whose second segment is not as it was stored.
func TestDamagedChanges(t *testing.T) {
	t.Parallel()
	resealed := func(b []byte) []byte {
		sum := sha256.Sum256(b[:len(b)-sha256.Size])
		return append(b[:len(b)-sha256.Size], sum[:]...)
	}
	for name, c := range map[string]struct {
		change func(second, third []byte) []byte // nil removes it
		verify Reason
	}{
		"a flipped bit":     {func(b, _ []byte) []byte { b[len(b)/2] ^= 1; return b }, Corrupt},
		"cut off":           {func(b, _ []byte) []byte { return b[:len(b)-1] }, Corrupt},
		"empty":             {func(b, _ []byte) []byte { return b[:0] }, Corrupt},
		"another segment":   {func(_, third []byte) []byte { return third }, Corrupt},
		"of a newer format": {func(b, _ []byte) []byte { b[len(segmentMagic)] = segmentFormat + 1; return resealed(b) }, NewerFormat},
		"missing":           {func(_, _ []byte) []byte { return nil }, Corrupt},
	} {
		for format, golden := range goldenChanges {
			dest, name := t.TempDir(), fmt.Sprint("format ", format, ", ", name)
			must(t)(nil, os.CopyFS(dest, os.DirFS(golden)))
			files := goldenObjects(t, dest)
			b := c.change(read(t, files[1]), read(t, files[2]))
			if write(t, files[1], b); b == nil {
				must(t)(nil, os.Remove(files[1]))
			}
			_, err := VerifyChanges(t.Context(), VerifyOptions{Name: "all", From: Location{URL: dest}, Logger: quiet})
			wantReason(t, "verify, "+name, err, c.verify)
			for _, u := range []Until{{Latest: true}, {Time: longAgo.Add(5 * time.Second)}, {Revision: 4}} {
				_, _, err = restoreUntil(t, dest, at(u), nil)
				if u.Revision != 0 && b == nil {
					wantReason(t, "restore a revision, "+name, err, MomentUnreachable)
					continue
				}
				wantReason(t, "restore, "+name, err, c.verify)
			}
		}
	}
}

// Segments are written as "ID<PARENT", with f for a full and w for a whole one. Each begins a second after the one before.
func TestRounds(t *testing.T) {
	for segments, want := range map[string]string{
		"1<0fw 2<1 3<2":               "[1 2 3]",
		"1<0f 2<1w 3<2f 4<3w 5<4":     "[1 2 3 4] [3 4 5]",
		"1<0fw 2<1f 3<2f 4<3w":        "[1 2 3 4] [2 3 4] [3 4]", // a copy was begun again
		"1<0fw 2<1 3<1 4<3":           "[1 3 4]",                 // the second one came late
		"1<0fw 2<1 3<1 4<3 5<2":       "[1 2 5]",                 // two followers
		"2<1 3<2fw 4<3":               "[3 4]",                   // the first round is being deleted
		"1<0fw 2<1 3<0fw 4<3":         "[1 2] [3 4]",
		"1<0fw 3<2 4<3 5<4fw 6<5 7<7": "[1] [5 6]",
	} {
		var all []segment
		for i, text := range strings.Fields(segments) {
			s := segment{first: longAgo.Add(time.Duration(i) * time.Second), full: strings.Contains(text, "f"), whole: strings.Contains(text, "w")}
			s.id, s.parent, s.last = uint64(text[0]-'0'), uint64(text[2]-'0'), s.first
			if again, ok := parseSegment(s.file()); !ok || again != s {
				t.Errorf("%s is read as %+v, want %+v", s.file(), again, s)
			}
			all = append(all, s)
		}
		var got []string
		for _, r := range roundsOf(all) {
			var ids []uint64
			for _, s := range r.segments {
				ids = append(ids, s.id)
			}
			got = append(got, fmt.Sprint(ids))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s has the rounds %s, want %s", segments, got, want)
		}
	}
}

// FuzzSegment gives each input the right checksum, so that all decoders see it.
func FuzzSegment(f *testing.F) {
	for _, file := range slices.Concat(goldenObjects(f, goldenChanges[flatFormat]), goldenObjects(f, goldenChanges[segmentFormat])) {
		b, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		all, err := decodeObject(b)
		if err != nil {
			f.Fatal(err)
		}
		var records []byte
		err = all[0].decodeRecords(nil, func(at time.Time, r *metastorepb.ChangesResponse) (err error) {
			records, err = appendRecord(records, at, r)
			return err
		})
		if err == nil {
			b, err = encodeSegment(&segmentHeader{File: all[0].File, Compression: CompressionNone}, records, nil)
		}
		if err != nil {
			f.Fatal(err)
		}
		b = encodeObject(b)
		f.Add(b[:len(b)-sha256.Size])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		sum := sha256.Sum256(b)
		all, err := decodeObject(append(b[:len(b):len(b)], sum[:]...))
		if err != nil {
			wantReason(t, "decode", err, Corrupt, NewerFormat)
			return
		}
		contents := changefeed.NewContents(changefeed.ContentsOptions{SizesOnly: true})
		for _, s := range all {
			err = s.decodeRecords(nil, func(_ time.Time, r *metastorepb.ChangesResponse) error { return withReason(Corrupt, contents.Add(r)) })
			if err != nil {
				wantReason(t, "read", err, Corrupt, WrongKey)
			}
		}
	})
}
