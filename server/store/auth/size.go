package auth

import (
	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"
)

// StateSizeEstimator computes State.SizeBytes for users and roles that are not stored yet. It does not build each user's
// merged ranges, which can take thousands of times more memory than the users and roles themselves.
type StateSizeEstimator struct {
	// rangeCountByRole holds the number of ranges of each role.
	rangeCountByRole map[string]int
	totalBytes       int
}

// AddRole adds a role. All roles must be added before any user.
func (s *StateSizeEstimator) AddRole(r *authpb.Role) {
	if s.rangeCountByRole == nil {
		s.rangeCountByRole = map[string]int{}
	}
	granted := newRoleKeyRanges(r)
	s.rangeCountByRole[string(r.Name)] = len(granted.readable) + len(granted.writable)
	s.totalBytes += proto.Size(r)
}

// AddUser adds a user.
func (s *StateSizeEstimator) AddUser(u *authpb.User) {
	for _, role := range u.Roles {
		s.totalBytes += keyRangeOverheadBytes * s.rangeCountByRole[role]
	}
	s.totalBytes += proto.Size(u)
}

// TotalBytes returns the size of all added users and roles.
func (s *StateSizeEstimator) TotalBytes() int { return s.totalBytes }
