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

// The auth state is stored in engine.Meta. Each key is the keyspace prefix (4 bytes, BE), "auth/" and one of:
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
	rowVersion = 1

	rowsPrefix = "auth/"
	rowStatus  = "status"
	rowUser    = "user/"
	rowRole    = "role/"

	flagNoPassword = 1
)

func rowKey(prefix engine.Prefix, kind, name string) []byte {
	key := prefix.Append(make([]byte, 0, 4+len(rowsPrefix)+len(kind)+len(name)))
	return append(append(append(key, rowsPrefix...), kind...), name...)
}

func putStatus(b *engine.Batch, prefix engine.Prefix, enabled bool, revision uint64) {
	v := []byte{rowVersion, 0}
	if enabled {
		v[1] = 1
	}
	b.Put(engine.Meta, rowKey(prefix, rowStatus, ""), binary.BigEndian.AppendUint64(v, revision))
}

func putUser(b *engine.Batch, prefix engine.Prefix, u *authpb.User) {
	v := []byte{rowVersion, 0}
	if u.GetOptions().GetNoPassword() {
		v[1] |= flagNoPassword
	}
	v = appendBytes(v, u.Password)
	v = binary.AppendUvarint(v, uint64(len(u.Roles)))
	for _, role := range u.Roles {
		v = appendBytes(v, []byte(role))
	}
	b.Put(engine.Meta, rowKey(prefix, rowUser, string(u.Name)), v)
}

func putRole(b *engine.Batch, prefix engine.Prefix, r *authpb.Role) {
	v := binary.AppendUvarint([]byte{rowVersion}, uint64(len(r.KeyPermission)))
	for _, p := range r.KeyPermission {
		v = binary.AppendUvarint(v, uint64(uint32(p.PermType)))
		v = appendBytes(appendBytes(v, p.Key), p.RangeEnd)
	}
	b.Put(engine.Meta, rowKey(prefix, rowRole, string(r.Name)), v)
}

// Import stages users and roles copied from another store. The keyspace must not have any yet.
func Import(b *engine.Batch, prefix engine.Prefix, enabled bool, revision uint64, users []*authpb.User, roles []*authpb.Role) {
	putStatus(b, prefix, enabled, max(revision, firstRevision))
	for _, u := range users {
		putUser(b, prefix, u)
	}
	for _, r := range roles {
		putRole(b, prefix, r)
	}
}

// Open loads the users and roles of a keyspace. The error wraps engine.ErrCorrupt if a row cannot be decoded.
func Open(r engine.Reader, prefix engine.Prefix) (*State, error) {
	s := newState(prefix)
	from := rowKey(prefix, "", "")
	err := r.Scan(engine.Meta, from, engine.PrefixEnd(from), func(key, value []byte) (bool, error) {
		name := key[len(from):]
		if err := s.decodeRow(name, bytes.Clone(value)); err != nil {
			return false, fmt.Errorf("row %q: %w: %w", name, err, engine.ErrCorrupt)
		}
		return true, nil
	})
	if err != nil {
		return nil, fmt.Errorf("read users and roles: %w", err)
	}
	for name, r := range s.roles {
		s.ranges[name] = newRoleRanges(r)
	}
	for name, u := range s.users {
		s.allowed[name] = userPermissions(u, s.ranges)
	}
	return s, nil
}

// decodeRow adds a stored row to the state. It may retain value.
func (s *State) decodeRow(key, value []byte) error {
	d := decoder{b: value}
	if v := d.byte(); v != rowVersion {
		d.fail(fmt.Errorf("unsupported format version %d, expected %d", v, rowVersion))
	}
	name := string(key)
	switch {
	case name == rowStatus:
		s.enabled = d.flags(1) != 0
		s.revision = d.uint64()
	case bytes.HasPrefix(key, []byte(rowUser)):
		name = name[len(rowUser):]
		s.users[name] = d.user(name)
	case bytes.HasPrefix(key, []byte(rowRole)):
		name = name[len(rowRole):]
		s.roles[name] = d.role(name)
	default:
		return errors.New("unknown row name")
	}
	return d.end()
}

func appendBytes(b, v []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(v))), v...)
}

// decoder reads fields sequentially. After the first error, all reads return zero values and end returns that
// error.
type decoder struct {
	b   []byte
	err error
}

var errTruncated = errors.New("unexpected end of row")

func (d *decoder) fail(err error) {
	if d.err == nil {
		d.err, d.b = err, nil
	}
}

func (d *decoder) take(n uint64) []byte {
	if uint64(len(d.b)) < n {
		d.fail(errTruncated)
		return nil
	}
	v := d.b[:n:n]
	d.b = d.b[n:]
	return v
}

func (d *decoder) byte() byte {
	if v := d.take(1); len(v) == 1 {
		return v[0]
	}
	return 0
}

// flags reads a byte in which only known bits may be set.
func (d *decoder) flags(known byte) byte {
	v := d.byte()
	if v&^known != 0 {
		d.fail(fmt.Errorf("unknown flags %#x", v))
		return 0
	}
	return v
}

func (d *decoder) uint64() uint64 {
	if v := d.take(8); len(v) == 8 {
		return binary.BigEndian.Uint64(v)
	}
	return 0
}

// uvarint reads a uvarint, which must be encoded in as few bytes as possible.
func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 || (n > 1 && d.b[n-1] == 0) {
		d.fail(errors.New("invalid uvarint"))
		return 0
	}
	d.b = d.b[n:]
	return v
}

// uint32 reads a uvarint of at most 32 bits.
func (d *decoder) uint32() uint32 {
	v := d.uvarint()
	if v > math.MaxUint32 {
		d.fail(fmt.Errorf("%d does not fit into 32 bits", v))
	}
	return uint32(v)
}

func (d *decoder) bytes() []byte { return d.take(d.uvarint()) }

func (d *decoder) user(name string) *authpb.User {
	u := &authpb.User{Name: []byte(name), Options: &authpb.UserAddOptions{NoPassword: d.flags(flagNoPassword) != 0}}
	u.Password = d.bytes()
	for n := d.uvarint(); n > 0 && d.err == nil; n-- {
		u.Roles = append(u.Roles, string(d.bytes()))
	}
	return u
}

func (d *decoder) role(name string) *authpb.Role {
	r := &authpb.Role{Name: []byte(name)}
	for n := d.uvarint(); n > 0 && d.err == nil; n-- {
		p := &authpb.Permission{PermType: authpb.Permission_Type(d.uint32())}
		p.Key, p.RangeEnd = d.bytes(), d.bytes()
		r.KeyPermission = append(r.KeyPermission, p)
	}
	return r
}

func (d *decoder) end() error {
	if d.err == nil && len(d.b) > 0 {
		d.fail(fmt.Errorf("%d unexpected trailing bytes", len(d.b)))
	}
	return d.err
}
