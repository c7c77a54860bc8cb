package destination

import (
	"encoding/json"

	"metastore.io/metastore/server/backup/failure"
)

// newTokenError converts the error response of a token endpoint (RFC 6749, section 5.2). The libraries' own errors
// quote the whole body. A tenant's key file chooses the URL, so that would copy any server's response into a status.
func newTokenError(status int, body []byte) error {
	var e struct {
		Code        string `json:"error"`
		Description string `json:"error_description"`
	}
	_ = json.Unmarshal(body, &e) // the status suffices if the body has another format
	return newResponseError(reasonByTokenStatus(status), status, e.Code, e.Description)
}

// reasonByTokenStatus treats every permanent error as AccessDenied, because token endpoints reject wrong credentials
// with 400.
func reasonByTokenStatus(status int) failure.Reason {
	if reasonByStatus(status) == failure.Unreachable {
		return failure.Unreachable
	}
	return failure.AccessDenied
}
