package backup

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// A backup with an unusable manifest or the wrong key is rejected, with a specific reason for each case.
func TestRestoreRejectsUnusableBackups(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 3)
	recipients, identity := newAgeKey(t)
	_, otherKey := newAgeKey(t)
	dest := t.TempDir()
	m := take(t, endpoint, "plain", dest, nil)
	take(t, endpoint, "secret", dest, func(o *TakeOptions) { o.Codec.AgeRecipientsFile = recipients })
	newer := *m
	newer.Name, newer.FormatVersion = "newer", newestManifestFormat+1
	b, err := newer.encode()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(dest, "newer"), 0o700); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(dest, "newer", manifestFile), b)
	for _, c := range []struct {
		name, cluster, key string
		reason             failure.Reason
	}{
		{"newer", "", "", failure.NewerFormat},
		{"none", "", "", failure.NotFound},
		{"secret", "abc", identity, failure.WrongCluster},
		{"secret", "xyz", identity, failure.InvalidArgument},
		{"secret", "", otherKey, failure.WrongKey},
		{"secret", "", "", failure.WrongKey},
		{"../secret", "", "", failure.InvalidArgument},
		{"secret", "", filepath.Join(dest, "no-such-file"), failure.InvalidArgument},
		{"secret", "", recipients, failure.InvalidArgument},
	} {
		dir := filepath.Join(t.TempDir(), "data")
		o := restoreOptions(c.name, dest, dir)
		o.ExpectedClusterID, o.Codec.AgeIdentityFile = c.cluster, c.key
		_, err := Restore(t.Context(), o)
		wantReason(t, "restore "+c.name, err, c.reason)
		if left := listDir(t, filepath.Dir(dir)); len(left) > 0 {
			t.Errorf("the restore of %s leaves %v", c.name, left)
		}
	}
	o := takeOptions(t, endpoint, "secret", dest)
	got, err := Take(t.Context(), o)
	if wantReason(t, "take again", err, failure.AlreadyExists); got == nil || got.Name != "secret" {
		t.Errorf("take again gives the manifest %+v", got)
	}
	if err := Delete(t.Context(), "secret", destination.Location{URL: dest}, ""); err != nil {
		t.Fatal(err)
	}
	if err := Delete(t.Context(), "secret", destination.Location{URL: dest}, ""); err != nil {
		t.Errorf("delete again: %v", err)
	}
	if left := listDir(t, dest); !slices.Equal(left, []string{"newer", "plain"}) {
		t.Errorf("the destination holds %v", left)
	}
}

// Take rejects invalid arguments before it contacts any member.
func TestTakeRejectsInvalidArguments(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "file")
	write(t, file, []byte("x"))
	for _, c := range []struct {
		what   string
		change func(*TakeOptions)
		reason failure.Reason
	}{
		{"name", func(o *TakeOptions) { o.BackupName = "a//b" }, failure.InvalidArgument},
		{"reserved name", func(o *TakeOptions) { o.BackupName = "a/manifest.json" }, failure.InvalidArgument},
		{"long name", func(o *TakeOptions) { o.BackupName = strings.Repeat("a", maxBackupNameBytes+1) }, failure.InvalidArgument},
		{"verify", func(o *TakeOptions) { o.VerificationMethod = "twice" }, failure.InvalidArgument},
		{"compression", func(o *TakeOptions) { o.Codec.Compression = "rar" }, failure.InvalidArgument},
		{"no endpoint", func(o *TakeOptions) { o.Connection.Endpoints = nil }, failure.InvalidArgument},
		{"endpoint", func(o *TakeOptions) { o.Connection.Endpoints = []string{"127.0.0.1:2379"} }, failure.InvalidArgument},
		{"cert alone", func(o *TakeOptions) { o.Connection.TLS.CertFile = file }, failure.InvalidArgument},
		{"CA", func(o *TakeOptions) { o.Connection.TLS.TrustedCAFile = file + ".not" }, failure.InvalidArgument},
		{"recipients", func(o *TakeOptions) { o.Codec.AgeRecipientsFile = file }, failure.InvalidArgument},
		{"no destination", func(o *TakeOptions) { o.Destination.URL = "" }, failure.InvalidArgument},
		{"destination's scheme", func(o *TakeOptions) { o.Destination.URL = "ftp://host/x" }, failure.InvalidArgument},
		{"destination is a file", func(o *TakeOptions) { o.Destination.URL = file }, failure.InvalidArgument},
		{"S3 endpoint", func(o *TakeOptions) {
			o.Destination = destination.Location{URL: "s3://b/p", S3: destination.S3Options{Endpoint: "host:1"}}
		}, failure.InvalidArgument},
		{"S3 CA", func(o *TakeOptions) {
			o.Destination = destination.Location{URL: "s3://b/p", S3: destination.S3Options{CAFile: file}}
		}, failure.InvalidArgument},
		{"cluster ID", func(o *TakeOptions) { o.ExpectedClusterID = "id" }, failure.InvalidArgument},
		{"missing folder", func(o *TakeOptions) { o.Destination.URL = file + ".not" }, failure.DestinationMissing},
		{"no scratch", func(o *TakeOptions) { o.ScratchDir = file + ".not" }, failure.Failed},
		{"no member", func(*TakeOptions) {}, failure.Unreachable},
	} {
		o := takeOptions(t, "http://127.0.0.1:1", "b", t.TempDir())
		c.change(&o)
		_, err := Take(t.Context(), o)
		wantReason(t, c.what, err, c.reason)
	}
}

// A canceled backup leaves no files.
func TestCancelledLeavesNothing(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 3)
	dest := t.TempDir()
	o := takeOptions(t, endpoint, "b", dest)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Take(ctx, o); err == nil {
		t.Fatal("a cancelled backup succeeds")
	}
	if left := append(listDir(t, dest), listDir(t, o.ScratchDir)...); len(left) > 0 {
		t.Errorf("a cancelled backup leaves %v", left)
	}
}
