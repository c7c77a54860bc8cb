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
	take(t, endpoint, "secret", dest, func(o *TakeOptions) { o.Codec.RecipientsFile = recipients })
	newer := *m
	newer.Name, newer.Format = "newer", newestFormat+1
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
		o.ClusterID, o.Codec.IdentityFile = c.cluster, c.key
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
		{"name", func(o *TakeOptions) { o.Name = "a//b" }, failure.InvalidArgument},
		{"reserved name", func(o *TakeOptions) { o.Name = "a/manifest.json" }, failure.InvalidArgument},
		{"long name", func(o *TakeOptions) { o.Name = strings.Repeat("a", maxNameBytes+1) }, failure.InvalidArgument},
		{"verify", func(o *TakeOptions) { o.Verify = "twice" }, failure.InvalidArgument},
		{"compression", func(o *TakeOptions) { o.Codec.Compression = "rar" }, failure.InvalidArgument},
		{"no endpoint", func(o *TakeOptions) { o.Members.Endpoints = nil }, failure.InvalidArgument},
		{"endpoint", func(o *TakeOptions) { o.Members.Endpoints = []string{"127.0.0.1:2379"} }, failure.InvalidArgument},
		{"cert alone", func(o *TakeOptions) { o.Members.TLS.CertFile = file }, failure.InvalidArgument},
		{"CA", func(o *TakeOptions) { o.Members.TLS.TrustedCAFile = file + ".not" }, failure.InvalidArgument},
		{"recipients", func(o *TakeOptions) { o.Codec.RecipientsFile = file }, failure.InvalidArgument},
		{"no destination", func(o *TakeOptions) { o.To.URL = "" }, failure.InvalidArgument},
		{"destination's scheme", func(o *TakeOptions) { o.To.URL = "ftp://host/x" }, failure.InvalidArgument},
		{"destination is a file", func(o *TakeOptions) { o.To.URL = file }, failure.InvalidArgument},
		{"S3 endpoint", func(o *TakeOptions) {
			o.To = destination.Location{URL: "s3://b/p", S3: destination.S3{Endpoint: "host:1"}}
		}, failure.InvalidArgument},
		{"S3 CA", func(o *TakeOptions) { o.To = destination.Location{URL: "s3://b/p", S3: destination.S3{CAFile: file}} }, failure.InvalidArgument},
		{"cluster ID", func(o *TakeOptions) { o.ClusterID = "id" }, failure.InvalidArgument},
		{"missing folder", func(o *TakeOptions) { o.To.URL = file + ".not" }, failure.DestinationMissing},
		{"no scratch", func(o *TakeOptions) { o.Scratch = file + ".not" }, failure.Failed},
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
	if left := append(listDir(t, dest), listDir(t, o.Scratch)...); len(left) > 0 {
		t.Errorf("a cancelled backup leaves %v", left)
	}
}
