package pitr

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/server/backup/codec"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

// Segments are written as "ID<PARENT", with f if they start a base snapshot and w if they complete one. Each
// starts a second after the previous one.
func TestBuildGenerations(t *testing.T) {
	for segments, want := range map[string]string{
		"1<0fw 2<1 3<2":               "[1 2 3]",
		"1<0f 2<1w 3<2f 4<3w 5<4":     "[1 2 3 4] [3 4 5]",
		"1<0fw 2<1f 3<2f 4<3w":        "[1 2 3 4] [2 3 4] [3 4]", // a base snapshot was restarted
		"1<0fw 2<1 3<1 4<3":           "[1 3 4]",                 // the upload of segment 2 arrived late
		"1<0fw 2<1 3<1 4<3 5<2":       "[1 2 5]",                 // two archivers wrote competing branches
		"2<1 3<2fw 4<3":               "[3 4]",                   // the first generation is being deleted
		"1<0fw 2<1 3<0fw 4<3":         "[1 2] [3 4]",
		"1<0fw 3<2 4<3 5<4fw 6<5 7<7": "[1] [5 6]",
	} {
		var all []segmentInfo
		for i, text := range strings.Fields(segments) {
			s := segmentInfo{
				firstRecordAt:      longAgo.Add(time.Duration(i) * time.Second),
				startsBaseSnapshot: strings.Contains(text, "f"), completesBaseSnapshot: strings.Contains(text, "w"),
			}
			s.id, s.parentID, s.lastRecordAt = uint64(text[0]-'0'), uint64(text[2]-'0'), s.firstRecordAt
			if again, ok := parseSegmentFileName(s.fileName()); !ok || again != s {
				t.Errorf("%s is read as %+v, want %+v", s.fileName(), again, s)
			}
			all = append(all, s)
		}
		var got []string
		for _, r := range buildGenerations(all) {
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

// FuzzSegment adds a valid checksum to each input, so that it reaches all decoders.
func FuzzSegment(f *testing.F) {
	for _, file := range slices.Concat(goldenObjects(f, goldenArchives[legacyFormatVersion]),
		goldenObjects(f, goldenArchives[segmentFormatVersion])) {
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
			b, err = encodeSegment(&segmentHeader{FileName: all[0].FileName, Compression: codec.CompressionNone}, records, nil)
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
			wantReason(t, "decode", err, failure.Corrupt, failure.NewerFormat)
			return
		}
		contents := changefeed.NewReplayer(changefeed.ReplayerOptions{TrackSizesOnly: true})
		for _, s := range all {
			err = s.decodeRecords(nil, func(_ time.Time, r *metastorepb.ChangesResponse) error {
				return failure.WithReason(failure.Corrupt, contents.ApplyResponse(r))
			})
			if err != nil {
				wantReason(t, "read", err, failure.Corrupt, failure.WrongKey)
			}
		}
	})
}

// goldenArchives holds a change archive of each format, written by the first version that supported it.
var goldenArchives = map[int]string{legacyFormatVersion: "testdata/changes1", segmentFormatVersion: "testdata/changes2"}

// goldenObjects returns the paths of the objects in a change archive, oldest first.
func goldenObjects(t testing.TB, dest string) (files []string) {
	all, err := listSegments(t.Context(), openDir(t, dest), "all")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		files = append(files, filepath.Join(dest, s.objectName("all")))
	}
	return files
}
