package auth

import (
	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/proto"
)

// StateSizeEstimator computes what State.SizeBytes would return for a set of users and roles, without
// building a State. It is used to check an import in advance, because a State's per-user key ranges can take
// thousands of times more memory than the users and roles themselves.
type StateSizeEstimator struct {
	// rangeCountByRole holds the number of readable and writable key ranges that each role grants.
	rangeCountByRole map[string]int
	totalBytes       int
}

// AddRole adds a role's size to the estimate. All roles must be added before any user.
func (s *StateSizeEstimator) AddRole(r *authpb.Role) {
	if s.rangeCountByRole == nil {
		s.rangeCountByRole = map[string]int{}
	}
	granted := newRoleKeyRanges(r)
	s.rangeCountByRole[string(r.Name)] = len(granted.readable) + len(granted.writable)
	s.totalBytes += proto.Size(r)
}

// AddUser adds a user's size to the estimate, including the key ranges that the user inherits from its roles.
func (s *StateSizeEstimator) AddUser(u *authpb.User) {
	for _, role := range u.Roles {
		s.totalBytes += keyRangeOverheadBytes * s.rangeCountByRole[role]
	}
	s.totalBytes += proto.Size(u)
}

// TotalBytes returns the size of all added users and roles.
func (s *StateSizeEstimator) TotalBytes() int { return s.totalBytes }
