package auth

import (
	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"
)

// Sizer computes State.SizeBytes for users and roles that are not stored yet. It does not build each user's
// merged ranges, which can take thousands of times more memory than the users and roles themselves.
type Sizer struct {
	// ranges holds the number of ranges of each role.
	ranges map[string]int
	bytes  int
}

// AddRole adds a role. All roles must be added before any user.
func (s *Sizer) AddRole(r *authpb.Role) {
	if s.ranges == nil {
		s.ranges = map[string]int{}
	}
	granted := newRoleRanges(r)
	s.ranges[string(r.Name)] = len(granted.read) + len(granted.write)
	s.bytes += proto.Size(r)
}

// AddUser adds a user.
func (s *Sizer) AddUser(u *authpb.User) {
	for _, role := range u.Roles {
		s.bytes += spanBytes * s.ranges[role]
	}
	s.bytes += proto.Size(u)
}

// Bytes returns the size of all added users and roles.
func (s *Sizer) Bytes() int { return s.bytes }
