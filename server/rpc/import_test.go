package rpc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// importing is a Server whose catalog refuses to create keyspaces, and records the identity of the caller.
type importing struct {
	oneKeyspace
	*Server
	creator string
}

var errNotCreated = errors.New("not created")

func (i *importing) CreateKeyspace(_ context.Context, identity auth.Identity, _ state.KeyspaceInfo) (*state.Keyspace, error) {
	i.creator = identity.User
	return nil, errNotCreated
}

func (*importing) BeginImport(string) func() { return func() {} }

func newImporting(t *testing.T) *importing {
	t.Helper()
	b := newMember(t, watch.Options{})
	i := &importing{oneKeyspace: oneKeyspace{b: b}}
	var err error
	if i.Server, err = New(b,
		Options{Keyspaces: i, SnapshotUploadDir: t.TempDir(), Auth: authz.Options{BcryptCost: bcrypt.MinCost}}); err != nil {
		t.Fatal(err)
	}
	return i
}

// upload imports a snapshot of the server's own data. It calls uploaded at the end of the upload.
func (i *importing) upload(ctx context.Context, uploaded func()) error {
	from := &uploadStream{ctx: ctx, ended: uploaded}
	err := i.defaultKeyspace.services.SendSnapshot(ctx, make(chan struct{}, 1), always, func(chunk []byte, _ int64) error {
		from.parts = append(from.parts, &metastorepb.KeyspaceImportRequest{Name: "b", Blob: bytes.Clone(chunk)})
		return nil
	})
	if err != nil {
		return err
	}
	return admin.NewKeyspacesServer(i.Server.adminOptions()).Import(from)
}

// file puts a key, and returns a snapshot of the server's own data.
func (i *importing) file(t *testing.T) *etcdsnap.File {
	t.Helper()
	kv := kvOf(i.defaultKeyspace)
	if _, err := kv.Put(t.Context(), &pb.PutRequest{Key: []byte("a"), Value: []byte("b")}); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "db")
	var content []byte
	if err := i.defaultKeyspace.services.SendSnapshot(t.Context(), make(chan struct{}, 1), always, func(chunk []byte, _ int64) error {
		content = append(content, chunk...)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := etcdsnap.Open(path, etcdsnap.HashRequired)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = file.Close() })
	return file
}

// uploadStream is a fake Import stream whose client sends a snapshot in chunks.
type uploadStream struct {
	grpc.ClientStreamingServer[metastorepb.KeyspaceImportRequest, metastorepb.KeyspaceImportResponse]
	ctx   context.Context // the context of the stream
	parts []*metastorepb.KeyspaceImportRequest
	ended func()
}

func (u *uploadStream) Context() context.Context { return u.ctx }

func (u *uploadStream) Recv() (*metastorepb.KeyspaceImportRequest, error) {
	if len(u.parts) == 0 {
		u.ended()
		return nil, io.EOF
	}
	next := u.parts[0]
	u.parts = u.parts[1:]
	return next, nil
}

func TestImportWithACostlyHash(t *testing.T) {
	i := newImporting(t)
	body, err := proto.Marshal(&pb.AuthUserAddRequest{Name: "u", HashedPassword: costly(t, 20)})
	if err != nil {
		t.Fatal(err)
	}
	if r, _, err := i.Server.backend.Propose(t.Context(), state.Command{Kind: state.KindUserAdd, Body: body}); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	if err := i.upload(t.Context(), func() {}); status.Code(err) != codes.InvalidArgument ||
		!strings.Contains(err.Error(), "bcrypt cost 20") {
		t.Errorf("the import: %v", err)
	}
}

// The client's token may expire during the upload.
func TestImportOutlivesItsToken(t *testing.T) {
	i := newImporting(t)
	users, ctx := authOf(i.defaultKeyspace), t.Context()
	for _, err := range []error{
		failure(users.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "root", Password: "secret"})),
		failure(users.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})),
		failure(users.AuthEnable(ctx, &pb.AuthEnableRequest{})),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	login, err := users.Authenticate(ctx, &pb.AuthenticateRequest{Name: "root", Password: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	ctx = metadata.NewIncomingContext(ctx, metadata.Pairs(rpctypes.TokenFieldNameGRPC, login.Token))
	err = i.upload(ctx, i.Server.backend.Keyspace().Tokens().Clear)
	if i.creator != "root" {
		t.Errorf("%q creates the keyspace: %v", i.creator, err)
	}
}

// partitionedMember cannot reach the leader that deletes abandoned imports.
type partitionedMember struct {
	*importing
	filled int
}

var errCutOff = errors.New("cut off")

func (*partitionedMember) AwaitKeyspace(context.Context, string) error { return errCutOff }

func (c *partitionedMember) ProposeImport(context.Context, auth.Identity, *state.Keyspace, state.Command) error {
	c.filled++
	time.Sleep(time.Minute + 1) // longer than the interval between two checks of the catalog
	return nil
}

// An import fails if its member cannot reach the leader. Otherwise, the leader could consider the import
// abandoned and delete the keyspace while it is being loaded.
func TestImportFailsWhenPartitioned(t *testing.T) {
	i := newImporting(t)
	file := i.file(t)
	synctest.Test(t, func(t *testing.T) {
		c := &partitionedMember{importing: i}
		i.opts.Keyspaces = c
		k := i.Server.backend.Keyspace()
		if err := admin.NewKeyspacesServer(i.Server.adminOptions()).
			LoadSnapshot(t.Context(), k, file); !strings.Contains(fmt.Sprint(err), errCutOff.Error()) || c.filled != 1 {
			t.Errorf("after %d parts: %v", c.filled, err)
		}
	})
}

// growing is a member that counts the commands of an import, and calls grow after each of them.
type growing struct {
	*importing
	grow     func()
	commands int
}

func (g *growing) ProposeImport(context.Context, auth.Identity, *state.Keyspace, state.Command) error {
	g.commands++
	g.grow()
	return nil
}

// An import does not mistake its own batches for client activity and slow down, even if another Raft group
// applies them.
func TestImportIntoAnotherGroupIsNotPaced(t *testing.T) {
	i := newImporting(t)
	file := i.file(t)
	synctest.Test(t, func(t *testing.T) {
		const commit = 10 * time.Millisecond
		g := &growing{importing: i, grow: func() { time.Sleep(commit) }}
		i.opts.Keyspaces = g
		begin := time.Now()
		err := admin.NewKeyspacesServer(i.Server.adminOptions()).LoadSnapshot(t.Context(), i.Server.backend.Keyspace(), file)
		if took := time.Since(begin); err != nil || g.commands < 2 || took != time.Duration(g.commands)*commit {
			t.Errorf("%d commands took %v: %v", g.commands, took, err)
		}
	})
}

// Imports through several members may each have passed the quota check. They must fail once the members are
// out of space.
func TestImportFailsOnNoSpaceAlarm(t *testing.T) {
	i := newImporting(t)
	file := i.file(t)
	g := &growing{importing: i, grow: func() {
		alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: testMember, Alarm: pb.AlarmType_NOSPACE}
		if _, err := maintenanceOf(i.defaultKeyspace).Alarm(t.Context(), alarm); err != nil {
			t.Fatal(err)
		}
	}}
	i.opts.Keyspaces = g
	err := admin.NewKeyspacesServer(i.Server.adminOptions()).LoadSnapshot(t.Context(), i.Server.backend.Keyspace(), file)
	if !errors.Is(err, rpctypes.ErrGRPCNoSpace) || g.commands != 1 {
		t.Errorf("after %d commands: %v", g.commands, err)
	}
}

// A tenant's restore fails with a retryable error before the members are out of space.
func TestTenantRestoreLeavesSpaceForPuts(t *testing.T) {
	i := newImporting(t)
	file := i.file(t)
	g := &growing{importing: i, grow: func() {
		if _, err := kvOf(i.defaultKeyspace).Put(t.Context(),
			&pb.PutRequest{Key: []byte("b"), Value: make([]byte, 950_000)}); err != nil {
			t.Fatal(err)
		}
	}}
	i.opts.Keyspaces, i.opts.QuotaBytes = g, 1_000_000
	i.intake = i.newIntake()
	k := i.Server.backend.Keyspace()
	err := admin.NewKeyspacesServer(i.adminOptions()).ForTenantRestore(tenantServerAdapter{i.newTenant(k)}).
		LoadSnapshot(t.Context(), k, file)
	if !errors.Is(err, status.Error(codes.Unavailable, metastorepb.NoRoomNow)) || g.commands != 1 {
		t.Errorf("after %d commands: %v", g.commands, err)
	}
}

// aborting simulates a cluster in which another member aborts each import as soon as its keyspace is created.
type aborting struct{ *importing }

func (a aborting) CreateKeyspace(context.Context, auth.Identity, state.KeyspaceInfo) (*state.Keyspace, error) {
	return a.Server.backend.Keyspace(), nil
}

func (aborting) ProposeImport(context.Context, auth.Identity, *state.Keyspace, state.Command) error {
	return state.ErrKeyspaceNotFound
}

func (aborting) DeleteKeyspace(context.Context, auth.Identity, state.KeyspaceID) error {
	return state.ErrKeyspaceNotFound
}

func TestImportAbortedByAnotherMember(t *testing.T) {
	i := newImporting(t)
	i.opts.Keyspaces = aborting{i}
	if err := i.upload(t.Context(), func() {}); status.Code(err) != codes.Aborted || strings.Contains(err.Error(), "anyway") {
		t.Errorf("got %v", err)
	}
}
