package main

import (
	"io"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
)

func TestBackupKeepsUserObjectsInS3(t *testing.T) {
	s := startS3(t)
	s.use()
	at, m := s.args(s.address), startSingleMember(t)
	keys := []string{"etcd/snapshot.db", "etcd/snapshot.db.2025-12-01", "etcd/snapshot.db.zst"}
	for _, key := range keys {
		if _, err := s.client.PutObject(t.Context(), "backups", key, strings.NewReader(key), int64(len(key)),
			minio.PutObjectOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	mustBackup(t, append([]string{"delete", "etcd", "--from=s3://backups", "--incomplete"}, at...)...)
	mustBackup(t, append([]string{"take", "etcd", "--to=s3://backups", "--endpoints", endpointsOf(m), "--verify=checksum"}, at...)...)
	mustBackup(t, append([]string{"delete", "etcd", "--from=s3://backups"}, at...)...)
	for _, key := range keys {
		object, err := s.client.GetObject(t.Context(), "backups", key, minio.GetObjectOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if b, err := io.ReadAll(object); err != nil || string(b) != key {
			t.Errorf("%s is deleted or overwritten: %v", key, err)
		}
		_ = object.Close() // a close error is harmless after only reading
		if err := s.client.RemoveObject(t.Context(), "backups", key, minio.RemoveObjectOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	s.wantEmpty()
}
