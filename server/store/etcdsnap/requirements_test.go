package etcdsnap

import (
	"errors"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
)

func TestRequirements(t *testing.T) {
	s := newFullStore(t)
	f := open(t, s.file(), HashRequired)
	d, err := f.MeasureRequirements(1 << 20)
	want := ResourceRequirements{
		Revision: s.KV().Rev(), RowCount: d.RowCount, TotalRowBytes: d.TotalRowBytes, LeaseCount: 2, AuthMemoryBytes: s.Auth().SizeBytes(),
	}
	if err != nil || d != want || d.RowCount < 12 || d.TotalRowBytes < 12*encodedRevisionBytes {
		t.Errorf("got %+v, want %+v: %v", d, want, err)
	}
	if d, err := f.MeasureRequirements(20); err != nil || d.AuthMemoryBytes <= 20 {
		t.Errorf("users and roles take %d bytes, and 20 are allowed: %v", d.AuthMemoryBytes, err)
	}
}

// A small file can have users that would take all of a member's memory.
func TestRequirementsOfManyUsersWithManyRanges(t *testing.T) {
	f := open(t, bolt(t, func(tx *bbolt.Tx) error {
		roles, err1 := tx.CreateBucket(authRolesBucketName)
		users, err2 := tx.CreateBucket(authUsersBucketName)
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		role := &authpb.Role{Name: []byte("r")}
		for i := range 1000 {
			role.KeyPermission = append(role.KeyPermission,
				permission(authpb.Permission_READWRITE, "k"+string(encodeUint64(uint64(i))), ""))
		}
		v, err := proto.Marshal(role)
		if err != nil {
			return err
		}
		err = roles.Put(role.Name, v)
		for i := range 1000 {
			u := &authpb.User{Name: encodeUint64(uint64(i)), Roles: []string{"r"}}
			v, err1 := proto.Marshal(u)
			err = errors.Join(err, err1, users.Put(u.Name, v))
		}
		return err
	}), HashSkipped)
	if d, err := f.MeasureRequirements(1 << 20); err != nil || d.AuthMemoryBytes <= 1<<20 {
		t.Errorf("a million ranges take %d bytes: %v", d.AuthMemoryBytes, err)
	}
}

func TestImpossibleRowsAreRejected(t *testing.T) {
	for name, kv := range map[string]*mvccpb.KeyValue{
		"the newest version":  {Key: []byte("k"), CreateRevision: 2, ModRevision: 5, Version: 1<<63 - 1},
		"another revision":    {Key: []byte("k"), CreateRevision: 2, ModRevision: 4, Version: 1},
		"created in future":   {Key: []byte("k"), CreateRevision: 6, ModRevision: 5, Version: 1},
		"created before time": {Key: []byte("k"), CreateRevision: -1, ModRevision: 5, Version: 1},
	} {
		f := open(t, bolt(t, func(tx *bbolt.Tx) error {
			v, err := proto.Marshal(kv)
			return errors.Join(err, tx.Bucket(keyBucketName).Put(appendRevision(nil, 5), v))
		}), HashSkipped)
		if _, err := f.MeasureRequirements(0); !errors.Is(err, engine.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestLeaseWithoutALiveKey(t *testing.T) {
	for name, c := range map[string]struct{ at, key []byte }{
		"a deleted key": {append(appendRevision(nil, 5), 't'), []byte("k")},
		"no key":        {appendRevision(nil, 5), nil},
	} {
		f := open(t, bolt(t, func(tx *bbolt.Tx) error {
			v, err := proto.Marshal(&mvccpb.KeyValue{Key: c.key, Lease: 7})
			return errors.Join(err, tx.Bucket(keyBucketName).Put(c.at, v))
		}), HashSkipped)
		if _, err := f.MeasureRequirements(0); !errors.Is(err, engine.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
