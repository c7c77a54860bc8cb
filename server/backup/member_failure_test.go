package backup

import (
	"context"
	"errors"
	"io"
	"path"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// After a member fails during an upload, the next snapshot is spooled first, so that the next member has to
// hold its snapshot only briefly.
func TestSnapshotIsSpooledAfterMemberFailure(t *testing.T) {
	t.Parallel()
	endpoint, client := startMember(t, 50)
	addKeyspace(t, endpoint, client, "a", 5)
	parts := 0
	r := &relay{to: client, snapshot: func([]byte, uint64) error {
		parts++
		return errIf(parts == 2, errors.New("lost"))
	}}
	k, err := newBackupWriter(takeOptions(t, r.serve(t), "b", t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	var copied []int // number of spool files before each upload
	k.dest = hookStore{Store: k.dest, before: func(name string) {
		if strings.HasPrefix(path.Base(name), snapshotFile) {
			copied = append(copied, len(listDir(t, k.scratch.path)))
		}
	}}
	m, err := k.run(t.Context())
	if err != nil || m.KeyCount != 50 || m.KeyspacesTar.KeyspaceCount != 1 {
		t.Fatalf("the manifest is %+v: %v", m, err)
	}
	if len(copied) != 2 || copied[0] != 0 || copied[1] != 1 {
		t.Errorf("before the uploads, there are copies: %v", copied)
	}
}

// A spooled snapshot is uploaded only after its hash is known.
func TestSpooledUploadWaitsForHash(t *testing.T) {
	t.Parallel()
	_, client := startMember(t, 50)
	asked, uploads := 0, 0
	r := &relay{to: client, omitHeader: true, beforeHash: func() {
		if asked++; asked == 1 {
			if _, err := client.Compact(t.Context(), 3); err != nil {
				t.Error(err)
			}
		}
	}}
	k, err := newBackupWriter(takeOptions(t, r.serve(t), "b", t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	k.dest = hookStore{Store: k.dest, before: func(name string) {
		if strings.HasPrefix(path.Base(name), snapshotFile) {
			uploads++
		}
	}}
	if m, err := k.run(t.Context()); err != nil || m.KVHash == 0 || uploads != 1 || asked != 2 {
		t.Errorf("%d uploads, the hash was asked for %d times: %+v, %v", uploads, asked, m, err)
	}
}

// lockOnlyStore accepts only the name lock.
type lockOnlyStore struct{ destination.Store }

func (f lockOnlyStore) Put(ctx context.Context, name string, r io.Reader, maxBytes int64) error {
	if strings.Contains(name, nameLockFilePrefix) {
		return f.Store.Put(ctx, name, r, maxBytes)
	}
	return failure.Errorf(failure.DestinationFull, "no room")
}

// A destination error is returned immediately, even if the member has stalled.
func TestDestinationErrorWhileMemberStalls(t *testing.T) {
	t.Parallel()
	_, client := startMember(t, 5)
	done, first := make(chan struct{}), true
	r := &relay{to: client, snapshot: func([]byte, uint64) error {
		if !first {
			<-done
		}
		first = false
		return nil
	}}
	k, err := newBackupWriter(takeOptions(t, r.serve(t), "b", t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	k.dest = lockOnlyStore{k.dest}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, err = k.run(ctx)
	close(done)
	wantReason(t, "a full storage", err, failure.DestinationFull)
	if ctx.Err() != nil {
		t.Error("the backup waited for the member")
	}
}
