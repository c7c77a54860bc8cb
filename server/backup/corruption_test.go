package backup

import (
	"bytes"
	"path/filepath"
	"slices"
	"testing"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// corruptibleBackup is a backup whose bytes a test modifies.
type corruptibleBackup struct {
	name, dest, artifact, archive, manifest string
	keys                                    CodecOptions
}

// backupsForAllCodecs returns small backups of the same data, one per combination of compression and
// encryption.
func backupsForAllCodecs(t *testing.T) []corruptibleBackup {
	endpoint, client := startMember(t, 5)
	addKeyspace(t, endpoint, client, "tenant", 5)
	recipients, identity := newAgeKey(t)
	var all []corruptibleBackup
	for _, codec := range []CodecOptions{
		{Compression: CompressionZstd},
		{Compression: CompressionZstd, AgeRecipientsFile: recipients, AgeIdentityFile: identity},
		{Compression: CompressionNone},
	} {
		dest := t.TempDir()
		m := take(t, endpoint, "b", dest, func(o *TakeOptions) { o.Codec = codec })
		all = append(all, corruptibleBackup{
			name: filepath.Ext(m.snapshotObject().name), dest: dest, keys: codec,
			artifact: filepath.Join(dest, m.snapshotObject().name),
			archive:  filepath.Join(dest, m.keyspacesObject().name), manifest: filepath.Join(dest, "b", manifestFile),
		})
	}
	return all
}

func (d corruptibleBackup) verify(t *testing.T) error {
	_, err := Verify(t.Context(),
		VerifyOptions{BackupName: "b", Source: destination.Location{URL: d.dest}, Codec: d.keys, Logger: discardLogger})
	return err
}

// wantNotRestored checks that a restore fails without modifying anything.
func (d corruptibleBackup) wantNotRestored(t *testing.T, what string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	if _, err := Restore(t.Context(), restoreOptions("b", d.dest, dir)); err == nil {
		t.Errorf("%s is restored", what)
	}
	if left := listDir(t, filepath.Dir(dir)); len(left) > 0 {
		t.Errorf("%s: the restore leaves %v", what, left)
	}
}

// A flipped bit is detected in every file of a backup, for every compression and encryption.
func TestEveryFlippedBitIsFound(t *testing.T) {
	t.Parallel()
	testFlippedBits(t, 15)
}

func TestSoakEveryFlippedBitIsFound(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	testFlippedBits(t, 650)
}

// testFlippedBits flips about the given number of bits in each file, one at a time.
func testFlippedBits(t *testing.T, flips int) {
	for _, d := range backupsForAllCodecs(t) {
		t.Run(d.name, func(t *testing.T) {
			if err := d.verify(t); err != nil {
				t.Fatal(err)
			}
			for _, file := range []string{d.artifact, d.archive, d.manifest} {
				d.flipBits(t, file, flips)
			}
			if err := d.verify(t); err != nil {
				t.Errorf("the backup as it was: %v", err)
			}
		})
	}
}

func (d corruptibleBackup) flipBits(t *testing.T, file string, flips int) {
	t.Helper()
	good := read(t, file)
	step := max(len(good)*8/flips, 1) | 1 // an odd step varies the bit position within the byte
	for bit := 0; bit < len(good)*8; bit += step {
		bad := bytes.Clone(good)
		bad[bit/8] ^= 1 << (bit % 8)
		write(t, file, bad)
		err := d.verify(t)
		reasons := []failure.Reason{failure.Corrupt}
		if file == d.manifest {
			reasons = append(reasons, failure.NewerFormat) // the flipped bit may be in the format number
		}
		if err == nil || !slices.Contains(reasons, failure.ReasonOf(err)) {
			t.Fatalf("bit %d of %s is flipped, and verify says %s: %v", bit, filepath.Base(file), failure.ReasonOf(err), err)
		}
		if bit/step%250 == 0 {
			d.wantNotRestored(t, "a flipped bit")
		}
	}
	write(t, file, good)
}

// A truncated, extended or missing file is detected.
func TestTruncatedIsFound(t *testing.T) {
	t.Parallel()
	testTruncated(t, 5, 97)
}

func TestSoakTruncatedIsFound(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	testTruncated(t, 50, 1)
}

// testTruncated truncates each object at the given number of lengths, and the manifest at every
// manifestStepBytes.
func testTruncated(t *testing.T, lengths, manifestStepBytes int) {
	for _, d := range backupsForAllCodecs(t) {
		for _, file := range []string{d.artifact, d.archive} {
			good := read(t, file)
			for n := 0; n < len(good); n += len(good)/lengths + 1 {
				write(t, file, good[:n])
				wantReason(t, "truncated", d.verify(t), failure.Corrupt)
			}
			d.wantNotRestored(t, "what is truncated")
			write(t, file, append(bytes.Clone(good), 0))
			wantReason(t, "one byte more", d.verify(t), failure.Corrupt)
			write(t, file, good)
		}
		manifest := read(t, d.manifest)
		for n := len(manifest) - 1; n >= 0; n -= manifestStepBytes {
			write(t, d.manifest, manifest[:n])
			wantReason(t, "a truncated manifest", d.verify(t), failure.Corrupt)
		}
	}
}
