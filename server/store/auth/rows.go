package auth

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"go.etcd.io/etcd/api/v3/authpb"

	"metastore.io/metastore/server/store/engine"
)

// The auth state is stored in engine.MetaSpace. Each key is the keyspace prefix (4 bytes, BE), "auth/" and one of:
//
//	"status"          enabled (1 B: 0 or 1) | revision (8 B, BE)
//	"user/" | name    flags (1 B) | password hash (bytes) | roles
//	"role/" | name    permissions
//
// Each value starts with a one-byte format version, 1. Bit 0 of a user's flags is set if the user has no
// password; the other bits are 0. A bytes field has a uvarint length prefix. Roles and permissions are a
// uvarint count followed by that many items:
//
//	role          name (bytes)
//	permission    type (uvarint, authpb.Permission_Type) | key (bytes) | range end (bytes)
const (
	rowFormatVersion = 1

	authRowPrefix = "auth/"
	statusRowName = "status"
	userRowPrefix = "user/"
	roleRowPrefix = "role/"

	flagNoPassword = 1
)

func rowKey(prefix engine.KeyPrefix, kind, name string) []byte {
	key := prefix.AppendTo(make([]byte, 0, 4+len(authRowPrefix)+len(kind)+len(name)))
	return append(append(append(key, authRowPrefix...), kind...), name...)
}

func putAuthStatus(b *engine.Batch, prefix engine.KeyPrefix, enabled bool, revision uint64) {
	v := []byte{rowFormatVersion, 0}
	if enabled {
		v[1] = 1
	}
	b.Put(engine.MetaSpace, rowKey(prefix, statusRowName, ""), binary.BigEndian.AppendUint64(v, revision))
}

func putUser(b *engine.Batch, prefix engine.KeyPrefix, u *authpb.User) {
	v := []byte{rowFormatVersion, 0}
	if u.GetOptions().GetNoPassword() {
		v[1] |= flagNoPassword
	}
	v = appendBytes(v, u.Password)
	v = binary.AppendUvarint(v, uint64(len(u.Roles)))
	for _, role := range u.Roles {
		v = appendBytes(v, []byte(role))
	}
	b.Put(engine.MetaSpace, rowKey(prefix, userRowPrefix, string(u.Name)), v)
}

func putRole(b *engine.Batch, prefix engine.KeyPrefix, r *authpb.Role) {
	v := binary.AppendUvarint([]byte{rowFormatVersion}, uint64(len(r.KeyPermission)))
	for _, p := range r.KeyPermission {
		v = binary.AppendUvarint(v, uint64(uint32(p.PermType)))
		v = appendBytes(appendBytes(v, p.Key), p.RangeEnd)
	}
	b.Put(engine.MetaSpace, rowKey(prefix, roleRowPrefix, string(r.Name)), v)
}

// ImportUsersAndRoles adds users and roles from another store, such as an etcd snapshot, to batch b. The
// target keyspace must not have any users or roles yet.
func ImportUsersAndRoles(
	b *engine.Batch, prefix engine.KeyPrefix, enabled bool, revision uint64, users []*authpb.User, roles []*authpb.Role,
) {
	putAuthStatus(b, prefix, enabled, max(revision, initialAuthRevision))
	for _, u := range users {
		putUser(b, prefix, u)
	}
	for _, r := range roles {
		putRole(b, prefix, r)
	}
}

// Open loads the users and roles of a keyspace. The error wraps engine.ErrCorrupt if a row cannot be decoded.
func Open(r engine.Reader, prefix engine.KeyPrefix) (*State, error) {
	s := newState(prefix)
	from := rowKey(prefix, "", "")
	err := r.Scan(engine.MetaSpace, from, engine.PrefixEnd(from), func(key, value []byte) (bool, error) {
		name := key[len(from):]
		if err := s.decodeRow(name, bytes.Clone(value)); err != nil {
			return false, fmt.Errorf("row %q: %w: %w", name, err, engine.ErrCorrupt)
		}
		return true, nil
	})
	if err != nil {
		return nil, fmt.Errorf("read users and roles: %w", err)
	}
	s.buildKeyRanges()
	return s, nil
}

// Replace returns a State with the users and roles of another store, and adds the changed rows to b. On error, b
// is unchanged.
func (s *State) Replace(b *engine.Batch, enabled bool, revision uint64, users []*authpb.User, roles []*authpb.Role) (*State, error) {
	// Decode the new rows, so that the result is exactly what Open returns after a restart.
	next := newState(s.prefix)
	rows := engine.NewBatch()
	prefixLen := len(rowKey(s.prefix, "", ""))
	ImportUsersAndRoles(rows, s.prefix, enabled, revision, users, roles)
	if err := rows.ForEachOp(func(op engine.Op) error { return next.decodeRow(op.Key[prefixLen:], bytes.Clone(op.Value)) }); err != nil {
		return nil, err
	}
	next.buildKeyRanges()
	for _, name := range s.UserNames() {
		b.Delete(engine.MetaSpace, rowKey(s.prefix, userRowPrefix, name))
	}
	for _, name := range s.RoleNames() {
		b.Delete(engine.MetaSpace, rowKey(s.prefix, roleRowPrefix, name))
	}
	ImportUsersAndRoles(b, s.prefix, enabled, revision, users, roles)
	return next, nil
}

func (s *State) buildKeyRanges() {
	for name, r := range s.rolesByName {
		s.keyRangesByRole[name] = newRoleKeyRanges(r)
	}
	for name, u := range s.usersByName {
		s.keyRangesByUser[name] = mergeUserKeyRanges(u, s.keyRangesByRole)
	}
}

// decodeRow decodes a stored user, role or auth status row and adds it to the State. It may retain value.
func (s *State) decodeRow(key, value []byte) error {
	d := decoder{remaining: value}
	if v := d.readByte(); v != rowFormatVersion {
		d.setError(fmt.Errorf("unsupported format version %d, expected %d", v, rowFormatVersion))
	}
	name := string(key)
	switch {
	case name == statusRowName:
		s.enabled = d.readFlags(1) != 0
		s.revision = d.readUint64()
	case bytes.HasPrefix(key, []byte(userRowPrefix)):
		name = name[len(userRowPrefix):]
		s.usersByName[name] = d.readUser(name)
	case bytes.HasPrefix(key, []byte(roleRowPrefix)):
		name = name[len(roleRowPrefix):]
		s.rolesByName[name] = d.readRole(name)
	default:
		return errors.New("the row key is not that of a user, a role or the auth status")
	}
	return d.checkFullyRead()
}

func appendBytes(b, v []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(v))), v...)
}

// decoder reads the fields of a stored auth row sequentially. After the first error, all reads return zero
// values and checkFullyRead returns that error.
type decoder struct {
	remaining []byte
	err       error
}

var errTruncated = errors.New("unexpected end of row")

func (d *decoder) setError(err error) {
	if d.err == nil {
		d.err = err
		d.remaining = nil
	}
}

func (d *decoder) readN(n uint64) []byte {
	if uint64(len(d.remaining)) < n {
		d.setError(errTruncated)
		return nil
	}
	v := d.remaining[:n:n]
	d.remaining = d.remaining[n:]
	return v
}

func (d *decoder) readByte() byte {
	if v := d.readN(1); len(v) == 1 {
		return v[0]
	}
	return 0
}

// readFlags reads a byte of flags, and records an error if a bit outside the mask known is set.
func (d *decoder) readFlags(known byte) byte {
	v := d.readByte()
	if v&^known != 0 {
		d.setError(fmt.Errorf("unknown flags %#x", v))
		return 0
	}
	return v
}

func (d *decoder) readUint64() uint64 {
	if v := d.readN(8); len(v) == 8 {
		return binary.BigEndian.Uint64(v)
	}
	return 0
}

// readUvarint reads a uvarint, which must be encoded in as few bytes as possible.
func (d *decoder) readUvarint() uint64 {
	v, n := binary.Uvarint(d.remaining)
	isOverlong := n > 1 && d.remaining[n-1] == 0
	if n <= 0 || isOverlong {
		d.setError(errors.New("invalid uvarint"))
		return 0
	}
	d.remaining = d.remaining[n:]
	return v
}

// readUvarint32 reads a uvarint of at most 32 bits.
func (d *decoder) readUvarint32() uint32 {
	v := d.readUvarint()
	if v > math.MaxUint32 {
		d.setError(fmt.Errorf("%d does not fit into 32 bits", v))
	}
	return uint32(v)
}

func (d *decoder) readBytes() []byte { return d.readN(d.readUvarint()) }

func (d *decoder) readUser(name string) *authpb.User {
	u := &authpb.User{Name: []byte(name), Options: &authpb.UserAddOptions{NoPassword: d.readFlags(flagNoPassword) != 0}}
	u.Password = d.readBytes()
	for n := d.readUvarint(); n > 0 && d.err == nil; n-- {
		u.Roles = append(u.Roles, string(d.readBytes()))
	}
	return u
}

func (d *decoder) readRole(name string) *authpb.Role {
	r := &authpb.Role{Name: []byte(name)}
	for n := d.readUvarint(); n > 0 && d.err == nil; n-- {
		p := &authpb.Permission{PermType: authpb.Permission_Type(d.readUvarint32())}
		p.Key = d.readBytes()
		p.RangeEnd = d.readBytes()
		r.KeyPermission = append(r.KeyPermission, p)
	}
	return r
}

func (d *decoder) checkFullyRead() error {
	if d.err == nil && len(d.remaining) > 0 {
		d.setError(fmt.Errorf("%d unexpected trailing bytes", len(d.remaining)))
	}
	return d.err
}
