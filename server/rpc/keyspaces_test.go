package rpc

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/service"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// catalogued implements Keyspaces with the keyspaces in the test member's catalog.
type catalogued struct{ oneKeyspace }

func (c catalogued) FindKeyspace(name string) *state.Keyspace { return c.b.m.KeyspaceByName(name) }

func (c catalogued) Keyspaces() []*state.Keyspace { return c.b.m.Keyspaces() }

func (c catalogued) LastKeyspaceDeletionIndex() uint64 { return c.b.m.LastKeyspaceDeletionIndex() }

// racingMember calls the function in its field "before" ahead of its next proposal. Its field "left" is the
// number of proposals after which it stops.
type racingMember struct {
	*member
	before func()
	left   int
}

func (l *racingMember) Propose(ctx context.Context, c state.Command) (state.CommandResult, uint64, error) {
	if do := l.before; do != nil {
		l.before = nil
		do()
	}
	if l.left--; l.left < 0 {
		return state.CommandResult{}, 0, raftgroup.ErrStopped
	}
	return l.member.Propose(ctx, c)
}

// Two members change different settings of a keyspace at the same time.
func TestConcurrentSettingsChanges(t *testing.T) {
	for _, c := range []struct {
		level state.FeatureLevel
		left  int
	}{
		{state.FeatureLevelPartialSettings, 1}, // no change is lost even if the second member stops after its first command
		{state.FeatureLevelRaftGroups, 2},
	} {
		t.Run(fmt.Sprint("level ", c.level), func(t *testing.T) { testConcurrentSettingsChanges(t, c.level, c.left) })
	}
}

func testConcurrentSettingsChanges(t *testing.T, level state.FeatureLevel, left int) {
	b := newMember(t, watch.Options{})
	if err := b.raiseLevel(t.Context(), level); err != nil {
		t.Fatal(err)
	}
	if r, _, err := b.Propose(t.Context(),
		state.NewCreateKeyspaceCommand("a", state.KeyspaceSettings{MaxWatchers: 9}, false)); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	set := func(on service.Backend, settings *metastorepb.KeyspaceSettings) {
		t.Helper()
		s, err := New(on, Options{Keyspaces: catalogued{oneKeyspace{b: b}}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := admin.NewKeyspacesServer(s.adminOptions()).
			Set(t.Context(), &metastorepb.KeyspaceSetRequest{Name: "a", Settings: settings}); err != nil {
			t.Error(err)
		}
	}
	quota, rate := int64(1000), int64(50)
	set(&racingMember{member: b, left: left, before: func() {
		set(b, &metastorepb.KeyspaceSettings{QuotaBytes: &quota})
	}}, &metastorepb.KeyspaceSettings{RequestsPerSecond: &rate})
	want := state.KeyspaceSettings{QuotaBytes: quota, RequestsPerSecond: rate, MaxWatchers: 9}
	if got := b.m.KeyspaceByName("a").Info().Settings; !got.Equal(want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// The default keyspace's revision reflects neither tenant writes nor auth changes. Each of them must change
// the fingerprint in the Status header.
func TestWriteFingerprintCoversAllKeyspaces(t *testing.T) {
	b := newMember(t, watch.Options{})
	s, err := New(b, Options{Keyspaces: catalogued{oneKeyspace{b: b}}})
	if err != nil {
		t.Fatal(err)
	}
	command := func(in state.KeyspaceID, kind state.CommandKind, m proto.Message) state.Command {
		body, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		return state.Command{Keyspace: in, Kind: kind, Body: body}
	}
	if _, err := b.FinishUpgrade(t.Context()); err != nil {
		t.Fatal(err)
	}
	put, user := &pb.PutRequest{Key: []byte("a")}, &pb.AuthUserAddRequest{Name: "u", HashedPassword: "b25l"}
	texts := map[string]string{}
	for _, c := range []struct {
		name    string
		command func() state.Command
		changes bool
	}{
		{"a key", func() state.Command { return command(state.DefaultKeyspace, state.KindPut, put) }, false},
		{"a user", func() state.Command { return command(state.DefaultKeyspace, state.KindUserAdd, user) }, true},
		{"a new keyspace", func() state.Command { return state.NewCreateKeyspaceCommand("a", state.KeyspaceSettings{}, false) }, true},
		{"a key there", func() state.Command { return command(b.m.KeyspaceByName("a").ID(), state.KindPut, put) }, true},
		{"a user there", func() state.Command { return command(b.m.KeyspaceByName("a").ID(), state.KindUserAdd, user) }, true},
		{"its end", func() state.Command {
			return state.NewSoftDeleteKeyspaceCommand(b.m.KeyspaceByName("a").ID(), 2, time.UnixMilli(1))
		}, true},
		{"its return", func() state.Command { return state.NewUndeleteKeyspaceCommand(b.m.SoftDeletedKeyspaces()[0].ID(), "a") }, true},
	} {
		before := s.keyspaceAndAuthStateHash()
		if r, _, err := b.Propose(t.Context(), c.command()); err != nil || r.Err != nil {
			t.Fatal(c.name, err, r.Err)
		}
		if changed := s.keyspaceAndAuthStateHash() != before; changed != c.changes {
			t.Errorf("%s: it has changed: %t, want %t", c.name, changed, c.changes)
		}
		if was := texts[s.keyspaceAndAuthStateHash()]; was != "" && c.changes {
			t.Errorf("after %s, it is as after %s", c.name, was)
		}
		texts[s.keyspaceAndAuthStateHash()] = c.name
	}
}

func TestListReportsOnlyAReplicasFirstLoadAsImporting(t *testing.T) {
	t.Run("first load", func(t *testing.T) { testListOfLoadingReplica(t, 0, true) })
	t.Run("reload", func(t *testing.T) { testListOfLoadingReplica(t, 1, false) })
}

func testListOfLoadingReplica(t *testing.T, syncedAtUnixMillis int64, importing bool) {
	b := newMember(t, watch.Options{})
	if _, err := b.FinishUpgrade(t.Context()); err != nil {
		t.Fatal(err)
	}
	propose := func(in state.KeyspaceID, c state.Command) {
		t.Helper()
		c.Keyspace = in
		if r, _, err := b.Propose(t.Context(), c); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	propose(state.DefaultKeyspace, state.NewCreateKeyspaceCommand("a", state.KeyspaceSettings{}, false))
	id := b.m.KeyspaceByName("a").ID()
	starting := &state.Replication{Phase: state.PhaseStarting, Source: &state.ReplicaSource{}, Session: 1}
	starting.SyncedAtUnixMillis = syncedAtUnixMillis
	propose(id, state.NewSetReplicationCommand(starting, 0))
	propose(id, state.NewReplicaDiscardCommand(1, 0, 100, -1))
	s, err := New(b, Options{Keyspaces: catalogued{oneKeyspace{b: b}}})
	if err != nil {
		t.Fatal(err)
	}
	r, err := admin.NewKeyspacesServer(s.adminOptions()).List(t.Context(), &metastorepb.KeyspaceListRequest{})
	if err != nil || len(r.Keyspaces) != 1 || r.Keyspaces[0].Importing != importing || r.Keyspaces[0].Reloading == importing {
		t.Errorf("got %v, %v; want one keyspace with importing %t and reloading %t", r, err, importing, !importing)
	}
}

// ownGroup simulates a separate Raft group with one keyspace, in which this member lags. The member applies
// the missing commands at its next read barrier.
type ownGroup struct {
	*member
	name    string
	missing []state.Command
}

func (g *ownGroup) Keyspace() *state.Keyspace { return g.m.KeyspaceByName(g.name) }

func (g *ownGroup) ReadBarrier(ctx context.Context) error {
	for _, c := range g.missing {
		if r, _, err := g.Propose(ctx, c); err != nil || r.Err != nil {
			return errors.Join(err, r.Err)
		}
	}
	g.missing = nil
	return g.member.ReadBarrier(ctx)
}

// inGroup is a catalog whose keyspaces are in a group other than the first.
type inGroup struct {
	catalogued
	group service.Backend
}

func (i inGroup) BackendFor(*state.Keyspace) service.Backend { return i.group }

// Get reflects all previously acknowledged writes and auth changes of the keyspace.
func TestGetCatchesUpWithTheKeyspace(t *testing.T) {
	b := newMember(t, watch.Options{})
	if _, err := b.FinishUpgrade(t.Context()); err != nil {
		t.Fatal(err)
	}
	if r, _, err := b.Propose(t.Context(), state.NewCreateKeyspaceCommand("a", state.KeyspaceSettings{}, false)); err != nil ||
		r.Err != nil {
		t.Fatal(err, r.Err)
	}
	group := &ownGroup{member: b, name: "a"}
	s, err := New(b, Options{Keyspaces: inGroup{catalogued{oneKeyspace{b: b}}, group}})
	if err != nil {
		t.Fatal(err)
	}
	get := func() *metastorepb.Keyspace {
		t.Helper()
		r, err := admin.NewKeyspacesServer(s.adminOptions()).Get(t.Context(), &metastorepb.KeyspaceGetRequest{Name: "a"})
		if err != nil {
			t.Fatal(err)
		}
		return r.Keyspace
	}
	root := auth.Identity{User: "root", Revision: 99}
	first := get()
	users, written := map[uint64]string{first.UsersRevision: "nothing"}, map[string]bool{s.keyspaceAndAuthStateHash(): true}
	for _, c := range []struct {
		name    string
		kind    state.CommandKind
		request proto.Message
	}{
		{"a user", state.KindUserAdd, &pb.AuthUserAddRequest{Name: "root", HashedPassword: "b25l"}},
		{"its role", state.KindUserGrantRole, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}},
		{"users are on", state.KindAuthEnable, &pb.AuthEnableRequest{}},
		{"users are off", state.KindAuthDisable, &pb.AuthDisableRequest{}},
		{"users are on again", state.KindAuthEnable, &pb.AuthEnableRequest{}},
	} {
		body, err := proto.Marshal(c.request)
		if err != nil {
			t.Fatal(err)
		}
		group.missing = []state.Command{{Keyspace: group.Keyspace().ID(), Kind: c.kind, Body: body, Caller: root}}
		now := get().UsersRevision
		if was := users[now]; was != "" || written[s.keyspaceAndAuthStateHash()] {
			t.Errorf("%s: users_revision is %d as after %q; the text in the header is an old one: %t", c.name, now,
				was, written[s.keyspaceAndAuthStateHash()])
		}
		users[now], written[s.keyspaceAndAuthStateHash()] = c.name, true
	}
	body, err := proto.Marshal(&pb.PutRequest{Key: []byte("k")})
	if err != nil {
		t.Fatal(err)
	}
	group.missing = []state.Command{{Keyspace: group.Keyspace().ID(), Kind: state.KindPut, Body: body, Caller: root}}
	if now := get(); now.Revision != first.Revision+1 {
		t.Errorf("revision %d after a put, and %d before", now.Revision, first.Revision)
	}
}

// A client CA bundle that was stored before the size limit existed may be replaced by another oversized one.
// Once the bundle fits, the limit applies.
func TestClientCALimit(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	server.Close()
	one := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	fits := bytes.Repeat(one, metastorepb.MaxClientCABytes/len(one))
	large := slices.Concat(fits, one)
	b := newMember(t, watch.Options{})
	if _, err := b.FinishUpgrade(t.Context()); err != nil {
		t.Fatal(err)
	}
	if r, _, err := b.Propose(t.Context(),
		state.NewCreateKeyspaceCommand("a", state.KeyspaceSettings{ClientCA: large}, false)); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	base, err := New(b, Options{Keyspaces: catalogued{oneKeyspace{b: b}}})
	if err != nil {
		t.Fatal(err)
	}
	s := admin.NewKeyspacesServer(base.adminOptions())
	for i, c := range []struct {
		bundle []byte
		want   codes.Code
	}{{nil, codes.OK}, {slices.Concat(large, one), codes.OK}, {fits, codes.OK}, {large, codes.InvalidArgument}} {
		if _, err := s.Set(t.Context(), &metastorepb.KeyspaceSetRequest{
			Name: "a", Settings: &metastorepb.KeyspaceSettings{ClientCa: c.bundle},
		}); status.Code(err) != c.want {
			t.Errorf("change %d: got %v, want %v", i, err, c.want)
		}
	}
	if _, err := s.Create(t.Context(), &metastorepb.KeyspaceCreateRequest{
		Name: "b", Settings: &metastorepb.KeyspaceSettings{ClientCa: large},
	}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("create: got %v", err)
	}
	for omit, want := range map[bool][]byte{false: fits, true: nil} {
		r, err := s.List(t.Context(), &metastorepb.KeyspaceListRequest{OmitClientCa: omit})
		if err != nil || !bytes.Equal(r.Keyspaces[0].Settings.ClientCa, want) || r.Keyspaces[0].ClientCaBytes != int64(len(fits)) {
			t.Errorf("list with omit_client_ca=%t: wrong bundle or size, or %v", omit, err)
		}
	}
}
