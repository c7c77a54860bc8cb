package backup

import "testing"

func TestRequiredRocksDBRestoreSpace(t *testing.T) {
	const gib, margin = 1 << 30, 64 << 20
	for name, tc := range map[string]struct {
		manifest Manifest
		want     int64
	}{
		"compressed":     {Manifest{SnapshotBytes: 40 * gib, StoredBytes: 6 * gib}, 52*gib + margin},
		"incompressible": {Manifest{SnapshotBytes: 40 * gib, StoredBytes: 39 * gib}, 80*gib + margin},
		"repetitive":     {Manifest{SnapshotBytes: 40 * gib, StoredBytes: gib}, 50*gib + margin},
	} {
		if got := tc.manifest.requiredRocksDBRestoreSpaceBytes(); got != tc.want {
			t.Errorf("%s: got %d bytes, want %d", name, got, tc.want)
		}
	}
}
