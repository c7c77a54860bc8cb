package datadir

import (
	"errors"
	"fmt"
	"hash/crc32"
	"reflect"
	"strings"
	"testing"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// fuzzDataDir returns a data directory with the given marker file.
func fuzzDataDir(t *testing.T, content []byte) *Dir {
	t.Helper()
	d := &Dir{fs: memdisk.New(1), path: "/data"}
	if err := d.fs.MkdirAll(d.path); err != nil {
		t.Fatal(err)
	}
	if err := disk.WriteFileAtomic(d.fs, d.path, markerFileName, content); err != nil {
		t.Fatal(err)
	}
	return d
}

func withSum(text []byte) []byte {
	return fmt.Appendf(nil, "%s\n%08x\n", text, crc32.Checksum(text, crc32cTable))
}

// FuzzMarker reads a MARKER file with arbitrary content, and with a valid checksum if sum is set. A rejected
// file must give an error with an exit code, and an accepted one must be unchanged after it is written and
// read again.
func FuzzMarker(f *testing.F) {
	good := []byte(`{"format":1,"engine":"memory","cluster_id":"c1","member_id":"a1","initial_cluster_token":"t","starts":3,"ready":true}`)
	f.Add(withSum(good), false)
	f.Add(good, true)
	f.Add([]byte(`{"format":2}`), true)
	f.Add([]byte(`{"format":-1,"starts":18446744073709551615,"cluster_id":"zz"}`), true)
	f.Add([]byte(`null`), true)
	f.Add([]byte{}, false)
	f.Fuzz(func(t *testing.T, content []byte, sum bool) {
		if sum && !strings.Contains(string(content), "\n") {
			content = withSum(content)
		}
		d := fuzzDataDir(t, content)
		if err := d.readMetadata(); err != nil {
			var coded *exit.Error
			if !errors.As(err, &coded) || coded.Code != exit.DataCorrupt && coded.Code != exit.VersionTooOld {
				t.Fatalf("%q: %v", content, err)
			}
			return
		}
		want := *d.metadata
		if err := d.WriteMetadata(want); err != nil {
			t.Fatal(err)
		}
		if err := d.readMetadata(); err != nil || !reflect.DeepEqual(*d.metadata, want) {
			t.Fatalf("%+v was written and %+v read: %v", want, d.metadata, err)
		}
		_, _, _ = d.metadata.ParseClusterAndMemberID() // This may return an error, but must not panic.
	})
}

// FuzzMarkerDamage changes up to four bytes of a marker file, which must then be rejected or decode to the
// same marker.
func FuzzMarkerDamage(f *testing.F) {
	d := &Dir{fs: memdisk.New(1), path: "/data"}
	want := MemberMetadata{
		FeatureLevel: int(state.FeatureLevelInitial), StorageEngine: config.EngineMemory, ClusterID: "c1",
		MemberID: "a1", InitialClusterToken: "t", StartCount: 3, IsInitialized: true,
	}
	err := errors.Join(d.fs.MkdirAll(d.path), d.WriteMetadata(want))
	if err != nil {
		f.Fatal(err)
	}
	good, err := disk.ReadFile(d.fs, "/data/"+markerFileName, maxMarkerFileBytes)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(uint32(0), uint32(1))
	f.Add(uint32(12), uint32(0x03000000))
	f.Add(uint32(len(good)-1), uint32(1))
	f.Fuzz(func(t *testing.T, offset, xor uint32) {
		bad := []byte(string(good))
		at := int(offset) % len(bad)
		for i := range min(4, len(bad)-at) {
			bad[at+i] ^= byte(xor >> (8 * i))
		}
		d := fuzzDataDir(t, bad)
		if err := d.readMetadata(); err == nil && *d.metadata != want {
			t.Fatalf("offset %d, bits %x: %+v was taken", offset, xor, d.metadata)
		}
	})
}

// The MARKER file preserves InitialFeatureLevel. A file written by an earlier release does not have that field.
func TestMarkerInitialLevel(t *testing.T) {
	for text, want := range map[string]state.FeatureLevel{
		`{"format":1,"engine":"memory","cluster_id":"c1","member_id":"a1","starts":1,"initial_level":9,"ready":true}`: 9,
		`{"format":1,"engine":"memory","cluster_id":"c1","member_id":"a1","starts":1,"ready":true}`:                   0,
	} {
		d := fuzzDataDir(t, withSum([]byte(text)))
		if err := d.readMetadata(); err != nil || d.Metadata().InitialFeatureLevel != want {
			t.Errorf("%s: initial level %d, %v", text, d.Metadata().InitialFeatureLevel, err)
		}
	}
}

func TestMarkerOfAConversion(t *testing.T) {
	const dir = "testdata/converting"
	if m, err := ReadMetadata(disk.Overlay(), dir); err != nil || m.EtcdConversionID != "MZXW6YTBOI2DKNRXGY3TQOJQGE" {
		t.Errorf("got %+v, %v", m, err)
	}
	if RequireEmpty(disk.Overlay(), dir) == nil {
		t.Error("a restore may overwrite the directory")
	}
}

func TestMarkerOfAMemberRestoredAlone(t *testing.T) {
	if m, err := ReadMetadata(disk.Overlay(), "testdata/restored-alone"); err != nil || !m.RestoredAsSingleMember {
		t.Errorf("got %+v, %v", m, err)
	}
}
