package node

import (
	"encoding/binary"
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// etcdBuckets holds the content of an etcd database: bbolt bucket name, then key, then value.
type etcdBuckets map[string]map[string][]byte

// etcdDatabase returns the bytes of a database as found in an etcd data directory.
func etcdDatabase(t *testing.T, buckets etcdBuckets) []byte {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		for _, needed := range []string{"key", "meta"} {
			if _, err := tx.CreateBucket([]byte(needed)); err != nil {
				return err
			}
		}
		for name, rows := range buckets {
			b, err := tx.CreateBucketIfNotExists([]byte(name))
			for k, v := range rows {
				err = errors.Join(err, b.Put([]byte(k), v))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	content, readErr := os.ReadFile(path)
	if err := errors.Join(err, db.Close(), readErr); err != nil {
		t.Fatal(err)
	}
	return content
}

func encoded(t *testing.T, m proto.Message) []byte {
	t.Helper()
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func number(i int) string { return string(binary.BigEndian.AppendUint64(nil, uint64(i))) }

// manyRanges returns users with more permission ranges than the members have memory for.
func manyRanges(t *testing.T) etcdBuckets {
	role, users := &authpb.Role{Name: []byte("r")}, map[string][]byte{}
	for i := range 1000 {
		role.KeyPermission = append(role.KeyPermission, &authpb.Permission{Key: []byte(number(i))})
		users[number(i)] = encoded(t, &authpb.User{Name: []byte(number(i)), Roles: []string{"r"}})
	}
	return etcdBuckets{"authRoles": {"r": encoded(t, role)}, "authUsers": users}
}

func manyLeases() etcdBuckets {
	leases := map[string][]byte{}
	for i := 1; i <= 1000; i++ {
		row := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), uint64(i))
		leases[number(i)] = protowire.AppendVarint(protowire.AppendTag(row, 2, protowire.VarintType), 60)
	}
	return etcdBuckets{"lease": leases}
}

// A tenant cannot use a handcrafted file to restore anything that the members would reject in a request.
func TestTenantRestoreRejectsHandcraftedFiles(t *testing.T) {
	t.Parallel()
	n := startWithKeyspaces(t, "a")
	a := clientFor(t, n, "a."+keyspaceDomain)
	if _, err := a.Put(t.Context(), "k", "v"); err != nil {
		t.Fatal(err)
	}
	setKeyspace(t, n, "a", &metastorepb.KeyspaceSettings{QuotaBytes: ptr(100_000)})
	for _, c := range []struct {
		name    string
		buckets etcdBuckets
		code    codes.Code
		message string
	}{
		{"users with many ranges", manyRanges(t), codes.ResourceExhausted, "users and roles"},
		{"leases", manyLeases(), codes.ResourceExhausted, "1000 leases"},
		{
			"the last revision", etcdBuckets{"meta": {"finishedCompactRev": []byte(number(math.MaxInt64) + "_" + number(0))}},
			codes.InvalidArgument, "revision 9223372036854775807 exceeds",
		},
		{
			"a value that no request can have", etcdBuckets{"key": {number(2) + "_" + number(0): make([]byte, 3<<20)}},
			codes.InvalidArgument, "too long",
		},
	} {
		r := &metastorepb.KeyspaceImportRequest{Restore: true, SkipHashCheck: true}
		if _, err := restoreAt(t.Context(), a, r, etcdDatabase(t, c.buckets)); status.Code(err) != c.code ||
			!strings.Contains(err.Error(), c.message) {
			t.Errorf("%s: %v, want %s with %q", c.name, err, c.code, c.message)
		}
	}
	if v := value(t, a, "k"); v != "v" {
		t.Errorf("after refused restores, the value is %q", v)
	}
}
