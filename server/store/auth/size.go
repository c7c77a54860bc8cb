package auth

import (
	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"
)

// Sizer computes State.SizeBytes for users and roles that are not stored yet. It does not make the ranges
// of each user, which may take thousands of times more memory than the users and roles themselves.
type Sizer struct {
	// ranges is the number of ranges of each role.
	ranges map[string]int
	bytes  int
}

// AddRole adds a role. All roles come before the users.
func (s *Sizer) AddRole(r *authpb.Role) {
	if s.ranges == nil {
		s.ranges = map[string]int{}
	}
	of := rangesOf(r)
	s.ranges[string(r.Name)] = len(of.read) + len(of.write)
	s.bytes += proto.Size(r)
}

// AddUser adds a user.
func (s *Sizer) AddUser(u *authpb.User) {
	for _, role := range u.Roles {
		s.bytes += spanBytes * s.ranges[role]
	}
	s.bytes += proto.Size(u)
}

// Bytes is the size of everything that was added.
func (s *Sizer) Bytes() int { return s.bytes }
