package auth

import "errors"

// These errors have the same texts as in etcd.
var (
	ErrRootUserNotExist     = errors.New("auth: root user does not exist")
	ErrRootRoleNotExist     = errors.New("auth: root user does not have root role")
	ErrUserAlreadyExist     = errors.New("auth: user already exists")
	ErrUserEmpty            = errors.New("auth: user name is empty")
	ErrUserNotFound         = errors.New("auth: user not found")
	ErrRoleAlreadyExist     = errors.New("auth: role already exists")
	ErrRoleNotFound         = errors.New("auth: role not found")
	ErrRoleEmpty            = errors.New("auth: role name is empty")
	ErrPermissionNotGiven   = errors.New("auth: permission not given")
	ErrAuthFailed           = errors.New("auth: authentication failed, invalid user ID or password")
	ErrNoPasswordUser       = errors.New("auth: authentication failed, password was given for no password user")
	ErrPermissionDenied     = errors.New("auth: permission denied")
	ErrRoleNotGranted       = errors.New("auth: role is not granted to the user")
	ErrPermissionNotGranted = errors.New("auth: permission is not granted to the role")
	ErrNotEnabled           = errors.New("auth: authentication is not enabled")
	// ErrOldAuthRevision means that users or roles have changed since the caller was authenticated.
	ErrOldAuthRevision = errors.New("auth: revision in header is old")
	ErrInvalidToken    = errors.New("auth: invalid auth token")
	// ErrInvalidAuthMgmt means that a change is invalid or would lock out the root user.
	ErrInvalidAuthMgmt = errors.New("auth: invalid auth management")

	ErrInvalidOptions       = errors.New("auth: invalid auth options")
	ErrInvalidSigningMethod = errors.New("auth: invalid auth signature method")
	ErrMissingJWTKey        = errors.New("auth: missing key data")
	ErrKeyMismatch          = errors.New("auth: public and private keys don't match")
	ErrVerifyOnlyKey        = errors.New("auth: token signing attempted with verify-only key")
)

// commandErrors lists the errors that depend only on the replicated state, so every member that applies the
// same Raft command returns the same one.
var commandErrors = []error{
	ErrRootUserNotExist, ErrRootRoleNotExist, ErrUserAlreadyExist, ErrUserEmpty, ErrUserNotFound,
	ErrRoleAlreadyExist, ErrRoleNotFound, ErrRoleEmpty, ErrPermissionNotGiven, ErrAuthFailed,
	ErrNoPasswordUser, ErrPermissionDenied, ErrRoleNotGranted, ErrPermissionNotGranted,
	ErrNotEnabled, ErrOldAuthRevision, ErrInvalidAuthMgmt,
}

// IsCommandError reports whether err is a rejection that every member returns when it applies the same Raft
// command, such as ErrUserNotFound. Any other error is a local failure of this member.
func IsCommandError(err error) bool {
	for _, r := range commandErrors {
		if errors.Is(err, r) {
			return true
		}
	}
	return false
}
