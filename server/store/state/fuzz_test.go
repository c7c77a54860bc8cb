package state

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// FuzzRow checks that a row that decodes is encoded to the same bytes again.
func FuzzRow(f *testing.F) {
	b := engine.NewBatch()
	putAppliedIndex(b, testGroup.Prefix(), 9, 3, 7)
	putClusterID(b, testGroup.Prefix(), 77)
	putClusterVersion(b, testGroup.Prefix(), "3.7.0")
	putFeatureLevel(b, testGroup.Prefix(), MaxSupportedFeatureLevel)
	putMember(b, testGroup.Prefix(), sampleMember)
	putRemovedMember(b, testGroup.Prefix(), 5)
	putAlarm(b, testGroup.Prefix(), alarm{alarmType: pb.AlarmType_NOSPACE, memberID: 10}, true)
	putDowngrade(b, testGroup.Prefix(), "3.6.0")
	putCatalog(b, &sampleCatalog)
	prefix := len(rowKey(testGroup.Prefix(), ""))
	_ = b.ForEachOp(func(op engine.Op) error {
		f.Add(op.Key[prefix:], op.Value)
		return nil
	})
	f.Add([]byte(memberRowPrefix), []byte{rowFormatVersion})
	f.Fuzz(func(t *testing.T, name, value []byte) {
		s := &storedState{}
		if err := s.decodeRow(name, value); err != nil {
			if !errors.Is(err, ErrInvalidEncoding) {
				t.Fatalf("%q = %q: %v", name, value, err)
			}
			return
		}
		b := engine.NewBatch()
		c := &s.cluster
		switch {
		case string(name) == appliedIndexRowName:
			if value[0] == rowFormatVersion {
				return // format version 1 is only read, never written
			}
			putAppliedIndex(b, testGroup.Prefix(), s.appliedIndex, s.appliedTerm, s.rev)
		case string(name) == clusterIDRowName:
			putClusterID(b, testGroup.Prefix(), c.id)
		case string(name) == clusterVersionRowName:
			putClusterVersion(b, testGroup.Prefix(), c.version)
		case string(name) == featureLevelRowName:
			putFeatureLevel(b, testGroup.Prefix(), c.storedFeatureLevel)
		case string(name) == downgradeRowName:
			putDowngrade(b, testGroup.Prefix(), c.downgradeTargetVersion)
		case strings.HasPrefix(string(name), catalogRowPrefix):
			putCatalog(b, &s.catalog)
		case len(c.members) == 1:
			putMember(b, testGroup.Prefix(), c.members[0])
		case len(c.removedMemberIDs) == 1:
			putRemovedMember(b, testGroup.Prefix(), c.removedMemberIDs[0])
		case len(s.alarms) == 1:
			putAlarm(b, testGroup.Prefix(), s.alarms[0], true)
		}
		found := false
		_ = b.ForEachOp(func(op engine.Op) error {
			found = found || bytes.Equal(op.Key[prefix:], name) && bytes.Equal(op.Value, value)
			return nil
		})
		if !found {
			t.Fatalf("%q = %q gives %+v, which is written otherwise", name, value, s)
		}
	})
}

// fuzzMachine returns a machine with every kind of state, on its own disk.
func fuzzMachine(t testing.TB) *testMachine {
	t.Helper()
	m := openMachine(t, memory.Opener{FS: memdisk.New(1)}, "/engine")
	m.bootstrap()
	m.do(KindLeaseGrant, &pb.LeaseGrantRequest{ID: 1, TTL: 60})
	for _, key := range []string{"a", "b", "c", "a"} {
		m.do(KindPut, &pb.PutRequest{Key: []byte(key), Value: []byte("v"), Lease: 1})
	}
	m.do(KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte("b")})
	m.makeKeyspaces()
	return m
}

// FuzzApply applies two arbitrary commands to arbitrary keyspaces. Once committed, they must have the same
// result on every member: in one entry, in two entries, and after a restart.
func FuzzApply(f *testing.F) {
	add := func(c Command) { f.Add(uint8(c.Kind), c.Body, uint8(KindPut), []byte("\x0a\x01a\x12\x01w")) }
	for _, c := range []struct {
		kind CommandKind
		body proto.Message
	}{
		{KindPut, &pb.PutRequest{Key: []byte("a"), IgnoreValue: true, PrevKv: true, Lease: 1}},
		{KindPut, &pb.PutRequest{Value: []byte("no key")}},
		{KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true}},
		{KindTxn, &pb.TxnRequest{
			Compare: []*pb.Compare{{Key: []byte("a"), Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: []byte("v")}}},
			Success: []*pb.RequestOp{
				{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("d")}}},
				{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Failure: []*pb.RequestOp{{}}}}},
				{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("a"), SortTarget: 9, SortOrder: 2}}},
			}}},
		{KindCompact, &pb.CompactionRequest{Revision: 4}},
		{KindLeaseGrant, &pb.LeaseGrantRequest{ID: -5, TTL: -1}},
		{KindLeaseRevoke, &pb.LeaseRevokeRequest{ID: 1}},
		{KindAlarm, &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: 9, MemberID: 8}},
		{KindMemberPublish, &pb.Member{ID: 10, Name: "\xff"}},
		{KindMemberUpdate, &pb.Member{ID: 10, PeerURLs: []string{""}}},
		{KindUserAdd, &pb.AuthUserAddRequest{Name: "root", HashedPassword: "!"}},
		{KindRoleGrantPermission, &pb.AuthRoleGrantPermissionRequest{Name: "r"}},
		{KindAuthenticate, &pb.InternalAuthenticateRequest{Name: "root"}},
	} {
		body, _ := proto.Marshal(c.body) // a name with invalid UTF-8 yields an empty body
		add(Command{Kind: c.kind, Body: body})
	}
	add(NewLeaseExpireCommand(1, []lease.ID{1, 1, 2}))
	add(NewLeaseCheckpointCommand(1, []lease.Checkpoint{{ID: 1, RemainingTTLSeconds: 1}, {ID: 2, RemainingTTLSeconds: -1}}))
	add(Command{Kind: KindClusterVersion, Body: []byte("x")})
	add(Command{Kind: KindAuthEnable})
	addKeyspaceCommands(f)
	f.Fuzz(func(t *testing.T, kind1 uint8, body1 []byte, kind2 uint8, body2 []byte) {
		cmds := []Command{fuzzCommand(kind1, body1), fuzzCommand(kind2, body2)}
		one, two := fuzzMachine(t), fuzzMachine(t)
		index, term := one.AppliedIndexAndTerm()
		out, err := one.applyAll([]Entry{
			{Index: index + 1, Term: term, Commands: cmds[:1]}, {Index: index + 2, Term: term, Commands: cmds[1:]},
		})
		if err != nil {
			if !errors.Is(err, ErrUnknownCommand) || one.fatalErr != nil {
				t.Fatalf("%d %q: %v", kind1, body1, err)
			}
			return
		}
		for i, c := range cmds {
			r := two.runAll(c).EntryResults[0].CommandResults[0]
			want := out.EntryResults[i].CommandResults[0]
			if fmt.Sprint(r.Err) != fmt.Sprint(want.Err) || !proto.Equal(r.Response, want.Response) {
				t.Fatalf("command %d gives %v, %v, and elsewhere %v, %v", i, want.Response, want.Err, r.Response, r.Err)
			}
		}
		sameState(t, "in one batch and in two", one, two)
		hash := one.hash()
		again, err := Open(Options{Engine: one.engine, Group: testGroup})
		if err != nil {
			t.Fatalf("opened again: %v", err)
		}
		sameState(t, "opened again", &testMachine{Machine: again, t: t}, one)
		if one.hash() != hash {
			t.Fatal("opening changed the state")
		}
	})
}
