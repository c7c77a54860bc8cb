package etcdsnap

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// authBucketRows returns the rows of etcd's auth, authUsers and authRoles buckets for a state snapshot.
func authBucketRows(s *state.Snapshot) ([]bucketRow, error) {
	a, err := auth.Open(s, s.Prefix)
	if err != nil {
		return nil, err
	}
	return encodeAuthRows(a.Enabled(), a.Revision(), a.Users(), a.Roles())
}

func encodeAuthRows(isEnabled bool, revision uint64, users []*authpb.User, roles []*authpb.Role) ([]bucketRow, error) {
	enabled := []byte{0}
	if isEnabled {
		enabled[0] = 1
	}
	puts := []bucketRow{
		{authBucketName, authEnabledKey, enabled},
		{authBucketName, authRevisionKey, encodeUint64(revision)},
	}
	for _, u := range users {
		v, err := proto.Marshal(u)
		if err != nil {
			return nil, fmt.Errorf("encode user %q: %w", u.Name, err)
		}
		puts = append(puts, bucketRow{authUsersBucketName, u.Name, v})
	}
	for _, r := range roles {
		v, err := proto.Marshal(r)
		if err != nil {
			return nil, fmt.Errorf("encode role %q: %w", r.Name, err)
		}
		puts = append(puts, bucketRow{authRolesBucketName, r.Name, v})
	}
	return puts, nil
}

// copyAuth adds the snapshot file's users, roles and authentication status to the importer's write batch.
func (c *engineImporter) copyAuth(tx *bbolt.Tx) error {
	if tx.Bucket(authBucketName) == nil {
		return nil
	}
	var d KeyspaceData
	if err := d.readAuth(tx); err != nil {
		return err
	}
	auth.ImportUsersAndRoles(c.batch, c.keyPrefix, d.AuthEnabled, d.AuthRevision, d.Users, d.Roles)
	return nil
}

func (p *KeyspaceData) readAuth(tx *bbolt.Tx) (err error) {
	b := tx.Bucket(authBucketName)
	if b == nil {
		return nil
	}
	v := b.Get(authEnabledKey)
	p.AuthEnabled = len(v) == 1 && v[0] == 1
	if v = b.Get(authRevisionKey); len(v) == 8 {
		p.AuthRevision = binary.BigEndian.Uint64(v)
	}
	if p.Users, err = readUsers(tx); err != nil {
		return err
	}
	if p.Roles, err = readUsersOrRoles(tx.Bucket(authRolesBucketName), func() *authpb.Role { return &authpb.Role{} }); err != nil {
		return fmt.Errorf("role %w", err)
	}
	return nil
}

// Users returns the users stored in the snapshot file, including their password hashes.
func (f *File) Users() (users []*authpb.User, err error) {
	err = f.withReadTx(func(tx *bbolt.Tx) error {
		users, err = readUsers(tx)
		return err
	})
	return users, err
}

func readUsers(tx *bbolt.Tx) ([]*authpb.User, error) {
	users, err := readUsersOrRoles(tx.Bucket(authUsersBucketName), func() *authpb.User { return &authpb.User{} })
	if err != nil {
		return nil, fmt.Errorf("user %w", err)
	}
	return users, nil
}

// userOrRoleMessage is an etcd user or role. Both are protobuf messages that are stored with their name as the
// bucket key.
type userOrRoleMessage interface {
	proto.Message
	GetName() []byte
}

func readUsersOrRoles[M userOrRoleMessage](b *bbolt.Bucket, make func() M) (all []M, err error) {
	if b == nil {
		return nil, nil
	}
	err = b.ForEach(func(k, v []byte) error {
		m := make()
		all = append(all, m)
		return decodeUserOrRole(k, v, m)
	})
	return all, err
}

func decodeUserOrRole(name, value []byte, m userOrRoleMessage) error {
	if err := proto.Unmarshal(value, m); err != nil {
		return fmt.Errorf("%q: %w: %w", name, err, engine.ErrCorrupt)
	}
	if string(m.GetName()) != string(name) {
		return fmt.Errorf("the entry for user or role %q contains a different name, %q: %w", name, m.GetName(), engine.ErrCorrupt)
	}
	return nil
}
