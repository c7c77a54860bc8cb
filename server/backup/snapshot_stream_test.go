package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"math"
	"net"
	"path"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// relay forwards requests to a member, and lets a test tamper with the snapshots.
type relay struct {
	pb.UnimplementedMaintenanceServer
	metastorepb.UnimplementedKeyspacesServer
	to *clientv3.Client
	// snapshot and export, if not nil, are called with each chunk of a snapshot. An error terminates the
	// stream; io.EOF terminates it as if the snapshot were complete.
	snapshot, export func(part []byte, remaining uint64) error
	// omitHeader drops the snapshot metadata header, like etcd, which never sends it.
	omitHeader bool
	// deletedKeyspace, if not empty, names a keyspace that is listed but deleted before its export.
	deletedKeyspace string
	// beforeHash, if not nil, is called before each HashKV request.
	beforeHash func()
	// beforeRange, if not nil, is called before each Range request.
	beforeRange func()
}

// relayedKV is the KV service of a relay.
type relayedKV struct {
	pb.UnimplementedKVServer
	*relay
}

func (r relayedKV) Range(ctx context.Context, q *pb.RangeRequest) (*pb.RangeResponse, error) {
	if r.beforeRange != nil {
		r.beforeRange()
	}
	return pb.NewKVClient(r.to.ActiveConnection()).Range(ctx, q)
}

func (r *relay) maintenance() pb.MaintenanceClient {
	return pb.NewMaintenanceClient(r.to.ActiveConnection())
}

func (r *relay) Status(ctx context.Context, q *pb.StatusRequest) (*pb.StatusResponse, error) {
	return r.maintenance().Status(ctx, q)
}

func (r *relay) HashKV(ctx context.Context, q *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	if r.beforeHash != nil {
		r.beforeHash()
	}
	return r.maintenance().HashKV(ctx, q)
}

func (r *relay) List(ctx context.Context, q *metastorepb.KeyspaceListRequest) (*metastorepb.KeyspaceListResponse, error) {
	all, err := metastorepb.NewKeyspacesClient(r.to.ActiveConnection()).List(ctx, q)
	if err == nil && r.deletedKeyspace != "" {
		all.Keyspaces = append(all.Keyspaces, &metastorepb.Keyspace{Name: r.deletedKeyspace})
	}
	return all, err
}

func (r *relay) Snapshot(q *pb.SnapshotRequest, to grpc.ServerStreamingServer[pb.SnapshotResponse]) error {
	from, err := r.maintenance().Snapshot(to.Context(), q)
	if err != nil {
		return err
	}
	return forwardStream(r, from, to, func(p *pb.SnapshotResponse) error { return r.snapshot(p.Blob, p.RemainingBytes) }, r.snapshot != nil)
}

func (r *relay) Export(q *metastorepb.KeyspaceExportRequest, to grpc.ServerStreamingServer[metastorepb.KeyspaceExportResponse]) error {
	from, err := metastorepb.NewKeyspacesClient(r.to.ActiveConnection()).Export(to.Context(), q)
	if err != nil {
		return err
	}
	return forwardStream(r, from, to, func(p *metastorepb.KeyspaceExportResponse) error {
		return r.export(p.Blob, p.RemainingBytes)
	}, r.export != nil)
}

func forwardStream[T any](
	r *relay, from grpc.ServerStreamingClient[T], to grpc.ServerStreamingServer[T], change func(*T) error, changes bool,
) error {
	for first := true; ; first = false {
		part, err := from.Recv()
		if err == nil && changes {
			err = change(part)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if first && !r.omitHeader {
			var md metadata.MD
			if md, err = from.Header(); err == nil {
				err = to.SetHeader(metadata.MD{snapshotMetadataHeader: md.Get(snapshotMetadataHeader)})
			}
		}
		if err = errors.Join(err, to.Send(part)); err != nil {
			return err
		}
	}
}

func (r *relay) serve(t *testing.T) (endpoint string) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	pb.RegisterKVServer(s, relayedKV{relay: r})
	pb.RegisterMaintenanceServer(s, r)
	metastorepb.RegisterKeyspacesServer(s, r)
	go func() { _ = s.Serve(listener) }() // Serve returns when Stop is called
	t.Cleanup(s.Stop)
	return "http://" + listener.Addr().String()
}

// A snapshot is streamed to the destination without a copy in the scratch directory. Scratch space is needed
// only if the member sends no snapshot metadata.
func TestBackupStreams(t *testing.T) {
	t.Parallel()
	endpoint, client := startMember(t, 50)
	addKeyspace(t, endpoint, client, "a", 5)
	addKeyspace(t, endpoint, client, "b", 5)
	recipients, identity := newAgeKey(t)
	for _, etcd := range []bool{false, true} {
		o := takeOptions(t, endpoint, "b", t.TempDir())
		o.Codec.AgeRecipientsFile = recipients
		if etcd {
			o.Connection.Endpoints = []string{(&relay{to: client, omitHeader: true}).serve(t)}
		}
		k, err := newBackupWriter(o)
		if err != nil {
			t.Fatal(err)
		}
		var copied []string
		k.dest = hookStore{Store: k.dest, before: func(name string) {
			if base := path.Base(name); strings.HasPrefix(base, snapshotFile) || strings.HasPrefix(base, keyspacesFile) {
				copied = append(copied, listDir(t, k.scratch.path)...)
			}
		}}
		m, err := k.run(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if (len(copied) > 0) != etcd {
			t.Errorf("silent %v: the scratch folder has %v", etcd, copied)
		}
		if left := listDir(t, o.ScratchDir); len(left) > 0 {
			t.Errorf("silent %v: the scratch folder keeps %v", etcd, left)
		}
		if m.KeyCount != 50 || m.KVHash == 0 || m.KeyspacesTar.KeyspaceCount != 2 {
			t.Errorf("silent %v: the manifest is %+v", etcd, m)
		}
		v := VerifyOptions{
			BackupName: "b", Source: o.Destination, RunRestoreTest: true,
			Codec: CodecOptions{AgeIdentityFile: identity}, ScratchDir: t.TempDir(), Logger: discardLogger,
		}
		if _, err := Verify(t.Context(), v); err != nil {
			t.Errorf("silent %v: %v", etcd, err)
		}
	}
}

// A snapshot that was truncated or corrupted in transit is never committed: either another member sends it
// again, or the backup fails.
func TestInterruptedSnapshotIsNoBackup(t *testing.T) {
	t.Parallel()
	endpoint, client := startMember(t, 50)
	addKeyspace(t, endpoint, client, "a", 50)
	faults := map[string]func([]byte, uint64) error{
		"nothing":      func([]byte, uint64) error { return io.EOF },
		"without sum":  func(_ []byte, remaining uint64) error { return errIf(remaining == 0, io.EOF) },
		"lost at last": func(_ []byte, remaining uint64) error { return errIf(remaining == 0, errors.New("lost")) },
		"damaged": func(part []byte, _ uint64) error {
			part[len(part)/2] ^= 1
			return nil
		},
	}
	for name, fault := range faults {
		for what, r := range map[string]*relay{"snapshot": {to: client, snapshot: fault}, "keyspace": {to: client, export: fault}} {
			t.Run(name+" of "+what, func(t *testing.T) {
				t.Parallel()
				dest := t.TempDir()
				o := takeOptions(t, r.serve(t), "b", dest)
				_, err := Take(t.Context(), o)
				wantReason(t, "the only member fails", err, failure.Unreachable)
				if left := listDir(t, dest); len(left) > 0 { // deleteIncompleteBackup may keep the name lock
					if left = listDir(t, filepath.Join(dest, "b")); what == "snapshot" || len(left) != 1 ||
						!strings.HasPrefix(left[0], nameLockFilePrefix) {
						t.Errorf("it leaves %v", left)
					}
				}
				o.Connection.Endpoints = append(o.Connection.Endpoints, endpoint)
				o.VerificationMethod = VerifyByRestoreTest
				if m, err := Take(t.Context(), o); err != nil || m.KeyCount != 50 || m.KeyspacesTar.KeyspaceCount != 1 {
					t.Errorf("with another member: %+v, %v", m, err)
				}
			})
		}
	}
}

func errIf(now bool, err error) error {
	if now {
		return err
	}
	return nil
}

// A snapshot whose size differs from the announced size is rejected.
func TestSnapshotWithWrongSize(t *testing.T) {
	t.Parallel()
	sum := sha256.Sum256([]byte("12345678"))
	header := func() (metadata.MD, error) {
		return metadata.Pairs(snapshotMetadataHeader, "5 -1 7 2 later versions may say more"), nil
	}
	for _, tc := range []struct {
		remaining uint64
		parts     []string
		whole     bool
	}{
		{4, []string{"1234", "5678", string(sum[:])}, true},
		{4, []string{"1234", "56", "78" + string(sum[:9]), string(sum[9:])}, true},
		{3, []string{"1234", "5678", string(sum[:])}, false},
		{5, []string{"1234", "5678", string(sum[:])}, false},
		{4, []string{"1234", "5678", string(sum[:]), "9"}, false},
		{4, []string{"1234", "5678", string(sum[:31])}, false},
		{math.MaxUint64 - 8, []string{"1234", "5678", string(sum[:])}, false},
		{math.MaxInt64, []string{"1234", "5678", string(sum[:])}, false},
	} {
		parts := tc.parts
		in, err := receiveSnapshot(header, func() ([]byte, uint64, error) {
			if len(parts) == 0 {
				return nil, 0, io.EOF
			}
			part := parts[0]
			parts = parts[1:]
			return []byte(part), tc.remaining, nil
		}, "")
		var all []byte
		if err == nil {
			all, err = io.ReadAll(in)
		}
		if (err == nil) != tc.whole {
			t.Errorf("%q with %d bytes after the first part: %v", tc.parts, tc.remaining, err)
		}
		if tc.whole && (int64(len(all)) != in.sizeBytes || in.Revision != 5 || in.Compaction.ScheduledRev != -1 ||
			in.RaftIndex != 7 || in.RaftTerm != 2) {
			t.Errorf("%d bytes are received of %+v", len(all), in)
		}
	}
}

// If a compaction happens before the member returns the snapshot's hash, the backup retakes the snapshot and
// leaves nothing of the first one. After several attempts, it is stored without a hash.
func TestCompactionBeforeTheHash(t *testing.T) {
	t.Parallel()
	for compactions, wantTries := range map[int]int{0: 1, 1: 2, 9: maxCompactionRetries + 1} {
		_, client := startMember(t, 50)
		dest, asked, tries := t.TempDir(), 0, 0
		r := &relay{to: client, beforeHash: func() {
			if asked++; asked > compactions {
				return
			}
			if _, err := client.Compact(t.Context(), int64(asked+2)); err != nil {
				t.Error(err)
			}
		}}
		k, err := newBackupWriter(takeOptions(t, r.serve(t), "b", dest))
		if err != nil {
			t.Fatal(err)
		}
		k.dest = hookStore{Store: k.dest, before: func(name string) {
			if strings.HasPrefix(path.Base(name), snapshotFile) {
				tries++
				if exists := listDir(t, filepath.Join(dest, "b")); len(exists) != 1 { // only the name lock should exist
					t.Errorf("try %d finds %v", tries, exists)
				}
			}
		}}
		m, err := k.run(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if hashed := m.KVHash != 0 && m.KeyCount == 50; tries != wantTries || hashed != (compactions < 9) {
			t.Errorf("%d compactions, %d tries: the manifest is %+v", compactions, tries, m)
		}
		wantVerified(t, "after compactions", dest)
	}
}

// Keyspaces that are deleted before their export are skipped. If none remain, no tar file is stored.
func TestKeyspaceDeletedDuringBackup(t *testing.T) {
	t.Parallel()
	endpoint, client := startMember(t, 5)
	dest := t.TempDir()
	gone := (&relay{to: client, deletedKeyspace: "gone"}).serve(t)
	if m := take(t, gone, "b", dest, nil); m.FormatVersion != initialManifestFormat || len(listDir(t, filepath.Join(dest, "b"))) != 2 {
		t.Errorf("the manifest is %+v, with %v", m, listDir(t, filepath.Join(dest, "b")))
	}
	addKeyspace(t, endpoint, client, "a", 5)
	if m := take(t, gone, "c", dest, func(o *TakeOptions) {
		o.VerificationMethod = VerifyByRestoreTest
	}); m.KeyspacesTar.KeyspaceCount != 1 {
		t.Errorf("the manifest is %+v", m)
	}
}

// The name lock is written before the member creates its snapshot, because the snapshot occupies space on the
// member until it is sent. The member catches up after that, so the snapshot includes the writes made while
// the destination was slow.
func TestNameLockPrecedesSnapshot(t *testing.T) {
	t.Parallel()
	_, client := startMember(t, 5)
	dest := t.TempDir()
	r := &relay{to: client, snapshot: func([]byte, uint64) error {
		if len(listDir(t, dest)) == 0 {
			t.Error("the member sends a snapshot, and there is no claim yet")
		}
		return nil
	}, beforeRange: func() {
		if len(listDir(t, dest)) == 0 {
			t.Error("the member catches up, and there is no claim yet")
		}
	}}
	take(t, r.serve(t), "b", dest, nil)
}

// A full scratch directory or a failing destination does not cause a retry with another member.
func TestDestinationFailureIsNotRetried(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	k, err := newBackupWriter(takeOptions(t, endpoint, "b", t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	var puts []string
	k.dest = fillingStore{k.dest, &puts}
	_, err = k.run(t.Context())
	wantReason(t, "a full storage", err, failure.DestinationFull)
	if len(puts) != 1 {
		t.Errorf("it was asked to store %v", puts)
	}
}

// fillingStore accepts the name lock, and then runs out of space partway through an object.
type fillingStore struct {
	destination.Store
	puts *[]string
}

func (f fillingStore) Put(ctx context.Context, name string, r io.Reader, maxBytes int64) error {
	if strings.Contains(name, nameLockFilePrefix) {
		return f.Store.Put(ctx, name, r, maxBytes)
	}
	*f.puts = append(*f.puts, name)
	_, _ = io.CopyN(io.Discard, r, 10)
	return failure.Errorf(failure.DestinationFull, "no room")
}
